//! Pairs two HSMs by installing the same non-extractable transfer key in both.
//!
//! The primary generates the transfer key as a session object. It wraps the key once under an RSA key of the standby
//! and once under its own. Each HSM unwraps it into a persistent key. The RSA keys and the original disappear with
//! their sessions.
//!
//! Each HSM's module may run in its own process, with its own environment. [`Partner`] abstracts over where it runs.
//! All data exchanged between the two is wrapped or public.

mod local;

use crate::config::{Config, Role, configuration};
use crate::hsm::{CONNECT_MAX, within};
use crate::worker_session::{Proof, SharedState};
use std::sync::Arc;
use std::time::Duration;
use tally_domain::dsse::VerifyingKey;
use tally_domain::ports::hsm::HsmError;

pub use local::LocalPartner;

/// Timeout for pairing two HSMs, each of which must generate an RSA key.
pub const PAIR_MAX: Duration = Duration::from_secs(60);

/// The name of the operation, for errors.
pub const PAIRING: &str = "pairing two HSMs";

/// The description of an HSM that is being paired.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Met {
    /// The PKCS#11 token label.
    pub label: String,
    /// The PKCS#11 token's serial number.
    pub serial: String,
    /// The HSM's manufacturer.
    pub manufacturer: String,
    /// Its identity key.
    pub identity: VerifyingKey,
    /// Whether it has a transfer key.
    pub is_paired: bool,
}

impl Met {
    fn names(&self) -> [&str; 3] {
        [&self.label, &self.serial, &self.manufacturer]
    }
}

/// One of the two HSMs, wherever its module runs.
pub trait Partner {
    /// Generates an RSA key for [`Partner::take`], and returns its modulus.
    fn transport(&mut self) -> Result<Vec<u8>, HsmError>;
    /// Makes the transfer key and wraps it for both RSA keys.
    fn generate_transfer_key(&mut self, moduli: [&[u8]; 2]) -> Result<[Vec<u8>; 2], HsmError>;
    /// Stores the transfer key that was wrapped for the last RSA key.
    fn take(&mut self, wrapped: &[u8]) -> Result<(), HsmError>;
    /// Removes the transfer key.
    fn forget(&mut self) -> Result<(), HsmError>;
    /// Creates a proof that only an HSM with the same transfer key can verify.
    fn prove(&mut self) -> Result<Proof, HsmError>;
    /// Verifies a proof from the other HSM.
    fn must_open(&mut self, proof: &Proof) -> Result<(), HsmError>;
}

/// Generates any missing identity keys in the two HSMs, and a transfer key if neither has one. Returns the primary's
/// public identity key, which is the node's identity. Blocks.
///
/// The standby's identity key signs no messages. It serves only for the liveness checks that every HSM gets.
///
/// # Errors
/// [`HsmError`]; [`HsmError::Configuration`] if both are the same HSM, or they belong to different pairs.
pub fn provision_pair(primary: Config, standby: Config) -> Result<VerifyingKey, HsmError> {
    within(PAIR_MAX, PAIRING, move |turn| {
        let (mut primary, one) = LocalPartner::open(Config { role: Role::Primary, ..primary }, *turn)?;
        let (mut standby, other) = LocalPartner::open(Config { role: Role::Standby, ..standby }, *turn)?;
        Ok(join((&mut primary, &one), (&mut standby, &other))?)
    })
}

/// Pairs two HSMs unless they are already paired, and returns the primary's identity key.
pub fn join<P: Partner>(primary: (&mut P, &Met), standby: (&mut P, &Met)) -> Result<VerifyingKey, HsmError> {
    let ((primary, one), (standby, other)) = (primary, standby);
    must_differ(one.names(), other.names())?;
    match (one.is_paired, other.is_paired) {
        (true, true) => {}
        (false, false) => create_transfer_key(primary, standby)?,
        (true, false) => return Err(half(one)),
        (false, true) => return Err(half(other)),
    }
    let compared = compare(primary, standby);
    if !one.is_paired && matches!(compared, Err(HsmError::Configuration { .. })) {
        // These HSMs cannot be paired. Remove the transfer key, or the primary would also be rejected when used alone.
        primary.forget()?;
        standby.forget()?;
    }
    compared.map(|()| one.identity.clone())
}

/// Fails unless both HSMs have the same transfer key. Blocks.
pub fn must_be_a_pair(primary: &Arc<SharedState>, standby: &Arc<SharedState>) -> Result<(), HsmError> {
    let (primary, standby) = (Arc::clone(primary), Arc::clone(standby));
    within(CONNECT_MAX, "comparing two HSMs", move |turn| {
        Ok(compare(&mut LocalPartner::at(primary, *turn), &mut LocalPartner::at(standby, *turn))?)
    })
}

/// Fails if one HSM is configured in both roles. HSMs are identified by label, serial number and manufacturer.
pub fn must_differ(one: [&str; 3], other: [&str; 3]) -> Result<(), HsmError> {
    if one == other {
        let [label, ..] = one;
        return Err(configuration(format!("`{label}` is configured as primary and as standby")));
    }
    Ok(())
}

fn create_transfer_key<P: Partner>(primary: &mut P, standby: &mut P) -> Result<(), HsmError> {
    let to_standby = standby.transport()?;
    let to_primary = primary.transport()?;
    let [for_standby, for_primary] = primary.generate_transfer_key([&to_standby, &to_primary])?;
    standby.take(&for_standby)?;
    let kept = primary.take(&for_primary);
    if kept.is_err() {
        // A transfer key in only one HSM would block the next attempt.
        standby.forget()?;
    }
    kept
}

/// Fails unless both HSMs have the same transfer key.
pub fn compare<P: Partner>(primary: &mut P, standby: &mut P) -> Result<(), HsmError> {
    let proof = primary.prove()?;
    standby.must_open(&proof)
}

/// The error when only one HSM has a transfer key. That key is not destroyed here, because KEKs wrapped under it may
/// still await replication to their standby.
fn half(with: &Met) -> HsmError {
    let label = &with.label;
    let what = format!(
        "only the HSM `{label}` has a transfer key: it was paired with another HSM, or pairing was interrupted. Remove \
         its key `tally-transfer` and pair again; KEKs that have not been replicated to a standby by then can no longer be replicated"
    );
    configuration(what)
}
