//! Restores of topics and clusters.

use std::time::Duration;

use headrace_cluster::controller::command::ConfigResource;
use headrace_env::sim::BucketFault;
use headrace_server::backup::{RestoreRequest, TopicChoice};
use headrace_sim_runtime::scenario::simulate;
use headrace_wire::messages::offset_commit::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use headrace_wire::messages::write_txn_markers::{WritableTxnMarker, WritableTxnMarkerTopic};
use headrace_wire::messages::{
    FindCoordinatorRequest, OffsetCommitRequest, OffsetFetchRequest, WriteTxnMarkersRequest,
};
use headrace_wire::records::{batches, BatchBuilder};
use headrace_wire::ErrorCode;
use tokio::time::sleep;

use crate::harness::*;
use crate::storage::*;
use crate::transactions::{self, call_with_retries};

pub fn topic(name: &str, new_name: &str, until_ms: Option<i64>) -> RestoreRequest {
    let choice =
        TopicChoice { name: name.into(), new_name: Some(new_name.into()), id: None, until_ms };
    RestoreRequest { topic: Some(choice), ..Default::default() }
}

pub fn cluster() -> RestoreRequest {
    RestoreRequest { url: Some(URL.into()), ..Default::default() }
}

async fn commit(client: &mut Client, group: &str, committed_offset: i64) {
    let find = FindCoordinatorRequest { key: group.into(), ..Default::default() };
    call_with_retries(client, 3, &find, |found| found.error_code).await;
    let partition = OffsetCommitRequestPartition {
        committed_offset,
        committed_leader_epoch: 9,
        ..Default::default()
    };
    let topic = OffsetCommitRequestTopic {
        name: "t".into(),
        partitions: vec![partition],
        ..Default::default()
    };
    let request =
        OffsetCommitRequest { group_id: group.into(), topics: vec![topic], ..Default::default() };
    call_with_retries(client, 8, &request, |r| r.topics[0].partitions[0].error_code).await;
}

async fn committed(client: &mut Client, group: &str) -> (i64, i32) {
    let request = OffsetFetchRequest { group_id: group.into(), topics: None, ..Default::default() };
    let response = call_with_retries(client, 7, &request, |r| r.error_code).await;
    let partition = &response.topics[0].partitions[0];
    (partition.committed_offset, partition.committed_leader_epoch)
}

#[test]
fn deleted_topic_returns_until_its_retention_ends() {
    simulate(async {
        let mut site = Site::start().await;
        site.create("t", 2, TIERED).await;
        site.write("t", 0..100).await;
        site.handle("t").delete_records(33).await.unwrap();
        site.evict("t", 90).await;
        let old_id = site.broker.node.image().topic("t").unwrap().id.to_string();
        let backups = site.broker.server.backups();
        assert!(backups
            .restore(topic("t", "t", None))
            .await
            .unwrap_err()
            .to_string()
            .contains("--as"));
        site.delete_topic("t").await;
        sleep(DELETE_DELAY * 8).await;

        let plan = site.restore(RestoreRequest { dry_run: true, ..topic("t", "t", None) }).await;
        assert_eq!(plan.topics[0].offsets, [(33, 100), (0, 0)]);
        assert!(site.broker.node.image().topic("t").is_none());
        backups.restore(topic("t", "t", None)).await.unwrap();
        site.buckets.set_fault(Some(BucketFault::Reject), 1);
        site.await_leaders().await;
        let closed = ErrorCode::KafkaStorageError.code();
        assert_eq!(site.client.produce("t", 1, batch(&["early"])).await.error_code, closed);
        assert_eq!(site.client.fetch("t", 0).await.error_code, closed);
        // A producer that was turned away aborts. Its marker must not take a restored offset.
        let topics =
            vec![WritableTxnMarkerTopic { name: "t".into(), partition_indexes: vec![0, 1] }];
        let markers = vec![WritableTxnMarker { producer_id: 7, topics, ..Default::default() }];
        let written = site.client.call(1, &WriteTxnMarkersRequest { markers }).await;
        assert!(written.markers[0].topics[0].partitions.iter().all(|p| p.error_code == 0));
        site = site.restart().await;
        site.buckets.set_fault(None, 1);
        eventually("restored", || {
            site.broker.node.image().topic("t").unwrap().active_restore().is_none()
        })
        .await;
        site.write("t", 100..110).await;
        site.evict("t", 90).await;

        site.alter(ConfigResource::Cluster, &[("remote.deleted.topic.retention.ms", "0")])
            .await
            .unwrap();
        eventually("the old objects are gone", || site.keys(&old_id).is_empty()).await;
        assert_eq!(site.numbers("t").await, dense(33..110));
    });
}

#[test]
fn restore_to_a_time_keeps_whole_transactions_and_divides_batches() {
    simulate(async {
        let mut site = Site::start().await;
        site.create("t", 1, &[]).await;
        let producer = transactions::init(&mut site.client).await;
        transactions::write(&mut site.client, producer, 0, "1").await;
        // Its last two records come from a clock that is ahead.
        let mut builder = BatchBuilder::new();
        for (ahead_ms, value) in [(0, "2"), (60_000, "3"), (60_000, "4")] {
            builder.push(now_ms() + ahead_ms, None, Some(value.as_bytes()), &[]);
        }
        site.client.produce("t", 0, builder.build().unwrap()).await;
        transactions::write(&mut site.client, producer, 1, "5").await;
        let before_commit_ms = now_ms();
        sleep(Duration::from_millis(5)).await;
        let producer = transactions::end(&mut site.client, producer, true).await.1;
        transactions::write(&mut site.client, producer, 0, "6").await;
        let between_ms = now_ms();
        sleep(Duration::from_millis(5)).await;
        transactions::end(&mut site.client, producer, true).await;
        site.flush().await;
        for (name, until_ms, expected) in [
            ("before", Some(before_commit_ms), &[(1, 2)][..]),
            ("between", Some(between_ms), &[(0, 1), (1, 2), (4, 5)]),
            ("all", None, &[(0, 1), (1, 2), (2, 3), (3, 4), (4, 5), (6, 6)]),
        ] {
            site.restore(topic("t", name, until_ms)).await;
            assert_eq!(site.numbers(name).await, expected, "{name}");
            let offsets = site.handle(name).offsets();
            assert_eq!(offsets.last_stable, offsets.log_end, "no transaction stays open");
        }
    });
}

#[test]
fn cluster_restore_aborts_later_commits_and_leaves_the_source_alone() {
    simulate(async {
        let mut old = Site::start().await;
        let settings = [("log.retention.ms", "-1"), ("remote.delete.delay.ms", "3600000")];
        old.alter(ConfigResource::Cluster, &settings).await.unwrap();
        // This exceeds the default retention of the new cluster.
        old.create("t", 1, &[TIERED, &[("local.retention.ms", "2592000000")]].concat()).await;
        let producer = transactions::init(&mut old.client).await;
        transactions::write(&mut old.client, producer, 0, "0").await;
        let producer = transactions::end(&mut old.client, producer, true).await.1;
        commit(&mut old.client, "behind", 1).await;
        commit(&mut old.client, "ahead", 5_000).await;
        old.flush().await;
        // Its size gets the partition uploaded long before the next checkpoint.
        transactions::write(&mut old.client, producer, 0, "2").await;
        transactions::end(&mut old.client, producer, true).await;
        transactions::stable(&mut old.client, 4).await;
        old.write("t", 4..60).await;
        sleep(Duration::from_secs(3)).await;
        let end = old.handle("t").uploaded().unwrap().head.all.end;
        let objects = old.keys("");

        let mut new = Site::without_bucket(&old.buckets).await;
        let report = new.restore(cluster()).await;
        assert!(report.topics[0].aborts_transactions && report.groups == 2, "{report:?}");
        assert!(report.warnings.iter().any(|warning| warning.ends_with(": ahead")), "{report:?}");
        assert_eq!(new.numbers("t").await, [dense(0..1), dense(4..end)].concat());
        assert_eq!(committed(&mut new.client, "behind").await, (1, -1));
        assert_eq!(committed(&mut new.client, "ahead").await, (end, -1));
        assert_eq!(new.broker.node.image().topic("t").unwrap().config.retention_ms, -1);
        assert!(transactions::init(&mut new.client).await.0 >= 1 << 48);

        commit(&mut new.client, "behind", 7).await;
        new.restore(cluster()).await;
        assert_eq!(committed(&mut new.client, "behind").await.0, 7, "a repetition changes nothing");
        assert_eq!(old.keys(""), objects);

        let mut used = Site::without_bucket(&old.buckets).await;
        used.create("other", 1, &[]).await;
        let refusal = used.broker.server.backups().restore(cluster()).await.unwrap_err();
        assert!(refusal.to_string().contains("'other'"), "{refusal}");
        used.restore(RestoreRequest { url: Some(URL.into()), ..topic("t", "t", None) }).await;
        assert_eq!(used.broker.node.image().topic("t").unwrap().config.retention_ms, -1);
    });
}

#[test]
fn key_does_not_return_when_its_tombstone_was_never_uploaded() {
    simulate(async {
        let mut site = Site::start().await;
        let compacted = [
            ("cleanup.policy", "compact"),
            ("segment.ms", "100"),
            ("delete.retention.ms", "100"),
            ("min.cleanable.dirty.ratio", "0"),
        ];
        site.create("t", 1, &compacted).await;
        let record = |key: &str, value: Option<&str>| {
            let mut builder = BatchBuilder::new();
            builder.push(now_ms(), Some(key.as_bytes()), value.map(str::as_bytes), &[]);
            builder.build().unwrap()
        };
        site.client.produce("t", 0, record("deleted", Some("0"))).await;
        site.client.produce("t", 0, record("kept", Some("1"))).await;
        site.flush().await;
        site.client.produce("t", 0, record("deleted", None)).await;
        while site.read_from("t", 0, 0).await.iter().any(|record| record.value.is_none()) {
            site.client.produce("t", 0, record("other", Some("2"))).await;
            sleep(Duration::from_secs(5)).await;
        }
        site.flush().await;
        site.restore(topic("t", "copy", None)).await;
        let keys: Vec<_> =
            site.read_from("copy", 0, 0).await.into_iter().flat_map(|r| r.key).collect();
        assert!(keys[0] == "kept" && keys[1..].iter().all(|key| key == "other"), "{keys:?}");
    });
}

#[test]
fn markers_keep_their_common_timestamp_under_log_append_time() {
    simulate(async {
        let mut site = Site::start().await;
        site.create("t", 1, &[("message.timestamp.type", "LogAppendTime")]).await;
        let producer = transactions::init(&mut site.client).await;
        transactions::write(&mut site.client, producer, 0, "0").await;
        transactions::end(&mut site.client, producer, true).await;
        let stored = transactions::stable(&mut site.client, 2).await.records.unwrap().into_bytes();
        let is_stamped = batches(stored).map(|batch| batch.unwrap().0.is_log_append_time());
        assert_eq!(Vec::from_iter(is_stamped), [true, false]);
    });
}

#[test]
fn checkpoint_does_not_cover_commits_in_a_paused_topic() {
    simulate(async {
        let mut site = Site::start().await;
        site.create("t", 1, TIERED).await;
        site.flush().await;
        let producer = transactions::init(&mut site.client).await;
        transactions::write(&mut site.client, producer, 0, "0").await;
        transactions::end(&mut site.client, producer, true).await;
        transactions::stable(&mut site.client, 2).await;
        site.write("t", 2..60).await;
        eventually("uploaded by size", || site.handle("t").uploaded().is_some()).await;
        // Another partition could lack the transaction's records from now on.
        site.alter_topic("t", &[("remote.log.copy.disable", "true")]).await.unwrap();
        site.flush().await;
        assert!(site.restore(topic("t", "copy", None)).await.topics[0].aborts_transactions);
        assert_eq!(site.numbers("copy").await[0], (2, 2));
    });
}
