//! What a worker may do from now on: read its own code and the language's, compute, answer.
//!
//! Three locks, each by itself enough for most: Landlock for files, seccomp for everything that a
//! process can ask of the kernel, limits for memory. None can be taken off again.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::Path;

use landlock::{
    path_beneath_rules, Access, AccessFs, CompatLevel, Compatible, Ruleset, RulesetAttr,
    RulesetCreatedAttr, ABI,
};
use seccompiler::{
    BpfProgram, SeccompAction, SeccompCmpArgLen as Length, SeccompCmpOp as Is, SeccompCondition,
    SeccompFilter, SeccompRule,
};

use crate::feed::Feed;
use crate::messages::Language;
use crate::wasm;

/// The kernel ends it first when memory runs out.
const OOM_SCORE: &str = "1000";

/// Whatever the arguments are: none of these reaches beyond the process and its descriptors.
const ALLOWED: &[libc::c_long] = &[
    libc::SYS_brk,
    libc::SYS_clock_getres,
    libc::SYS_clock_gettime,
    libc::SYS_clock_nanosleep,
    libc::SYS_close,
    libc::SYS_exit,
    libc::SYS_exit_group,
    libc::SYS_faccessat,
    libc::SYS_faccessat2,
    libc::SYS_fstat,
    libc::SYS_futex,
    libc::SYS_getcwd,
    libc::SYS_getdents64,
    libc::SYS_getegid,
    libc::SYS_geteuid,
    libc::SYS_getgid,
    libc::SYS_getpid,
    libc::SYS_getppid,
    libc::SYS_getrandom,
    libc::SYS_getrusage,
    libc::SYS_gettid,
    libc::SYS_gettimeofday,
    libc::SYS_getuid,
    libc::SYS_lseek,
    libc::SYS_madvise,
    libc::SYS_membarrier,
    libc::SYS_mmap,
    libc::SYS_mprotect,
    libc::SYS_mremap,
    libc::SYS_munmap,
    libc::SYS_nanosleep,
    libc::SYS_newfstatat,
    libc::SYS_ppoll,
    libc::SYS_pread64,
    libc::SYS_pselect6,
    libc::SYS_pwrite64,
    libc::SYS_read,
    libc::SYS_readlinkat,
    libc::SYS_readv,
    libc::SYS_restart_syscall,
    libc::SYS_rseq,
    libc::SYS_rt_sigaction,
    libc::SYS_rt_sigprocmask,
    libc::SYS_rt_sigreturn,
    libc::SYS_sched_getaffinity,
    libc::SYS_sched_yield,
    libc::SYS_sigaltstack,
    libc::SYS_statx,
    libc::SYS_sysinfo,
    libc::SYS_times,
    libc::SYS_uname,
    libc::SYS_write,
    libc::SYS_writev,
    #[cfg(target_arch = "x86_64")]
    libc::SYS_access,
    #[cfg(target_arch = "x86_64")]
    libc::SYS_lstat,
    #[cfg(target_arch = "x86_64")]
    libc::SYS_poll,
    #[cfg(target_arch = "x86_64")]
    libc::SYS_readlink,
    #[cfg(target_arch = "x86_64")]
    libc::SYS_select,
    #[cfg(target_arch = "x86_64")]
    libc::SYS_stat,
    #[cfg(target_arch = "x86_64")]
    libc::SYS_time,
];

/// Takes everything from this process that a transform does not need.
///
/// # Errors
/// In words; the process must not run anybody's code then.
pub fn lock<P: AsRef<Path>>(feed: &Feed, readable: &[P]) -> Result<(), String> {
    let threads = fs::read_dir("/proc/self/task").map_err(|error| error.to_string())?.count();
    if threads != 1 {
        return Err(format!("{threads} threads run already, and a lock holds for one"));
    }
    close_others(&feed.descriptors()).map_err(|error| error.to_string())?;
    stand_back().map_err(|error| format!("its limits cannot be set: {error}"))?;
    let address_space_bytes = match feed.setup().language {
        Language::Python => feed.setup().memory_bytes,
        Language::Wasm => wasm::address_space_bytes(feed.setup().memory_bytes),
    };
    limit_memory(address_space_bytes).map_err(|error| error.to_string())?;
    let folder = feed.setup().folder.as_path();
    let readable = readable.iter().map(AsRef::as_ref).chain([folder]);
    limit_files(readable).map_err(|error| {
        format!("this kernel does not keep a process from files (Landlock, Linux 5.13): {error}")
    })?;
    limit_calls().map_err(|error| format!("seccomp: {error}"))
}

/// Descriptors that came from the node by accident.
fn close_others(kept: &[i32]) -> io::Result<()> {
    let open: Vec<i32> = fs::read_dir("/proc/self/fd")?
        .filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok())
        .collect();
    for number in open.into_iter().filter(|number| *number > 2 && !kept.contains(number)) {
        // SAFETY: whoever opened it gets an error from now on; Rust's own files here are `kept`.
        unsafe { libc::close(number) };
    }
    Ok(())
}

/// The node and its clients come first, and it ends with the node.
fn stand_back() -> io::Result<()> {
    // A kernel without it ends another process first; that is no reason not to run.
    let _ = fs::write("/proc/self/oom_score_adj", OOM_SCORE);
    let no_priority = libc::sched_param { sched_priority: 0 };
    // SAFETY: these change how this process is scheduled and ended, and read what they point to.
    unsafe {
        // It gets what others leave: with the lowest `nice` alone, clients waited for it.
        libc::sched_setscheduler(0, libc::SCHED_IDLE, &no_priority);
        if libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL) != 0 {
            return Err(io::Error::last_os_error());
        }
    }
    set_limit(libc::RLIMIT_CORE, 0)
}

/// As much more as it may use. What is mapped counts, not what is used, so the libraries do too.
fn limit_memory(bytes: u64) -> io::Result<()> {
    let pages = fs::read_to_string("/proc/self/statm")?;
    let pages = pages.split(' ').next().and_then(|pages| pages.parse::<u64>().ok());
    let pages = pages.ok_or_else(|| io::Error::other("/proc/self/statm is unreadable"))?;
    set_limit(libc::RLIMIT_AS, pages * rustix::param::page_size() as u64 + bytes)
}

fn set_limit(which: libc::__rlimit_resource_t, most: u64) -> io::Result<()> {
    let limit = libc::rlimit { rlim_cur: most, rlim_max: most };
    // SAFETY: reads the limit that it is given.
    match unsafe { libc::setrlimit(which, &limit) } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}

fn limit_files<'p>(readable: impl Iterator<Item = &'p Path>) -> Result<(), landlock::RulesetError> {
    let read = AccessFs::ReadFile | AccessFs::ReadDir;
    Ruleset::default()
        .set_compatibility(CompatLevel::HardRequirement)
        .handle_access(AccessFs::from_all(ABI::V1))?
        // what later kernels can refuse, too
        .set_compatibility(CompatLevel::BestEffort)
        .handle_access(AccessFs::from_all(ABI::V5))?
        .create()?
        .add_rules(path_beneath_rules(readable, read))?
        .restrict_self()?;
    Ok(())
}

/// Arguments by number, as they must be for a call to be allowed.
fn rule(arguments: &[(u8, Length, Is, u64)]) -> Result<SeccompRule, seccompiler::BackendError> {
    let conditions = arguments.iter().cloned();
    let conditions =
        conditions.map(|(n, length, is, value)| SeccompCondition::new(n, length, is, value));
    SeccompRule::new(conditions.collect::<Result<_, _>>()?)
}

fn limit_calls() -> Result<(), Box<dyn std::error::Error>> {
    let own = u64::from(std::process::id());
    let mut rules: BTreeMap<i64, Vec<SeccompRule>> =
        ALLOWED.iter().map(|call| (*call, Vec::new())).collect();
    let one_of = |number: u8, values: &[u64]| {
        let rules = values.iter().map(|value| rule(&[(number, Length::Dword, Is::Eq, *value)]));
        rules.collect::<Result<Vec<_>, _>>()
    };
    // By others a descriptor sends signals to its owner, which may be any process.
    let fcntl = [libc::F_GETFD, libc::F_SETFD, libc::F_GETFL, libc::F_DUPFD_CLOEXEC];
    rules.insert(libc::SYS_fcntl, one_of(1, &fcntl.map(|command| command as u64))?);
    rules.insert(libc::SYS_ioctl, one_of(1, &[libc::TCGETS, libc::FIOCLEX, libc::FIONCLEX])?);
    rules.insert(libc::SYS_tgkill, one_of(0, &[own])?);
    // reading its own limits
    let no_new = rule(&[(0, Length::Dword, Is::Eq, 0), (2, Length::Qword, Is::Eq, 0)])?;
    rules.insert(libc::SYS_prlimit64, vec![no_new]);
    let writing = (libc::O_ACCMODE | libc::O_CREAT | libc::O_TRUNC) as u64;
    let reads = |number| rule(&[(number, Length::Dword, Is::MaskedEq(writing), 0)]);
    rules.insert(libc::SYS_openat, vec![reads(2)?]);
    #[cfg(target_arch = "x86_64")]
    rules.insert(libc::SYS_open, vec![reads(1)?]);
    let refuse = SeccompAction::Errno(libc::EPERM as u32);
    let filter = SeccompFilter::new(
        rules,
        refuse,
        SeccompAction::Allow,
        std::env::consts::ARCH.try_into()?,
    )?;
    let program: BpfProgram = filter.try_into()?;
    seccompiler::apply_filter(&program)?;
    Ok(())
}
