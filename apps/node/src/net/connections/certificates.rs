//! Tracks the expiry of the certificates that peers and clients have presented.

use crate::net::caller::{Caller, CertificateName};
use parking_lot::Mutex;
use std::collections::HashMap;
use tally_domain::UnixMillis;

/// Number of names at which those without an open connection are evicted. Anyone with a certificate can add a name.
const NAMES_MAX: usize = 4_096;

/// A certificate, and how many connections there are with it.
struct CertificateUse {
    caller: Caller,
    open_connections: usize,
}

/// Certificates by subject name. Each list holds those of open connections, and ends with the one presented last.
#[derive(Default)]
pub struct Certificates(Mutex<HashMap<CertificateName, Vec<CertificateUse>>>);

impl Certificates {
    fn all(&self) -> parking_lot::MutexGuard<'_, HashMap<CertificateName, Vec<CertificateUse>>> {
        self.0.lock()
    }

    /// Notes that a connection has begun.
    pub fn on_connect(&self, caller: &Caller) {
        let Some(name) = caller.certificate_name() else { return };
        let mut all = self.all();
        if all.len() >= NAMES_MAX && !all.contains_key(name) {
            all.retain(|_, used| used.iter().any(|used| used.open_connections > 0));
        }
        let used = all.entry(name.clone()).or_default();
        let before = used.iter().position(|used| used.caller == *caller).map(|index| used.remove(index));
        // A caller with a new certificate no longer needs the old one, unless a connection still uses that.
        used.retain(|used| used.open_connections > 0);
        used.push(CertificateUse {
            caller: caller.clone(),
            open_connections: before.map_or(0, |before| before.open_connections) + 1,
        });
    }

    /// Notes that a connection has ended.
    pub fn on_disconnect(&self, caller: &Caller) {
        let mut all = self.all();
        let Some(used) = caller.certificate_name().and_then(|name| all.get_mut(name)) else { return };
        let Some(index) = used.iter().position(|used| used.caller == *caller) else { return };
        let newest = index + 1 == used.len();
        if let Some(one) = used.get_mut(index) {
            one.open_connections = one.open_connections.saturating_sub(1);
            if one.open_connections == 0 && !newest {
                used.remove(index);
            }
        }
    }

    /// Returns the name and the earliest certificate expiry of each caller for which `name` returns a value.
    pub fn earliest_expiries<T>(&self, name: impl Fn(&Caller) -> Option<T>) -> Vec<(T, UnixMillis)> {
        let first = |used: &Vec<CertificateUse>| {
            let named = used.iter().filter_map(|used| Some((name(&used.caller)?, used.caller.expires_at())));
            named.min_by_key(|(_, expiry)| *expiry)
        };
        self.all().values().filter_map(first).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn certificate_is_tracked_while_in_use_or_most_recently_presented() {
        let certificates = Certificates::default();
        let until = |expiry| Caller::for_tests("key", false).with_expiry(UnixMillis(expiry));
        let expiry = || {
            certificates.earliest_expiries(|_| Some(())).into_iter().map(|((), expiry)| expiry.0).collect::<Vec<_>>()
        };
        certificates.on_connect(&until(10));
        certificates.on_connect(&until(10));
        certificates.on_connect(&until(90));
        assert_eq!(expiry(), [10], "two connections still use the old certificate");
        certificates.on_disconnect(&until(10));
        assert_eq!(expiry(), [10]);
        certificates.on_disconnect(&until(10));
        assert_eq!(expiry(), [90]);
        certificates.on_disconnect(&until(90));
        assert_eq!(expiry(), [90], "a disconnected client will reconnect with its last certificate");
        certificates.on_connect(&until(95));
        assert_eq!(expiry(), [95]);
        assert!(certificates.earliest_expiries(|_| None::<()>).is_empty());
    }
}
