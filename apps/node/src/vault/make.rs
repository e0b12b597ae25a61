//! Creates keys for token domains in each of the node's HSMs. A key that was created but not stored has wrapped
//! nothing, and its ID is not recorded anywhere.

use crate::home_backup;
use crate::node::vaults::Loaded;
use crate::node::{Node, fresh_rng};
use crate::wire::reply;
use rand::Rng as _;
use tally_domain::ports::hsm::{HsmError, IndexKeyId, KekId, Seal, VaultKey};
use tally_domain::ports::store::tokens::{DomainKek, KekKind, NewDomain, WrappedKey};
use tally_domain::token::DataKeyNumber;
use tally_domain::{KekNumber, KeyName, Reason, Refusal, UnixMillis};
use tally_tokenization::bind::data_key_aad;
use tally_tokenization::spec::{Checked, Keeping, Mode};

/// Bytes of a data key: AES-256.
const DATA_KEY_BYTES: usize = 32;

/// Maximum attempts to create one key when the HSM times out. Each such attempt may or may not have created a key.
const TOKEN_TRIES_MAX: u32 = 3;

/// Makes the first keys of a domain.
///
/// # Errors
/// `HSM`.
pub async fn first_keys(node: &Node, checked: &Checked, name: &KeyName, at: UnixMillis) -> Result<NewDomain, Refusal> {
    let spec = checked.spec();
    let index_key = new_index_key(node).await?;
    let data_key = match spec.keeping {
        Keeping::OneWay => None,
        Keeping::Reversible { mode, .. } => {
            let kek = draw_kek(node, mode).await?;
            let aad = data_key_aad(&spec.domain, DataKeyNumber(1)).0.to_vec();
            Some((kek, wrapped(node, kek, aad, name, KekNumber::FIRST).await?))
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
    node: &Node,
    loaded: &Loaded,
    kek: DomainKek,
    version: KekNumber,
) -> Result<WrappedKey, Refusal> {
    let next = loaded.data_keys.last().map_or(1, |last| last.number.0.saturating_add(1));
    let aad = data_key_aad(&loaded.domain, DataKeyNumber(next)).0.to_vec();
    wrapped(node, kek, aad, &loaded.name()?, version).await
}

/// Makes a KEK for domains of a mode.
///
/// # Errors
/// `HSM`.
pub async fn draw_kek(node: &Node, mode: Mode) -> Result<DomainKek, Refusal> {
    let mut error = HsmError::Busy;
    for _ in 0..TOKEN_TRIES_MAX {
        let object = KekId(drawn());
        let (kind, made) = match mode {
            Mode::Hybrid => (KekKind::Sealing, sealing_kek(node, object).await),
            Mode::Strict => (KekKind::Wrapping, vault_key(node, VaultKey::Wrapping(object)).await),
        };
        match made {
            Ok(()) => return Ok(DomainKek { object, kind }),
            Err(Unmade::Primary(late @ HsmError::Deadline { .. })) => error = late,
            Err(other) => return Err(other.into()),
        }
    }
    Err(reply::of_hsm(&error))
}

/// Makes a blind-index key.
///
/// # Errors
/// `HSM`.
pub async fn new_index_key(node: &Node) -> Result<IndexKeyId, Refusal> {
    let mut error = HsmError::Busy;
    for _ in 0..TOKEN_TRIES_MAX {
        let id = IndexKeyId(drawn());
        match vault_key(node, VaultKey::Index(id)).await {
            Ok(()) => return Ok(id),
            Err(Unmade::Primary(late @ HsmError::Deadline { .. })) => error = late,
            Err(other) => return Err(other.into()),
        }
    }
    Err(reply::of_hsm(&error))
}

/// Why no key was made.
enum Unmade {
    /// The primary HSM, which generates keys, has failed.
    Primary(HsmError),
    /// The standby HSM has not accepted the copy.
    Standby(HsmError),
    /// The backup copy, encrypted to the recovery key, cannot be stored.
    Backup(Refusal),
}

impl From<Unmade> for Refusal {
    fn from(unmade: Unmade) -> Self {
        match unmade {
            Unmade::Backup(refusal) => refusal,
            Unmade::Primary(error) => reply::of_hsm(&error),
            Unmade::Standby(error) => {
                tracing::error!(%error, "the standby HSM did not accept a key of a token domain");
                Reason::HsmStandby.into()
            }
        }
    }
}

/// Creates an encrypting KEK in all of the node's HSMs or in none. If only the primary had it, the domain would be lost
/// with the primary, without warning.
async fn sealing_kek(node: &Node, id: KekId) -> Result<(), Unmade> {
    let made = home_backup::make::kek(node, id).await.map_err(Unmade::Backup)?.map_err(Unmade::Primary)?;
    let Some(transfer) = made.transfer else { return Ok(()) };
    let why = match node.hsm.replicate_kek(id, transfer).await {
        Ok(check_value) if check_value == made.check_value => return Ok(()),
        Ok(_) => HsmError::Integrity,
        Err(error) => error,
    };
    undo(node.hsm.destroy_kek(id).await);
    Err(Unmade::Standby(why))
}

/// As `sealing_kek`, for a key that serves a single domain.
async fn vault_key(node: &Node, key: VaultKey) -> Result<(), Unmade> {
    let made = home_backup::make::vault_key(node, key).await.map_err(Unmade::Backup)?.map_err(Unmade::Primary)?;
    let Some(transfer) = made else { return Ok(()) };
    let Err(why) = node.hsm.replicate_vault_key(key, transfer).await else { return Ok(()) };
    undo(node.hsm.destroy_vault_key(key).await);
    Err(Unmade::Standby(why))
}

/// Warns if an unused key could not be destroyed, since the standby may fail this call too. A leftover key has wrapped
/// nothing, and its ID is not recorded anywhere.
fn undo(destroyed: Result<(), HsmError>) {
    if let Err(error) = destroyed {
        tracing::warn!(%error, "an unused key may remain in an HSM");
    }
}

async fn wrapped(
    node: &Node,
    kek: DomainKek,
    aad: Vec<u8>,
    name: &KeyName,
    kek_version: KekNumber,
) -> Result<WrappedKey, Refusal> {
    let made = match kek.kind {
        KekKind::Sealing => {
            let under = Seal { kek: kek.object, aad };
            node.hsm.generate_data_key(DATA_KEY_BYTES, under).await.map(|key| key.sealed)
        }
        KekKind::Wrapping => node.hsm.create_strict_key(kek.object).await,
    };
    let wrapped = made.map_err(|e| reply::of_hsm(&e))?;
    Ok(WrappedKey { kek: name.clone(), kek_version, wrapped })
}

fn drawn() -> [u8; 16] {
    let mut id = [0; 16];
    fresh_rng().fill_bytes(&mut id);
    id
}
