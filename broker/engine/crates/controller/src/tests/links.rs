//! Links and the ownership of their topics.

use uuid::Uuid;

use super::Cluster;
use crate::command::{LinkCommand, NewPartitions, OwnershipChange as C, TopicRef};
use crate::links::{
    Event, Fork, LinkMode, LinkSasl, LinkSecurity, LinkSettings, Mirror, MirrorState as S, Report,
    SecretText, Takeover, Transition as T, LINKED_PRODUCER_IDS_FROM,
};
use crate::ownership::groups::{next_step, Direction, Handover, Observation, Offsets, Step};
use crate::{ControllerCommand, ControllerError, ControllerReply, State};

fn settings() -> LinkSettings {
    let sasl = LinkSasl { password: SecretText("hunter2".into()), ..LinkSasl::default() };
    LinkSettings {
        mode: LinkMode::Migration,
        servers: vec![("kafka".into(), 9092)],
        security: LinkSecurity { tls: None, sasl: Some(sasl) },
        source_cluster_id: Some("source".into()),
        include: Vec::new(),
        exclude: Vec::new(),
        sync_acls: true,
        sync_quotas: true,
    }
}

impl Cluster {
    /// Has the link `old`, which mirrors `orders` with two partitions.
    fn linked() -> Cluster {
        let mut cluster = Cluster::with_racks(&["-"]);
        cluster.ok(ControllerCommand::AllocateProducerIds { node_id: 0 });
        cluster
            .link(LinkCommand::Create { name: "old".into(), settings: settings(), random: 7 })
            .unwrap();
        assert_eq!(cluster.add_mirror("orders", 2, 1), None);
        cluster
    }

    fn link(&mut self, command: LinkCommand) -> Result<ControllerReply, ControllerError> {
        self.run(ControllerCommand::Link(command))
    }

    fn add_mirror(&mut self, topic: &str, partitions: i32, source_id: u128) -> Option<String> {
        let topics = vec![(self.topic(topic, partitions, 1), Uuid::from_u128(source_id))];
        let command = LinkCommand::AddTopics { name: "old".into(), topics, avoid: vec![] };
        self.topics(ControllerCommand::Link(command)).remove(0).error.map(|error| error.message)
    }

    fn mirror(&self) -> Mirror {
        self.state.image().topic("orders").unwrap().mirror.clone().unwrap()
    }

    fn start(&mut self, action: T) -> Result<u64, ControllerError> {
        let (name, topics) = ("old".into(), vec!["orders".into()]);
        self.link(LinkCommand::Transition { name, topics, action }).map(|_| self.mirror().version)
    }

    fn report(&mut self, version: u64, event: Event) -> S {
        let topic_id = self.state.image().topic("orders").unwrap().id;
        self.link(LinkCommand::Report(vec![Report { topic_id, version, event }])).unwrap();
        self.mirror().state
    }

    fn complete(&mut self, action: T) -> S {
        let version = self.start(action).unwrap();
        [0, 1].map(|index| self.drain(version, index))[1]
    }

    fn change(&mut self, change: C) -> Result<ControllerReply, ControllerError> {
        self.link(LinkCommand::Ownership { name: "old".into(), change })
    }

    fn orders(&self) -> Vec<(Uuid, u64)> {
        vec![(self.state.image().topic("orders").unwrap().id, self.mirror().version)]
    }

    /// Returns the version of the claim.
    fn claim(&mut self, topics: Vec<(Uuid, u64)>) -> u64 {
        self.change(C::ClaimGroup { group: "g".into(), topics }).unwrap();
        self.state.applied_index()
    }

    /// Takes the offset and whether there are members, here and at the source.
    fn step(&self, sides: [(i64, bool); 2]) -> Step {
        let [local, source] =
            sides.map(|(offset, _)| Offsets::from([(0, (offset, String::new()))]));
        let seen = Observation {
            local: &local,
            source: &source,
            previous: None,
            has_local_members: sides[0].1,
            has_source_members: sides[1].1,
            is_requested: false,
            is_share_group: false,
            is_due_to_return: false,
        };
        let image = self.state.image();
        next_step(&image.links()["old"], image.topic("orders").unwrap(), "g", seen)
    }

    fn drain(&mut self, version: u64, partition: i32) -> S {
        self.report(version, Event::Drained { partition, end: 10 + i64::from(partition) })
    }
}

#[test]
fn the_owner_changes_once_every_partition_has_drained() {
    let mut cluster = Cluster::linked();
    for (action, during, after) in [
        (T::Switch, S::Switching, S::Reversed),
        (T::SwitchBack, S::Returning, S::Mirroring),
        (T::SwitchWithoutReverse, S::Switching, S::Switched),
    ] {
        let version = cluster.start(action).unwrap();
        assert_eq!([0, 0, 1].map(|index| cluster.drain(version, index)), [during, during, after]);
        assert_eq!(cluster.mirror().ends, [(0, 10), (1, 11)].into());
        assert_eq!(cluster.report(version, Event::Canceled("late".into())), after);
    }
    assert!(cluster.start(T::SwitchBack).is_err(), "the source has not followed");
}

#[test]
fn reports_about_a_canceled_switch_do_not_count_for_the_next() {
    let mut cluster = Cluster::linked();
    let first = cluster.start(T::Switch).unwrap();
    cluster.drain(first, 0);
    assert_eq!(cluster.report(first, Event::Canceled("slow".into())), S::Mirroring);
    assert_eq!(cluster.mirror().notice.as_deref(), Some("slow"));
    let second = cluster.start(T::Switch).unwrap();
    assert_eq!([cluster.drain(first, 0), cluster.drain(second, 1)], [S::Switching; 2]);
}

#[test]
fn a_stopped_topic_can_only_be_resumed_or_failed_over() {
    let mut cluster = Cluster::linked();
    let fail =
        |cluster: &mut Cluster| cluster.report(cluster.mirror().version, Event::Failed("x".into()));
    fail(&mut cluster);
    assert!(cluster.start(T::Switch).is_err());
    cluster.link(LinkCommand::SetPaused { name: "old".into(), paused: false }).unwrap();
    cluster.start(T::Switch).unwrap();
    assert_eq!(fail(&mut cluster), S::Mirroring);
    assert!(cluster.link(LinkCommand::Delete { name: "old".into() }).is_err());
    let version = cluster.start(T::Failover).unwrap();
    assert_eq!(cluster.report(version, Event::Canceled("slow".into())), S::FailingOver);
    assert_eq!([0, 1].map(|index| cluster.drain(version, index)), [S::FailingOver, S::FailedOver]);
    cluster.link(LinkCommand::Delete { name: "old".into() }).unwrap();
    assert_eq!(cluster.state.image().topic("orders").unwrap().mirror, None);
}

#[test]
fn only_the_link_expands_a_mirror_and_it_adopts_no_other_topic() {
    let mut cluster = Cluster::linked();
    let (before, local) = (cluster.mirror(), cluster.topic("local", 1, 1));
    cluster.create(vec![local]);
    let topics = vec![NewPartitions { name: "orders".into(), total: 3, assignments: vec![] }];
    let expand =
        ControllerCommand::CreatePartitions { topics, validate_only: false, avoid: vec![] };
    assert!(cluster.topics(expand)[0].error.is_some());
    for (topic, partitions, id) in
        [("local", 2, 2), ("orders", 3, 9), ("orders", 1, 1), ("__audit_log", 1, 3)]
    {
        assert!(cluster.add_mirror(topic, partitions, id).is_some(), "{topic}");
    }
    assert_eq!(cluster.add_mirror("orders", 3, 1), None);
    let image = cluster.state.image();
    assert_eq!((cluster.mirror(), image.topic("orders").unwrap().partitions.len()), (before, 3));
    assert_eq!(image.topic("local").unwrap().mirror, None);
}

#[test]
fn links_and_their_producer_ids_survive_a_snapshot_and_hide_their_secrets() {
    let cluster = Cluster::linked();
    let image = State::restore(&cluster.state.snapshot()).unwrap().image();
    assert_eq!(image.links(), cluster.state.image().links());
    assert_eq!(image.topic("orders").unwrap().mirror, Some(cluster.mirror()));
    assert_eq!(image.low_producer_ids(), 0..1000);
    assert!((LINKED_PRODUCER_IDS_FROM..image.next_producer_id())
        .contains(&image.links()["old"].producer_id));
    assert!(!format!("{image:?}").contains("hunter2"));
}

#[test]
fn offsets_flow_only_from_their_owner() {
    use {Direction::*, Handover::*};
    let mut cluster = Cluster::linked();
    assert_eq!(cluster.step([(9, true), (5, false)]), (Some(FromSource), None));
    cluster.complete(T::Switch);
    assert_eq!(cluster.step([(9, true), (5, true)]), (Some(FromSource), None));
    assert_eq!(cluster.step([(9, true), (5, false)]), (Some(FromSource), Some(Claim)));
    cluster.claim(cluster.orders());
    assert_eq!(cluster.step([(5, false), (9, false)]), (Some(ToSource), None));
    assert_eq!(cluster.step([(9, false), (5, true)]), (None, None), "the source lacks a commit");
    assert_eq!(cluster.step([(9, false), (9, true)]), (None, Some(Release)));
    cluster.start(T::EndReverse).unwrap();
    assert_eq!(cluster.step([(5, false), (9, true)]), (None, None));
}

#[test]
fn a_switch_back_waits_for_the_release_of_each_current_claim() {
    let mut cluster = Cluster::linked();
    cluster.complete(T::Switch);
    let reversed = cluster.orders();
    let [first, second] = [(); 2].map(|()| cluster.claim(reversed.clone()));
    assert_eq!(cluster.complete(T::SwitchBack), S::Returning);
    for (version, topics, state) in [
        (first, cluster.orders(), S::Returning),
        (second, reversed.clone(), S::Returning),
        (second, cluster.orders(), S::Mirroring),
    ] {
        cluster.change(C::ReleaseGroup { group: "g".into(), version, topics }).unwrap();
        assert_eq!(cluster.mirror().state, state);
    }
    cluster.claim(reversed.clone());
    assert!(!cluster.state.image().links()["old"].has_claimed("g", reversed[0].0), "it was late");
}

#[test]
fn a_new_leader_neither_moves_a_fork_nor_clears_a_later_gap() {
    let mut cluster = Cluster::linked();
    cluster.report(0, Event::Unverified { partition: 0, end: 9 });
    cluster.report(0, Event::Verified { partition: 0, end: 5 });
    let version = cluster.start(T::Failover).unwrap();
    for end in [9, 10] {
        cluster
            .report(version, Event::Forked { partition: 0, fork: Fork { end, ..Fork::default() } });
    }
    assert_eq!([0, 1].map(|index| cluster.drain(version, index))[1], S::FailedOver);
    assert_eq!(cluster.mirror().ends[&0], 9);
    let takeover = Takeover::of(cluster.state.image().topic("orders").unwrap()).unwrap();
    assert_eq!((takeover.forks[&0].end, takeover.doubt.is_some()), (9, true));
}

#[test]
fn only_a_copy_is_resynced_and_a_rejected_resync_keeps_it() {
    let mut cluster = Cluster::linked();
    let resync = |cluster: &mut Cluster, replaces, factor| {
        let (topic, source_id) = (cluster.topic("orders", 2, factor), Uuid::from_u128(1));
        cluster.change(C::Resync { replaces, topic, source_id, avoid: vec![] }).is_ok()
    };
    let before = cluster.orders();
    assert!(!resync(&mut cluster, Some(before[0].0), 3));
    assert_eq!(cluster.orders(), before);
    cluster.complete(T::SwitchWithoutReverse);
    assert!(!resync(&mut cluster, Some(before[0].0), 1));
    cluster.ok(ControllerCommand::DeleteTopics { topics: vec![TopicRef::Id(before[0].0)] });
    assert!(cluster.add_mirror("orders", 2, 1).is_some());
    assert!(resync(&mut cluster, None, 1));
}
