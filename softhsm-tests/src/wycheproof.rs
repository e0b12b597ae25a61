//! Wycheproof's test vectors, computed by the module itself with imported keys. Known deviations are listed with a
//! reason in the module's [`Kind::DEVIATIONS`]. The test fails on an unlisted deviation, and on a listed one that no
//! longer occurs.

mod aead;
mod keywrap;
mod mac;
mod signature;

pub use aead::gcm_matches_wycheproof_vectors;
pub use keywrap::aes_kw_matches_wycheproof_vectors;
pub use mac::{cmac_matches_wycheproof_vectors, hmac_matches_wycheproof_vectors};
pub use signature::{
    ecdsa_p256_matches_wycheproof_vectors, ecdsa_secp256k1_matches_wycheproof_vectors,
    ed25519_matches_wycheproof_vectors, rsa_pss_matches_wycheproof_vectors,
};

use crate::kind::Kind;
use cryptoki::object::{Attribute, KeyType, ObjectClass, ObjectHandle};
use cryptoki::session::Session;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use wycheproof::TestResult;

/// The vectors of one set that a module deviates from.
pub struct Deviation {
    pub set: &'static str,
    /// Numbers of the vectors (`tcId`).
    pub tests: &'static [RangeInclusive<usize>],
    /// The module's behaviour, and how the adapter handles it.
    pub why: &'static str,
}

/// The module's verdicts on one set.
struct Verdicts {
    set: &'static str,
    count: usize,
    /// The outcome of each vector that the module deviated from.
    deviations: BTreeMap<usize, String>,
}

impl Verdicts {
    fn new(set: &'static str) -> Self {
        Self { set, count: 0, deviations: BTreeMap::new() }
    }

    /// `outcome` is whether the module accepted the vector, or the error that it returned.
    fn record(&mut self, test: usize, expected: TestResult, outcome: Result<bool, cryptoki::error::Error>) {
        self.count += 1;
        let accepted = matches!(outcome, Ok(true));
        let agrees = match expected {
            TestResult::Valid => accepted,
            TestResult::Invalid => !accepted,
            TestResult::Acceptable => true,
        };
        if !agrees {
            self.deviations.insert(test, format!("{expected:?}, but the module says {outcome:?}"));
        }
    }

    /// Compares the results with the module's known deviations.
    fn finish<K: Kind>(self) {
        assert!(self.count > 0, "{}: there are no vectors", self.set);
        let listed = K::DEVIATIONS.iter().filter(|d| d.set == self.set).flat_map(|d| d.tests.iter().cloned().flatten());
        let listed: Vec<usize> = listed.collect();
        let unlisted: Vec<_> = self.deviations.iter().filter(|(test, _)| !listed.contains(test)).collect();
        let obsolete: Vec<_> = listed.iter().filter(|test| !self.deviations.contains_key(test)).collect();
        assert!(unlisted.is_empty(), "{}: not listed as deviations: {unlisted:#?}", self.set);
        assert!(obsolete.is_empty(), "{}: no deviations any more: {obsolete:?}", self.set);
    }
}

/// A secret key of this session with this value.
fn import(
    session: &Session,
    key_type: KeyType,
    value: &[u8],
    usage: &[Attribute],
) -> cryptoki::error::Result<ObjectHandle> {
    let common = [
        Attribute::Class(ObjectClass::SECRET_KEY),
        Attribute::KeyType(key_type),
        Attribute::Token(false),
        Attribute::Private(true),
        Attribute::Value(value.to_vec()),
    ];
    let template: Vec<_> = common.into_iter().chain(usage.iter().cloned()).collect();
    session.create_object(&template)
}

/// Does something with an imported key, and destroys the key.
fn with_key<T>(
    session: &Session,
    key: cryptoki::error::Result<ObjectHandle>,
    work: impl FnOnce(ObjectHandle) -> cryptoki::error::Result<T>,
) -> cryptoki::error::Result<T> {
    let key = key?;
    let outcome = work(key);
    session.destroy_object(key).unwrap();
    outcome
}
