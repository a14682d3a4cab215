//! Objects that vanish from the bucket.

use std::time::Duration;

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
