//! Pairs two HSMs by installing the same non-extractable transfer key in both.
//!
//! The primary generates the transfer key as a session object. It wraps the key once under an RSA key of the standby
//! and once under its own. Each HSM unwraps it into a persistent key. The RSA keys and the original disappear with
//! their sessions.
//!
//! Each HSM's module may run in its own process, with its own environment. [`Partner`] abstracts over where it runs.
//! All data exchanged between the two is wrapped or public.
//!
//! The transfer key is an AES key that a node's primary and standby HSMs share. Other keys are wrapped under it to be
//! copied from the primary to the standby. The temporary RSA keys are called transport keys.

mod local;

use crate::config::{Config, Role};
use crate::fault::config_error;
use crate::hsm::{CONNECT_TIMEOUT, with_timeout};
use crate::worker_session::{Proof, SharedState};
use std::sync::Arc;
use std::time::Duration;
use tally_domain::dsse::VerifyingKey;
use tally_ports::hsm::HsmError;

pub use local::LocalPartner;

/// Timeout for pairing two HSMs, each of which must generate an RSA key.
pub const PAIRING_TIMEOUT: Duration = Duration::from_secs(60);

/// The name of the operation, for errors.
pub const PAIRING: &str = "pairing two HSMs";

/// The description of an HSM that is being paired.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PairedHsmInfo {
    /// The PKCS#11 token label.
    pub label: String,
    /// The PKCS#11 token's serial number.
    pub serial: String,
    pub manufacturer: String,
    pub identity: VerifyingKey,
    /// Whether it has a transfer key.
    pub is_paired: bool,
}

impl PairedHsmInfo {
    fn identifiers(&self) -> [&str; 3] {
        [&self.label, &self.serial, &self.manufacturer]
    }
}

/// One of the two HSMs, wherever its module runs.
pub trait Partner {
    /// Generates an RSA key for [`Partner::import_transfer_key`], and returns its modulus.
    fn generate_transport_key(&mut self) -> Result<Vec<u8>, HsmError>;
    /// Makes the transfer key and wraps it for both RSA keys.
    fn generate_transfer_key(&mut self, moduli: [&[u8]; 2]) -> Result<[Vec<u8>; 2], HsmError>;
    /// Stores the transfer key that was wrapped under this HSM's most recently generated transport key.
    fn import_transfer_key(&mut self, wrapped: &[u8]) -> Result<(), HsmError>;
    fn destroy_transfer_key(&mut self) -> Result<(), HsmError>;
    /// Creates a proof that only an HSM with the same transfer key can verify.
    fn create_proof(&mut self) -> Result<Proof, HsmError>;
    fn verify_proof(&mut self, proof: &Proof) -> Result<(), HsmError>;
}

/// Generates any missing identity keys in the two HSMs, and a transfer key if neither has one. Returns the primary's
/// public identity key, which is the node's identity. Blocks.
///
/// The standby's identity key never signs for the node. It signs only the test message of the HSM's health check.
///
/// # Errors
/// [`HsmError`]; [`HsmError::Configuration`] if both are the same HSM, or they belong to different pairs.
pub fn provision_pair(primary: Config, standby: Config) -> Result<VerifyingKey, HsmError> {
    with_timeout(PAIRING_TIMEOUT, PAIRING, move |op_deadline| {
        let (mut primary, primary_info) = LocalPartner::open(Config { role: Role::Primary, ..primary }, *op_deadline)?;
        let (mut standby, standby_info) = LocalPartner::open(Config { role: Role::Standby, ..standby }, *op_deadline)?;
        Ok(pair_up((&mut primary, &primary_info), (&mut standby, &standby_info))?)
    })
}

/// Pairs two HSMs unless they are already paired, and returns the primary's identity key.
pub fn pair_up<P: Partner>(
    primary: (&mut P, &PairedHsmInfo),
    standby: (&mut P, &PairedHsmInfo),
) -> Result<VerifyingKey, HsmError> {
    let (primary, primary_info) = primary;
    let (standby, standby_info) = standby;
    ensure_distinct(primary_info.identifiers(), standby_info.identifiers())?;
    match (primary_info.is_paired, standby_info.is_paired) {
        (true, true) => {}
        (false, false) => create_transfer_key(primary, standby)?,
        (true, false) => return Err(half_paired_error(primary_info)),
        (false, true) => return Err(half_paired_error(standby_info)),
    }
    let comparison = verify_same_transfer_key(primary, standby);
    if !primary_info.is_paired && matches!(comparison, Err(HsmError::Configuration { .. })) {
        // These HSMs cannot be paired. Remove the transfer key, or the primary would also be rejected when used alone.
        primary.destroy_transfer_key()?;
        standby.destroy_transfer_key()?;
    }
    comparison.map(|()| primary_info.identity.clone())
}

/// Fails unless both HSMs have the same transfer key. Blocks.
pub fn ensure_paired(primary: &Arc<SharedState>, standby: &Arc<SharedState>) -> Result<(), HsmError> {
    let primary = Arc::clone(primary);
    let standby = Arc::clone(standby);
    with_timeout(CONNECT_TIMEOUT, "comparing two HSMs", move |op_deadline| {
        Ok(verify_same_transfer_key(
            &mut LocalPartner::from_shared(primary, *op_deadline),
            &mut LocalPartner::from_shared(standby, *op_deadline),
        )?)
    })
}

/// Fails if one HSM is configured in both roles. HSMs are identified by label, serial number and manufacturer.
pub fn ensure_distinct(primary_info: [&str; 3], standby_info: [&str; 3]) -> Result<(), HsmError> {
    if primary_info == standby_info {
        let [label, ..] = primary_info;
        return Err(config_error(format!(
            "`{label}` is configured as primary and as standby; name another HSM under [hsm.standby]"
        )));
    }
    Ok(())
}

fn create_transfer_key<P: Partner>(primary: &mut P, standby: &mut P) -> Result<(), HsmError> {
    let standby_modulus = standby.generate_transport_key()?;
    let primary_modulus = primary.generate_transport_key()?;
    let [for_standby, for_primary] = primary.generate_transfer_key([&standby_modulus, &primary_modulus])?;
    standby.import_transfer_key(&for_standby)?;
    let imported = primary.import_transfer_key(&for_primary);
    if imported.is_err() {
        // A transfer key in only one HSM would block the next attempt.
        standby.destroy_transfer_key()?;
    }
    imported
}

/// Fails unless both HSMs have the same transfer key.
pub fn verify_same_transfer_key<P: Partner>(primary: &mut P, standby: &mut P) -> Result<(), HsmError> {
    let proof = primary.create_proof()?;
    standby.verify_proof(&proof)
}

/// The error when only one HSM has a transfer key. That key is not destroyed here, because KEKs wrapped under it may
/// still await replication to their standby.
fn half_paired_error(paired_hsm: &PairedHsmInfo) -> HsmError {
    let label = &paired_hsm.label;
    let detail = format!(
        "only the HSM `{label}` has a transfer key: it was paired with another HSM, or pairing was interrupted. \
         Remove its key `tally-transfer` and pair again; KEKs that have not been replicated to a standby by then can \
         no longer be replicated"
    );
    config_error(detail)
}
