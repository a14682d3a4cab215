//! The machines and clients of a run, and the phases in which time passes.

use std::collections::BTreeMap;
use std::future::Future;
use std::ops::Range;
use std::sync::mpsc;

use headrace_cluster::image::Partition;
use headrace_cluster::{Node, ReplicaGroupId};
use headrace_env::sim::SimBuckets;
use headrace_env::{Random, Task};
use headrace_sim_runtime::network::{Host, SimNetwork};
use headrace_sim_runtime::process::Process;
use headrace_sim_runtime::system::{advance_ms, hash, now_ms, random, Stream};

use crate::clients::{self, Client};
use crate::faults::Faults;
use crate::machine::Machine;
use crate::operator::Operator;
use crate::plan::{Plan, VALIDATED};
use crate::recorder::Recorder;
use crate::witness::Witness;
use crate::{replicas, retention, routine, timeline};

/// The limit for each phase without faults. It exceeds all timeouts and backoffs combined.
pub const RECOVERY_LIMIT_MS: u64 = 120_000;
const OBSERVATION_INTERVAL_MS: u64 = 200;
const SHUTDOWN_LIMIT_MS: u64 = 12_000;
const FIRST_CLIENT_HOST: Host = 100;

/// A running client that ends with a result.
pub struct Request<T>((&'static str, Task), mpsc::Receiver<T>);

pub struct World {
    pub plan: Plan,
    pub network: SimNetwork,
    pub buckets: SimBuckets,
    pub machines: Vec<Machine>,
    pub client_hosts: Vec<Host>,
    pub recorder: Recorder,
    pub witnesses: Vec<Witness>,
    clients: Process,
    /// With a client's label, it seeds that client's stream.
    client_seed: u64,
    /// How many clients have had each label.
    labels: BTreeMap<String, u64>,
    /// The time limit of the validated topic, while its deletions are recorded.
    pub retention_ms: Option<u64>,
    next_observation_ms: u64,
}

impl World {
    /// `clusters` lists the hosts of each cluster, consecutively from 0.
    pub fn new(plan: &Plan, recorder: Recorder, clusters: &[Range<Host>]) -> World {
        let (network, buckets) = (SimNetwork::default(), SimBuckets::new(random().next_u64()));
        let hosts = clusters.iter().flat_map(|hosts| hosts.clone().map(|host| (host, hosts.start)));
        World {
            plan: plan.clone(),
            machines: hosts
                .map(|(host, first)| Machine::new(plan, (host, first), &network, &buckets))
                .collect(),
            network,
            buckets,
            clients: Process::start(),
            client_seed: random().next_u64(),
            labels: BTreeMap::new(),
            client_hosts: Vec::new(),
            recorder,
            witnesses: Vec::new(),
            retention_ms: plan.setting(VALIDATED, "retention.ms"),
            next_observation_ms: 0,
        }
    }

    /// Calls the operator, unless the cluster must recover alone.
    pub fn recover_offline_groups(&mut self, faults: &Faults) -> Result<(), String> {
        if !faults.may_need_operator() {
            return Ok(());
        }
        // The operator's node restarts if the recovery overrules its controller replica.
        while !self.call_operator(faults)? {}
        Ok(())
    }

    /// Returns whether the operator has finished.
    fn call_operator(&mut self, faults: &Faults) -> Result<bool, String> {
        // A node may still be stopping, or be about to notice a failed disk.
        let until_ms = now_ms() + SHUTDOWN_LIMIT_MS;
        self.wait("the nodes did not start", |world| {
            let stopped = world.machines.iter().find(|machine| machine.node().is_none());
            stopped.and_then(Machine::problem).or((now_ms() < until_ms).then(String::new))
        })?;
        let disk = &self.machines[usize::from(self.plan.unlucky_node)].sim.disk;
        let has_harmed_small_groups = faults.has_harmed_small_groups();
        let (sender, finished) = mpsc::channel();
        let operate = |node| {
            let operator = Operator { node, unlucky_disk: disk.clone(), has_harmed_small_groups };
            let sender = sender.clone();
            async move {
                operator.run().await;
                let _ = sender.send(());
            }
        };
        let task = faults.second_node.others(&self.machines).find_map(|m| m.spawn(operate));
        self.wait_for_clients(&[("forced recovery", task.expect("all nodes are running"))])?;
        Ok(finished.try_recv().is_ok())
    }

    /// Returns the partitions that the first running node knows.
    pub fn groups(&self) -> Vec<ReplicaGroupId> {
        let image = self.machines.iter().find_map(Machine::node).map(Node::image);
        image.iter().flat_map(|image| image.partitions().map(|p| p.group)).collect()
    }

    pub fn audit(&mut self) -> Result<(), String> {
        let (hosts, is_limited_by_time) =
            (0..self.machines.len() as Host, self.retention_ms.is_some());
        let read = |client| clients::consumer::audit(client, is_limited_by_time);
        let mut audits = vec![self.spawn("audit", hosts.clone(), read)];
        if self.plan.clients.iter().any(|name| name == "standalone") {
            audits.push(self.spawn("audit-offsets", hosts, clients::offsets::audit));
        }
        self.wait_for_clients(&audits)?;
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
    ) -> (&'static str, Task)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        self.spawn_as((name, name), nodes, run)
    }

    /// The client's random stream depends on its label, and not on the other clients.
    pub fn spawn_as<F>(
        &mut self,
        (name, label): (&'static str, &str),
        nodes: Range<Host>,
        run: impl FnOnce(Client) -> F,
    ) -> (&'static str, Task)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let count = self.labels.entry(label.to_owned()).or_default();
        *count += 1;
        let stream = Stream::new(hash(self.client_seed, &format!("{label} {count}")));
        let _stream = stream.enter();
        let host = FIRST_CLIENT_HOST + self.client_hosts.len() as Host;
        self.client_hosts.push(host);
        let client = Client::new(
            name,
            self.network.interface(host),
            nodes.start.into()..nodes.end.into(),
            self.recorder.clone(),
        );
        (name, headrace_env::spawn_on(self.clients.handle(), stream.attach(run(client))))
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

    /// Starts work that already has a client, for [`World::response`].
    pub fn continue_client<F>(&mut self, name: &'static str, work: F) -> Request<F::Output>
    where
        F: Future<Output: Send> + Send + 'static,
    {
        let (sender, result) = mpsc::channel();
        let task =
            headrace_env::spawn_on(
                self.clients.handle(),
                async move { drop(sender.send(work.await)) },
            );
        Request((name, task), result)
    }

    pub fn response<T>(&mut self, Request(task, result): Request<T>) -> Result<T, String> {
        self.wait_for_clients(&[task])?;
        result.try_recv().map_err(|error| error.to_string())
    }

    /// Like [`World::response`], but takes no step beyond the response.
    pub fn quick_response<T>(&mut self, request: Request<T>) -> Result<T, String> {
        let deadline_ms = now_ms() + RECOVERY_LIMIT_MS;
        while !request.0 .1.is_finished() && now_ms() < deadline_ms {
            self.step();
        }
        self.response(request)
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
        self.step_by(self.plan.step_ms);
    }

    pub fn step_by(&mut self, elapsed_ms: u32) {
        advance_ms(elapsed_ms.into());
        self.network.step();
        for (host, machine) in (0..).zip(&mut self.machines) {
            machine.step(elapsed_ms);
            let new_id = machine.node().and_then(Node::node_id).filter(|id| *id != i32::from(host));
            new_id.inspect(|&id| self.recorder.set_node_id(host, id));
        }
        self.witnesses.iter_mut().for_each(|witness| witness.step(&self.machines));
        self.clients.step();
        if now_ms() >= self.next_observation_ms {
            self.next_observation_ms = now_ms() + OBSERVATION_INTERVAL_MS;
            self.observe();
        }
    }

    fn observe(&self) {
        for (host, machine) in (0..).zip(&self.machines) {
            machine.node().inspect(|node| timeline::learn_names(host, &node.image()));
        }
        if self.retention_ms.is_some() {
            retention::follow(&self.machines, &self.recorder);
        }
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

    pub fn wait_for_clients(&mut self, clients: &[(&str, Task)]) -> Result<(), String> {
        let waited = self.wait("clients made no progress", |_| {
            let running = clients.iter().filter(|(_, task)| !task.is_finished());
            Some(running.map(|(name, _)| *name).collect::<Vec<_>>().join(", "))
                .filter(|names| !names.is_empty())
        });
        waited.map_err(|why| format!("{why}\n{}", self.unsettled_partition().unwrap_or_default()))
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
        let operation = routine::finish(&self.machines);
        self.unhealthy_node().or_else(|| nodes.find_map(unsettled)).or(operation)
    }

    pub fn unhealthy_node(&self) -> Option<String> {
        let mut machines = self.machines.iter().enumerate();
        machines.find_map(|(id, machine)| Some(format!("node {id}: {}", machine.problem()?)))
    }
}
