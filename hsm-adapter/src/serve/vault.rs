//! Requests for token domains.

use super::{ResponseWriter, respond_when_ready};
use crate::wire::VaultRequest;
use std::sync::Arc;
use tally_domain::SecretBytes;
use tally_domain::ports::Pending;
use tally_domain::ports::hsm::{Hsm, IndexKeyId, KekId, PlainRow, SealedRow};

/// Begins an operation; the future sends its answer.
pub fn dispatch(hsm: &dyn Hsm, id: u64, request: VaultRequest<'_>, out: Arc<ResponseWriter>) -> Pending<()> {
    match request {
        VaultRequest::Create(key) => respond_when_ready(hsm.create_vault_key(key.into()), id, out),
        VaultRequest::Replicate { key, transfer } => {
            respond_when_ready(hsm.replicate_vault_key(key.into(), transfer.0.to_vec()), id, out)
        }
        VaultRequest::Destroy(key) => respond_when_ready(hsm.destroy_vault_key(key.into()), id, out),
        VaultRequest::Fingerprints { key, inputs } => {
            let inputs = inputs.into_iter().map(|input| SecretBytes::new(input.0.to_vec())).collect();
            respond_when_ready(hsm.fingerprints(IndexKeyId(key), inputs), id, out)
        }
        VaultRequest::CreateStrictKey { kek } => respond_when_ready(hsm.create_strict_key(KekId(kek)), id, out),
        VaultRequest::RewrapStrictKey { key, to } => {
            respond_when_ready(hsm.rewrap_strict_key(key.into(), KekId(to)), id, out)
        }
        VaultRequest::SealRows { key, rows } => {
            let plain = |(aad, row): (super::Bytes<'_>, super::Bytes<'_>)| PlainRow {
                aad: aad.0.to_vec(),
                plaintext: SecretBytes::new(row.0.to_vec()),
            };
            respond_when_ready(hsm.seal_rows(key.into(), rows.into_iter().map(plain).collect()), id, out)
        }
        VaultRequest::OpenRows { key, rows } => {
            let sealed = rows.into_iter().map(|(aad, seal)| SealedRow { aad: aad.0.to_vec(), seal: seal.into() });
            respond_when_ready(hsm.unseal_rows(key.into(), sealed.collect()), id, out)
        }
        VaultRequest::ForgetStrictKeys => respond_when_ready(hsm.evict_strict_keys(), id, out),
    }
}
