//! Runs plans on all cores, each in a process of its own.

use std::io::Write;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::Mutex;

use crate::plan::Plan;
use crate::run::{Failure, Report};

/// The command with which this program reads a plan and writes a report, both as JSON.
pub const WORKER: &str = "worker";

pub fn run(plan: &Plan) -> Report {
    // Unlike its path, this still is the same program after a rebuild.
    let mut child = Command::new("/proc/self/exe")
        .arg(WORKER)
        .env_remove("RUST_LOG")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("this program starts");
    // If the child has died, its status says why.
    drop(child.stdin.take().expect("piped").write_all(plan.to_json().as_bytes()));
    let output = child.wait_with_output().expect("the child is ours");
    serde_json::from_slice(&output.stdout).unwrap_or_else(|_| {
        let (kind, stderr) = (output.status.to_string(), String::from_utf8_lossy(&output.stderr));
        let text = format!("the run spun, blocked or crashed ({kind})\n{stderr}");
        let failure = Some(Failure { kind, text, timeline: String::new() });
        Report { failure, summary: format!("seed {}: no report", plan.seed), ..Report::default() }
    })
}

/// Runs labeled plans until `is_hit` accepts a report. Returns the hits in the order of the plans,
/// so the first one does not depend on the number of cores.
pub fn find<T: Send>(
    plans: impl Iterator<Item = (T, Plan)> + Send,
    is_hit: impl FnMut(&T, &Plan, &Report) -> bool + Send,
) -> Vec<(T, Plan, Report)> {
    let (plans, results) = (Mutex::new(plans.enumerate()), Mutex::new((is_hit, Vec::new())));
    let is_found = AtomicBool::new(false);
    let work = || {
        while !is_found.load(Ordering::Relaxed) {
            let next = plans.lock().expect("no panic").next();
            let Some((position, (label, plan))) = next else { return };
            let report = run(&plan);
            let (is_hit, hits) = &mut *results.lock().expect("no panic");
            if is_hit(&label, &plan, &report) {
                is_found.store(true, Ordering::Relaxed);
                hits.push((position, (label, plan, report)));
            }
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(work);
        }
    });
    let (_, mut hits) = results.into_inner().expect("no panic");
    hits.sort_by_key(|(position, _)| *position);
    hits.into_iter().map(|(_, hit)| hit).collect()
}

/// Returns the CPU time of all runs that have ended.
pub fn cpu_seconds() -> f64 {
    // SAFETY: all zeros are a valid `rusage`, and the pointer is valid for writes.
    let usage = unsafe {
        let mut usage: libc::rusage = std::mem::zeroed();
        libc::getrusage(libc::RUSAGE_CHILDREN, &mut usage);
        usage
    };
    [usage.ru_utime, usage.ru_stime].iter().map(|t| t.tv_sec as f64 + t.tv_usec as f64 / 1e6).sum()
}
