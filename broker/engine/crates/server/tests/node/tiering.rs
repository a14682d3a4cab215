//! Uploads, eviction, remote reads, retention and sweeps.

use std::sync::atomic::Ordering;
use std::time::Duration;

use headrace_cluster::controller::command::ConfigResource;
use headrace_cluster::ControllerCommand;
use headrace_env::sim::{BucketFault, SimBuckets};
use headrace_sim_runtime::scenario::simulate;
use headrace_wire::messages::FetchRequest;
use headrace_wire::ErrorCode;
use tokio::time::sleep;

use crate::harness::*;
use crate::storage::*;
use crate::transactions;

const STORAGE_ERROR: i16 = ErrorCode::KafkaStorageError as i16;

#[test]
fn tiered_topic_answers_like_a_local_twin() {
    simulate(async {
        let mut site = Site::start().await;
        site.create("tiered", 1, TIERED).await;
        site.create("twin", 1, &[]).await;
        // Timestamps rise and fall. There are enough objects for a page of links.
        let start_ms = now_ms() - 100_000;
        let time_ms =
            |number: i64| start_ms + number * 10 - (number % 7) * 25 - number / 500 * 3_000;
        for numbers in [0..200, 200..400, 400..600] {
            site.write_at("tiered", numbers.clone(), time_ms).await;
            site.write_at("twin", numbers, time_ms).await;
            site = site.restart().await;
            site.await_leaders().await;
        }
        site.evict("tiered", 590).await;
        for log_start in [0, 203, 497] {
            for topic in ["tiered", "twin"] {
                site.handle(topic).delete_records(log_start).await.unwrap();
            }
            assert_eq!(site.numbers("tiered").await, dense(log_start..600));
            for timestamp in [-1, -2, -3].into_iter().chain((-5..605).step_by(13).map(time_ms)) {
                let expected = site.list_offset("twin", timestamp).await;
                assert_eq!(site.list_offset("tiered", timestamp).await, expected, "{timestamp}");
            }
            for epoch in 0..6 {
                let [tiered, twin] =
                    ["tiered", "twin"].map(|t| site.handle(t).epoch_end_offset(epoch));
                assert_eq!(tiered, twin, "epoch {epoch} from {log_start}");
            }
        }
        let local_start = site.handle("tiered").offsets().local_start;
        for (timestamp, tiered, twin) in [(-4, local_start, 497), (-5, 599, -1), (-6, 600, -1)] {
            assert_eq!(site.list_offset("tiered", timestamp).await.0, tiered);
            assert_eq!(site.list_offset("twin", timestamp).await.0, twin);
        }
        eventually("the segments are removed", || site.handle("tiered").size_bytes() < 8_192).await;
    });
}

#[test]
fn transaction_that_aborts_after_its_upload_stays_hidden() {
    simulate(async {
        let mut site = Site::start().await;
        site.create("t", 1, TIERED).await;
        let mut producer = transactions::init(&mut site.client).await;
        let mut expected = Vec::new();
        for (round, commits) in [(0, false), (1, true), (2, false)] {
            for sequence in 0..20 {
                let number = round * 100 + i64::from(sequence);
                assert_eq!(
                    transactions::write(&mut site.client, producer, sequence, &value(number)).await,
                    0
                );
                expected.extend(commits.then_some(number));
            }
            // The first two are still open in one revision, and end in the next.
            if round < 2 {
                site.flush().await;
            }
            producer = transactions::end(&mut site.client, producer, commits).await.1;
        }
        site.write("t", 1_000..1_020).await;
        expected.extend(1_000..1_020);
        site.evict("t", 70).await;
        sleep(Duration::from_secs(3)).await;
        assert_eq!(site.handle("t").aborted(0, 100), [], "the replica has forgotten them");
        for (from, skipped) in [(0, 0), (10, 0), (31, 10), (50, 20)] {
            let numbers: Vec<_> = site.read_from("t", 0, from).await.iter().map(number).collect();
            assert_eq!(numbers, expected[skipped..], "from offset {from}");
        }
    });
}

#[test]
fn failing_bucket_loses_nothing_and_delays_no_other_topic() {
    simulate(async {
        for fault in [BucketFault::Hang, BucketFault::Reject, BucketFault::WrongBytes] {
            let mut site = Site::start().await;
            site.create("tiered", 1, TIERED).await;
            site.create("local", 1, &[]).await;
            site.write("tiered", 0..50).await;
            site.write("local", 0..1).await;
            site.evict("tiered", 40).await;
            site.buckets.set_fault(Some(fault), 1);
            site.write("tiered", 50..100).await;
            sleep(Duration::from_secs(25)).await;
            if fault != BucketFault::WrongBytes {
                assert!(site.handle("tiered").offsets().local_start <= 50, "{fault:?}");
                let status = site.broker.server.backups().status().await.topics.remove(0);
                assert!(
                    status.unsaved_age_ms >= Some(24_000) && status.error.is_some(),
                    "{status:?}"
                );
            }

            let mut request =
                FetchRequest { max_wait_ms: 600_000, ..fetch_request("tiered", 0, 0) };
            request.topics.extend(fetch_request("local", 0, 0).topics);
            let response = site.client.call(11, &request).await.responses;
            assert!(records(&response[0].partitions[0]).is_empty());
            assert_eq!(values(&response[1].partitions[0]), [(0, value(0))]);
            if fault != BucketFault::Hang {
                let request = FetchRequest { max_wait_ms: 5_000, ..fetch_request("tiered", 0, 0) };
                assert_eq!(fetched(site.client.call(11, &request).await).error_code, STORAGE_ERROR);
            }
            site.buckets.set_fault(None, 1);
            sleep(Duration::from_secs(25)).await;
            site.evict("tiered", 90).await;
            assert_eq!(site.numbers("tiered").await, dense(0..100));
            site.broker.stop().await;
        }
    });
}

#[test]
fn only_a_tiered_topic_stops_when_uploads_fail_on_a_filling_disk() {
    simulate(async {
        let mut site = Site::start().await;
        site.create("tiered", 1, TIERED).await;
        site.create("local", 1, &TIERED[2..]).await;
        site.buckets.set_fault(Some(BucketFault::Reject), 1);
        for topic in ["tiered", "local"] {
            site.write(topic, 0..50).await;
        }
        sleep(Duration::from_secs(10)).await;
        site.write("tiered", 50..51).await;
        // The controller measures the disks again from time to time.
        while !site.handle("tiered").is_backlogged() {
            let low = ControllerCommand::SetLowOnSpace { nodes: vec![0] };
            site.broker.node.controller_request(low).await.unwrap();
            sleep(Duration::from_millis(100)).await;
        }
        assert_eq!(site.client.produce("tiered", 0, batch(&["x"])).await.error_code, STORAGE_ERROR);
        site.write("local", 50..51).await;
        site.buckets.set_fault(None, 1);
        eventually("writes resume", || !site.handle("tiered").is_backlogged()).await;
    });
}

#[test]
fn retention_counts_both_tiers_and_the_sweep_follows() {
    simulate(async {
        let mut site = Site::start().await;
        site.create("t", 1, TIERED).await;
        let start_ms = now_ms() - 3_600_000;
        site.write_at("t", 0..100, |_| start_ms).await;
        site.write("t", 100..200).await;
        site.evict("t", 190).await;
        let (objects, handle) = (site.keys_of("t").len(), site.handle("t"));
        let batch_bytes = handle.uploaded().unwrap().head.all.bytes / 200;

        site.alter_topic("t", &[("retention.ms", "1800000")]).await.unwrap();
        eventually("old objects expire", || handle.offsets().log_start > 90).await;
        assert!(handle.offsets().log_start <= 100);
        site.alter_topic("t", &[("retention.bytes", &(50 * batch_bytes).to_string())])
            .await
            .unwrap();
        eventually("the size is met", || handle.offsets().log_start > 140).await;
        sleep(DELETE_DELAY * 4).await;
        let log_start = handle.offsets().log_start;
        assert!(log_start <= 150);
        assert_eq!(site.numbers("t").await, dense(log_start..200));
        assert!(site.keys_of("t").len() <= objects / 3, "{:#?}", site.keys_of("t"));
        assert_eq!(site.keys_of("t").iter().filter(|key| key.contains("manifests")).count(), 1);
    });
}

#[test]
fn retention_counts_a_large_uploaded_batch_once() {
    simulate(async {
        let mut site = Site::start().await;
        let segments = ("internal.segment.bytes", "200000");
        site.create("t", 1, &[TIERED[0], TIERED[1], segments, ("retention.bytes", "300000")]).await;
        // The first is evicted. The second shares its segment with small, later records.
        for _ in 0..2 {
            let large = batch(&[&"x".repeat(150_000)]);
            assert_eq!(site.client.produce("t", 0, large).await.error_code, 0);
            site.flush().await;
        }
        site.evict("t", 1).await;
        site.alter_topic("t", &[("retention.bytes", "250000")]).await.unwrap();
        site.write("t", 2..20).await;
        sleep(DELETE_DELAY * 4).await;
        assert_eq!(site.handle("t").offsets().log_start, 0);
    });
}

#[test]
fn retention_continues_after_local_retention_is_lifted() {
    simulate(async {
        let mut site = Site::start().await;
        site.create("t", 1, TIERED).await;
        let start_ms = now_ms() - 3_600_000;
        site.write_at("t", 0..45, |_| start_ms).await;
        site.evict("t", 35).await;
        site.alter_topic("t", &[("local.retention.bytes", "-2")]).await.unwrap();
        site.write("t", 45..90).await;
        site.flush().await;
        site.alter_topic("t", &[("retention.ms", "1800000")]).await.unwrap();
        eventually("the old records expire", || site.handle("t").offsets().log_start == 45).await;
    });
}

#[test]
fn expired_records_leave_the_disk_while_the_bucket_is_away() {
    simulate(async {
        let mut site = Site::start().await;
        site.create("t", 1, TIERED).await;
        site.write("t", 0..50).await;
        site.evict("t", 40).await;
        site.buckets.set_fault(Some(BucketFault::Reject), 1);
        site.write("t", 50..100).await;
        site.alter_topic("t", &[("retention.ms", "5000")]).await.unwrap();
        eventually("all expire", || site.handle("t").offsets().log_start == 100).await;
        site.alter_topic("t", &[("retention.ms", "-1")]).await.unwrap();
        site.buckets.set_fault(None, 1);
        site.write("t", 100..150).await;
        site.evict("t", 140).await;
        assert_eq!(site.numbers("t").await, dense(100..150));
    });
}

#[test]
fn settings_that_would_strand_records_are_refused() {
    simulate(async {
        let mut site = Site::without_bucket(&SimBuckets::new(1)).await;
        let backups = site.broker.server.backups();
        site.create("t", 1, &TIERED[1..]).await;
        assert!(site.alter_topic("t", &TIERED[..1]).await.unwrap_err().contains("storage set"));
        backups.set_bucket(Some(URL.into()), false).await.unwrap();
        site.alter_topic("t", &TIERED[..1]).await.unwrap();
        site.write("t", 0..50).await;
        site.evict("t", 40).await;
        for (change, hint) in [
            (("remote.storage.enable", "false"), "remote.log.delete.on.disable"),
            (("redpanda.storage.mode", "local"), "contradicts"),
            (("cleanup.policy", "compact"), "compacted"),
            (("local.retention.ms", "-1"), "must not exceed"),
            (("redpanda.remote.write", "true"), "set remote.storage.enable"),
        ] {
            let error = site.alter_topic("t", &[change]).await.unwrap_err();
            assert!(error.contains(hint), "{error}");
        }
        for url in [None, Some("s3://empty".to_owned())] {
            assert!(backups.set_bucket(url, false).await.unwrap_err().to_string().contains("'t'"));
        }
        site.buckets.with_objects(|objects| {
            let copies = objects.iter().map(|(k, v)| (k.replace(URL, "s3://copy"), v.clone()));
            *objects = copies.collect();
        });
        assert!(backups.set_bucket(Some("s3://copy".into()), false).await.unwrap().keeps_objects);
        assert_eq!(site.numbers("t").await, dense(0..50));

        let local_start = site.handle("t").offsets().local_start;
        let off = [("remote.storage.enable", "false"), ("remote.log.delete.on.disable", "true")];
        site.alter_topic("t", &off).await.unwrap();
        eventually("deleted", || site.handle("t").offsets().log_start == local_start).await;
        assert!(!backups.set_bucket(Some("s3://empty".into()), false).await.unwrap().keeps_objects);
        site.flush().await;
        assert!(site.keys_of("t").iter().any(|key| key.starts_with("s3://empty")));
    });
}

#[test]
fn idle_and_paused_partitions_send_no_requests() {
    simulate(async {
        let mut site = Site::start().await;
        let settings =
            [("remote.upload.interval.ms", "1000"), ("remote.delete.delay.ms", "3600000")];
        site.alter(ConfigResource::Cluster, &settings).await.unwrap();
        site.create("idle", 1, TIERED).await;
        site.create("paused", 1, &[TIERED, &[("remote.log.copy.disable", "true")]].concat()).await;
        site.write("idle", 0..50).await;
        site.write("paused", 0..50).await;
        site.evict("idle", 40).await;
        let counts = site.broker.node.remote().counts.clone();
        // Checkpoints still write the cluster's backups, and each first reads the previous one.
        let reads = || {
            counts.requests[1].load(Ordering::Relaxed) as i64 - site.keys("/backups/").len() as i64
        };
        let before = (site.keys("/topics/"), reads(), site.handle("idle").size_bytes());
        sleep(Duration::from_secs(10)).await;
        assert_eq!((site.keys("/topics/"), reads()), (before.0, before.1));
        assert!(site.handle("idle").size_bytes() <= before.2);
        assert_eq!(site.keys_of("paused"), [] as [String; 0]);
        assert_eq!(site.handle("paused").offsets().local_start, 0);
    });
}

#[test]
fn emptied_bucket_is_refilled_unless_records_were_only_there() {
    simulate(async {
        let mut site = Site::start().await;
        site.create("tiered", 1, TIERED).await;
        site.create("local", 1, &TIERED[2..]).await;
        for topic in ["tiered", "local"] {
            site.write(topic, 0..50).await;
        }
        site.evict("tiered", 40).await;
        sleep(Duration::from_secs(2)).await;
        site.buckets.with_objects(|objects| objects.clear());
        for topic in ["tiered", "local"] {
            site.write(topic, 50..100).await;
        }
        sleep(Duration::from_secs(20)).await;
        let status = site.broker.server.backups().status().await.topics.remove(0);
        let local_start = site.handle("tiered").offsets().local_start;
        assert!(status.error.unwrap().contains(&format!("below offset {local_start}")));
        assert_eq!(site.handle("local").uploaded().unwrap().head.all.start, 0);
        assert!(site.keys_of("local").len() > 12);

        site.handle("tiered").delete_records(local_start).await.unwrap();
        site.evict("tiered", 90).await;
        assert_eq!(site.numbers("tiered").await, dense(local_start..100));
    });
}

#[test]
fn lifted_rate_limit_applies_to_a_waiting_upload() {
    simulate(async {
        let mut site = Site::start().await;
        let limit = |rate| [("remote.log.manager.copy.max.bytes.per.second", rate)];
        site.alter(ConfigResource::Cluster, &limit("1")).await.unwrap();
        site.create("t", 1, TIERED).await;
        site.write("t", 0..50).await;
        sleep(Duration::from_secs(10)).await;
        assert!(site.handle("t").offsets().local_start < 20);
        site.alter(ConfigResource::Cluster, &limit("1000000")).await.unwrap();
        site.evict("t", 40).await;
    });
}
