//! The history of a backup, what it costs, and the faults that the cluster remembers.

use std::sync::atomic::Ordering;
use std::time::Duration;

use headrace_cluster::controller::command::ConfigResource;
use headrace_env::sim::BucketFault;
use headrace_server::backup::{BackupChoice, RestoreRequest, TopicSelection, VerifyRequest};
use headrace_sim_runtime::scenario::simulate;
use headrace_wire::messages::DeleteTopicsRequest;
use headrace_wire::records::BatchBuilder;
use tokio::time::sleep;

use crate::bucket_damage::{object_key, status};
use crate::restores::{cluster, topic};
use crate::storage::*;
use crate::transactions;

const HISTORY: Duration = Duration::from_secs(80);

async fn with_history() -> Site {
    let site = Site::start().await;
    let settings = [("remote.backup.retention.ms", "80000"), ("remote.upload.interval.ms", "5000")];
    site.alter(ConfigResource::Cluster, &settings).await.unwrap();
    site
}

/// Returns a time at which the newest restore point has everything.
async fn mark(site: &Site) -> i64 {
    site.flush().await;
    let time_ms = now_ms();
    sleep(Duration::from_millis(5)).await;
    time_ms
}

fn at(name: &str, new_name: &str, at_ms: i64) -> RestoreRequest {
    RestoreRequest { at_ms: Some(at_ms), ..topic(name, new_name, None) }
}

fn objects(site: &Site, topic: &str) -> usize {
    site.keys_of(topic).iter().filter(|key| key.contains("/objects/")).count()
}

fn corrupt(site: &Site, key: &str) {
    site.buckets.with_objects(|objects| {
        let mut data = objects[key].to_vec();
        *data.last_mut().unwrap() ^= 1;
        objects.insert(key.to_owned(), data.into());
    });
}

async fn problems(site: &Site, at_ms: Option<i64>) -> Vec<String> {
    let (mut cursor, mut problems) = (None, Vec::new());
    loop {
        let request = VerifyRequest { at_ms, cursor, ..Default::default() };
        let progress = site.broker.server.backups().verify(request).await.unwrap();
        problems.extend(progress.problems);
        cursor = progress.cursor;
        if cursor.is_none() {
            return problems;
        }
    }
}

#[test]
fn restore_point_undoes_retention_trimming_and_deletion_until_it_expires() {
    simulate(async {
        let mut site = with_history().await;
        let names = ["expired", "trimmed", "deleted"];
        for name in names {
            site.create(name, 1, TIERED).await;
            site.write(name, 0..100).await;
        }
        site.evict("expired", 90).await;
        let (before_ms, keys) = (mark(&site).await, names.map(|name| object_key(&site, name)));
        site.alter_topic("expired", &[("retention.ms", "365")]).await.unwrap();
        site.handle("trimmed").delete_records(100).await.unwrap();
        site.delete_topic("deleted").await;
        let mistakes = [("remote.deleted.topic.retention.ms", "0"), ("num.partitions", "9")];
        site.alter(ConfigResource::Cluster, &mistakes).await.unwrap();
        sleep(HISTORY / 2).await;
        site = site.restart().await;
        site.await_leaders().await;
        assert!(site.handle("expired").offsets().log_start >= 90);

        assert_eq!(problems(&site, Some(before_ms)).await, [""; 0]);
        let mut new = Site::without_bucket(&site.buckets).await;
        new.restore(RestoreRequest { at_ms: Some(before_ms), ..cluster() }).await;
        assert_eq!(new.broker.node.image().cluster().num_partitions, 1);
        let refusal = new.broker.server.backups().restore(cluster()).await.unwrap_err();
        assert!(refusal.to_string().contains("with --at"), "{refusal}");
        for name in names {
            assert_eq!(new.numbers(name).await, dense(0..100), "{name}");
            let (by_point, by_time) = (format!("{name}-at"), format!("{name}-until"));
            site.restore(at(name, &by_point, before_ms)).await;
            site.restore(topic(name, &by_time, Some(before_ms))).await;
            assert_eq!(site.numbers(&by_point).await, dense(0..100), "{name}");
            assert_eq!(site.numbers(&by_time).await, dense(0..100), "{name}");
        }

        sleep(HISTORY).await;
        eventually("expired", || keys.iter().all(|key| site.keys(key).is_empty())).await;
        let request = at("trimmed", "late", before_ms);
        let refusal = site.broker.server.backups().restore(request).await.unwrap_err();
        assert!(refusal.to_string().contains("no restore point is that old"), "{refusal}");
    });
}

#[test]
fn every_kept_point_restores_while_objects_are_merged_and_swept() {
    simulate(async {
        let mut site = with_history().await;
        site.create("t", 1, &[]).await;
        let mut marks = Vec::new();
        for number in 0..300 {
            site.write("t", number..number + 1).await;
            marks.push((mark(&site).await, number + 1));
            sleep(Duration::from_secs(1)).await;
        }
        let history = site.broker.server.backups().history(BackupChoice::default()).await.unwrap();
        let kept_ms = now_ms() - history.points_ms[0];
        assert!((80_000..100_000).contains(&kept_ms), "{kept_ms}");
        marks.retain(|(time_ms, _)| *time_ms >= now_ms() - 80_000);
        assert_eq!(problems(&site, Some(history.points_ms[0])).await, [""; 0]);
        for (time_ms, end) in marks.into_iter().step_by(9) {
            site.restore(at("t", &format!("copy-{end}"), time_ms)).await;
            assert_eq!(site.numbers(&format!("copy-{end}")).await, dense(0..end));
        }
        eventually("only merged objects remain", || objects(&site, "t") < 16).await;
    });
}

#[test]
fn merged_objects_keep_their_aborted_transactions() {
    simulate(async {
        let mut site = Site::start().await;
        site.create("t", 1, &[TIERED[0], ("segment.ms", "60000")]).await;
        let mut producer = transactions::init(&mut site.client).await;
        for number in 0..20 {
            transactions::write(&mut site.client, producer, 0, &number.to_string()).await;
            // Every third marker is in a later object than its records.
            if number % 3 == 0 {
                site.flush().await;
            }
            producer = transactions::end(&mut site.client, producer, number % 2 == 0).await.1;
            site.flush().await;
        }
        eventually("merged", || objects(&site, "t") < 12).await;
        sleep(Duration::from_secs(61)).await;
        site.write("t", 40..41).await;
        site.alter_topic("t", &TIERED[1..2]).await.unwrap();
        site.evict("t", 40).await;
        let committed = (0..20).step_by(2).map(|number| (2 * number, number)).chain([(40, 40)]);
        assert_eq!(site.numbers("t").await, Vec::from_iter(committed));
    });
}

#[test]
fn restore_to_a_time_has_the_values_that_compaction_has_replaced_since() {
    simulate(async {
        let mut site = with_history().await;
        let compacted = [
            ("cleanup.policy", "compact"),
            ("segment.ms", "100"),
            ("min.cleanable.dirty.ratio", "0"),
        ];
        site.create("t", 1, &compacted).await;
        let mut before_ms = 0;
        for number in 0..12 {
            let mut builder = BatchBuilder::new();
            builder.push(now_ms(), Some(b"key"), Some(format!("{number:030000}").as_bytes()), &[]);
            site.client.produce("t", 0, builder.build().unwrap()).await;
            if number == 0 {
                before_ms = mark(&site).await;
            }
            sleep(Duration::from_secs(6)).await;
        }
        site.flush().await;
        assert!(site.handle("t").uploaded().unwrap().head.base.end > 0, "it was uploaded anew");
        site.restore(topic("t", "copy", Some(before_ms))).await;
        assert_eq!(site.numbers("copy").await, [(0, 0)]);
    });
}

#[test]
fn expiry_does_not_multiply_the_writes() {
    simulate(async {
        let mut site = with_history().await;
        let expiring = [("retention.ms", "23000"), ("local.retention.ms", "1000")];
        site.create("t", 1, &[TIERED[0], ("segment.ms", "2000"), expiring[0], expiring[1]]).await;
        let (counts, mut writes) = (site.broker.node.remote().counts.clone(), Vec::new());
        for period in 0..5 {
            let before = counts.requests[0].load(Ordering::Relaxed);
            for number in period * 200..(period + 1) * 200 {
                site.write("t", number..number + 1).await;
                sleep(Duration::from_millis(500)).await;
            }
            writes.push(counts.requests[0].load(Ordering::Relaxed) - before);
        }
        assert!(site.handle("t").offsets().log_start > 800);
        // In each of 20 intervals: an object, its manifest, one for expiry, and two backups.
        assert!(writes[4] <= 20 * 6 && 10 * writes[4] <= 12 * writes[1], "{writes:?}");
    });
}

#[test]
fn deletion_uploads_the_last_records_and_commits_first() {
    simulate(async {
        let mut site = Site::start().await;
        site.create("t", 1, &[]).await;
        let producer = transactions::init(&mut site.client).await;
        site.flush().await;
        transactions::write(&mut site.client, producer, 0, "0").await;
        transactions::end(&mut site.client, producer, true).await;
        transactions::stable(&mut site.client, 2).await;
        site.write("t", 2..9).await;
        let topic_names = vec!["t".into()];
        let request = DeleteTopicsRequest { topic_names, timeout_ms: 30_000, ..Default::default() };
        assert_eq!(site.client.call(5, &request).await.responses[0].error_code, 0);
        let deleted_ms = mark(&site).await;
        site.flush().await;
        let report = site.restore(topic("t", "t", None)).await;
        assert_eq!(site.numbers("t").await, [dense(0..1), dense(2..9)].concat());
        assert!(report.checkpoint_ms.unwrap() <= deleted_ms, "the topic's own checkpoint");

        // An unavailable bucket only delays a deletion.
        site.write("t", 9..10).await;
        site.buckets.set_fault(Some(BucketFault::Reject), 1);
        assert_eq!(site.client.call(5, &request).await.responses[0].error_code, 0);
    });
}

#[test]
fn corrupt_object_is_remembered_until_it_is_put_back_or_given_up() {
    simulate(async {
        let mut site = Site::start().await;
        site.create("t", 1, TIERED).await;
        site.write("t", 0..100).await;
        site.evict("t", 90).await;
        let key = object_key(&site, "t");
        for is_put_back in [true, false] {
            corrupt(&site, &key);
            site = site.restart().await;
            site.await_leaders().await;
            for offset in 10..30 {
                site.handle("t").download(offset).await;
            }
            eventually("stored", || !site.broker.node.image().storage().faults.is_empty()).await;
            sleep(DELETE_DELAY * 30).await;
            site = site.restart().await;
            site.await_leaders().await;
            assert_eq!(status(&site, "t").await.damaged_partitions, 1);
            match is_put_back {
                true => corrupt(&site, &key),
                false => drop(site.handle("t").delete_records(50).await.unwrap()),
            }
            eventually("cleared", || site.broker.node.image().storage().faults.is_empty()).await;
        }
    });
}

#[test]
fn verification_names_a_corrupt_object_and_has_it_uploaded_again() {
    simulate(async {
        let mut site = Site::start().await;
        site.create("t", 1, &TIERED[2..]).await;
        site.write("t", 0..100).await;
        site.flush().await;
        let key = object_key(&site, "t");
        corrupt(&site, &key);
        let found = problems(&site, None).await;
        let name = key.rsplit('/').next().unwrap();
        assert!(found.len() == 1 && found[0].starts_with("t/0") && found[0].contains(name));
        sleep(DELETE_DELAY * 8).await;
        assert_eq!(problems(&site, None).await, [""; 0]);
        assert_eq!(status(&site, "t").await.error, None);
    });
}

#[test]
fn restore_during_a_repair_lacks_only_the_missing_object() {
    simulate(async {
        let mut site = Site::start().await;
        site.create("t", 1, &TIERED[2..]).await;
        site.write("t", 0..600).await;
        site.flush().await;
        let slow = [("remote.log.manager.copy.max.bytes.per.second", "2000")];
        site.alter(ConfigResource::Cluster, &slow).await.unwrap();
        let key = object_key(&site, "t");
        site.buckets.with_objects(|objects| objects.remove(&key));
        eventually("repairing", || site.handle("t").uploaded().unwrap().head.all.end < 600).await;
        sleep(DELETE_DELAY * 5).await;
        let mut new = Site::without_bucket(&site.buckets).await;
        assert!(site.handle("t").uploaded().unwrap().head.all.end < 600);
        new.restore(RestoreRequest { skip_damaged: true, ..cluster() }).await;
        assert!(new.numbers("t").await.len() > 590);
    });
}

#[test]
fn cluster_restore_outlasts_throttling_and_names_the_topics_that_it_omits() {
    simulate(async {
        let mut old = Site::start().await;
        for name in ["logs-a", "logs-b", "orders", "prices"] {
            old.create(name, 1, &[]).await;
            old.write(name, 0..if name == "orders" { 50 } else { 5 }).await;
        }
        old.flush().await;
        let (new, buckets) = (Site::without_bucket(&old.buckets).await, old.buckets.clone());
        let select = |exclude: &str| {
            let (exclude, first) = (vec![exclude.into()], vec!["orders".into()]);
            RestoreRequest {
                selection: TopicSelection { only: vec![], exclude, first },
                ..cluster()
            }
        };
        let refusal = new.broker.server.backups().restore(select("lgos-*")).await.unwrap_err();
        assert!(refusal.to_string().contains("'lgos-*'"), "{refusal}");
        buckets.set_fault(Some(BucketFault::Reject), 1);
        headrace_env::spawn(async move {
            sleep(Duration::from_secs(20)).await;
            buckets.set_fault(None, 1);
        });
        let warnings = new.restore(select("logs-*")).await.warnings.concat();
        assert!(warnings.contains("left out: logs-a, logs-b;"), "{warnings}");
        let image = new.broker.node.image();
        let rank = |name| image.topic(name).unwrap().restore.as_ref().unwrap().source.rank;
        assert!(rank("orders") < rank("prices") && image.topic("logs-a").is_none());
        new.delete_topic("prices").await;
        assert!(new.restore(cluster()).await.warnings.concat().contains("logs-b, prices;"));
    });
}

#[test]
fn checkpoints_age_while_all_uploads_are_paused() {
    simulate(async {
        let mut site = with_history().await;
        site.create("t", 1, &[]).await;
        site.flush().await;
        site.alter(ConfigResource::Cluster, &[("remote.log.copy.disable", "true")]).await.unwrap();
        sleep(HISTORY).await;
        site.flush().await;
        let status = site.broker.server.backups().status().await;
        assert!(status.checkpoint_age_ms.unwrap() >= 80_000, "{status:?}");
        assert!(status.waiting_for.unwrap().contains("paused"));
    });
}
