//! Links and the ownership of their topics.

use uuid::Uuid;

use super::Cluster;
use crate::command::{LinkCommand, NewPartitions};
use crate::links::{
    Event, LinkMode, LinkSasl, LinkSecurity, LinkSettings, Mirror, MirrorState as S, Report,
    SecretText, Transition as T, LINKED_PRODUCER_IDS_FROM,
};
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
