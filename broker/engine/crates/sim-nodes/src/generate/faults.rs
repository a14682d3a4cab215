//! The fault model. Each plan enables a random subset of the kinds, so that none always masks
//! another, and no combination can destroy the last copy of a record.

use headrace_sim_runtime::network::Host;
use headrace_sim_runtime::system::{between, one_in, pick, sample};

use crate::plan::{Event, Fault, Kind, Operation, Plan, Scenario};

const DAMAGE: &[Kind] =
    &[Kind::LoseJournal, Kind::BitRot, Kind::DamageFiles, Kind::RestoreSnapshot];
/// What interrupts a node in the middle of a step of recovery or of a reassignment.
const INTERRUPTIONS: &[Kind] = &[Kind::Kill, Kind::PowerLoss, Kind::PowerLoss];

pub struct Model {
    /// Allows a second corrupt replica, and a replaced disk. Clients of a link know only the
    /// initial node IDs, so those scenarios leave it off.
    pub keeps_three_replicas: bool,
    /// Cached records survive the loss of one node's page cache, so only the unlucky node loses it.
    pub has_caching: bool,
    enabled: Vec<Kind>,
    /// Has the full workload, whose transactions and groups need time between the faults.
    is_full: bool,
    /// Any node may then have the last copy of a record, so this replaces all other damage.
    scatters: bool,
    /// Faults of one node hit only the unlucky one, so that a majority is often healthy.
    spares_majority: bool,
    has_replaced_disk: bool,
    has_decommission: bool,
    faults: Vec<Fault>,
}

impl Model {
    pub fn new(plan: &Plan, is_full: bool, added: &[Kind]) -> Model {
        let has_bucket = plan.bucket_at_ms.is_some();
        let mut kinds = Kind::ALL.to_vec();
        kinds.retain(|kind| {
            has_bucket || !matches!(kind, Kind::BadBucket | Kind::BadBucketOnOneNode)
        });
        let count = pick(&[1, 2, 3, 3, 4, 6, u64::MAX]);
        let enabled = [sample(kinds, count), added.to_vec()].concat();
        let scatters = enabled.contains(&Kind::DamageEverywhere) && (count < u64::MAX || one_in(4));
        let mut model = Model {
            keeps_three_replicas: false,
            has_caching: false,
            enabled,
            is_full,
            scatters,
            spares_majority: !scatters && one_in(4),
            has_replaced_disk: false,
            has_decommission: false,
            faults: Vec::new(),
        };
        if has_bucket {
            model.often_add(Kind::BadBucket);
        }
        if !is_full {
            model.often_add(pick(DAMAGE));
        }
        model
    }

    /// Returns whether one of only a few enabled faults needs three replicas to have its effect.
    pub fn needs_three_replicas(&self) -> bool {
        let is_focused = self.enabled.len() < Kind::ALL.len() / 2;
        self.scatters || (is_focused && self.enabled.contains(&Kind::DamageFilesElsewhere))
    }

    /// Enables a fault in half of the plans that lack it.
    pub fn often_add(&mut self, kind: Kind) {
        if one_in(2) && !self.enabled.contains(&kind) {
            self.enabled.push(kind);
        }
    }

    pub fn schedule(mut self, plan: &Plan) -> Vec<Fault> {
        let max_interval_ms =
            pick(if self.is_full { &[3_000, 8_000, 20_000] } else { &[2_000, 3_000, 6_000] });
        let uses_events = !one_in(4);
        let mut at_ms = between(0, 3_000);
        while at_ms < plan.duration_ms {
            let mut fault = self.draw(plan, pick(&self.enabled), at_ms);
            if uses_events && one_in(6) {
                let events = [Event::LeaderElected, Event::NodeStarted, Event::SegmentRemoved];
                fault.on = Some((pick(&events), pick(&[1, 1, 2])));
            }
            at_ms = self.add_with_companions(plan, fault) + between(0, max_interval_ms);
        }
        if uses_events {
            self.interrupt_recoveries(plan);
            self.interrupt_reassignments(plan);
        }
        self.faults.sort_by_key(|fault| fault.at_ms);
        self.faults
    }

    fn draw(&self, plan: &Plan, kind: Kind, at_ms: u64) -> Fault {
        // Long faults outlast session, request and transaction timeouts.
        let duration_ms = match kind {
            Kind::LongOutage => between(20_000, 45_000),
            // Long enough for tombstones to expire.
            Kind::RestoreSnapshot => between(100, 20_000),
            _ if one_in(if self.is_full { 3 } else { 12 }) => between(5_000, 25_000),
            _ => between(100, if self.is_full { 4_000 } else { 2_500 }),
        };
        let hosts = Vec::from_iter(0..plan.nodes.len() as Host);
        let node = match self.spares_majority || kind == Kind::LongOutage || one_in(3) {
            true => plan.unlucky_node,
            false => pick(&hosts),
        };
        Fault { at_ms, on: None, kind, node, duration_ms, seed: between(0, 999_999) as u32 }
    }

    /// Adds a fault and those that give it its effect. Returns the time of the last one.
    fn add_with_companions(&mut self, plan: &Plan, fault: Fault) -> u64 {
        let on_unlucky_node = |model: &Model, kind, at_ms| Fault {
            node: plan.unlucky_node,
            ..model.draw(plan, kind, at_ms)
        };
        if fault.kind == Kind::LoseJournal && !self.keeps_three_replicas && one_in(2) {
            // The node first appends entries that its peers lack. That matters in small groups.
            self.add(plan, on_unlucky_node(self, Kind::Isolate, fault.at_ms));
            return self.add(plan, Fault { at_ms: fault.at_ms + 500, ..fault }).at_ms;
        }
        let Fault { kind, at_ms, duration_ms, .. } = self.add(plan, fault);
        let companion = match kind {
            Kind::BitRotElsewhere => on_unlucky_node(self, Kind::BitRot, at_ms),
            Kind::DamageFilesElsewhere => {
                let kind = pick(&[Kind::DamageFiles, Kind::LoseJournal]);
                on_unlucky_node(self, kind, at_ms + between(0, duration_ms))
            }
            _ => return at_ms,
        };
        self.add(plan, companion).at_ms
    }

    fn interrupt_recoveries(&mut self, plan: &Plan) {
        for damage in self.faults.clone() {
            if damage.kind.destroys_data() && one_in(3) {
                let event =
                    pick(&[Event::MarkerWritten, Event::MarkerWritten, Event::DamageDecided]);
                let on = Some((event, between(1, 6) as u32));
                let fault = self.draw(plan, pick(INTERRUPTIONS), damage.at_ms);
                let node = if event.is_local() { damage.node } else { fault.node };
                self.add(plan, Fault { on, node, ..fault });
            }
        }
    }

    fn interrupt_reassignments(&mut self, plan: &Plan) {
        for operation in &plan.operations {
            if matches!(operation, Operation::Reassign { .. }) && one_in(4) {
                let kind = match pick(&self.enabled) {
                    // Later damage is already planned, and would hit the replacement.
                    kind if kind == Kind::ReplaceDisk || one_in(2) => pick(INTERRUPTIONS),
                    kind => kind,
                };
                let on = Some((Event::MembershipProposed, between(1, 4) as u32));
                self.add(plan, Fault { on, ..self.draw(plan, kind, operation.at_ms()) });
            }
        }
    }

    /// Adds a fault, or the nearest one that the cluster must survive, and returns that.
    fn add(&mut self, plan: &Plan, mut fault: Fault) -> Fault {
        fault.kind = self.survivable(plan, fault.kind);
        self.has_replaced_disk |= fault.kind == Kind::ReplaceDisk;
        self.has_decommission |= fault.kind == Kind::Decommission;
        let is_second = matches!(fault.kind, Kind::BitRotElsewhere | Kind::DamageFilesElsewhere);
        let loses_cache = matches!(fault.kind, Kind::PowerLoss | Kind::FullDisk | Kind::DiskError);
        if fault.kind.destroys_data() || (self.has_caching && loses_cache) {
            fault.node = plan.unlucky_node;
        } else if fault.kind == Kind::Decommission {
            // A snapshot must not outlive its node's identity.
            fault.node = (plan.unlucky_node + 1) % plan.nodes.len() as Host;
        } else if is_second {
            fault.node = (plan.unlucky_node + 1) % plan.nodes.len() as Host;
        }
        if (is_second || fault.kind.destroys_data()) && self.enabled.contains(&Kind::ReplaceDisk) {
            // Waiting could put damage after the replacement.
            fault.on = None;
        }
        self.faults.push(fault);
        fault
    }

    fn survivable(&self, plan: &Plan, kind: Kind) -> Kind {
        let has_spare_copies = self.keeps_three_replicas && !self.has_caching;
        let allows_second = has_spare_copies && !self.spares_majority && !self.has_replaced_disk;
        let is_damage = kind.destroys_data()
            || matches!(
                kind,
                Kind::BitRotElsewhere | Kind::DamageFilesElsewhere | Kind::DamageEverywhere
            );
        match kind {
            _ if is_damage && self.scatters && has_spare_copies => Kind::DamageEverywhere,
            Kind::DamageEverywhere => Kind::Kill,
            Kind::BitRotElsewhere if !allows_second => self.survivable(plan, Kind::BitRot),
            Kind::DamageFilesElsewhere if !allows_second => {
                self.survivable(plan, Kind::DamageFiles)
            }
            // The old and the new node can both be voters, and so a majority of a group.
            _ if is_damage && self.has_replaced_disk => Kind::Kill,
            Kind::ReplaceDisk | Kind::RestoreSnapshot | Kind::Decommission
                if !self.keeps_three_replicas =>
            {
                Kind::Kill
            }
            // Each of these takes a node ID away, and three must remain.
            Kind::ReplaceDisk | Kind::Decommission if self.has_decommission => Kind::Kill,
            Kind::Decommission if self.has_replaced_disk || plan.nodes.len() < 4 => {
                Kind::Maintenance
            }
            Kind::Replicate if plan.scenario != Scenario::Cluster => Kind::Maintenance,
            Kind::BitRot | Kind::DamageFiles if plan.has_only_replicas(plan.unlucky_node) => {
                Kind::ReadError
            }
            Kind::LoseRack if self.has_caching => Kind::IsolateRack,
            Kind::PowerLossEverywhere if self.has_caching => Kind::KillEverywhere,
            Kind::BadBucket | Kind::BadBucketOnOneNode if plan.bucket_at_ms.is_none() => Kind::Kill,
            kind => kind,
        }
    }
}
