//! Objects that vanish from the bucket, and nodes that forget what is in it.

use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use headrace_cluster::controller::command::ConfigResource;
use headrace_env::sim::BucketFault;
use headrace_env::Env;
use headrace_server::backup::{RestoreRequest, TopicStorage};
use headrace_sim_runtime::scenario::{disk, simulate};
use tokio::time::sleep;

use crate::harness::{batch_at, SkewedClock};
use crate::restores::topic;
use crate::storage::*;

const DAY_MS: i64 = 86_400_000;

/// Returns the key of the object that has a topic's record 20.
pub fn object_key(site: &Site, topic: &str) -> String {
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

/// Removes all pages, and returns a function that puts them back.
fn hide_pages(site: &Site) -> impl FnOnce() {
    let buckets = site.buckets.clone();
    let mut pages = buckets.with_objects(|all| all.clone());
    pages.retain(|_, data| data.starts_with(b"HRLINKPG"));
    assert!(!pages.is_empty());
    buckets.with_objects(|all| all.retain(|key, _| !pages.contains_key(key)));
    move || buckets.with_objects(|all| all.extend(pages))
}

fn lose_states(env: &mut Env, data_dir: &Path) {
    let is_state = |path: &Path| path.file_name().unwrap().to_string_lossy().starts_with("states");
    for path in disk().files(data_dir).into_iter().filter(|path| is_state(path)) {
        env.disk.remove_file(&path).unwrap();
    }
}

/// Writes `numbers` into a new segment, so that the one with the latest upload's entry is evicted.
async fn evict_last_upload_entry(site: &mut Site, numbers: std::ops::Range<i64>) {
    site.flush().await;
    let values = Vec::from_iter(numbers.clone().map(value));
    let batch = batch_at(now_ms(), &Vec::from_iter(values.iter().map(String::as_str)));
    assert_eq!(site.client.produce("t", 0, batch).await.error_code, 0);
    eventually("evicted", || site.handle("t").offsets().local_start >= numbers.start).await;
    // Segment files are removed after the next saved state.
    sleep(Duration::from_secs(30)).await;
    assert_eq!(site.handle("t").uploaded().unwrap().head.all.end, numbers.start);
}

pub async fn status(site: &Site, topic: &str) -> TopicStorage {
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
fn report_has_the_warnings_of_every_partition() {
    simulate(async {
        let mut site = Site::start().await;
        site.create("t", 14, &[]).await;
        for partition in 0..14 {
            let batch = batch_at(now_ms(), &[&value(0)]);
            assert_eq!(site.client.produce("t", partition, batch).await.error_code, 0);
        }
        site.flush().await;
        let keys = site.keys_of("t");
        let is_lost = |key: &String| keys.contains(key) && !key.contains("manifests");
        site.buckets.with_objects(|all| all.retain(|key, _| !is_lost(key)));
        let request =
            RestoreRequest { skip_damaged: true, dry_run: true, ..topic("t", "copy", None) };
        let warnings = site.restore(request).await.warnings;
        assert_eq!(warnings.len(), 11, "{warnings:#?}");
        assert!(warnings[10].contains("4 more warnings"), "{warnings:#?}");
    });
}

#[test]
fn incomplete_listings_hide_no_backup_from_its_own_cluster() {
    simulate(async {
        let mut site = Site::start().await;
        site.alter(ConfigResource::Cluster, &[("remote.delete.delay.ms", "3600000")])
            .await
            .unwrap();
        for round in 0..12 {
            // Only the newest backup has this topic.
            let name = format!("t{round}");
            site.create(&name, 1, &[]).await;
            site.flush().await;
            site.buckets.set_fault(Some(BucketFault::WrongList), 1);
            let request = RestoreRequest { dry_run: true, ..topic(&name, "copy", None) };
            site.restore(request.clone()).await;

            // A new controller must learn about the topic from that backup.
            site.delete_topic(&name).await;
            site = site.restart().await;
            site.flush().await;
            site.buckets.set_fault(None, 1);
            site.restore(request).await;
        }
    });
}

#[test]
fn lost_page_stops_no_uploads() {
    simulate(async {
        let mut site = Site::start().await;
        site.create("t", 1, &[TIERED[0], TIERED[2], ("local.retention.bytes", "100000")]).await;
        site.write("t", 0..600).await;
        site.evict("t", 100).await;
        drop(hide_pages(&site));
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
fn lost_page_shortens_no_retention_and_can_be_put_back() {
    simulate(async {
        let mut site = Site::start().await;
        site.create("t", 1, &[TIERED[0], TIERED[2], ("local.retention.bytes", "100000")]).await;
        let start_ms = now_ms() - 1_000;
        site.write_at("t", 0..600, |number| start_ms + number).await;
        site.evict("t", 100).await;
        let limit = (status(&site, "t").await.uploaded_bytes + 4096).to_string();
        site.alter_topic("t", &[("retention.bytes", &limit)]).await.unwrap();
        let put_back = hide_pages(&site);
        site = site.restart().await;
        site.await_leaders().await;
        sleep(DELETE_DELAY * 8).await;
        assert_eq!(site.handle("t").offsets().log_start, 0);
        let request = topic("t", "copy", Some(start_ms + 350));
        let report = site.restore(RestoreRequest { skip_damaged: true, ..request }).await;
        assert!((340..=351).contains(&report.topics[0].offsets[0].1), "{report:?}");

        put_back();
        site.alter_topic("t", &TIERED[1..2]).await.unwrap();
        site.evict("t", 590).await;
        sleep(DELETE_DELAY * 30).await;
        site = site.restart().await;
        site.await_leaders().await;
        for offset in (0..600).step_by(25) {
            assert_eq!(site.list_offset("t", start_ms + offset).await.0, offset);
        }
        assert_eq!(site.numbers("t").await, dense(0..600));
    });
}

#[test]
fn lost_state_keeps_the_evicted_records() {
    simulate(async {
        for uploads in [1, 3] {
            let mut site = Site::start().await;
            let pause = |value| [("remote.log.copy.disable", value)];
            site.create("t", 1, &[TIERED[0], TIERED[2], pause("true")[0]]).await;
            site.write("t", 0..100).await;
            site.alter_topic("t", &pause("false")).await.unwrap();
            for upload in 1..uploads {
                site.flush().await;
                site.write("t", upload * 100..upload * 100 + 100).await;
            }
            site.alter_topic("t", &TIERED[1..2]).await.unwrap();
            let end = uploads * 100;
            evict_last_upload_entry(&mut site, end..end + 20).await;
            let before_ms = now_ms();
            site = site.restart_after(lose_states).await;
            site.await_leaders().await;
            sleep(DELETE_DELAY * 8).await;
            assert!(site.handle("t").uploaded().unwrap().head.forked_ms > 0);
            assert_eq!(site.numbers("t").await, dense(0..end + 20));
            let report = site.restore(topic("t", "copy", Some(before_ms))).await;
            assert!(report.warnings.concat().contains("has more records"), "{report:?}");
            site.broker.stop().await;
        }
    });
}

/// Returns a site whose topic has one manifest, and none of its entries in the local log.
async fn with_evicted_upload_entries() -> Site {
    let mut site = Site::start().await;
    site.create("t", 1, &[TIERED[0], TIERED[2]]).await;
    for from in (0..100).step_by(20) {
        site.write("t", from..from + 20).await;
        site.flush().await;
    }
    site.alter_topic("t", &TIERED[1..2]).await.unwrap();
    evict_last_upload_entry(&mut site, 100..120).await;
    site
}

#[test]
fn lost_state_keeps_the_evicted_records_if_paused_or_listings_are_incomplete() {
    simulate(async {
        for round in 0..8 {
            let mut site = with_evicted_upload_entries().await;
            let is_paused = (round % 2 == 0).to_string();
            site.alter_topic("t", &[("remote.log.copy.disable", &is_paused)]).await.unwrap();
            site.buckets.set_fault(Some(BucketFault::WrongList), 1);
            sleep(DELETE_DELAY * round).await;
            site = site.restart_after(lose_states).await;
            sleep(DELETE_DELAY * 8).await;
            assert_eq!(site.numbers("t").await, dense(0..120));
            site.broker.stop().await;
        }
    });
}

#[test]
fn sweep_spares_a_history_that_its_leader_overlooked() {
    simulate(async {
        let mut site = with_evicted_upload_entries().await;
        let (before_ms, buckets) = (now_ms(), site.buckets.clone());
        let mut hidden = buckets.with_objects(|all| all.clone());
        hidden.retain(|key, _| site.keys_of("t").contains(key) && key.contains("manifests"));
        let hide = |env: &mut Env, data_dir: &Path| {
            lose_states(env, data_dir);
            buckets.with_objects(|all| all.retain(|key, _| !hidden.contains_key(key)));
        };
        site = site.restart_after(hide).await;
        site.await_leaders().await;
        site.flush().await;
        sleep(DELETE_DELAY * 2).await;
        buckets.with_objects(|all| all.extend(hidden));
        sleep(DELETE_DELAY * 30).await;
        site.restore(topic("t", "copy", Some(before_ms))).await;
        assert_eq!(site.numbers("copy").await, dense(0..100));
    });
}

#[test]
fn sweeps_resume_after_a_history_that_has_no_manifest() {
    simulate(async {
        let mut site = with_evicted_upload_entries().await;
        let keep = [("remote.deleted.topic.retention.ms", "60000")];
        site.alter(ConfigResource::Cluster, &keep).await.unwrap();
        let (key, buckets) = (object_key(&site, "t"), site.buckets.clone());
        // As if the partition had been uploading for a long time.
        let name = key.rsplit('/').next().unwrap();
        let later = key.replace(&name[11..23], "000000000200");
        let lose = |env: &mut Env, data_dir: &Path| {
            lose_states(env, data_dir);
            buckets.with_objects(|all| {
                all.retain(|key, _| !key.contains("manifests"));
                all.insert(later.clone(), Bytes::new());
            });
        };
        site = site.restart_after(lose).await;
        sleep(Duration::from_secs(55)).await;
        assert!(!site.keys(&key).is_empty());
        sleep(Duration::from_secs(55)).await;
        assert!(site.keys(&key).is_empty() && site.keys(&later).is_empty());
    });
}

#[test]
fn flush_after_a_wipe_uploads_idle_partitions_again() {
    simulate(async {
        for restarts in [false, true] {
            let mut site = Site::start().await;
            let no_sweep = [("remote.delete.delay.ms", "3600000")];
            site.alter(ConfigResource::Cluster, &no_sweep).await.unwrap();
            site.create("t", 1, &TIERED[2..]).await;
            site.write("t", 0..600).await;
            site.flush().await;
            site.buckets.with_objects(|all| all.clear());
            if restarts {
                site = site.restart().await;
            }
            site.create("changes-the-backup", 1, &[]).await;
            sleep(Duration::from_secs(11)).await;
            site.flush().await;
            site.restore(topic("t", "copy", None)).await;
            assert_eq!(site.numbers("copy").await, dense(0..600));
            site.broker.stop().await;
        }
    });
}

#[test]
fn lost_backup_is_written_again_while_no_checkpoint_completes() {
    simulate(async {
        let mut site = Site::start().await;
        site.create("tiered", 1, TIERED).await;
        site.create("idle", 1, &TIERED[2..]).await;
        for name in ["tiered", "idle"] {
            site.write(name, 0..100).await;
        }
        site.evict("tiered", 90).await;
        site.buckets.with_objects(|all| all.clear());
        site.write("tiered", 100..101).await;
        site.broker.server.backups().flush(None).await.unwrap();
        sleep(DELETE_DELAY * 30).await;
        site.restore(topic("idle", "copy", None)).await;
        assert_eq!(site.numbers("copy").await, dense(0..100));
    });
}

#[test]
fn upload_by_a_clock_that_is_behind_shortens_no_retention() {
    simulate(async {
        let (mut site, clock) = (Site::start().await, SkewedClock::new(0));
        site = site.restart_after(|env, _| env.clock = clock.clone()).await;
        let pause = |value| [("remote.log.copy.disable", value)];
        let configs = [TIERED[0], TIERED[2], ("retention.ms", "86400000"), pause("true")[0]];
        site.create("t", 1, &configs).await;
        site.write("t", 0..100).await;
        clock.set(-2 * DAY_MS);
        site.alter_topic("t", &pause("false")).await.unwrap();
        site.flush().await;
        clock.set(0);
        site.alter_topic("t", &TIERED[1..2]).await.unwrap();
        site.evict("t", 90).await;
        sleep(DELETE_DELAY * 30).await;
        assert_eq!(site.numbers("t").await, dense(0..100));
    });
}

#[test]
fn incomplete_listings_are_not_taken_for_a_copy_of_the_cluster() {
    simulate(async {
        let site = Site::start().await;
        site.alter(ConfigResource::Cluster, &[("remote.delete.delay.ms", "3600000")])
            .await
            .unwrap();
        site.buckets.set_fault(Some(BucketFault::WrongList), 1);
        for _ in 0..45 {
            sleep(Duration::from_secs(11)).await;
            site.flush().await;
        }
        let is_contested = |data: &Bytes| data.windows(9).any(|part| part == b"contested");
        assert!(!site.buckets.with_objects(|all| all.values().any(is_contested)));
    });
}

#[test]
fn lost_state_and_a_lost_page_stop_no_uploads() {
    simulate(async {
        let mut site = Site::start().await;
        site.create("t", 1, TIERED).await;
        site.write("t", 0..600).await;
        evict_last_upload_entry(&mut site, 600..620).await;
        drop(hide_pages(&site));
        site = site.restart_after(lose_states).await;
        site.await_leaders().await;
        site.write("t", 620..640).await;
        site.flush().await;
        assert_eq!(site.handle("t").offsets().log_start, 0);
        assert_eq!(site.read_from("t", 0, 590).await.len(), 50);
    });
}

#[test]
fn wrong_clock_neither_shortens_nor_prolongs_a_deleted_topics_retention() {
    simulate(async {
        let (mut site, clock) = (Site::start().await, SkewedClock::new(0));
        site = site.restart_after(|env, _| env.clock = clock.clone()).await;
        let keep = [("remote.deleted.topic.retention.ms", "120000")];
        site.alter(ConfigResource::Cluster, &keep).await.unwrap();
        for (at_deletion_ms, later_ms) in [(0, -DAY_MS), (DAY_MS, 0), (-DAY_MS, 0)] {
            site.create("t", 1, &TIERED[2..]).await;
            site.write("t", 0..100).await;
            site.flush().await;
            let key = object_key(&site, "t");
            clock.set(at_deletion_ms);
            site.flush().await;
            site.delete_topic("t").await;
            for ahead_ms in [at_deletion_ms, later_ms, 0] {
                clock.set(ahead_ms);
                sleep(Duration::from_secs(25)).await;
            }
            assert!(!site.keys(&key).is_empty());
            eventually("it is swept", || site.keys(&key).is_empty()).await;
        }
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
        let put_back = hide_object(&site, "t");
        sleep(DELETE_DELAY * 30).await;
        assert!(status(&site, "t").await.error.is_some());
        put_back();
        sleep(DELETE_DELAY * 30).await;
        assert_eq!(status(&site, "t").await.error, None);
        drop(hide_object(&site, "t"));
        site = site.restart().await;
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
