//! Ages two linked clusters under a constant load, and compares what they cost early and late.
//!
//! A day has a few seconds of work, and all clocks then skip to the next one. Retention and
//! expiration have their production defaults.

pub mod bucket;
mod costs;
mod heap;

use std::collections::BTreeMap;

use headrace_cluster::controller::links::LinkMode;
use headrace_sim_runtime::system::{self, now_ms};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;

use crate::clients::daily::{self, Workload};
use crate::links::{Operator, SOURCE, TARGET};
use crate::machine::Stop;
use crate::plan::{Plan, EVENTS, TABLE};
use crate::recorder::Recorder;
use crate::world::World;
use crate::{clients, generate};
use costs::Costs;

const DAY_MS: u64 = 86_400_000;
/// Segments roll weekly and are then kept for a week, so the second period is in a steady state.
const PERIOD_DAYS: u64 = 28;
/// Long enough for a saved state, a compaction pass and a new tombstone horizon.
const BACKGROUND_MS: u64 = 12_000;
const GROWTH_MAX: f64 = 1.2;

/// Prints the mean of each cost for each period, and returns whether none has grown.
pub fn run(seed: u64, periods: u64) -> Result<bool, String> {
    if periods < 3 {
        return Err("the second period is compared with the last, so use at least three".into());
    }
    let mut plan = generate::linked(seed, &[]);
    plan.step_ms = 10;
    plan.topics = [(EVENTS.into(), 1), (TABLE.into(), 1)].into();
    // The caches of a shard must fill in the first period.
    plan.nodes.iter_mut().for_each(|node| (node.shards, node.tail_cache_bytes) = (1, 4 << 10));
    start(&mut plan);
    let mut world = World::new(&plan, Recorder::default(), &[SOURCE, TARGET]);
    let result = age(&mut world, periods);
    if let Err(error) = &result {
        println!("seed {seed}, day {}: {error}", now_ms() / DAY_MS);
    }
    // The nodes would wait for a simulated shutdown.
    std::mem::forget(world);
    Ok(result.is_ok_and(|means| report(&means)))
}

/// Starts the simulation of a plan, without its faults and operations.
fn start(plan: &mut Plan) {
    (plan.faults, plan.operations) = (Vec::new(), Vec::new());
    system::start(plan.seed);
    tracing_subscriber::registry().with(system::log_layer()).init();
    clients::use_topics_of(plan);
}

fn age(world: &mut World, periods: u64) -> Result<BTreeMap<String, Vec<f64>>, String> {
    world.wait("the clusters did not start", World::unhealthy_node)?;
    for cluster in [SOURCE, TARGET] {
        let configured = world.request_on("defaults", cluster, daily::use_defaults);
        world.response(configured)?;
    }
    let created = world.request_on("daily", SOURCE, Workload::start);
    let mut workload = world.response(created)?;
    Operator::new(TARGET, SOURCE).create_link(world, LinkMode::Standby)?;
    let mut means = BTreeMap::<String, Vec<f64>>::new();
    for period in 0..periods {
        system::renew_time_limit();
        let mut samples = BTreeMap::<String, Vec<u64>>::new();
        for day in period * PERIOD_DAYS..(period + 1) * PERIOD_DAYS {
            let costs;
            (workload, costs) = live(world, workload, day)?;
            costs.into_iter().for_each(|(name, cost)| samples.entry(name).or_default().push(cost));
        }
        for (name, costs) in samples {
            let mean = costs.iter().sum::<u64>() as f64 / costs.len() as f64;
            means.entry(name).or_default().push(mean);
        }
    }
    Ok(means)
}

/// The first node of each cluster never restarts, and is the one that is measured.
fn live(world: &mut World, workload: Workload, day: u64) -> Result<(Workload, Costs), String> {
    let io_before = costs::disk_io(world);
    world.step_by((DAY_MS - now_ms() % DAY_MS) as u32);
    let restart = match day % 14 {
        3 => Some((1, Stop::Graceful)),
        10 => Some((2, Stop::PowerLoss)),
        _ => None,
    };
    if let Some((node, stop)) = restart {
        for cluster in [SOURCE, TARGET] {
            world.machines[usize::from(cluster.start) + node].stop(stop);
        }
    }
    let work = world.continue_client("daily", workload.work(day));
    let workload = world.response(work)?;
    world.idle(BACKGROUND_MS);
    world.wait("the clusters did not settle", World::unsettled_partition)?;
    let mut costs = costs::daily(world, io_before)?;
    // Each period has every day of the week once.
    if day.is_multiple_of(4) {
        costs.extend(costs::occasional(world, &workload.table)?);
    }
    Ok((workload, costs))
}

fn report(means: &BTreeMap<String, Vec<f64>>) -> bool {
    println!("{:40}{:>7}  means of {PERIOD_DAYS} days", "cost", "growth");
    let mut has_passed = true;
    for (name, means) in means {
        let growth = means[means.len() - 1] / means[1];
        let figures: String = means.iter().map(|mean| format!(" {mean:8.0}")).collect();
        let is_bounded = growth <= GROWTH_MAX;
        println!("{name:40}{growth:7.2} {figures}{}", if is_bounded { "" } else { "  FAILED" });
        has_passed &= is_bounded;
    }
    has_passed
}
