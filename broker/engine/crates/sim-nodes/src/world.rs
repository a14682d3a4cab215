//! The machines and clients of a run, and the phases in which time passes.

use std::future::Future;
use std::ops::Range;
use std::sync::mpsc;

use headrace_cluster::image::Partition;
use headrace_cluster::{Node, ReplicaGroupId};
use headrace_env::sim::SimBuckets;
use headrace_env::Random;
use headrace_sim_runtime::network::{Host, SimNetwork};
use headrace_sim_runtime::process::Process;
use headrace_sim_runtime::system::{advance_ms, now_ms, one_in, pick, random};
use tokio::task::JoinHandle;

use crate::clients::admin::Reduction;
use crate::clients::{self, probe, Client};
use crate::faults::{Fault, Faults};
use crate::machine::Machine;
use crate::recorder::Recorder;
use crate::second_node::SecondNode;
use crate::witness::Witness;
use crate::{operator, placement, replicas};

pub const FAULT_PHASE_MS: u64 = 45_000;
/// The limit for each phase without faults. It exceeds all timeouts and backoffs combined.
pub const RECOVERY_LIMIT_MS: u64 = 120_000;
/// The longest that a partition may be unavailable while at most one node or rack is unhealthy.
const OUTAGE_LIMIT_MS: u64 = 15_000;
const SHUTDOWN_LIMIT_MS: u64 = 12_000;
const FIRST_CLIENT_HOST: Host = 100;

/// A running client that ends with a result.
pub struct Request<T>((&'static str, JoinHandle<()>), mpsc::Receiver<T>);

pub struct World {
    pub network: SimNetwork,
    pub buckets: SimBuckets,
    pub machines: Vec<Machine>,
    pub client_hosts: Vec<Host>,
    pub recorder: Recorder,
    pub witnesses: Vec<Witness>,
    clients: Process,
    step_ms: u32,
    /// Whether a node that was down has lost all of its replicas to others.
    pub has_healed: bool,
}

impl World {
    /// `clusters` lists the hosts of each cluster, consecutively from 0.
    pub fn new(recorder: Recorder, clusters: &[Range<Host>]) -> World {
        let (network, buckets) = (SimNetwork::default(), SimBuckets::new(random().next_u64()));
        let hosts = clusters.iter().flat_map(|hosts| hosts.clone().map(|host| (host, hosts.start)));
        World {
            machines: hosts
                .map(|(host, first)| Machine::new(host, first, &network, &buckets))
                .collect(),
            network,
            buckets,
            clients: Process::start(),
            client_hosts: Vec::new(),
            recorder,
            witnesses: Vec::new(),
            step_ms: pick(&[2, 3, 5]),
            has_healed: false,
        }
    }

    /// Runs the clients and the faults, and waits until the cluster has settled.
    pub fn run_workload(&mut self, has_bucket: bool) -> Result<Faults, String> {
        let hosts = 0..self.machines.len() as Host;
        let workload = clients::workload().into_iter();
        let running: Vec<_> =
            workload.map(|(name, run)| self.spawn(name, hosts.clone(), run)).collect();
        let mut faults = Faults::new(self.machines.len(), self.client_hosts.clone());
        if has_bucket {
            faults.include_bucket();
        }
        // The probes start later than `faults`, which therefore never cuts them off.
        hosts.clone().for_each(|host| drop(self.spawn("probe", host..host + 1, probe::run)));
        let end_ms = now_ms() + FAULT_PHASE_MS;
        let [only_node, two_nodes] =
            [Reduction::ToNode, Reduction::ToTwo].map(|to| to(faults.unlucky_node.into()));
        let reduction = match faults.focuses_on_second_node() {
            true => Reduction::None,
            false => pick(&[Reduction::None, Reduction::None, two_nodes, only_node]),
        };
        self.machines[usize::from(faults.unlucky_node)].has_only_replicas = reduction == only_node;
        faults.keeps_three_replicas = reduction == Reduction::None;
        if reduction == two_nodes {
            // With two voters, a damaged log can be the longest one.
            faults.often_add(Fault::LoseJournal);
        }
        let middle_ms = end_ms - FAULT_PHASE_MS / 2;
        let period_ms = match reduction {
            Reduction::None => 0..pick(&[0, end_ms]),
            _ => pick(&[0..middle_ms, middle_ms..end_ms, 0..end_ms]),
        };
        let (_, operator) = self.spawn("operator", hosts, |client| {
            clients::admin::run_reassignments(client, reduction, period_ms)
        });
        self.inject_faults(&mut faults, end_ms)?;
        self.recover_offline_groups(&faults.second_node)?;
        self.recorder.end_faults();
        self.wait("the cluster did not recover", World::unhealthy_node)?;
        self.wait_for_clients(&running)?;
        let unsettled = |world: &World| match operator.is_finished() {
            true => world.unsettled_partition(),
            false => Some("the operator is still running".to_owned()),
        };
        self.wait("the partitions did not settle", unsettled)?;
        self.wait("the voters did not spread", |world| placement::voter_risk(&world.machines))?;
        Ok(faults)
    }

    /// Runs until all faults are over. Fails if a healthy majority makes no progress.
    fn inject_faults(&mut self, faults: &mut Faults, end_ms: u64) -> Result<(), String> {
        // A verification holds back tombstones, so most runs do without.
        let (mut next_check_ms, verifies) = (0, one_in(4));
        let mut is_rack_safe = true;
        while now_ms() < end_ms || !faults.are_over() {
            if now_ms() < end_ms {
                faults.inject(&mut self.machines, &self.network);
            }
            faults.repair(&mut self.machines, &self.network);
            self.step();
            if now_ms() < next_check_ms {
                continue;
            }
            next_check_ms = now_ms() + 500;
            self.machines.iter_mut().try_for_each(Machine::check_temporary_files)?;
            let groups = self.groups();
            if verifies && one_in(4) && !groups.is_empty() {
                pick(&Vec::from_iter(&self.machines)).verify(pick(&groups), false);
            }
            is_rack_safe &= placement::is_untouched(&self.machines, probe::TOPIC);
            let healthy_since_ms = faults.majority_healthy_since_ms(&self.machines, is_rack_safe);
            self.has_healed |= placement::has_healed(&self.machines);
            for partition in 0..probe::PARTITIONS {
                let since_ms = self.recorder.probed_ms(partition).max(healthy_since_ms);
                if now_ms().saturating_sub(since_ms) > OUTAGE_LIMIT_MS {
                    return Err(format!("probe-{partition} is unavailable since {since_ms} ms"));
                }
            }
        }
        Ok(())
    }

    /// Calls the operator if two nodes have lost data.
    pub fn recover_offline_groups(&mut self, second_node: &SecondNode) -> Result<(), String> {
        if !second_node.is_damaged {
            return Ok(());
        }
        // A node may still be stopping, or be about to notice a failed disk.
        let until_ms = now_ms() + SHUTDOWN_LIMIT_MS;
        self.wait("the nodes did not start", |world| {
            let stopped = world.machines.iter().find(|machine| machine.node().is_none());
            stopped.and_then(Machine::problem).or((now_ms() < until_ms).then(String::new))
        })?;
        let task =
            second_node.others(&self.machines).find_map(|machine| machine.spawn(operator::run));
        self.wait_for_clients(&[("forced recovery", task.expect("all nodes are running"))])
    }

    /// Returns the partitions that the first running node knows.
    pub fn groups(&self) -> Vec<ReplicaGroupId> {
        let image = self.machines.iter().find_map(Machine::node).map(Node::image);
        image.iter().flat_map(|image| image.partitions().map(|p| p.group)).collect()
    }

    pub fn audit(&mut self) -> Result<(), String> {
        let read = clients::consumer::read_all_replicas;
        let audit = self.spawn("audit", 0..self.machines.len() as Host, read);
        let offsets =
            self.spawn("audit-offsets", 0..self.machines.len() as Host, clients::offsets::audit);
        self.wait_for_clients(&[audit, offsets])?;
        // Followers apply the last entries later than their leader.
        let deadline_ms = now_ms() + RECOVERY_LIMIT_MS;
        loop {
            let nodes: Vec<Node> =
                self.machines.iter().filter_map(Machine::node).cloned().collect();
            match replicas::difference(&nodes, || self.step()) {
                None => return Ok(()),
                Some(why) if now_ms() >= deadline_ms => {
                    return Err(format!("the replicas differ: {why}"));
                }
                Some(_) => (0..200).for_each(|_| self.step()),
            }
        }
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

    /// Starts a client of the only cluster, for [`World::response`].
    pub fn request<F>(
        &mut self,
        name: &'static str,
        run: impl FnOnce(Client) -> F,
    ) -> Request<F::Output>
    where
        F: Future<Output: Send> + Send + 'static,
    {
        self.request_on(name, 0..self.machines.len() as Host, run)
    }

    pub fn request_on<F>(
        &mut self,
        name: &'static str,
        nodes: Range<Host>,
        run: impl FnOnce(Client) -> F,
    ) -> Request<F::Output>
    where
        F: Future<Output: Send> + Send + 'static,
    {
        let (sender, result) = mpsc::channel();
        let task = self.spawn(name, nodes, |client| {
            let work = run(client);
            async move { drop(sender.send(work.await)) }
        });
        Request(task, result)
    }

    pub fn response<T>(&mut self, Request(task, result): Request<T>) -> Result<T, String> {
        self.wait_for_clients(&[task])?;
        result.try_recv().map_err(|error| error.to_string())
    }

    /// Lets delayed writes take effect, which would otherwise change a log during its audit.
    pub fn deliver_delayed_writes(&mut self) -> Result<(), String> {
        const APPEND_MS: u64 = 1_000;
        self.wait("the network did not recover", |world| {
            world.network.has_delayed_data().then(|| "data is still delayed".to_owned())
        })?;
        self.idle(APPEND_MS);
        Ok(())
    }

    pub fn idle(&mut self, duration_ms: u64) {
        let end_ms = now_ms() + duration_ms;
        while now_ms() < end_ms {
            self.step();
        }
    }

    pub fn step(&mut self) {
        advance_ms(self.step_ms.into());
        self.network.step();
        for (host, machine) in (0..).zip(&mut self.machines) {
            machine.step(self.step_ms);
            let new_id = machine.node().and_then(Node::node_id).filter(|id| *id != i32::from(host));
            new_id.inspect(|&id| self.recorder.set_node_id(host, id));
        }
        self.witnesses.iter_mut().for_each(|witness| witness.step(&self.machines));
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

    /// Returns `None` if every node sees every partition with a full ISR and no reassignment.
    pub fn unsettled_partition(&self) -> Option<String> {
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
