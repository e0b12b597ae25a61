//! Lets tests kill a debug build just before or after a write, as they do with a node. Release builds have none of this.

/// Kills this process if `TALLY_FAILPOINT` is `send-NAME.MOMENT`.
#[cfg(debug_assertions)]
pub(crate) fn crash_if_set(name: &str, moment: &str) {
    if std::env::var("TALLY_FAILPOINT").is_ok_and(|wanted| wanted == format!("send-{name}.{moment}")) {
        // Nothing runs after this, even if the signal should fail.
        let _ = rustix::process::kill_process(rustix::process::getpid(), rustix::process::Signal::KILL);
        std::thread::sleep(std::time::Duration::MAX);
    }
}

#[cfg(not(debug_assertions))]
pub(crate) fn crash_if_set(_: &str, _: &str) {}
