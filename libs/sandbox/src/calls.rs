//! The system calls that a confined process can make.
//!
//! Nothing here opens a Unix socket, creates a process, acts on another process, creates a link, or changes a file's
//! mode or owner. Landlock decides which files the remaining calls reach.

use crate::Profile;
use libc::*;
use seccompiler::{
    BpfProgram, SeccompAction, SeccompCmpArgLen, SeccompCmpOp, SeccompCondition, SeccompFilter, SeccompRule,
};
use std::collections::BTreeMap;

#[rustfmt::skip]
const ALWAYS: &[c_long] = &[
    // Memory
    SYS_brk, SYS_mmap, SYS_mremap, SYS_munmap, SYS_mprotect, SYS_madvise, SYS_mlock, SYS_munlock,
    // The process and its threads
    SYS_execve, SYS_exit, SYS_exit_group, SYS_futex, SYS_set_tid_address, SYS_set_robust_list, SYS_rseq,
    SYS_sched_yield, SYS_sched_getaffinity, SYS_getpriority, SYS_getpid, SYS_gettid,
    SYS_getuid, SYS_geteuid, SYS_getgid, SYS_getegid, SYS_uname, SYS_sysinfo, SYS_getrandom,
    // Signals and time
    SYS_rt_sigaction, SYS_rt_sigprocmask, SYS_rt_sigreturn, SYS_sigaltstack, SYS_restart_syscall,
    SYS_clock_gettime, SYS_clock_getres, SYS_gettimeofday, SYS_clock_nanosleep, SYS_nanosleep,
    // Open descriptors
    SYS_read, SYS_readv, SYS_pread64, SYS_write, SYS_writev, SYS_pwrite64, SYS_lseek, SYS_close,
    SYS_fstat, SYS_getdents64, SYS_fsync, SYS_fdatasync, SYS_ftruncate,
    SYS_ppoll, SYS_epoll_create1, SYS_epoll_ctl, SYS_epoll_pwait, SYS_eventfd2,
    SYS_recvfrom, SYS_recvmsg, SYS_shutdown, SYS_getsockname, SYS_getpeername, SYS_getsockopt, SYS_setsockopt,
    // Paths
    SYS_getcwd, SYS_newfstatat, SYS_statx, SYS_statfs, SYS_faccessat, SYS_readlinkat,
    SYS_mkdirat, SYS_unlinkat, SYS_renameat, SYS_renameat2,
];

/// The older forms of the calls above, which the C library prefers where they exist.
#[cfg(target_arch = "x86_64")]
#[rustfmt::skip]
const OLDER: &[c_long] = &[
    SYS_arch_prctl, SYS_time, SYS_poll, SYS_epoll_wait, SYS_stat, SYS_lstat, SYS_access, SYS_readlink,
    SYS_mkdir, SYS_rmdir, SYS_unlink, SYS_rename,
];

#[cfg(not(target_arch = "x86_64"))]
const OLDER: &[c_long] = &[];

/// A mask that compares a whole argument.
const WHOLE: c_int = -1;

/// A mask that separates a socket's type from its flags.
const SOCKET_TYPE: c_int = !(SOCK_CLOEXEC | SOCK_NONBLOCK);

/// The permitted calls. A call that has rules must match one of them.
struct Rules(BTreeMap<c_long, Vec<SeccompRule>>);

impl Rules {
    /// Permits `call` if the masked bits of the argument at `index` have one of the values.
    fn allow_if(&mut self, call: c_long, index: u8, mask: c_int, values: &[c_int]) -> anyhow::Result<()> {
        values.iter().try_for_each(|value| self.allow_if_all(call, vec![argument(index, mask, *value)?]))
    }

    fn allow_if_all(&mut self, call: c_long, conditions: Vec<SeccompCondition>) -> anyhow::Result<()> {
        self.0.entry(call).or_default().push(SeccompRule::new(conditions)?);
        Ok(())
    }
}

fn argument(index: u8, mask: c_int, value: c_int) -> anyhow::Result<SeccompCondition> {
    let operator = SeccompCmpOp::MaskedEq(mask.cast_unsigned().into());
    Ok(SeccompCondition::new(index, SeccompCmpArgLen::Dword, operator, value.cast_unsigned().into())?)
}

fn rules(profile: Profile) -> anyhow::Result<Rules> {
    let mut rules = Rules(ALWAYS.iter().chain(OLDER).map(|call| (*call, Vec::new())).collect());
    rules.allow_if(SYS_clone, 0, CLONE_THREAD, &[CLONE_THREAD])?;
    rules.allow_if(SYS_tgkill, 0, WHOLE, &[std::process::id().cast_signed()])?;
    rules.allow_if(SYS_prlimit64, 0, WHOLE, &[0])?;
    rules.allow_if_all(SYS_setpriority, vec![argument(0, WHOLE, PRIO_PROCESS as c_int)?, argument(1, WHOLE, 0)?])?;
    rules.allow_if(SYS_prctl, 0, WHOLE, &[PR_SET_NAME, PR_SET_DUMPABLE])?;
    // Other commands can make the kernel signal another process.
    let commands = [F_GETFD, F_SETFD, F_GETFL, F_SETFL, F_DUPFD_CLOEXEC, F_GETLK, F_SETLK, F_SETLKW];
    rules.allow_if(SYS_fcntl, 1, WHOLE, &commands)?;
    rules.allow_if(SYS_ioctl, 1, WHOLE, &[FIONBIO as c_int, FIONREAD as c_int])?;
    // Before Linux 6.2, Landlock lets the other combinations truncate a file without the right to write it.
    let modes = [O_RDONLY, O_WRONLY, O_RDWR, O_WRONLY | O_TRUNC, O_RDWR | O_TRUNC];
    rules.allow_if(SYS_openat, 2, O_ACCMODE | O_TRUNC, &modes)?;
    // Tokio needs a pair. Unlike a datagram socket, a connected stream cannot be pointed at another address.
    rules.allow_if(SYS_socketpair, 1, SOCKET_TYPE, &[SOCK_STREAM])?;
    // This flag would connect without `connect`.
    rules.allow_if(SYS_sendto, 3, MSG_FASTOPEN, &[0])?;
    rules.allow_if(SYS_sendmsg, 2, MSG_FASTOPEN, &[0])?;
    if matches!(profile, Profile::Console | Profile::Relay) {
        rules.0.insert(SYS_accept4, Vec::new());
    }
    if profile != Profile::Console {
        rules.allow_if(SYS_socket, 0, WHOLE, &[AF_INET, AF_INET6])?;
        rules.0.extend([SYS_connect, SYS_sendmmsg].map(|call| (call, Vec::new())));
    }
    Ok(rules)
}

/// Returns whether the kernel has accepted the filter.
pub(crate) fn restrict(profile: Profile) -> anyhow::Result<bool> {
    let Ok(architecture) = std::env::consts::ARCH.try_into() else { return Ok(false) };
    // After this error, libraries try an older call, such as `clone` for `clone3`, whose flags a filter cannot read.
    let otherwise = SeccompAction::Errno(ENOSYS.cast_unsigned());
    let filter = SeccompFilter::new(rules(profile)?.0, otherwise, SeccompAction::Allow, architecture)?;
    Ok(seccompiler::apply_filter(&BpfProgram::try_from(filter)?).is_ok())
}
