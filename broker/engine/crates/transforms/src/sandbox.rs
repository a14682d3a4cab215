//! The worker sandbox, which permits only reading code, computing and responding to the node.
//!
//! It has three irreversible layers: Landlock for files, seccomp for system calls, and resource
//! limits for memory.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::Path;

use landlock::{
    path_beneath_rules, Access, AccessFs, CompatLevel, Compatible, Ruleset, RulesetAttr,
    RulesetCreatedAttr, ABI,
};
use seccompiler::{
    BpfProgram, SeccompAction, SeccompCmpArgLen as Length, SeccompCmpOp as Op, SeccompCondition,
    SeccompFilter, SeccompRule,
};

use crate::feed::Feed;
use crate::messages::Language;
use crate::wasm;

/// Makes the worker the OOM killer's first choice.
const OOM_SCORE: &str = "1000";

/// System calls allowed with any arguments. None affects anything outside the process and its
/// descriptors.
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

/// Sandboxes the current process. If this fails, the process must not run user code.
pub fn enter<P: AsRef<Path>>(feed: &Feed, readable: &[P]) -> Result<(), String> {
    let threads = fs::read_dir("/proc/self/task").map_err(|error| error.to_string())?.count();
    if threads != 1 {
        return Err(format!("the sandbox requires a single thread, but {threads} are running"));
    }
    close_inherited_fds(&feed.descriptors()).map_err(|error| error.to_string())?;
    deprioritize().map_err(|error| format!("cannot set process limits: {error}"))?;
    let address_space_bytes = match feed.setup().language {
        Language::Python => feed.setup().memory_bytes,
        Language::Wasm => wasm::address_space_bytes(feed.setup().memory_bytes),
    };
    limit_memory(address_space_bytes).map_err(|error| error.to_string())?;
    let code_dir = feed.setup().folder.as_path();
    let readable = readable.iter().map(AsRef::as_ref).chain([code_dir]);
    limit_files(readable).map_err(|error| {
        format!("cannot restrict file access (requires Landlock, Linux 5.13 or later): {error}")
    })?;
    limit_syscalls().map_err(|error| format!("seccomp: {error}"))
}

/// Closes descriptors inherited from the node by accident.
fn close_inherited_fds(kept: &[i32]) -> io::Result<()> {
    let open: Vec<i32> = fs::read_dir("/proc/self/fd")?
        .filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok())
        .collect();
    for fd in open.into_iter().filter(|fd| *fd > 2 && !kept.contains(fd)) {
        // SAFETY: the only descriptors owned by Rust code here are in `kept`. Other users get
        // EBADF.
        unsafe { libc::close(fd) };
    }
    Ok(())
}

/// Lowers the worker's priority and makes it exit with the node.
fn deprioritize() -> io::Result<()> {
    // Best effort: failure only affects the OOM killer's choice.
    let _ = fs::write("/proc/self/oom_score_adj", OOM_SCORE);
    let no_priority = libc::sched_param { sched_priority: 0 };
    // SAFETY: both calls affect only this process, and the pointer argument is valid.
    unsafe {
        // Use only idle CPU time. Even at the lowest `nice` priority, workers delay clients.
        libc::sched_setscheduler(0, libc::SCHED_IDLE, &no_priority);
        if libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL) != 0 {
            return Err(io::Error::last_os_error());
        }
    }
    set_limit(libc::RLIMIT_CORE, 0)
}

/// Limits the address space to its current size plus `bytes`. Libraries loaded later count too.
fn limit_memory(bytes: u64) -> io::Result<()> {
    let pages = fs::read_to_string("/proc/self/statm")?;
    let pages = pages.split(' ').next().and_then(|pages| pages.parse::<u64>().ok());
    let pages = pages.ok_or_else(|| io::Error::other("/proc/self/statm is unreadable"))?;
    set_limit(libc::RLIMIT_AS, pages * rustix::param::page_size() as u64 + bytes)
}

fn set_limit(resource: libc::__rlimit_resource_t, max: u64) -> io::Result<()> {
    let limit = libc::rlimit { rlim_cur: max, rlim_max: max };
    // SAFETY: `limit` is valid for the duration of the call.
    match unsafe { libc::setrlimit(resource, &limit) } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}

fn limit_files<'p>(readable: impl Iterator<Item = &'p Path>) -> Result<(), landlock::RulesetError> {
    let read = AccessFs::ReadFile | AccessFs::ReadDir;
    Ruleset::default()
        .set_compatibility(CompatLevel::HardRequirement)
        .handle_access(AccessFs::from_all(ABI::V1))?
        // Add the restrictions of newer kernels where available.
        .set_compatibility(CompatLevel::BestEffort)
        .handle_access(AccessFs::from_all(ABI::V5))?
        .create()?
        .add_rules(path_beneath_rules(readable, read))?
        .restrict_self()?;
    Ok(())
}

/// Builds a rule from (argument index, width, operator, value) conditions.
fn rule(arguments: &[(u8, Length, Op, u64)]) -> Result<SeccompRule, seccompiler::BackendError> {
    let conditions = arguments.iter().cloned();
    let conditions =
        conditions.map(|(n, length, op, value)| SeccompCondition::new(n, length, op, value));
    SeccompRule::new(conditions.collect::<Result<_, _>>()?)
}

fn limit_syscalls() -> Result<(), Box<dyn std::error::Error>> {
    let pid = u64::from(std::process::id());
    let mut rules: BTreeMap<i64, Vec<SeccompRule>> =
        ALLOWED.iter().map(|call| (*call, Vec::new())).collect();
    let one_of = |argument: u8, values: &[u64]| {
        let rules = values.iter().map(|value| rule(&[(argument, Length::Dword, Op::Eq, *value)]));
        rules.collect::<Result<Vec<_>, _>>()
    };
    // Other commands could make a descriptor send signals to an arbitrary process.
    let fcntl = [libc::F_GETFD, libc::F_SETFD, libc::F_GETFL, libc::F_DUPFD_CLOEXEC];
    rules.insert(libc::SYS_fcntl, one_of(1, &fcntl.map(|command| command as u64))?);
    rules.insert(libc::SYS_ioctl, one_of(1, &[libc::TCGETS, libc::FIOCLEX, libc::FIONCLEX])?);
    rules.insert(libc::SYS_tgkill, one_of(0, &[pid])?);
    // Allow reading, but not changing, the process's own limits.
    let read_only = rule(&[(0, Length::Dword, Op::Eq, 0), (2, Length::Qword, Op::Eq, 0)])?;
    rules.insert(libc::SYS_prlimit64, vec![read_only]);
    let writing = (libc::O_ACCMODE | libc::O_CREAT | libc::O_TRUNC) as u64;
    let reads = |argument| rule(&[(argument, Length::Dword, Op::MaskedEq(writing), 0)]);
    rules.insert(libc::SYS_openat, vec![reads(2)?]);
    #[cfg(target_arch = "x86_64")]
    rules.insert(libc::SYS_open, vec![reads(1)?]);
    let deny = SeccompAction::Errno(libc::EPERM as u32);
    let filter =
        SeccompFilter::new(rules, deny, SeccompAction::Allow, std::env::consts::ARCH.try_into()?)?;
    let program: BpfProgram = filter.try_into()?;
    seccompiler::apply_filter(&program)?;
    Ok(())
}
