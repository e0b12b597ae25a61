//! Examines an HSM before a node uses it: its features, the correctness of its results, and its quirks. The output is a
//! capability file for the node's configuration, and a line for each check.
//!
//! Existing keys are not touched. The checks create their own objects and remove them afterwards. These are session
//! objects or, if requested, persistent objects with a dedicated label.
//!
//! The module runs in a child process, so that a crash or hang can be reported as a finding. [`mod@examine`] starts
//! that process, and [`run_checks`] is its main function.

mod attributes;
mod capability;
mod examine;
mod gcm;
mod hash;
mod jobs;
mod limits;
mod random;
mod signing;
mod stored;
mod target;
mod token;
mod wrap;

use tally_domain::ExactHsmScheme;
use tally_hsm_adapter::doctor::{DoctorParams, Finding, Report, Verdict};
use tally_hsm_adapter::internals::{Fault, FaultClass};
use tally_ports::hsm::HsmError;
use target::HsmUnderTest;

pub use examine::{examine, run_checks};

struct Check {
    name: &'static str,
    /// A description of the temporary objects that the check creates in the HSM.
    created_objects: &'static str,
    /// Whether a node needs what is checked.
    is_required: bool,
    /// Whether the check creates persistent objects in the HSM.
    persistent: bool,
    run: fn(&HsmUnderTest<'_>) -> Result<Vec<Finding>, Fault>,
}

const CREATES_NOTHING: &str = "nothing";

const fn required_check(
    name: &'static str,
    creates: &'static str,
    run: fn(&HsmUnderTest<'_>) -> Result<Vec<Finding>, Fault>,
) -> Check {
    Check { name, created_objects: creates, is_required: true, persistent: false, run }
}

/// A check of a feature that is wholly or partly optional for a node.
const fn optional_check(
    name: &'static str,
    creates: &'static str,
    run: fn(&HsmUnderTest<'_>) -> Result<Vec<Finding>, Fault>,
) -> Check {
    Check { name, created_objects: creates, is_required: false, persistent: false, run }
}

const CHECKS: &[Check] = &[
    required_check("info", CREATES_NOTHING, token::info),
    optional_check("mechanisms", CREATES_NOTHING, token::mechanisms),
    required_check("random numbers", CREATES_NOTHING, random::check_randomness),
    required_check("templates", "key pairs", attributes::templates),
    required_check("AES keys", "an AES key", attributes::sealing_template),
    optional_check("AES defaults", "an AES key", attributes::defaults),
    required_check("AES-GCM IV", "an AES key", gcm::iv_source),
    required_check("AES-GCM vector", "an AES key with a published value", gcm::known_answer),
    required_check("AES-GCM size", "AES keys", gcm::message_size),
    optional_check("AES-GCM wrong tag", "an AES key", gcm::wrong_tag),
    optional_check("AES-GCM empty IV", "an AES key", gcm::empty_iv),
    // A node starts without AES-KW, but not with one that fails its self-test.
    required_check("AES-KW lengths", "two AES keys", wrap::value_len),
    required_check("AES-KW vector", "AES keys with published values", wrap::vector),
    optional_check("AES-KW odd length", "an AES key and a secret", wrap::odd_length),
    optional_check("AES-KWP number", "keys with published values", wrap::kwp),
    optional_check("HMAC-SHA-256", "secrets with published values", hash::hmac),
    required_check("identity", "key pairs", signing::identity),
    optional_check("Ed25519", "a key pair", |target| signing::scheme(target, ExactHsmScheme::Ed25519)),
    optional_check("ECDSA P-256", "a key pair", |target| signing::scheme(target, ExactHsmScheme::EcdsaP256)),
    optional_check("ECDSA P-384", "a key pair", |target| signing::scheme(target, ExactHsmScheme::EcdsaP384)),
    optional_check("ECDSA secp256k1", "a key pair", |target| signing::scheme(target, ExactHsmScheme::EcdsaSecp256k1)),
    optional_check("RSA-PSS 3072", "a key pair", |target| signing::scheme(target, ExactHsmScheme::Rsa3072)),
    optional_check("RSA PKCS#1 3072", "a key pair", |target| signing::scheme(target, ExactHsmScheme::Rsa3072Pkcs1)),
    optional_check("RSA sizes", CREATES_NOTHING, signing::rsa_sizes),
    required_check("EXTRACTABLE", "an AES key", attributes::extractable),
    required_check("MODIFIABLE", "an AES key", attributes::modifiable),
    optional_check("mechanism kept", "an AES key", attributes::allowed_mechanisms),
    optional_check("equal ids", "two AES keys", attributes::duplicate_ids),
    required_check("sessions", CREATES_NOTHING, limits::sessions),
    optional_check("handles", "two AES keys", limits::handles),
    optional_check("timing", "an AES key and a key pair", limits::timing),
    Check { persistent: true, ..required_check("stored keys", "a persistent AES key", stored::persistent_keys) },
    optional_check("start anew", CREATES_NOTHING, token::restart),
];

/// At the level `shares`, these checks only describe the device. What else they find concerns the full level.
const SHARES_CHECKS: &[Check] = &[
    required_check("info", CREATES_NOTHING, |t| Ok(token::info(t)?.into_iter().take(1).collect())),
    optional_check("mechanisms", CREATES_NOTHING, |t| Ok(token::mechanisms(t)?.into_iter().take(1).collect())),
];

impl Check {
    fn finding(&self, verdict: Verdict, what: impl Into<String>) -> Finding {
        let Self { name, is_required: needed, .. } = self;
        Finding { check: (*name).into(), verdict, needed: *needed, what: what.into(), todo: None }
    }

    /// The finding of a check that ended with an error.
    fn failure_finding(&self, fault: &Fault) -> Finding {
        let verdict = match (&fault.error, fault.class) {
            (HsmError::Unsupported { .. }, _) => Verdict::NotOffered,
            (_, FaultClass::Refused) => Verdict::Refused,
            _ => Verdict::Failed,
        };
        let advice = match (self.is_required, verdict) {
            (true, Verdict::Refused) => "a node needs this: look for a setting or policy of the HSM that forbids it",
            (true, _) => "a node needs this: check the HSM's own log",
            (false, _) => "features that depend on it cannot be used with this HSM",
        };
        Finding { todo: Some(advice.into()), ..self.finding(verdict, fault.error.to_string()) }
    }
}

fn untested(reason: impl std::fmt::Display) -> Finding {
    new_finding(Verdict::Untested, format!("could not test: {reason}"))
}

/// Creates a finding for a check that ran to completion. The check's caller fills in `check` and `needed`.
fn new_finding(verdict: Verdict, what: impl Into<String>) -> Finding {
    Finding { check: String::new(), verdict, needed: true, what: what.into(), todo: None }
}
