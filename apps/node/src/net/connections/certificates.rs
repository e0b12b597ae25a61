//! Tracks the expiry of the certificates that peers and clients have presented.

use crate::net::caller::{Caller, CertificateName};
use std::collections::HashMap;
use std::sync::{Mutex, PoisonError};
use tally_domain::UnixMillis;

/// Number of names at which those without an open connection are evicted. Anyone with a certificate can add a name.
const NAMES_MAX: usize = 4_096;

/// A certificate, and how many connections there are with it.
struct Used {
    caller: Caller,
    open: usize,
}

/// Certificates by subject name. Each list holds those of open connections, and ends with the one presented last.
#[derive(Default)]
pub struct Certificates(Mutex<HashMap<CertificateName, Vec<Used>>>);

impl Certificates {
    fn all(&self) -> std::sync::MutexGuard<'_, HashMap<CertificateName, Vec<Used>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Notes that a connection has begun.
    pub fn begins(&self, caller: &Caller) {
        let Some(name) = caller.certificate_name() else { return };
        let mut all = self.all();
        if all.len() >= NAMES_MAX && !all.contains_key(name) {
            all.retain(|_, used| used.iter().any(|used| used.open > 0));
        }
        let used = all.entry(name.clone()).or_default();
        let before = used.iter().position(|used| used.caller == *caller).map(|at| used.remove(at));
        // A caller with a new certificate no longer needs the old one, unless a connection still uses that.
        used.retain(|used| used.open > 0);
        used.push(Used { caller: caller.clone(), open: before.map_or(0, |before| before.open) + 1 });
    }

    /// Notes that a connection has ended.
    pub fn ends(&self, caller: &Caller) {
        let mut all = self.all();
        let Some(used) = caller.certificate_name().and_then(|name| all.get_mut(name)) else { return };
        let Some(at) = used.iter().position(|used| used.caller == *caller) else { return };
        let newest = at + 1 == used.len();
        if let Some(one) = used.get_mut(at) {
            one.open = one.open.saturating_sub(1);
            if one.open == 0 && !newest {
                used.remove(at);
            }
        }
    }

    /// Returns the name and the earliest certificate expiry of each caller for which `name` returns a value.
    pub fn first_ends<T>(&self, name: impl Fn(&Caller) -> Option<T>) -> Vec<(T, UnixMillis)> {
        let first = |used: &Vec<Used>| {
            let known = used.iter().filter_map(|used| Some((name(&used.caller)?, used.caller.ends())));
            known.min_by_key(|(_, ends)| *ends)
        };
        self.all().values().filter_map(first).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn certificate_is_tracked_while_in_use_or_most_recently_presented() {
        let seen = Certificates::default();
        let until = |ends| Caller::for_tests("key", false).until(UnixMillis(ends));
        let ends = || seen.first_ends(|_| Some(())).into_iter().map(|((), ends)| ends.0).collect::<Vec<_>>();
        seen.begins(&until(10));
        seen.begins(&until(10));
        seen.begins(&until(90));
        assert_eq!(ends(), [10], "two connections still use the old certificate");
        seen.ends(&until(10));
        assert_eq!(ends(), [10]);
        seen.ends(&until(10));
        assert_eq!(ends(), [90]);
        seen.ends(&until(90));
        assert_eq!(ends(), [90], "a disconnected client will reconnect with its last certificate");
        seen.begins(&until(95));
        assert_eq!(ends(), [95]);
        assert!(seen.first_ends(|_| None::<()>).is_empty());
    }
}
