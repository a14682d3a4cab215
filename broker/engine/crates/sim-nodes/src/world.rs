//! One run: starts a cluster and its clients, injects faults, lets it recover and reads everything.

use std::future::Future;
use std::ops::Range;

use headrace_cluster::image::Partition;
use headrace_cluster::Node;
use headrace_sim_runtime::network::{Host, SimNetwork};
use headrace_sim_runtime::process::Process;
use headrace_sim_runtime::system::{advance_ms, now_ms, one_in, pick};
use tokio::task::JoinHandle;

use crate::clients::{self, Client};
use crate::faults::Faults;
use crate::machine::Machine;
use crate::recorder::Recorder;

pub const FAULT_PHASE_MS: u64 = 45_000;
/// The limit for each phase without faults. It exceeds all timeouts and backoffs combined.
const RECOVERY_LIMIT_MS: u64 = 120_000;
const FIRST_CLIENT_HOST: Host = 100;

pub struct World {
    pub network: SimNetwork,
    pub machines: Vec<Machine>,
    pub client_hosts: Vec<Host>,
    pub recorder: Recorder,
    clients: Process,
    step_ms: u32,
}

impl World {
    /// `clusters` lists the hosts of each cluster, consecutively from 0.
    pub fn new(recorder: Recorder, clusters: &[Range<Host>]) -> World {
        let network = SimNetwork::default();
        let hosts = clusters.iter().flat_map(|hosts| hosts.clone().map(|host| (host, hosts.start)));
        World {
            machines: hosts.map(|(host, first)| Machine::new(host, first, &network)).collect(),
            network,
            clients: Process::start(),
            client_hosts: Vec::new(),
            recorder,
            step_ms: pick(&[2, 3, 5]),
        }
    }

    /// Returns a description of the run, or the reason why it could not finish.
    pub fn run(&mut self) -> Result<String, String> {
        self.wait("the cluster did not start", World::unhealthy_node)?;
        let hosts = 0..self.machines.len() as Host;
        let setup = self.spawn("setup", hosts.clone(), clients::admin::create_topics);
        self.wait_for_clients(&[setup])?;

        let workload = clients::workload().into_iter();
        let running: Vec<_> =
            workload.map(|(name, run)| self.spawn(name, hosts.clone(), run)).collect();
        let mut faults = Faults::new(self.machines.len(), self.client_hosts.clone());
        let end_ms = now_ms() + FAULT_PHASE_MS;
        let has_single_replicas = one_in(2);
        self.machines[usize::from(faults.unlucky_node)].has_only_replicas = has_single_replicas;
        let middle_ms = end_ms - FAULT_PHASE_MS / 2;
        let (single_replica, period_ms) = match has_single_replicas {
            true => (Some(faults.unlucky_node.into()), pick(&[0..middle_ms, middle_ms..end_ms])),
            false => (None, 0..pick(&[0, end_ms])),
        };
        let (_, operator) = self.spawn("operator", hosts, |client| {
            clients::admin::run_reassignments(client, single_replica, period_ms)
        });
        // On the way to or from a single replica, a partition has two voters. If one loses its
        // journal then, the partition stays offline until an operator recovers it.
        let mut tolerates_journal_loss = !has_single_replicas;
        while now_ms() < end_ms || !faults.are_over() {
            if now_ms() < end_ms {
                tolerates_journal_loss = tolerates_journal_loss
                    || (operator.is_finished() && self.unsettled_partition().is_none());
                faults.inject(&mut self.machines, &self.network, tolerates_journal_loss);
            }
            faults.repair(&self.machines, &self.network);
            self.step();
        }
        self.recorder.end_faults();
        self.wait("the cluster did not recover", World::unhealthy_node)?;
        self.wait_for_clients(&running)?;
        let unsettled = |world: &World| match operator.is_finished() {
            true => world.unsettled_partition(),
            false => Some("the operator is still running".to_owned()),
        };
        self.wait("the partitions did not settle", unsettled)?;
        // A replica can be wrong only in memory, or only on disk.
        self.audit()?;
        faults.kill_all(&mut self.machines);
        self.wait("the cluster did not restart", World::unhealthy_node)?;
        self.audit()?;
        self.wait("the cluster did not recover", World::unhealthy_node)?;
        Ok(format!(
            "{} nodes, {} faults of {:?}",
            self.machines.len(),
            faults.injected,
            faults.enabled
        ))
    }

    fn audit(&mut self) -> Result<(), String> {
        let read = |client| clients::consumer::read_all_replicas(client, Vec::new());
        let audit = self.spawn("audit", 0..self.machines.len() as Host, read);
        self.wait_for_clients(&[audit])
    }

    /// Starts a client of the cluster on the hosts `nodes`.
    pub fn spawn<F>(
        &mut self,
        name: &'static str,
        nodes: Range<Host>,
        run: impl FnOnce(Client) -> F,
    ) -> (&'static str, JoinHandle<()>)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let host = FIRST_CLIENT_HOST + self.client_hosts.len() as Host;
        self.client_hosts.push(host);
        let client = Client::new(
            name,
            self.network.interface(host),
            nodes.start.into()..nodes.end.into(),
            self.recorder.clone(),
        );
        (name, self.clients.handle().spawn(run(client)))
    }

    pub fn step(&mut self) {
        advance_ms(self.step_ms.into());
        self.network.step();
        self.machines.iter_mut().for_each(|machine| machine.step(self.step_ms));
        self.clients.step();
    }

    /// Runs until `obstacle` returns `None`.
    pub fn wait(
        &mut self,
        failure: &str,
        obstacle: impl Fn(&World) -> Option<String>,
    ) -> Result<(), String> {
        let deadline_ms = now_ms() + RECOVERY_LIMIT_MS;
        while let Some(obstacle) = obstacle(self) {
            if now_ms() >= deadline_ms {
                return Err(format!("{failure}: {obstacle}"));
            }
            (0..20).for_each(|_| self.step());
        }
        Ok(())
    }

    pub fn wait_for_clients(&mut self, clients: &[(&str, JoinHandle<()>)]) -> Result<(), String> {
        self.wait("clients made no progress", |_| {
            let running = clients.iter().filter(|(_, task)| !task.is_finished());
            Some(running.map(|(name, _)| *name).collect::<Vec<_>>().join(", "))
                .filter(|names| !names.is_empty())
        })
    }

    /// Returns `None` if every node sees every partition with a full ISR and no reassignment. The
    /// ISR matters because a cancelled reassignment may have removed a voter.
    fn unsettled_partition(&self) -> Option<String> {
        let unsettled = |node: &Node| {
            let is_unsettled = |partition: &&Partition| {
                let in_sync = node.leader(partition.group).map_or(0, |info| info.in_sync.len());
                partition.is_reassigning() || in_sync != partition.replicas.len()
            };
            let describe = |p: &Partition| format!("{p:?} with {:?}", node.leader(p.group));
            node.image().partitions().find(is_unsettled).map(describe)
        };
        let mut nodes = self.machines.iter().filter_map(Machine::node);
        self.unhealthy_node().or_else(|| nodes.find_map(unsettled))
    }

    pub fn unhealthy_node(&self) -> Option<String> {
        let mut machines = self.machines.iter().enumerate();
        machines.find_map(|(id, machine)| Some(format!("node {id}: {}", machine.problem()?)))
    }
}
