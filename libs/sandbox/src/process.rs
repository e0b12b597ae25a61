//! Protects the outbound process's memory from other programs, and the node's files from the outbound process.
//!
//! The process runs as the node's user. Landlock (landlock(7)) lets it give up that user's access to files and to other
//! processes, without any privilege.

use anyhow::Context as _;
use rustix::fs::{Mode, OFlags};
use rustix::process::{DumpableBehavior, Resource, Rlimit, Signal};
use std::io;
use std::os::fd::{AsRawFd as _, FromRawFd as _, OwnedFd, RawFd};

/// The files that the C library reads to resolve a host name.
pub(crate) const RESOLVER_FILES: [&str; 5] =
    ["/etc/resolv.conf", "/etc/hosts", "/etc/nsswitch.conf", "/etc/host.conf", "/etc/gai.conf"];

/// Where the C library finds the modules that nsswitch.conf names.
const LIBRARIES: [&str; 5] = ["/etc/ld.so.cache", "/lib", "/lib64", "/usr/lib", "/usr/lib64"];

/// Added to the process's niceness. Competing with a signing thread, it gets a quarter of a core (sched(7)).
const NICE_INCREMENT: i32 = 5;

/// Constants of `linux/landlock.h`.
const CREATE_RULESET_VERSION: libc::c_ulong = 1;
const RULE_PATH_BENEATH: libc::c_ulong = 1;
const FS_READ_FILE: u64 = 1 << 2;
const NET_BIND_TCP: u64 = 1;
const SCOPE_ABSTRACT_SOCKETS_AND_SIGNALS: u64 = 0b11;

/// `struct landlock_ruleset_attr`: the kinds of access that are denied unless a rule permits them.
#[repr(C)]
struct Ruleset {
    files: u64,
    network: u64,
    scoped: u64,
}

/// `struct landlock_path_beneath_attr`
#[repr(C, packed)]
struct PathRule {
    allowed: u64,
    path: RawFd,
}

/// Applies the protections without which the process must not run. Call this first, while there is one thread.
pub(super) fn harden() -> anyhow::Result<()> {
    close_inherited_descriptors().context("cannot close inherited file descriptors")?;
    let no_core = Rlimit { current: Some(0), maximum: Some(0) };
    rustix::process::setrlimit(Resource::Core, no_core).context("cannot disable core dumps")?;
    rustix::process::set_dumpable_behavior(DumpableBehavior::NotDumpable).context("cannot keep debuggers out")?;
    // A node that exited before this call has already closed its end of the socket.
    rustix::process::set_parent_process_death_signal(Some(Signal::KILL)).context("cannot follow the node's exit")?;
    // The process works at any priority and under any name.
    let _ = rustix::process::nice(NICE_INCREMENT);
    set_name();
    ignore_signals();
    // The generator may open files when it is first used, and seeding it would delay the first payment.
    aws_lc_rs::rand::fill(&mut [0]).ok().context("cannot get random numbers")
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
fn set_name() {
    // SAFETY: the argument is a terminated string.
    unsafe { libc::prctl(libc::PR_SET_NAME, c"tallyd-outbound".as_ptr()) };
}

/// `pkill -HUP tallyd` also matches this process. Signals that reload or stop the node must not cut its calls short.
#[expect(unsafe_code, reason = "the standard library cannot ignore a signal")]
fn ignore_signals() {
    for signal in [libc::SIGHUP, libc::SIGINT, libc::SIGTERM] {
        // SAFETY: no handler is installed.
        unsafe { libc::signal(signal, libc::SIG_IGN) };
    }
}

/// Gives up all access to files, except for reading what name resolution needs. It applies to the calling thread and to
/// those that it starts later.
///
/// # Errors
/// When the kernel lacks Landlock, or a system call filter forbids it.
#[expect(unsafe_code, reason = "neither the C library nor rustix wraps Landlock's system calls")]
pub(super) fn confine() -> io::Result<()> {
    let (none, on): (libc::c_ulong, libc::c_ulong) = (0, 1);
    let checked = |result: libc::c_long| if result < 0 { Err(io::Error::last_os_error()) } else { Ok(result) };
    // SAFETY: with this flag, the call takes no pointer.
    let version =
        checked(unsafe { libc::syscall(libc::SYS_landlock_create_ruleset, none, none, CREATE_RULESET_VERSION) })?;
    let ruleset = ruleset(version);
    // SAFETY: the pointer and the size describe `ruleset`. Older kernels accept its later fields if they are zero.
    let created = checked(unsafe {
        libc::syscall(libc::SYS_landlock_create_ruleset, &raw const ruleset, size_of::<Ruleset>(), none)
    })?;
    // SAFETY: the call has returned a new descriptor.
    let ruleset = unsafe { OwnedFd::from_raw_fd(RawFd::try_from(created).map_err(io::Error::other)?) };
    for path in RESOLVER_FILES.into_iter().chain(LIBRARIES) {
        let Ok(path) = rustix::fs::open(path, OFlags::PATH | OFlags::CLOEXEC, Mode::empty()) else { continue };
        let rule = PathRule { allowed: FS_READ_FILE, path: path.as_raw_fd() };
        // SAFETY: the pointer is to a rule of the named type, and both descriptors are open.
        checked(unsafe {
            libc::syscall(libc::SYS_landlock_add_rule, ruleset.as_raw_fd(), RULE_PATH_BENEATH, &raw const rule, none)
        })?;
    }
    // SAFETY: neither call takes a pointer.
    unsafe {
        checked(libc::syscall(libc::SYS_prctl, libc::PR_SET_NO_NEW_PRIVS, on, none, none, none))?;
        checked(libc::syscall(libc::SYS_landlock_restrict_self, ruleset.as_raw_fd(), none)).map(drop)
    }
}

/// Denies what this version of Landlock can deny, except for outgoing connections. Those include Unix sockets with a
/// path, because some systems resolve names through one.
fn ruleset(version: libc::c_long) -> Ruleset {
    // Versions 2, 3 and 5 each added one kind of file access.
    let kinds_of_file_access = 13 + [2, 3, 5].into_iter().filter(|added_in| version >= *added_in).count();
    Ruleset {
        files: (1 << kinds_of_file_access) - 1,
        network: if version >= 4 { NET_BIND_TCP } else { 0 },
        scoped: if version >= 6 { SCOPE_ABSTRACT_SOCKETS_AND_SIGNALS } else { 0 },
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::ToSocketAddrs as _;

    #[test]
    fn a_confined_thread_resolves_names_but_cannot_use_the_files_of_its_user() {
        let dir = tempfile::tempdir().unwrap();
        let pin = dir.path().join("pin");
        std::fs::write(&pin, "1234").unwrap();
        let attempt = || {
            confine()?;
            let outcomes = [
                std::fs::read(&pin).map(drop),
                std::fs::write(&pin, ""),
                std::fs::write(dir.path().join("new"), ""),
                std::fs::remove_file(&pin),
                std::fs::read_dir(&dir).map(drop),
                std::process::Command::new("/bin/true").status().map(drop),
            ];
            assert_eq!(outcomes.map(|outcome| outcome.unwrap_err().kind()), [io::ErrorKind::PermissionDenied; 6]);
            assert!(("localhost", 443).to_socket_addrs().unwrap().all(|address| address.ip().is_loopback()));
            io::Result::Ok(())
        };
        if let Err(error) = std::thread::scope(|scope| scope.spawn(attempt).join().unwrap()) {
            let is_unavailable =
                [libc::ENOSYS, libc::EOPNOTSUPP, libc::EPERM].map(Some).contains(&error.raw_os_error());
            assert!(is_unavailable, "{error}");
        }
        assert_eq!(std::fs::read(&pin).unwrap(), b"1234");
    }
}
