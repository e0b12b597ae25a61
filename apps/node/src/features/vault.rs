//! Keeps card numbers in this node's HSM and store: calls to its token domains (`call`, `stream`, `update`, `list`),
//! changes of the domains (`domain`), and background work on their keys (`maintain`).

pub mod call;
mod create_keys;
pub mod cvvs;
mod data_keys;
pub mod details;
pub mod domain;
pub mod issue;
pub mod list;
mod locked;
mod maintain;
mod purge;
mod reindex;
mod rows;
pub mod state;
pub mod stream;
#[cfg(feature = "testing")]
pub mod testing;
pub mod update;

pub use create_keys::{create_initial_keys, new_data_key, new_index_key, new_kek};
pub use details::check_subject_matches;
pub use maintain::{destroy_marked_keys, retire_index, rewrap, rotations, run_maintenance};
pub use rows::{DecryptedRow, decrypt_card, decrypt_latest, encrypt, fingerprints};

use crate::features::hsm_backup::HsmBackupContext;
use crate::pipeline::state::Pipeline;
use crate::state::extends;
use state::{LoadedDomain, Vaults};
use std::sync::Arc;
use tally_domain::token::TokenDomain;
use tally_domain::{DomainName, HsmKeyRecord, Reason, Refusal, SecretBytes};
use tally_ports::hsm::IndexKeyId;
use tally_ports::store::tokens::IndexKeyRow;
use tally_signer::admit::VerifiedIntent;
use tally_signer::tokens::DomainView;
use tally_tokenization::{Pan, pan::Form};

/// The state and handles for the card vault.
pub struct VaultContext {
    pipeline: Arc<Pipeline>,
    hsm_backup: Arc<HsmBackupContext>,
    vaults: Vaults,
}

extends!(VaultContext, pipeline: Pipeline);

impl VaultContext {
    pub fn new(pipeline: &Arc<Pipeline>, hsm_backup: &Arc<HsmBackupContext>, vaults: Vaults) -> Arc<Self> {
        Arc::new(Self { pipeline: pipeline.clone(), hsm_backup: hsm_backup.clone(), vaults })
    }

    /// The token domains and their cached data keys.
    pub fn vaults(&self) -> &Vaults {
        &self.vaults
    }
}

/// The token domain that a key's record belongs to.
pub fn domain_for_record(record: &HsmKeyRecord) -> Result<TokenDomain, Refusal> {
    let name = DomainName::parse(record.name.as_str()).map_err(|_| Reason::DomainNotFound)?;
    Ok(TokenDomain { tenant: record.tenant.clone(), name })
}

/// Calls `admit` with the domain that the intent names. Only the home node can load the domain, so `admit` must fail on
/// any other node.
///
/// # Errors
/// `TOKEN_DOMAIN_NOT_FOUND`, or the error of `admit`.
pub fn with_domain<T>(
    ctx: &VaultContext,
    verified: VerifiedIntent,
    admit: impl FnOnce(VerifiedIntent, DomainView<'_>, Option<&LoadedDomain>) -> Result<T, Refusal>,
) -> Result<(T, Arc<LoadedDomain>), Refusal> {
    let entry = ctx.hsm_keys.get(&verified.intent().key).ok_or(Reason::DomainNotFound)?;
    let is_home = entry.record.home == *ctx.name();
    let loaded = if is_home { Some(ctx.vaults.load(&domain_for_record(&entry.record)?)?) } else { None };
    let domain_state = loaded.as_ref().map(|loaded| loaded.state);
    let freezes = ctx.freezes.ledger();
    let view = DomainView { record: &entry.record, state: entry.state(), domain_state, freezes: &freezes };
    Ok((admit(verified, view, loaded.as_deref())?, loaded.ok_or(Reason::Bug)?))
}

pub fn index_id(row: &IndexKeyRow) -> IndexKeyId {
    IndexKeyId(row.object)
}

/// A card number, or the part of it that `form` shows, as bytes that are wiped.
pub fn revealed_bytes(pan: Pan, form: Form) -> SecretBytes {
    match pan.reveal(form) {
        tally_tokenization::pan::RevealedPan::Full(pan) => SecretBytes::new(pan.expose().to_vec()),
        tally_tokenization::pan::RevealedPan::Masked(text) => SecretBytes::new(text.into_bytes()),
    }
}

/// Removes overwritten data from the store's write-ahead log. If a reader blocks this, the store retries in the
/// background.
pub async fn scrub_wal(ctx: &Arc<VaultContext>) {
    let store = ctx.vaults.store.clone();
    match tokio::task::spawn_blocking(move || store.purge_wal()).await {
        Ok(Ok(())) => {}
        Ok(Err(error)) => {
            tracing::warn!(%error, "deleted data remains in the write-ahead log; the store retries its removal");
            ctx.vaults.wake.notify_one();
        }
        Err(_) => tracing::error!("the write-ahead log was not emptied"),
    }
}
