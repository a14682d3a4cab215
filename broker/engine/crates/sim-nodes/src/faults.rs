//! The faults of a run. Each seed enables a random subset, so that no kind always masks another.

use std::path::Path;
use std::sync::atomic::Ordering;

use headrace_env::sim::BucketFault;
use headrace_env::Clock;
use headrace_sim_runtime::network::{Host, RequestStalls, SimNetwork};
use headrace_sim_runtime::system::{between, now_ms, one_in, pick, random, sample};

use crate::damage::{self, Damage, DATA_DIR};
use crate::machine::{Machine, Stop, DISK_RESERVE_BYTES, NORMAL_DISK_LATENCY_MS};
use crate::scatter::ScatteredDamage;
use crate::second_node::SecondNode;

const HOUR_MS: i64 = 3_600_000;

/// Declares `Fault` and `ALL` from one list. Its order determines which faults a seed enables.
macro_rules! faults {
    ($($(#[$doc:meta])* $kind:ident,)*) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Fault {
            $($(#[$doc])* $kind,)*
        }

        const ALL: &[Fault] = &[$(Fault::$kind),*];
    };
}

faults! {
    /// Drops packets from one node to another.
    CutOneWay,
    /// Separates two nodes that both still reach the others.
    CutPair,
    /// Separates a node from all nodes, but not from clients.
    Isolate,
    CutClient,
    StallConnections,
    /// Holds a request until its sender has given up, and then delivers it.
    StallRequests,
    Pause,
    ClockJump,
    Restart,
    Kill,
    /// Cuts the power between two disk operations.
    PowerLoss,
    PowerLossEverywhere,
    LoseJournal,
    FullDisk,
    SlowDisk,
    DiskError,
    /// Reads of one file, or of all files, fail for a while.
    ReadError,
    /// Flips bits or zeroes sectors under a running node.
    BitRot,
    /// Stops a node, and corrupts, cuts or removes some of its files.
    DamageFiles,
    /// Restarts a node whose disk is slow, so that its shards run long before its replicas open.
    SlowStart,
    /// Empties a node's data directory, so that it rejoins under a new ID.
    ReplaceDisk,
    /// Corrupts segments on a second node, so that only one copy of a record may be intact.
    BitRotElsewhere,
    /// Kills a node, whose reads start to fail while it replays its logs.
    ReadErrorAtStart,
    /// Stops a second node and damages its files, and then those of the unlucky node.
    DamageFilesElsewhere,
    /// Damages different segments on several nodes, and kills some of those nodes.
    DamageEverywhere,
    /// Limits the bandwidth between a node and all others.
    SlowLinks,
    /// Cuts the power or the network of every node in a rack.
    LoseRack,
    /// Stops a node for long enough that the others take over its replicas.
    LongOutage,
    /// Some or all of the cluster's requests to the bucket suffer one kind of `BucketFault`.
    BadBucket,
    /// The same for the requests of one node.
    BadBucketOnOneNode,
}

impl Fault {
    fn destroys_data(self) -> bool {
        use Fault::{BitRot, DamageFiles, LoseJournal, ReplaceDisk};
        matches!(self, LoseJournal | BitRot | DamageFiles | ReplaceDisk)
    }
}

/// Ends a fault.
enum Repair {
    Route(Host, Host),
    Bandwidth((Host, Host)),
    Clock { node: usize, by_ms: i64 },
    DiskSpace(usize),
    DiskSpeed(usize),
    DiskHealth(usize),
    Reads(usize),
    Bucket(usize),
}

pub struct Faults {
    pub enabled: Vec<Fault>,
    pub injected: u32,
    clients: Vec<Host>,
    /// Gets more than its share of faults, so that their effects combine. It can lose any data,
    /// and the next node can lose what a third one has.
    pub unlucky_node: Host,
    pub second_node: SecondNode,
    /// Any node may then have the last copy of a record, so this replaces all other damage.
    scattered: Option<ScatteredDamage>,
    /// No other node is disturbed, so a majority is healthy throughout.
    spares_majority: bool,
    /// Allows a second corrupt replica, and a replaced disk. Clients of a link know only the
    /// initial node IDs, so that scenario leaves it off.
    pub keeps_three_replicas: bool,
    has_replaced_disk: bool,
    has_bucket: bool,
    /// When each node's last fault ends. A node that has lost data never counts as healthy again.
    disturbed_until_ms: Vec<u64>,
    max_interval_ms: u64,
    next_ms: u64,
    follow_up: Option<Fault>,
    /// The time at which all injected faults are over.
    last_end_ms: u64,
    repairs: Vec<(u64, Repair)>,
}

impl Faults {
    pub fn new(nodes: usize, clients: Vec<Host>) -> Faults {
        let unlucky_node = random().below(nodes as u64) as Host;
        let enabled = enabled_faults();
        let scatters =
            enabled.contains(&Fault::DamageEverywhere) && (enabled.len() < ALL.len() || one_in(4));
        Faults {
            enabled,
            scattered: scatters.then(ScatteredDamage::default),
            injected: 0,
            clients,
            unlucky_node,
            second_node: SecondNode::after(unlucky_node.into(), nodes),
            spares_majority: !scatters && one_in(4),
            keeps_three_replicas: false,
            has_replaced_disk: false,
            has_bucket: false,
            disturbed_until_ms: vec![now_ms(); nodes],
            max_interval_ms: pick(&[3_000, 8_000, 20_000]),
            next_ms: now_ms() + between(0, 3_000),
            follow_up: None,
            last_end_ms: 0,
            repairs: Vec::new(),
        }
    }

    /// Returns whether one of only a few enabled faults needs three replicas to have its effect.
    pub fn focuses_on_second_node(&self) -> bool {
        self.scattered.is_some()
            || (self.enabled.len() < ALL.len()
                && self.enabled.contains(&Fault::DamageFilesElsewhere))
    }

    /// Allows the faults of a bucket, and often adds them.
    pub fn include_bucket(&mut self) {
        self.has_bucket = true;
        self.often_add(Fault::BadBucket);
    }

    /// Enables a fault in half of the runs that lack it.
    pub fn often_add(&mut self, fault: Fault) {
        if one_in(2) && !self.enabled.contains(&fault) {
            self.enabled.push(fault);
        }
    }

    pub fn are_over(&self) -> bool {
        self.repairs.is_empty() && now_ms() >= self.last_end_ms
    }

    /// Ends the faults that are due.
    pub fn repair(&mut self, machines: &mut [Machine], network: &SimNetwork) {
        self.second_node.step(machines);
        if self.second_node.is_damaged {
            self.disturbed_until_ms[self.second_node.index] = u64::MAX;
        }
        self.repairs.retain(|(due_ms, repair)| {
            if now_ms() < *due_ms {
                return true;
            }
            match *repair {
                Repair::Route(from, to) => network.restore((from, to)),
                Repair::Bandwidth(route) => network.set_bandwidth(route, None),
                Repair::Clock { node, by_ms } => shift_clock(&machines[node], by_ms),
                Repair::DiskSpace(node) => machines[node].sim.disk.set_capacity_bytes(None),
                Repair::DiskSpeed(node) => {
                    machines[node].disk_latency_ms.store(NORMAL_DISK_LATENCY_MS, Ordering::Relaxed)
                }
                Repair::DiskHealth(node) if machines[node].sim.disk.power_is_off() => return true,
                Repair::DiskHealth(node) => machines[node].sim.disk.heal(),
                Repair::Bucket(node) => machines[node].bucket.set_fault(None, 1),
                Repair::Reads(node) => {
                    machines[node].unreadable_from_ms = None;
                    machines[node].sim.disk.set_unreadable(None)
                }
            }
            false
        });
    }

    /// Injects a fault if one is due.
    pub fn inject(&mut self, machines: &mut [Machine], network: &SimNetwork) {
        if now_ms() < self.next_ms {
            return;
        }
        self.next_ms = now_ms() + between(0, self.max_interval_ms);
        self.injected += 1;
        let (fault, targets_unlucky_node) = self.next_fault();
        // Long faults outlast session, request and transaction timeouts.
        let duration_ms = match fault {
            Fault::LongOutage => between(20_000, 45_000),
            _ if one_in(3) => between(5_000, 25_000),
            _ => between(100, 4_000),
        };
        let end_ms = now_ms() + duration_ms;
        self.last_end_ms = self.last_end_ms.max(end_ms);
        let mut hosts = sample((0..machines.len() as Host).collect(), machines.len() as u64);
        if targets_unlucky_node || self.spares_majority || one_in(3) {
            hosts.sort_by_key(|host| *host != self.unlucky_node);
        }
        let node = usize::from(hosts[0]);
        let Some(fault) = self.scatter_damage(fault, machines, &hosts, end_ms) else { return };
        let Some(fault) = self.involve_second_node(fault, machines, end_ms) else { return };
        let fault = self.survivable(fault, &machines[node]);
        self.record_disturbance(fault, node, end_ms);
        tracing::warn!(?fault, node, other = hosts[1], duration_ms, "injecting a fault");
        for (from, to) in self.routes_to_cut(fault, &hosts) {
            network.cut((from, to));
            self.repairs.push((end_ms, Repair::Route(from, to)));
        }
        match fault {
            Fault::StallConnections if one_in(3) => network.stall(pick(&self.clients), duration_ms),
            Fault::StallConnections => network.stall(hosts[0], duration_ms),
            Fault::StallRequests => {
                hosts.extend(self.clients.iter().filter(|_| one_in(8)));
                // Stalls are rare, so that work continues between them.
                let (one_in, until_ms) = (pick(&[8, 25]), now_ms() + 30_000);
                self.last_end_ms = self.last_end_ms.max(until_ms);
                network.stall_requests(RequestStalls { hosts, one_in, until_ms });
            }
            Fault::SlowLinks => {
                for route in self.routes_to_cut(Fault::Isolate, &hosts) {
                    network.set_bandwidth(route, Some(pick(&[30_000, 100_000, 1_000_000])));
                    self.repairs.push((end_ms, Repair::Bandwidth(route)));
                }
            }
            Fault::LoseRack => self.lose_rack(machines, network, node, end_ms),
            Fault::BadBucket => self.disturb_bucket(machines, &hosts, end_ms),
            Fault::BadBucketOnOneNode => self.disturb_bucket(machines, &hosts[..1], end_ms),
            Fault::PowerLossEverywhere => {
                machines.iter_mut().for_each(|machine| machine.stop(Stop::PowerLoss))
            }
            _ => self.repairs.extend(
                disturb(fault, machines, node, hosts[0] == self.unlucky_node, end_ms)
                    .map(|repair| (end_ms, repair)),
            ),
        }
    }

    fn disturb_bucket(&mut self, machines: &[Machine], hosts: &[Host], end_ms: u64) {
        let (fault, one_in) = (pick(&BucketFault::ALL), pick(&[1, 1, 2, 8]));
        tracing::warn!(?fault, one_in, ?hosts, "disturbing the bucket");
        for node in hosts.iter().map(|&host| usize::from(host)) {
            machines[node].bucket.set_fault(Some(fault), one_in);
            self.repairs.push((end_ms, Repair::Bucket(node)));
        }
    }

    fn lose_rack(
        &mut self,
        machines: &mut [Machine],
        network: &SimNetwork,
        node: usize,
        end_ms: u64,
    ) {
        let (inside, outside): (Vec<_>, Vec<_>) =
            (0..machines.len()).partition(|&other| machines[other].rack == machines[node].rack);
        let loses_power = one_in(2);
        for node in inside {
            self.record_disturbance(Fault::LoseRack, node, end_ms);
            if loses_power {
                machines[node].stopped_until_ms = end_ms;
                machines[node].stop(Stop::PowerLoss);
                continue;
            }
            let hosts: Vec<Host> = [node].iter().chain(&outside).map(|&n| n as Host).collect();
            for (from, to) in self.routes_to_cut(Fault::Isolate, &hosts) {
                network.cut((from, to));
                self.repairs.push((end_ms, Repair::Route(from, to)));
            }
        }
    }

    /// Returns since when at most one node has been unhealthy or, with `by_rack`, at most one rack.
    pub fn majority_healthy_since_ms(&self, machines: &[Machine], by_rack: bool) -> u64 {
        let mut until_ms = vec![0; self.disturbed_until_ms.len()];
        for (node, &ms) in self.disturbed_until_ms.iter().enumerate() {
            let domain = machines.get(node).filter(|_| by_rack).map_or(node, |m| m.rack);
            until_ms[domain] = ms.max(until_ms[domain]);
        }
        until_ms.sort_unstable();
        until_ms[until_ms.len() - 2]
    }

    /// Returns a fault, and whether it must hit the unlucky node.
    fn next_fault(&mut self) -> (Fault, bool) {
        if let Some(fault) = self.follow_up.take() {
            return (fault, true);
        }
        match pick(&self.enabled) {
            // The node first appends entries that its peers lack. That matters in small groups.
            Fault::LoseJournal if !self.keeps_three_replicas && one_in(2) => {
                (self.follow_up, self.next_ms) = (Some(Fault::LoseJournal), now_ms() + 500);
                (Fault::Isolate, true)
            }
            fault @ (Fault::BitRotElsewhere | Fault::DamageFilesElsewhere | Fault::LongOutage) => {
                (fault, true)
            }
            Fault::BadBucket | Fault::BadBucketOnOneNode if !self.has_bucket => {
                (Fault::Kill, false)
            }
            fault => (fault, fault.destroys_data()),
        }
    }

    /// Applies `DamageEverywhere` instead of any damage, if the run has it. Returns other faults.
    fn scatter_damage(
        &mut self,
        fault: Fault,
        machines: &mut [Machine],
        hosts: &[Host],
        end_ms: u64,
    ) -> Option<Fault> {
        use Fault::{BitRotElsewhere, DamageEverywhere, DamageFilesElsewhere};
        let is_damage = fault.destroys_data()
            || matches!(fault, BitRotElsewhere | DamageFilesElsewhere | DamageEverywhere);
        let Some(scattered) =
            self.scattered.as_mut().filter(|_| is_damage && self.keeps_three_replicas)
        else {
            return Some(if fault == DamageEverywhere { Fault::Kill } else { fault });
        };
        for node in hosts.iter().take(pick(&[1, 2, hosts.len()])).map(|&host| usize::from(host)) {
            if one_in(2) {
                machines[node].stopped_until_ms = between(now_ms(), end_ms);
                machines[node].stop(pick(&[Stop::Kill, Stop::PowerLoss]));
            }
            scattered.inflict(machines, node);
            self.disturbed_until_ms[node] = u64::MAX;
        }
        self.second_node.is_damaged = true;
        None
    }

    /// Applies the part of a fault that concerns the second node, and returns the rest.
    fn involve_second_node(
        &mut self,
        fault: Fault,
        machines: &mut [Machine],
        end_ms: u64,
    ) -> Option<Fault> {
        let is_allowed =
            self.keeps_three_replicas && !self.spares_majority && !self.has_replaced_disk;
        match fault {
            Fault::BitRotElsewhere if is_allowed => {
                self.second_node.damage_segments(machines);
                Some(Fault::BitRot)
            }
            Fault::DamageFilesElsewhere if is_allowed => {
                tracing::warn!(node = self.second_node.index, end_ms, "stopping the second node");
                self.second_node.stop(machines, end_ms);
                self.second_node.damage_segments(machines);
                self.record_disturbance(Fault::Kill, self.second_node.index, end_ms);
                self.follow_up = Some(pick(&[Fault::DamageFiles, Fault::LoseJournal]));
                self.next_ms = between(now_ms(), end_ms);
                None
            }
            Fault::BitRotElsewhere => Some(Fault::BitRot),
            Fault::DamageFilesElsewhere => Some(Fault::DamageFiles),
            _ => Some(fault),
        }
    }

    /// Replaces a fault that could destroy the last copy of a record.
    fn survivable(&self, fault: Fault, machine: &Machine) -> Fault {
        match fault {
            // The old and the new node can both be voters, and so a majority of a group.
            _ if fault.destroys_data() && self.has_replaced_disk => Fault::Kill,
            Fault::ReplaceDisk if !self.keeps_three_replicas => Fault::Kill,
            Fault::BitRot | Fault::DamageFiles if machine.has_only_replicas => Fault::ReadError,
            fault => fault,
        }
    }

    fn record_disturbance(&mut self, fault: Fault, node: usize, end_ms: u64) {
        let (nodes, until_ms) = match fault {
            Fault::CutClient | Fault::BadBucket | Fault::BadBucketOnOneNode => return,
            // The old ID never returns. The new one is another member of the same groups.
            Fault::ReplaceDisk => {
                (self.has_replaced_disk, self.disturbed_until_ms[node]) = (true, end_ms);
                return self.disturbed_until_ms.push(u64::MAX);
            }
            Fault::StallRequests => (0..self.disturbed_until_ms.len(), now_ms() + 30_000),
            Fault::PowerLossEverywhere => (0..self.disturbed_until_ms.len(), now_ms()),
            _ if fault.destroys_data() => (node..node + 1, u64::MAX),
            _ => (node..node + 1, end_ms),
        };
        self.disturbed_until_ms[nodes].iter_mut().for_each(|ms| *ms = until_ms.max(*ms));
    }

    /// Kills all nodes, so that the audit reads what recovery makes of the disks.
    pub fn kill_all(&self, machines: &mut [Machine]) {
        machines[usize::from(self.unlucky_node)].loses_journal = !one_in(4);
        machines.iter_mut().for_each(|machine| machine.stop(Stop::Kill));
    }

    fn routes_to_cut(&self, fault: Fault, hosts: &[Host]) -> Vec<(Host, Host)> {
        let both_ways = |other: &Host| [(hosts[0], *other), (*other, hosts[0])];
        match fault {
            Fault::CutOneWay => vec![(hosts[0], hosts[1])],
            Fault::CutPair => both_ways(&hosts[1]).to_vec(),
            Fault::Isolate => hosts[1..].iter().flat_map(both_ways).collect(),
            Fault::CutClient => sample(self.clients.iter().flat_map(both_ways).collect(), 8),
            _ => Vec::new(),
        }
    }
}

/// Returns a random subset. `HEADRACE_SIM_FAULTS` adds to it, to search near a known failure.
fn enabled_faults() -> Vec<Fault> {
    let mut faults = sample(ALL.to_vec(), pick(&[1, 2, 3, 3, 4, 6, ALL.len() as u64]));
    for name in std::env::var("HEADRACE_SIM_FAULTS").unwrap_or_default().split_terminator(',') {
        let fault = ALL.iter().find(|fault| format!("{fault:?}") == name);
        faults.push(*fault.unwrap_or_else(|| panic!("{name} is not one of {ALL:?}")));
    }
    faults
}

/// Applies a fault that concerns a single machine.
fn disturb(
    fault: Fault,
    machines: &mut [Machine],
    node: usize,
    is_unlucky: bool,
    end_ms: u64,
) -> Option<Repair> {
    let machine = &mut machines[node];
    let disk = machine.sim.disk.clone();
    match fault {
        Fault::Pause => machine.paused_until_ms = end_ms,
        Fault::ClockJump => {
            // Retention rightly deletes what a majority of clocks considers old. So only one clock
            // jumps beyond the retention time.
            let limit_ms = if is_unlucky { i64::MAX } else { HOUR_MS };
            let by_ms = pick(&[5_000, HOUR_MS, 30 * 24 * HOUR_MS]) * pick(&[1, -1]);
            let by_ms = by_ms.clamp(-limit_ms, limit_ms);
            tracing::warn!(node, by_ms, "shifting a clock");
            shift_clock(machine, by_ms);
            if one_in(3) {
                // The host boots with a wrong clock.
                machine.stop(Stop::Kill);
            }
            return Some(Repair::Clock { node, by_ms: -by_ms });
        }
        Fault::SlowStart => {
            machine.stop(Stop::Kill);
            machine.disk_latency_ms.store(3_000, Ordering::Relaxed);
            return Some(Repair::DiskSpeed(node));
        }
        Fault::Restart
        | Fault::Kill
        | Fault::LongOutage
        | Fault::LoseJournal
        | Fault::ReplaceDisk => {
            machine.stopped_until_ms = end_ms;
            machine.loses_everything |= fault == Fault::ReplaceDisk;
            machine.loses_journal |= fault == Fault::LoseJournal;
            machine.stop(if fault == Fault::Restart { Stop::Graceful } else { Stop::Kill });
        }
        Fault::PowerLoss => {
            machine.stopped_until_ms = end_ms;
            disk.cut_power_after(between(0, 30));
            return Some(Repair::DiskHealth(node));
        }
        Fault::FullDisk => {
            // Below the reserve, the node rejects writes itself. Without any space, they fail.
            disk.set_capacity_bytes(Some(
                disk.used_bytes() + pick(&[0, DISK_RESERVE_BYTES * 3 / 4]),
            ));
            return Some(Repair::DiskSpace(node));
        }
        Fault::SlowDisk => {
            machine.disk_latency_ms.store(pick(&[30, 300, 3_000]), Ordering::Relaxed);
            return Some(Repair::DiskSpeed(node));
        }
        Fault::DiskError => {
            match one_in(2) {
                true => disk.fail_sync_after(between(0, 30)),
                false => disk.fail_write_after(between(0, 30)),
            }
            return Some(Repair::DiskHealth(node));
        }
        Fault::ReadError => {
            let file = damage::pick_file(&disk).filter(|_| !one_in(4));
            tracing::warn!(?file, "failing reads");
            disk.set_unreadable(Some(file.as_deref().unwrap_or(Path::new(DATA_DIR))));
            return Some(Repair::Reads(node));
        }
        Fault::ReadErrorAtStart => {
            machine.stop(Stop::Kill);
            machine.unreadable_from_ms = Some(machine.stopped_until_ms + between(0, 100));
            return Some(Repair::Reads(node));
        }
        Fault::BitRot | Fault::DamageFiles => damage_files(fault, machine, end_ms),
        _ => {}
    }
    None
}

fn damage_files(fault: Fault, machine: &mut Machine, end_ms: u64) {
    for _ in 0..pick(&[1, 1, 2, 8]) {
        match fault {
            Fault::BitRot => damage::inflict(pick(Damage::WHILE_RUNNING), &machine.sim.disk),
            _ => machine.pending_damage.push(pick(Damage::ANY)),
        }
    }
    if fault == Fault::DamageFiles {
        machine.stopped_until_ms = end_ms;
        machine.stop(pick(&[Stop::Graceful, Stop::Kill, Stop::PowerLoss]));
    }
}

fn shift_clock(machine: &Machine, by_ms: i64) {
    machine.sim.clock.set_wall_ms(machine.sim.clock.now_ms() + by_ms);
}
