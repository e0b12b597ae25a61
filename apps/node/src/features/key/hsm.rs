//! Creates a key in this node's HSM: a signing key, a KEK or a token domain. The node admits the request, generates the
//! key and records its name. A majority of nodes must then record the same name. `names` implements the peers' side.

use crate::disk::commit;
use crate::hsm_backup;
use crate::kek;
use crate::key::names;
use crate::log::history;
use crate::node::hsm_keys::HsmKeyEntry;
use crate::node::{Node, now};
use crate::pipeline::{self, Admitted, Request, RunningRequest, Work, majority};
use crate::vault;
use crate::wire::reply;
use std::sync::Arc;
use std::time::Duration;
use tally_domain::Digest;
use tally_domain::hsm_key::HsmKeyCertificate;
use tally_domain::ports::hsm::{HsmError, ObjectId};
use tally_domain::ports::store::Write;
use tally_domain::ports::store::hsm_backup::BackupWrite;
use tally_domain::ports::store::tokens::VaultWrite;
use tally_domain::{HsmKeyRecord, HsmScheme, Intent, KekNumber, Material, PublicKey, Reason, Refusal};
use tally_signer::admit::VerifiedIntent;
use tally_signer::freeze::unless_frozen;
use tally_signer::hsm_key::{RequestedKey, activate_batch, admit_create_hsm, register_name_batch};
use tally_signer::kek::{new_version, with_first_version};
use tally_signer::request::ClearedPermit;

/// Maximum attempts to generate one key in the HSM. RSA key generation may exceed the deadline of one operation. The
/// node then does not know whether the key exists. If it does, a retry finds it.
const HSM_ATTEMPTS_MAX: u32 = 5;

/// Creates a key for a client, or returns the one that the same intent has created already.
///
/// # Errors
/// A [`Refusal`]; `HOME_NODE` when the client wants the key at another node: this node then logs nothing.
pub async fn create(request: Request) -> Result<(HsmKeyEntry, String), Refusal> {
    let node = request.node.clone();
    let (held, rule) = pipeline::run(request, admit).await?;
    // Wait for the backup again, so that it includes the quorum certificate.
    hsm_backup::wait_until_saved(&node, &held.record.name).await?;
    Ok((held, rule))
}

/// Admits the request if the name is free or already belongs to this request's key.
fn admit(node: &Node, opened: VerifiedIntent, _: Option<&[u8]>) -> Admitted<CreateHsmKey> {
    let intent = opened.intent();
    let own = |held: &HsmKeyEntry| (&held.record.tenant, held.record.request_id) == (&intent.tenant, intent.request_id);
    let free = node.keys.get(&intent.key).is_none() && node.hsm_keys.get(&intent.key).is_none_or(|held| own(&held));
    let conflict = (!free || node.retirements.get(&intent.key).is_some()).then(|| Refusal::from(Reason::KeyExists));
    Ok((admit_create_hsm(opened, conflict, node.name(), &node.freezes.ledger(), &node.bundle(), now())?, CreateHsmKey))
}

struct CreateHsmKey;

impl Work for CreateHsmKey {
    type Operation = RequestedKey;
    type Response = (HsmKeyEntry, String);

    const TIME_MAX: Duration = super::CREATE_DEADLINE;

    fn repeat(node: &Node, intent: &Intent, _: &[u8]) -> Result<Option<Self::Response>, Refusal> {
        let held = node.hsm_keys.get(&intent.key).ok_or(Reason::Tampered)?;
        Ok(Some((held, history::permitting_rule(node, &intent.tenant, intent.request_id)?)))
    }

    async fn work(
        self,
        node: &Arc<Node>,
        started: ClearedPermit<Self::Operation>,
        running: &RunningRequest,
    ) -> Result<Self::Response, Refusal> {
        let record = match node.hsm_keys.get(&started.intent().key) {
            Some(held) => (*held.record).clone(),
            None => generate_and_register(node, &started).await?,
        };
        hsm_backup::wait_until_saved(node, &record.name).await?;
        let certificate = certify(node, started.verified(), &record).await?;
        running.complete(activate_batch(&record, &certificate, &node.boot, now()), record.to_bytes()).await?;
        tracing::info!(key = %record.name, algorithm = record.algorithm(), "key is active in the HSM");
        let held = node.hsm_keys.put(record, Some(certificate));
        let (node, active) = (node.clone(), held.clone());
        tokio::spawn(async move { names::announce(&node, &active).await });
        Ok((held, started.rule().to_owned()))
    }

    fn is_refusal(reason: Reason) -> bool {
        reason == Reason::KeyExists
    }
}

/// Generates the key in the HSM and records its name on this node.
async fn generate_and_register(
    node: &Arc<Node>,
    started: &ClearedPermit<RequestedKey>,
) -> Result<HsmKeyRecord, Refusal> {
    match started.operation() {
        RequestedKey::Signing(spec) => {
            let public_key = signing_key(node, started.object(), spec.scheme).await?;
            let record = started.record(Material::Signing(public_key), &node.boot)?;
            let mut batch = register_name_batch(started.verified(), &record, &node.boot, now());
            if node.vaults.store.key_copy(&started.object().0)?.is_some() {
                batch.writes.push(BackupWrite::Maintain(record.name.clone()).into());
            }
            commit(node, batch).await?;
            node.hsm_keys.put(record.clone(), None);
            Ok(record)
        }
        RequestedKey::Kek { .. } => {
            let (id, created) = kek::create_in_hsm(node).await?;
            let record = started.record(Material::Kek { id, check_value: created.check_value }, &node.boot)?;
            let version = new_version(KekNumber::FIRST, id, &created, now());
            let batch = register_name_batch(started.verified(), &record, &node.boot, now());
            let transfer = created.transfer.clone();
            let batch = with_first_version(batch, started.verified(), &version, transfer, &node.boot, now());
            commit(node, batch).await?;
            node.keks.put(&record.name, version, created.transfer);
            node.hsm_keys.put(record.clone(), None);
            Ok(record)
        }
        RequestedKey::TokenDomain(checked) => {
            let record =
                started.record(Material::Tokens { spec: Digest::of(&checked.spec().to_bytes()) }, &node.boot)?;
            let new = vault::first_keys(node, checked, &record.name, now()).await?;
            let mut batch = register_name_batch(started.verified(), &record, &node.boot, now());
            batch.writes.push(Write::Vault(VaultWrite::PutDomain(new)));
            commit(node, unless_frozen(batch, &record.name)).await?;
            node.hsm_keys.put(record.clone(), None);
            Ok(record)
        }
    }
}

async fn signing_key(node: &Arc<Node>, id: ObjectId, scheme: HsmScheme) -> Result<PublicKey, Refusal> {
    let mut outcome = Err(HsmError::Busy);
    for _ in 0..HSM_ATTEMPTS_MAX {
        outcome = hsm_backup::create::signing_key(node, id, scheme).await?;
        if !matches!(outcome, Err(HsmError::Deadline { .. })) {
            break;
        }
    }
    outcome.map_err(|e| reply::from_hsm_error(&e))
}

/// Collects signed messages from a majority of nodes, including this one, that the name belongs to this key.
async fn certify(
    node: &Arc<Node>,
    opened: &VerifiedIntent,
    record: &HsmKeyRecord,
) -> Result<HsmKeyCertificate, Refusal> {
    let own = record.sign(node.boot.key(), node.boot.cert());
    let announcement = &names::request(opened.envelope(), std::slice::from_ref(&own));
    let request_vote = |peer| async move {
        Ok(node
            .peers
            .call_with_probe(&peer, |mut p| async move { p.announce_key(announcement.clone()).await })
            .await?
            .statement)
    };
    let statements = majority::collect(node, own, request_vote, |statement, roster| {
        HsmKeyRecord::verify(statement, roster)
            .ok()
            .and_then(|(by, peer_record)| (peer_record == *record).then_some(by))
    });
    statements.await.map(|statements| HsmKeyCertificate { signed_records: statements }).map_err(|minority| {
        let mut refusals = minority.refusals.into_iter().map(|(_, refusal)| refusal);
        refusals.rfind(|refusal| refusal.reason == Reason::KeyExists).unwrap_or(minority.too_few)
    })
}
