//! Generates, runs and shrinks plans of faults for whole nodes. See `USAGE`.

mod aging;
mod bucket;
mod clients;
mod damage;
mod driver;
mod epilogue;
mod faults;
mod generate;
mod links;
mod machine;
mod operator;
mod placement;
mod plan;
mod recorder;
mod replicas;
mod retention;
mod routine;
mod run;
mod scatter;
mod second_node;
mod single;
mod snapshot;
mod storage;
mod timeline;
mod triggers;
mod witness;
mod world;

use std::collections::BTreeMap;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{exit, ExitCode};
use std::time::{Duration, Instant};

use driver::{pool, Driver, Totals};
use plan::{Kind, Plan};
use run::Report;

const USAGE: &str = "\
usage: sim-nodes [link] SEED [HISTORY_FILE]   run the plan of a seed
       sim-nodes PLAN.json [HISTORY_FILE]     run a plan; RUST_LOG=info shows the nodes' logs
       sim-nodes plan [link] SEED             print the plan of a seed
       sim-nodes search [link]                run the plans of consecutive seeds
       sim-nodes replay PLAN.json|DIRECTORY   run saved plans, then the same with other seeds
       sim-nodes shrink PLAN.json             reduce a plan that fails
       sim-nodes age SEED PERIODS             age two linked clusters for periods of 28 days
       sim-nodes age-bucket SEED WEEKS        age a bucket, and plan a restore from it
options of search, replay and shrink:
  --runs N            the seeds to search (default 100), or the other seeds for each plan
                      (default: up to 2, only for a plan that misses its goals)
  --seconds N         start no run after this time; --runs is then unlimited by default
  --first-seed N      default 0
  --shrink-seconds N  the time for shrinking a failure (default 120)
  --out DIRECTORY     where failing plans are written (default: sim-nodes in the temporary one)
HEADRACE_SIM_FAULTS=Kill,BitRot adds these kinds of fault to every generated plan.";

/// A search of this many runs must reach every goal.
const COVERING_RUNS: u64 = 10_000;
/// By default, a saved plan that misses its goals also runs with this many other seeds.
const GOAL_SEEDS: u64 = 2;
const PLAN_MAX_KIB: u64 = 16 << 10;

fn main() -> ExitCode {
    let arguments = Vec::from_iter(std::env::args().skip(1));
    match execute(&Vec::from_iter(arguments.iter().map(String::as_str))) {
        Ok(has_passed) => ExitCode::from(u8::from(!has_passed)),
        Err(error) => {
            eprintln!("{error}");
            ExitCode::from(2)
        }
    }
}

fn execute(arguments: &[&str]) -> Result<bool, String> {
    let first_option = arguments.iter().position(|argument| argument.starts_with('-'));
    let (command, options) = arguments.split_at(first_option.unwrap_or(arguments.len()));
    let run = |plan: Plan, history: &[&str]| -> Result<bool, String> {
        run::run(&plan, history.first().map(|path| create_history(path)).transpose()?, print_report)
    };
    match command {
        ["search"] => search(false, &Options::parse(options)?),
        ["search", "link"] => search(true, &Options::parse(options)?),
        ["replay", path] => replay(Path::new(path), &Options::parse(options)?),
        ["shrink", path] => shrink(Path::new(path), &Options::parse(options)?),
        _ if !options.is_empty() => Err(USAGE.to_owned()),
        ["age", seed, periods] => aging::run(number(seed)?, number(periods)?),
        ["age-bucket", seed, weeks] => aging::bucket::run(number(seed)?, number(weeks)?),
        [pool::WORKER] => run::run(&read_plan(Path::new("/dev/stdin"))?, None, |report| {
            println!("{}", serde_json::to_string(&report).expect("plain data"));
            exit(0)
        }),
        ["plan", link @ .., seed] if matches!(link, [] | ["link"]) => {
            print!("{}", generator(!link.is_empty())?(number(seed)?).to_json());
            Ok(true)
        }
        ["link", seed, history @ ..] if history.len() < 2 => {
            run(generator(true)?(number(seed)?), history)
        }
        [source, history @ ..] if history.len() < 2 => match source.parse() {
            Ok(seed) => run(generator(false)?(seed), history),
            Err(_) if Path::new(source).extension().is_some() => {
                run(read_plan(Path::new(source))?, history)
            }
            Err(_) => Err(USAGE.to_owned()),
        },
        _ => Err(USAGE.to_owned()),
    }
}

fn create_history(path: &str) -> Result<File, String> {
    if path.ends_with(".json") {
        return Err(format!(
            "the history would overwrite {path}; to run several plans, use replay"
        ));
    }
    File::create(path).map_err(|error| format!("cannot create {path}: {error}"))
}

fn print_report(report: Report) -> ! {
    if let Some(failure) = &report.failure {
        println!("{}{}", failure.timeline, failure.text.trim_end());
    }
    println!("reached: {}", Vec::from_iter(report.reached).join(", "));
    println!("{}", report.summary);
    exit(report.failure.is_some().into())
}

struct Options {
    driver: Driver,
    runs: Option<u64>,
    first_seed: u64,
}

impl Options {
    fn parse(arguments: &[&str]) -> Result<Options, String> {
        let mut values = BTreeMap::new();
        for pair in arguments.chunks(2) {
            let [name, value] = pair else { return Err(USAGE.to_owned()) };
            values.insert(*name, *value);
        }
        let directory = values.remove("--out").map(PathBuf::from);
        let mut take = |name| values.remove(name).map(number).transpose();
        let seconds = |seconds: u64| Duration::from_secs(seconds.min(u32::MAX.into()));
        let driver = Driver {
            deadline: take("--seconds")?.map(|limit| Instant::now() + seconds(limit)),
            shrink_time: seconds(take("--shrink-seconds")?.unwrap_or(120)),
            directory: directory.unwrap_or_else(|| std::env::temp_dir().join("sim-nodes")),
        };
        let runs = take("--runs")?.or(driver.deadline.map(|_| u64::MAX));
        let first_seed = take("--first-seed")?.unwrap_or(0);
        match values.keys().next() {
            Some(name) => Err(format!("unknown option {name}\n{USAGE}")),
            None => Ok(Options { driver, runs, first_seed }),
        }
    }

    fn seeds(&self, default_runs: u64) -> std::ops::Range<u64> {
        self.first_seed..self.first_seed.saturating_add(self.runs.unwrap_or(default_runs))
    }
}

fn number(text: &str) -> Result<u64, String> {
    text.parse().map_err(|_| format!("{text:?} is not a non-negative integer"))
}

fn generator(has_link: bool) -> Result<impl Fn(u64) -> Plan, String> {
    let names = std::env::var("HEADRACE_SIM_FAULTS").unwrap_or_default();
    let kind = |name: &str| {
        let is_named = |kind: &&Kind| format!("{kind:?}").eq_ignore_ascii_case(name.trim());
        let unknown = || format!("HEADRACE_SIM_FAULTS: {name} is not one of {:?}", Kind::ALL);
        Kind::ALL.iter().find(is_named).copied().ok_or_else(unknown)
    };
    let added = names.split_terminator(',').map(kind).collect::<Result<Vec<_>, _>>()?;
    Ok(
        move |seed| {
            if has_link {
                generate::linked(seed, &added)
            } else {
                generate::cluster(seed, &added)
            }
        },
    )
}

fn read_plan(path: &Path) -> Result<Plan, String> {
    let json = headrace_env::read_text(path, PLAN_MAX_KIB).map_err(|error| error.to_string());
    let plan = json.and_then(|json| Plan::parse(&json));
    let plan = plan.and_then(|plan| clients::of(&plan).map(|_| plan));
    plan.map_err(|error| format!("cannot read the plan {}: {error}", path.display()))
}

fn name_of(path: &Path) -> String {
    path.file_stem().unwrap_or_default().to_string_lossy().into_owned()
}

fn search(has_link: bool, options: &Options) -> Result<bool, String> {
    let (generate, prefix) = (generator(has_link)?, if has_link { "link" } else { "seed" });
    let mut plans = options.seeds(100).map(|seed| (format!("{prefix}-{seed}"), generate(seed)));
    let mut totals = Totals::default();
    options.driver.run(&mut plans, &mut totals);
    let missed = if has_link { Vec::new() } else { totals.missed_goals() };
    if !missed.is_empty() {
        println!("too few runs reached: {}", missed.join(", "));
    }
    totals.print();
    let is_covered = missed.is_empty() || totals.runs < COVERING_RUNS;
    Ok(totals.runs > 0 && totals.failures.is_empty() && is_covered)
}

fn replay(path: &Path, options: &Options) -> Result<bool, String> {
    let mut files = match std::fs::read_dir(path) {
        Ok(entries) => entries.flatten().map(|entry| entry.path()).collect(),
        Err(_) => vec![path.to_owned()],
    };
    files.retain(|file| file == path || file.extension().is_some_and(|kind| kind == "json"));
    files.sort();
    let read = |file: &PathBuf| Ok((name_of(file), read_plan(file)?));
    let saved = files.iter().map(read).collect::<Result<Vec<_>, String>>()?;
    if saved.is_empty() {
        return Err(format!("{} has no .json file", path.display()));
    }
    let vary = |(name, plan): &(String, Plan), seed| {
        (format!("{name}-{seed}"), Plan { seed, ..plan.clone() })
    };
    let variations = options.seeds(0).flat_map(|seed| saved.iter().map(move |p| vary(p, seed)));
    let mut totals = Totals::default();
    options.driver.run(&mut saved.clone().into_iter().chain(variations), &mut totals);
    if options.runs.is_none() {
        for seed in options.seeds(GOAL_SEEDS) {
            let pending = saved.iter().filter(|(_, plan)| !totals.has_reached_goals_of(plan));
            let plans = Vec::from_iter(pending.map(|saved| vary(saved, seed)));
            options.driver.run(&mut plans.into_iter(), &mut totals);
        }
    }
    let stale = Vec::from_iter(totals.expected.iter().filter(|(_, is_reached)| !**is_reached));
    for ((about, goal), _) in &stale {
        println!("no run reached {goal:?}; adjust the plan about: {about}");
    }
    totals.print();
    if totals.failures.is_empty() && totals.runs < saved.len() as u64 {
        println!("the time ran out before all {} plans had run", saved.len());
    }
    Ok(totals.runs >= saved.len() as u64 && totals.failures.is_empty() && stale.is_empty())
}

fn shrink(path: &Path, Options { driver, .. }: &Options) -> Result<bool, String> {
    let plan = read_plan(path)?;
    let report = pool::run(&plan);
    if report.failure.is_none() {
        return Err(format!("{} does not fail: {}", path.display(), report.summary));
    }
    driver.shrink(&name_of(path), plan, report, driver.shrink_time);
    Ok(true)
}
