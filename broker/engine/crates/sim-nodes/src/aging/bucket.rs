//! Ages the bucket of one node through every upload interval, with the production defaults.

use std::collections::BTreeMap;
use std::time::Duration;

use headrace_cluster::Image;
use headrace_server::backup::RestoreRequest;
use headrace_sim_runtime::system::{self, now_ms};
use headrace_tier::{frame, keys, Backup, Manifest, TopicBackup};
use uuid::Uuid;

use super::{start, DAY_MS, GROWTH_MAX};
use crate::bucket::{BucketAccess, Objects, Verb, URL};
use crate::clients::{daily, trickle};
use crate::generate;
use crate::plan::Plan;
use crate::recorder::Recorder;
use crate::storage::Admin;
use crate::world::{World, RECOVERY_LIMIT_MS};

const INTERVAL_MS: u64 = 300_000;
const INTERVALS_PER_WEEK: u64 = 7 * DAY_MS / INTERVAL_MS;
/// The node's timers must have expired when the clock has skipped to the next interval.
const SLACK_MS: u64 = 50;
const CLUSTER: &str = "the cluster";
const VERBS: [Verb; 4] = [Verb::Put, Verb::List, Verb::Get, Verb::Delete];
const PLANNED_TOPICS: u128 = 60;
const STORE_LATENCY: Duration = Duration::from_millis(30);
const PLANNING_MS_MAX: u64 = 60_000;

/// The requests of one week, by topic and verb.
type Counts = BTreeMap<(&'static str, Verb), u64>;

/// Prints the requests per day, and returns whether they have not grown and a restore is planned
/// in time.
pub fn run(seed: u64, weeks: u64) -> Result<bool, String> {
    if weeks < 3 {
        return Err("the second week is compared with the last, so use at least three".into());
    }
    let mut plan = generate::linked(seed, &[]);
    plan.nodes.truncate(1);
    (plan.nodes[0].shards, plan.nodes[0].disk_latency_ms, plan.step_ms) = (1, 0, 20);
    plan.properties.clear();
    start(&mut plan);
    let mut world = single_node(&plan)?;
    let result = age(&mut world, weeks).and_then(|counts| {
        let is_bounded = report(&counts);
        Ok(plan_restore(&world)? && is_bounded)
    });
    // The node would wait for a simulated shutdown.
    std::mem::forget(world);
    Ok(result.inspect_err(|e| println!("seed {seed}, day {}: {e}", now_ms() / DAY_MS)) == Ok(true))
}

fn single_node(plan: &Plan) -> Result<World, String> {
    let mut world = World::new(plan, Recorder::default(), std::slice::from_ref(&(0..1)));
    world.machines[0].start_alone();
    world.machines[0].disable_scrubbing();
    world.wait("the node did not start", World::unhealthy_node).map(|()| world)
}

fn age(world: &mut World, weeks: u64) -> Result<Vec<Counts>, String> {
    let (admin, access) = (Admin::new(&world.machines), world.machines[0].bucket.clone());
    let configured = world.request("defaults", daily::use_defaults);
    world.response(configured)?;
    let created = world.request("trickle", |client| async move {
        admin.set_bucket().await;
        trickle::create_topics(client).await
    });
    let mut client = world.response(created)?;
    let (image, mut all, mut skipped_ms) = (world.machines[0].image(), Vec::new(), now_ms());
    for week in 0..weeks {
        system::renew_time_limit();
        let mut counts = Counts::new();
        for interval in week * INTERVALS_PER_WEEK..(week + 1) * INTERVALS_PER_WEEK {
            access.state().log.get_or_insert_default();
            let written =
                world.continue_client("trickle", trickle::write_records(client, interval));
            client = world.quick_response(written)?;
            await_checkpoint(world, &access, false)?;
            world.step_by((skipped_ms + INTERVAL_MS + SLACK_MS - now_ms()) as u32);
            skipped_ms = now_ms();
            await_checkpoint(world, &access, true)?;
            for (verb, key) in access.state().log.take().unwrap_or_default() {
                *counts.entry((owner(&image, &key), verb)).or_default() += 1;
            }
        }
        all.push(counts);
    }
    Ok(all)
}

/// Runs until no request is in flight, because a skip would make it time out.
fn await_checkpoint(world: &mut World, access: &BucketAccess, is_due: bool) -> Result<(), String> {
    let is_backup = |(verb, key): &(Verb, String)| *verb == Verb::Put && key.contains("/backups/");
    let (deadline_ms, mut quiet_steps) = (now_ms() + RECOVERY_LIMIT_MS, 0);
    while quiet_steps < 2 {
        if now_ms() >= deadline_ms {
            return Err("no checkpoint was completed".to_owned());
        }
        world.step();
        let state = access.state();
        let is_saved = !is_due || state.log.iter().flatten().any(is_backup);
        quiet_steps = if is_saved && state.unanswered == 0 { quiet_steps + 1 } else { 0 };
    }
    Ok(())
}

fn owner(image: &Image, key: &str) -> &'static str {
    let id = key.split('/').nth(2).and_then(|id| id.parse().ok());
    let topic = id.and_then(|id| image.topic_by_id(id));
    let known = trickle::TOPICS.iter().find(|(name, _)| topic.is_some_and(|t| *t.name == **name));
    known.map_or(CLUSTER, |(name, _)| name)
}

fn report(weeks: &[Counts]) -> bool {
    println!("requests per day {VERBS:?} in week 2 and in week {}", weeks.len());
    let mut has_passed = true;
    for name in trickle::TOPICS.map(|(name, _)| name).into_iter().chain([CLUSTER]) {
        let daily = |week: &Counts| VERBS.map(|v| *week.get(&(name, v)).unwrap_or(&0) as f64 / 7.0);
        let (early, late) = (daily(&weeks[1]), daily(&weeks[weeks.len() - 1]));
        let growth = late.iter().sum::<f64>() / early.iter().sum::<f64>();
        let is_bounded = growth <= GROWTH_MAX;
        let verdict = if is_bounded { "" } else { "  FAILED" };
        println!("{name:22}{growth:6.2}  {early:6.1?}  {late:6.1?}{verdict}");
        has_passed &= is_bounded;
    }
    has_passed
}

/// Plans the restore of many copies of the longest history, in a new cluster with a slow store.
fn plan_restore(source: &World) -> Result<bool, String> {
    let cluster = source.machines[0].image().cluster_uuid().ok_or("the cluster has no UUID")?;
    let mut objects = source.buckets.with_objects(|objects| objects.clone());
    multiply_topic(&mut objects, cluster).ok_or("the bucket has no backup")?;
    let mut world = single_node(&source.plan)?;
    world.buckets.with_objects(|all| *all = objects);
    world.machines[0].bucket.state().added_latency = STORE_LATENCY;
    let (admin, started_ms) = (Admin::new(&world.machines), now_ms());
    let request = RestoreRequest { url: Some(URL.into()), dry_run: true, ..Default::default() };
    let planned = world.request("plan", |_| async move { admin.restore(&request).await });
    let report = world.response(planned);
    std::mem::forget(world);
    let (topics, elapsed_ms) = (report?.ok_or("no plan")?.topics, now_ms() - started_ms);
    let records = topics.iter().map(|topic| topic.offsets[0].1 - topic.offsets[0].0).min();
    let (count, records) = (topics.len(), records.unwrap_or(0));
    println!("planned {count} topics of {records} uploads in {elapsed_ms} ms");
    Ok(count as u128 == PLANNED_TOPICS && records > 0 && elapsed_ms <= PLANNING_MS_MAX)
}

/// Replaces the newest backup's topics with copies of the one that has kept every upload.
fn multiply_topic(objects: &mut Objects, cluster: Uuid) -> Option<()> {
    let backups = format!("{URL}/{}/", keys::backups(cluster));
    let key = objects.keys().rfind(|key| key.starts_with(&backups))?.clone();
    let (mut backup, _) = frame::decode::<Backup>(&objects[&key]).ok()?;
    let original = backup.topics.drain(..).find(|topic| topic.name == trickle::UNLIMITED)?;
    let old = original.id.to_string();
    let own = Vec::from_iter(objects.clone().into_iter().filter(|(key, _)| key.contains(&old)));
    for id in (1..=PLANNED_TOPICS).map(Uuid::from_u128) {
        let new = id.to_string();
        for (key, data) in &own {
            let mut manifest = frame::decode::<Manifest>(data).ok().map(|(manifest, _)| manifest);
            manifest.iter_mut().for_each(|manifest| manifest.partition.topic = id);
            let data = manifest.map_or(data.clone(), |manifest| frame::encode(&manifest).0);
            objects.insert(key.replace(&old, &new), data);
        }
        backup.topics.push(TopicBackup { name: new, id, ..original.clone() });
    }
    objects.insert(key, frame::encode(&backup).0).map(drop)
}
