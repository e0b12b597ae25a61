//! Protects a child process's memory from other programs, and takes away what it has inherited from the node.

use crate::Profile;
use anyhow::Context as _;
use rustix::process::{DumpableBehavior, Resource, Rlimit, Signal};
use std::ffi::CStr;
use std::io;

/// Added to the process's niceness. Competing with a signing thread, it gets a quarter of a core (sched(7)).
const NICE_INCREMENT: i32 = 5;

/// Constants of `linux/capability.h`.
const CAPABILITY_VERSION_3: u32 = 0x2008_0522;
const CAP_IPC_LOCK: u32 = 1 << 14;

/// Applies the protections without which the process must not run. Call this first, while there is one thread.
///
/// # Errors
/// When one of them fails.
pub fn harden(name: &CStr) -> anyhow::Result<()> {
    close_inherited_descriptors().context("cannot close inherited file descriptors")?;
    let no_core = Rlimit { current: Some(0), maximum: Some(0) };
    rustix::process::setrlimit(Resource::Core, no_core).context("cannot disable core dumps")?;
    rustix::process::set_dumpable_behavior(DumpableBehavior::NotDumpable).context("cannot keep debuggers out")?;
    // A node that exited before this call has already closed its end of the socket.
    rustix::process::set_parent_process_death_signal(Some(Signal::KILL)).context("cannot follow the node's exit")?;
    // The process works at any priority and under any name.
    let _ = rustix::process::nice(NICE_INCREMENT);
    set_name(name);
    ignore_signals();
    Ok(())
}

/// The node's own descriptors close on `exec`. One that it has inherited, such as `pin_fd`, or that a PKCS#11 module
/// has opened, may not.
#[expect(unsafe_code, reason = "closes descriptors that have no owner in this program")]
fn close_inherited_descriptors() -> io::Result<()> {
    let names = std::fs::read_dir("/proc/self/fd")?.map(|entry| Ok(entry?.file_name()));
    for name in names.collect::<io::Result<Vec<_>>>()? {
        if let Some(descriptor) = name.to_str().and_then(|name| name.parse().ok()).filter(|n| *n > libc::STDERR_FILENO)
        {
            // SAFETY: the program has opened nothing but the directory, which is closed again.
            unsafe { libc::close(descriptor) };
        }
    }
    Ok(())
}

/// Without this, `ps` would show `exe`, the name under which the node starts its own program again.
#[expect(unsafe_code, reason = "the standard library cannot name the main thread")]
fn set_name(name: &CStr) {
    // SAFETY: the argument is a terminated string.
    unsafe { libc::prctl(libc::PR_SET_NAME, name.as_ptr()) };
}

/// `pkill -HUP tally` also matches this process. Signals that reload or stop the node must not cut its calls short.
#[expect(unsafe_code, reason = "the standard library cannot ignore a signal")]
fn ignore_signals() {
    for signal in [libc::SIGHUP, libc::SIGINT, libc::SIGTERM] {
        // SAFETY: no handler is installed.
        unsafe { libc::signal(signal, libc::SIG_IGN) };
    }
}

/// Gives up the capabilities of a node that runs as root, or that may bind a low port.
#[expect(unsafe_code, reason = "the standard library cannot change capabilities")]
pub(crate) fn drop_capabilities(profile: Profile) -> io::Result<()> {
    let call = |number, sets: &mut [u32; 6]| {
        let mut header = [CAPABILITY_VERSION_3, 0];
        // SAFETY: the arrays have the layouts of this version's header and of its two records of three sets.
        let result = unsafe { libc::syscall(number, header.as_mut_ptr(), sets.as_mut_ptr()) };
        if result < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
    };
    let mut held = [0; 6];
    call(libc::SYS_capget, &mut held)?;
    // With locked memory, allocations above the limit would fail without this capability.
    let kept = if profile == Profile::Processors { held[0] & CAP_IPC_LOCK } else { 0 };
    let mut wanted = [kept, kept, 0, 0, 0, 0];
    // A service's filter may forbid the call to a process that has nothing to give up.
    if held == wanted { Ok(()) } else { call(libc::SYS_capset, &mut wanted) }
}
