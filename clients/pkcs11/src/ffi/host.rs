//! Finds the agent's socket from the host's environment and user.

use crate::agent::Agent;
use std::ffi::{CStr, OsString};
use std::mem::MaybeUninit;

/// Room for the strings of one entry of the user database, which has a few hundred bytes.
const USER_ENTRY_MAX: usize = 16 * 1024;

pub fn agent() -> Agent {
    // SAFETY: takes and returns a number.
    let privileged = unsafe { libc::getauxval(libc::AT_SECURE) } != 0;
    choose(std::env::var_os("TALLY_AGENT_SOCKET"), privileged, user)
}

/// Like `secure_getenv`, ignores the variable in a setuid or setgid host. Its caller could otherwise direct it to
/// another agent, or supply false keys and certificates. The default is the socket of `tally-agent@USER.service`.
fn choose(variable: Option<OsString>, privileged: bool, user: impl FnOnce() -> String) -> Agent {
    match variable {
        Some(path) if !privileged && !path.is_empty() => Agent { socket: path.into(), is_default: false },
        _ => Agent { socket: format!("/run/tally-agent/{}/agent.sock", user()).into(), is_default: true },
    }
}

/// The name of the effective user, or the number if it has no name.
fn user() -> String {
    let id = rustix::process::geteuid().as_raw();
    let mut entry = MaybeUninit::uninit();
    let mut strings = vec![0; USER_ENTRY_MAX];
    let mut found = std::ptr::null_mut();
    // SAFETY: all pointers are valid for their lengths. `found` is then null or points to `entry`, whose name is a C
    // string in `strings`.
    let name = unsafe {
        libc::getpwuid_r(id, entry.as_mut_ptr(), strings.as_mut_ptr(), strings.len(), &raw mut found);
        found.as_ref().map(|entry| CStr::from_ptr(entry.pw_name))
    };
    name.map_or_else(|| id.to_string(), |name| name.to_string_lossy().into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::path::PathBuf;

    #[test]
    fn a_privileged_host_ignores_the_variable() {
        let chosen = |variable: Option<&str>, privileged| choose(variable.map(Into::into), privileged, || "ca".into());
        assert_eq!(chosen(Some("mine.sock"), false).socket, PathBuf::from("mine.sock"));
        for default in [chosen(Some("mine.sock"), true), chosen(Some(""), false), chosen(None, false)] {
            assert!(default.is_default);
            assert_eq!(default.socket, PathBuf::from("/run/tally-agent/ca/agent.sock"));
        }
    }

    #[test]
    fn the_user_is_the_one_that_id_prints() {
        // For a user without a name, `id` fails but prints the number.
        let printed = std::process::Command::new("id").arg("-un").output().unwrap().stdout;
        assert_eq!(user(), String::from_utf8(printed).unwrap().trim());
    }
}
