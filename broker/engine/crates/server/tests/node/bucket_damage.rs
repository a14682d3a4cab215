//! Objects that vanish from the bucket.

use std::time::Duration;

use bytes::Bytes;
use headrace_cluster::controller::command::ConfigResource;
use headrace_server::backup::{RestoreRequest, TopicStorage};
use headrace_sim_runtime::scenario::simulate;
use tokio::time::sleep;

use crate::restores::topic;
use crate::storage::*;

/// Returns the key of the object that has a topic's record 20.
fn object_key(site: &Site, topic: &str) -> String {
    let (keys, value) = (site.keys_of(topic), value(20));
    let has_value = |data: &[u8]| data.windows(value.len()).any(|part| part == value.as_bytes());
    site.buckets.with_objects(|all| keys.into_iter().find(|key| has_value(&all[key]))).unwrap()
}

/// Removes that object, and returns a function that puts it back.
fn hide_object(site: &Site, topic: &str) -> impl FnOnce() {
    let (key, buckets) = (object_key(site, topic), site.buckets.clone());
    let object = buckets.with_objects(|objects| objects.remove(&key)).unwrap();
    move || drop(buckets.with_objects(|objects| objects.insert(key, object)))
}

async fn status(site: &Site, topic: &str) -> TopicStorage {
    let topics = site.broker.server.backups().status().await.topics;
    topics.into_iter().find(|status| status.name == topic).unwrap()
}

#[test]
fn local_records_are_uploaded_again_before_they_are_evicted() {
    simulate(async {
        for loses_manifest in [false, true] {
            let mut site = Site::start().await;
            let no_sweep = [("remote.delete.delay.ms", "3600000")];
            site.alter(ConfigResource::Cluster, &no_sweep).await.unwrap();
            site.create("t", 1, &[TIERED[0], TIERED[2]]).await;
            site.write("t", 0..100).await;
            site.flush().await;
            drop(hide_object(&site, "t"));
            if loses_manifest {
                site.buckets.with_objects(|all| all.retain(|key, _| !key.contains("manifests")));
            }
            site.alter_topic("t", &TIERED[1..2]).await.unwrap();
            site.evict("t", 90).await;
            assert_eq!(site.numbers("t").await, dense(0..100));
            site.broker.stop().await;
        }
    });
}

#[test]
fn sweep_repairs_a_backup_and_reports_what_it_cannot() {
    simulate(async {
        let mut site = Site::start().await;
        site.create("tiered", 1, TIERED).await;
        site.create("local", 1, &TIERED[2..]).await;
        for name in ["tiered", "local"] {
            site.write(name, 0..100).await;
        }
        site.evict("tiered", 90).await;
        let put_back = hide_object(&site, "tiered");
        drop(hide_object(&site, "local"));
        for name in ["tiered", "local"] {
            site.write(name, 100..101).await;
        }
        site.flush().await;
        sleep(DELETE_DELAY * 8).await;
        site.restore(topic("local", "copy", None)).await;
        assert_eq!(site.numbers("copy").await, dense(0..101));
        let damaged = status(&site, "tiered").await;
        assert!(damaged.damaged_partitions == 1 && damaged.error.is_some(), "{damaged:?}");

        put_back();
        sleep(DELETE_DELAY * 8).await;
        assert_eq!(status(&site, "tiered").await.damaged_partitions, 0);
        assert_eq!(site.numbers("tiered").await, dense(0..101));
    });
}

#[test]
fn restore_is_refused_unless_it_may_skip_the_damage() {
    simulate(async {
        let mut site = Site::start().await;
        site.create("t", 1, TIERED).await;
        site.write("t", 0..100).await;
        site.evict("t", 90).await;
        drop(hide_object(&site, "t"));
        for dry_run in [true, false] {
            let request = RestoreRequest { dry_run, ..topic("t", "copy", None) };
            let refusal = site.broker.server.backups().restore(request).await.unwrap_err();
            assert!(refusal.to_string().contains("--skip-damaged"), "{refusal}");
        }
        site.restore(RestoreRequest { skip_damaged: true, ..topic("t", "copy", None) }).await;
        let (numbers, skipped) =
            (site.numbers("copy").await, status(&site, "copy").await.restore_skipped_records);
        assert!(skipped > 0 && numbers.len() as i64 + skipped == 100, "{skipped}");
        assert!(numbers.iter().all(|(offset, number)| offset == number));

        // Readers pass the gap in the bucket too, wherever they start.
        site.evict("copy", 90).await;
        for from in 0..40 {
            let read = site.read_from("copy", 0, from).await.len();
            assert_eq!(read, numbers.iter().filter(|(offset, _)| *offset >= from).count());
        }
    });
}

#[test]
fn running_restore_waits_for_a_corrupt_object_until_told_to_skip_it() {
    simulate(async {
        let mut site = Site::start().await;
        site.create("t", 1, &TIERED[2..]).await;
        site.write("t", 0..100).await;
        site.flush().await;
        let key = object_key(&site, "t");
        site.buckets.with_objects(|objects| {
            let mut data = objects[&key].to_vec();
            *data.last_mut().unwrap() ^= 1;
            objects.insert(key.clone(), data.into());
        });
        site.broker.server.backups().restore(topic("t", "copy", None)).await.unwrap();
        sleep(Duration::from_secs(20)).await;
        let waiting = status(&site, "copy").await;
        assert!(waiting.error.is_some_and(|error| error.contains("--skip-damaged")));

        site.restore(RestoreRequest { skip_damaged: true, ..topic("t", "copy", None) }).await;
        let skipped = status(&site, "copy").await.restore_skipped_records;
        let numbers = site.numbers("copy").await;
        assert!(!numbers.contains(&(20, 20)) && numbers.len() as i64 + skipped == 100);
    });
}

#[test]
fn lost_page_stops_no_uploads() {
    simulate(async {
        let mut site = Site::start().await;
        site.create("t", 1, &[TIERED[0], TIERED[2], ("local.retention.bytes", "100000")]).await;
        site.write("t", 0..600).await;
        site.evict("t", 100).await;
        site.buckets.with_objects(|all| all.retain(|_, data| !data.starts_with(b"HRLINKPG")));
        site = site.restart().await;
        site.await_leaders().await;
        site.write("t", 600..700).await;
        sleep(DELETE_DELAY * 8).await;
        site.evict("t", 300).await;
        let error = status(&site, "t").await.error.unwrap();
        let lost_end = error.rsplit(' ').next().unwrap().parse().unwrap();
        assert!(lost_end < 300, "{error}");
        site.handle("t").delete_records(lost_end).await.unwrap();
        assert_eq!(site.numbers("t").await, dense(lost_end..700));
    });
}

#[test]
fn paused_topic_keeps_the_objects_after_a_missing_one() {
    simulate(async {
        let mut site = Site::start().await;
        site.create("t", 1, &TIERED[2..]).await;
        site.write("t", 0..100).await;
        site.flush().await;
        let pause = |value| [("remote.log.copy.disable", value)];
        site.alter_topic("t", &pause("true")).await.unwrap();
        drop(hide_object(&site, "t"));
        sleep(DELETE_DELAY * 30).await;
        assert_eq!(site.handle("t").uploaded().unwrap().head.all.end, 100);
        assert!(status(&site, "t").await.error.is_some());
        site.alter_topic("t", &pause("false")).await.unwrap();
        sleep(DELETE_DELAY * 2).await;
        site.restore(topic("t", "copy", None)).await;
        assert_eq!(site.numbers("copy").await, dense(0..100));
    });
}

#[test]
fn restore_to_a_time_can_skip_the_object_of_that_time() {
    simulate(async {
        let mut site = Site::start().await;
        site.create("t", 1, &TIERED[2..]).await;
        let start_ms = now_ms() - 1_000;
        site.write_at("t", 0..100, |number| start_ms + number).await;
        site.flush().await;
        drop(hide_object(&site, "t"));
        let request = topic("t", "copy", Some(start_ms + 19));
        let refusal = site.broker.server.backups().restore(request.clone()).await.unwrap_err();
        assert!(refusal.to_string().contains("--skip-damaged"), "{refusal}");
        let report = site.restore(RestoreRequest { skip_damaged: true, ..request }).await;
        let end = report.topics[0].offsets[0].1;
        assert!((10..=20).contains(&end));
        assert_eq!(site.numbers("copy").await, dense(0..end));
    });
}

#[test]
fn deleted_topic_is_kept_until_its_restore_is_complete() {
    simulate(async {
        let mut site = Site::start().await;
        site.create("t", 1, &TIERED[2..]).await;
        site.write("t", 0..100).await;
        site.flush().await;
        let key = object_key(&site, "t");
        site.delete_topic("t").await;
        let zeroed = |data: &mut Bytes| std::mem::replace(data, vec![0; data.len()].into());
        let intact = site.buckets.with_objects(|all| zeroed(all.get_mut(&key).unwrap()));
        site.broker.server.backups().restore(topic("t", "copy", None)).await.unwrap();
        let expire = [("remote.deleted.topic.retention.ms", "0")];
        site.alter(ConfigResource::Cluster, &expire).await.unwrap();
        sleep(DELETE_DELAY * 15).await;
        site.buckets.with_objects(|all| all.insert(key.clone(), intact));
        eventually("it is swept after its restore", || site.keys(&key).is_empty()).await;
        assert_eq!(site.numbers("copy").await, dense(0..100));
    });
}
