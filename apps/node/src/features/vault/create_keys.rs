//! Creates keys for token domains in each of the node's HSMs. A key that was created but not stored has wrapped
//! nothing, and its ID is not recorded anywhere.
//!
//! A domain's data keys encrypt card numbers, its KEK wraps the data keys, and its index key computes the keyed hashes
//! by which cards are looked up. A hybrid domain has a `Sealing` KEK, which decrypts data keys into the node's memory.
//! A strict domain has a `Wrapping` KEK, which unwraps them only inside the HSM.

use crate::features::hsm_backup;
use crate::features::vault::VaultContext;
use crate::features::vault::state::LoadedDomain;
use crate::net::wire::reply;
use crate::randomness::fresh_rng;
use rand::Rng as _;
use tally_domain::token::DataKeyNumber;
use tally_domain::{KekNumber, KeyName, Reason, Refusal, UnixMillis};
use tally_ports::hsm::{HsmError, IndexKeyId, KekId, SealParams, VaultKey};
use tally_ports::store::tokens::{DomainKek, KekKind, NewDomain, WrappedKey};
use tally_tokenization::bind::data_key_aad;
use tally_tokenization::spec::{Checked, Mode, Reversibility};

/// Bytes of a data key: AES-256.
const DATA_KEY_BYTES: usize = 32;

/// Maximum attempts to create one key when the HSM times out. Each such attempt may or may not have created a key.
const HSM_ATTEMPTS_MAX: u32 = 3;

/// Makes the first keys of a domain.
///
/// # Errors
/// `HSM`.
pub async fn create_initial_keys(
    ctx: &VaultContext,
    checked_spec: &Checked,
    name: &KeyName,
    at: UnixMillis,
) -> Result<NewDomain, Refusal> {
    let spec = checked_spec.spec();
    let index_key = new_index_key(ctx).await?;
    let data_key = match spec.keeping {
        Reversibility::OneWay => None,
        Reversibility::Reversible { mode, .. } => {
            let kek = new_kek(ctx, mode).await?;
            let aad = data_key_aad(&spec.domain, DataKeyNumber(1)).0.to_vec();
            Some((kek, wrapped(ctx, kek, aad, name, KekNumber::FIRST).await?))
        }
    };
    Ok(NewDomain {
        domain: spec.domain.clone(),
        record: spec.to_bytes(),
        home: spec.home.clone(),
        reuse: spec.reuse,
        data_key,
        index_key: index_key.0,
        at,
    })
}

/// Makes the next data key of a domain, wrapped with one of its KEKs.
///
/// # Errors
/// `HSM`.
pub async fn new_data_key(
    ctx: &VaultContext,
    loaded: &LoadedDomain,
    kek: DomainKek,
    version: KekNumber,
) -> Result<WrappedKey, Refusal> {
    let next = loaded.data_keys.last().map_or(1, |last| last.number.0.saturating_add(1));
    let aad = data_key_aad(&loaded.domain, DataKeyNumber(next)).0.to_vec();
    wrapped(ctx, kek, aad, &loaded.name()?, version).await
}

/// Makes a KEK for domains of a mode.
///
/// # Errors
/// `HSM`.
pub async fn new_kek(ctx: &VaultContext, mode: Mode) -> Result<DomainKek, Refusal> {
    let mut error = HsmError::Busy;
    for _ in 0..HSM_ATTEMPTS_MAX {
        let object = KekId(random_id());
        let (kind, created) = match mode {
            Mode::Hybrid => (KekKind::Sealing, create_sealing_kek(ctx, object).await),
            Mode::Strict => (KekKind::Wrapping, create_domain_key(ctx, VaultKey::Wrapping(object)).await),
        };
        match created {
            Ok(()) => return Ok(DomainKek { object, kind }),
            Err(CreateError::Primary(timed_out @ HsmError::Deadline { .. })) => error = timed_out,
            Err(other) => return Err(other.into()),
        }
    }
    Err(reply::from_hsm_error(&error))
}

/// Makes a blind-index key.
///
/// # Errors
/// `HSM`.
pub async fn new_index_key(ctx: &VaultContext) -> Result<IndexKeyId, Refusal> {
    let mut error = HsmError::Busy;
    for _ in 0..HSM_ATTEMPTS_MAX {
        let id = IndexKeyId(random_id());
        match create_domain_key(ctx, VaultKey::Index(id)).await {
            Ok(()) => return Ok(id),
            Err(CreateError::Primary(timed_out @ HsmError::Deadline { .. })) => error = timed_out,
            Err(other) => return Err(other.into()),
        }
    }
    Err(reply::from_hsm_error(&error))
}

/// Why no key was made.
enum CreateError {
    /// The primary HSM, which generates keys, has failed.
    Primary(HsmError),
    /// The standby HSM has not accepted the copy.
    Standby(HsmError),
    /// The backup copy, encrypted to the recovery key, cannot be stored.
    Backup(Refusal),
}

impl From<CreateError> for Refusal {
    fn from(failure: CreateError) -> Self {
        match failure {
            CreateError::Backup(refusal) => refusal,
            CreateError::Primary(error) => reply::from_hsm_error(&error),
            CreateError::Standby(error) => {
                tracing::error!(%error, "the standby HSM did not accept a key of a token domain");
                Reason::HsmStandby.into()
            }
        }
    }
}

/// Creates an encrypting KEK in all of the node's HSMs or in none. If only the primary had it, the domain would be lost
/// with the primary, without warning.
async fn create_sealing_kek(ctx: &VaultContext, id: KekId) -> Result<(), CreateError> {
    let created = hsm_backup::create::kek(&ctx.hsm_backup, id)
        .await
        .map_err(CreateError::Backup)?
        .map_err(CreateError::Primary)?;
    let Some(standby_copy) = created.wrapped_for_standby else { return Ok(()) };
    let cause = match ctx.hsm.replicate_kek(id, standby_copy).await {
        Ok(check_value) if check_value == created.check_value => return Ok(()),
        Ok(_) => HsmError::Integrity,
        Err(error) => error,
    };
    warn_if_not_destroyed(ctx.hsm.destroy_kek(id).await);
    Err(CreateError::Standby(cause))
}

/// Creates an index key or a strict domain's KEK in all of the node's HSMs or in none.
async fn create_domain_key(ctx: &VaultContext, key: VaultKey) -> Result<(), CreateError> {
    let created = hsm_backup::create::vault_key(&ctx.hsm_backup, key)
        .await
        .map_err(CreateError::Backup)?
        .map_err(CreateError::Primary)?;
    let Some(standby_copy) = created else { return Ok(()) };
    let Err(cause) = ctx.hsm.replicate_vault_key(key, standby_copy).await else { return Ok(()) };
    warn_if_not_destroyed(ctx.hsm.destroy_vault_key(key).await);
    Err(CreateError::Standby(cause))
}

/// Warns if an unused key could not be destroyed, since the standby may fail this call too. A leftover key has wrapped
/// nothing, and its ID is not recorded anywhere.
fn warn_if_not_destroyed(destroyed: Result<(), HsmError>) {
    if let Err(error) = destroyed {
        tracing::warn!(%error, "an unused key may remain in an HSM");
    }
}

async fn wrapped(
    ctx: &VaultContext,
    kek: DomainKek,
    aad: Vec<u8>,
    name: &KeyName,
    kek_version: KekNumber,
) -> Result<WrappedKey, Refusal> {
    let created = match kek.kind {
        KekKind::Sealing => {
            let params = SealParams { kek: kek.object, aad };
            ctx.hsm.generate_data_key(DATA_KEY_BYTES, params).await.map(|key| key.sealed)
        }
        KekKind::Wrapping => ctx.hsm.create_strict_key(kek.object).await,
    };
    let wrapped = created.map_err(|e| reply::from_hsm_error(&e))?;
    Ok(WrappedKey { kek: name.clone(), kek_version, wrapped })
}

fn random_id() -> [u8; 16] {
    let mut id = [0; 16];
    fresh_rng().fill_bytes(&mut id);
    id
}
