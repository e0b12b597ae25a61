//! The number of searches in the HSM. A search examines every object, so it must not be needed for each key.

use crate::faults::Faults;
use crate::kind::Kind;
use crate::process::wait;
use std::path::Path;
use std::time::Duration;
use tally_domain::SecretBytes;
use tally_hsm_adapter::{Config, Pkcs11Hsm, provision};
use tally_ports::hsm::{Hsm, SealingKeyId};

const KEYS: u8 = 40;

/// A zero delay only counts the calls.
const COUNT_SEARCHES: &str = "C_FindObjectsInit delay_ms=0";

/// Two workers search for the identity key in each new session, and a new login lists the keys once.
const SEARCHES_MAX: usize = 10;

pub fn using_every_key_needs_a_constant_number_of_searches<K: Kind>(dir: &Path) {
    let (token, faults) = Faults::token::<K>(dir);
    faults.clear();
    provision(token.config()).unwrap();
    let connect =
        || Pkcs11Hsm::connect(Config { workers: 2, deadline: Duration::from_secs(30), ..token.config() }).unwrap();
    let hsm = connect();
    let seal = |n| {
        wait(hsm.create_sealing_key(SealingKeyId([n; 16]))).unwrap();
        wait(hsm.seal(SealingKeyId([n; 16]), vec![], SecretBytes::new(vec![n]))).unwrap()
    };
    let sealed: Vec<_> = (0..KEYS).map(seal).collect();
    hsm.shutdown();

    let hsm = connect();
    let lost_login = format!("C_DecryptInit close_all={} count=1", token.raw().1.id());
    for (when, fault) in [
        ("after a start", ""),
        ("in a later round", ""),
        ("after a lost session", "C_DecryptInit rv=0xb3 count=1"),
        ("after a lost login", &lost_login),
    ] {
        faults.set(&format!("{fault}\n{COUNT_SEARCHES}\n"));
        for (n, share) in (0..KEYS).zip(&sealed) {
            assert_eq!(wait(hsm.unseal(SealingKeyId([n; 16]), vec![], share.clone())).unwrap().expose(), [n]);
        }
        let searches = faults.count("C_FindObjectsInit");
        assert!(searches <= SEARCHES_MAX, "{searches} searches {when}");
    }
}
