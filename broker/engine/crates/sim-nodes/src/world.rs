//! One run: starts a cluster and its clients, injects faults, lets it recover and reads everything.

use std::future::Future;

use headrace_cluster::image::Partition;
use headrace_cluster::Node;
use tokio::task::JoinHandle;

use crate::clients::{self, Client};
use crate::faults::Faults;
use crate::machine::Machine;
use crate::network::{Host, SimNetwork};
use crate::process::Process;
use crate::recorder::Recorder;
use crate::system::{advance_ms, now_ms, one_in, pick};

const FAULT_PHASE_MS: u64 = 45_000;
/// The limit for each phase without faults. It exceeds all timeouts and backoffs combined.
const RECOVERY_LIMIT_MS: u64 = 120_000;
const FIRST_CLIENT_HOST: Host = 100;

pub struct World {
    network: SimNetwork,
    machines: Vec<Machine>,
    clients: Process,
    client_hosts: Vec<Host>,
    recorder: Recorder,
    step_ms: u32,
}

impl World {
    pub fn new(recorder: Recorder) -> World {
        let network = SimNetwork::default();
        World {
            machines: (0..pick(&[3, 3, 3, 4, 5]))
                .map(|host| Machine::new(host, &network))
                .collect(),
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
        let setup = self.spawn("setup", clients::admin::create_topics);
        self.wait_for_clients(&[setup])?;

        let workload = clients::workload().into_iter();
        let running: Vec<_> = workload.map(|(name, run)| self.spawn(name, run)).collect();
        let mut faults = Faults::new(self.machines.len(), self.client_hosts.clone());
        let end_ms = now_ms() + FAULT_PHASE_MS;
        let has_single_replicas = one_in(2);
        self.machines[usize::from(faults.unlucky_node)].has_only_replicas = has_single_replicas;
        let middle_ms = end_ms - FAULT_PHASE_MS / 2;
        let (single_replica, period_ms) = match has_single_replicas {
            true => (Some(faults.unlucky_node.into()), pick(&[0..middle_ms, middle_ms..end_ms])),
            false => (None, 0..pick(&[0, end_ms])),
        };
        let (_, operator) = self.spawn("operator", |client| {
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
        let audit = self.spawn("audit", clients::consumer::read_all_replicas);
        self.wait_for_clients(&[audit])
    }

    fn spawn<F>(
        &mut self,
        name: &'static str,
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
            self.machines.len(),
            self.recorder.clone(),
        );
        (name, self.clients.handle().spawn(run(client)))
    }

    fn step(&mut self) {
        advance_ms(self.step_ms.into());
        self.network.step();
        self.machines.iter_mut().for_each(|machine| machine.step(self.step_ms));
        self.clients.step();
    }

    /// Runs until `obstacle` returns `None`.
    fn wait(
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

    fn wait_for_clients(&mut self, clients: &[(&str, JoinHandle<()>)]) -> Result<(), String> {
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

    fn unhealthy_node(&self) -> Option<String> {
        let mut machines = self.machines.iter().enumerate();
        machines.find_map(|(id, machine)| Some(format!("node {id}: {}", machine.problem()?)))
    }
}
