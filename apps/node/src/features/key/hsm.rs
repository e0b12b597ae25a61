//! Creates a key in this node's HSM: a signing key, a KEK or a token domain. The node admits the request, generates the
//! key and records its name. A majority of nodes must then record the same name. `names` implements the peers' side.

use crate::clock::now;
use crate::features::key::{KeyContext, names};
use crate::features::log::history;
use crate::features::{hsm_backup, kek, vault};
use crate::net::wire::{self, reply};
use crate::pipeline::{self, Admitted, Request, RunningRequest, Work, majority};
use crate::state::disk::commit;
use crate::state::hsm_keys::HsmKeyEntry;
use std::sync::Arc;
use std::time::Duration;
use tally_domain::hsm_key::HsmKeyCertificate;
use tally_domain::{
    Digest, EditionRule, ExactHsmScheme, HsmKeyRecord, HsmLevel, HsmPublicKey, Intent, KekNumber, Material, Reason,
    Refusal,
};
use tally_ports::hsm::{HsmError, ObjectId};
use tally_ports::store::Write;
use tally_ports::store::hsm_backup::BackupWrite;
use tally_ports::store::tokens::VaultWrite;
use tally_proto::v1;
use tally_signer::admit::VerifiedIntent;
use tally_signer::approval::unless_closed;
use tally_signer::freeze::unless_frozen;
use tally_signer::hsm_key::{RequestedKey, activate_batch, admit_create_hsm, admit_name_vote, register_name_batch};
use tally_signer::kek::{new_version, with_first_version};
use tally_signer::request::ClearedPermit;

/// Maximum attempts to generate one key in the HSM. RSA key generation may exceed the deadline of one operation. The
/// node then does not know whether the key exists. If it does, a retry finds it.
const HSM_ATTEMPTS_MAX: u32 = 5;

/// Creates a key for a client, or returns the one that the same intent has created already.
///
/// # Errors
/// A [`Refusal`]; `HOME_NODE` when the client wants the key at another node: this node then logs nothing.
pub async fn create(ctx: Arc<KeyContext>, request: Request) -> Result<(HsmKeyEntry, String), Refusal> {
    let (entry, rule) = pipeline::run(&ctx, request, admit).await?;
    // Wait for the backup again, so that it includes the quorum certificate.
    hsm_backup::wait_until_saved(&ctx.hsm_backup, &entry.record.name).await?;
    Ok((entry, rule))
}

/// Fails with `HSM_NOT_OFFERED` if this node cannot be the home of any key.
pub(super) fn check_level(ctx: &KeyContext) -> Result<(), Refusal> {
    let detail = "this node's HSM only protects shares; choose another home node";
    match ctx.config.hsm.level {
        HsmLevel::Full => Ok(()),
        HsmLevel::Shares => Err(Refusal::new(Reason::HsmNotOffered).with("detail", detail)),
    }
}

/// Admits the request if this node can be a home, and the name is free or already belongs to this request's key.
pub(super) fn admit(ctx: &KeyContext, verified: VerifiedIntent, _: Option<&[u8]>) -> Admitted<CreateHsmKey> {
    let intent = verified.intent();
    let is_from_this_request =
        |entry: &HsmKeyEntry| (&entry.record.tenant, entry.record.request_id) == (&intent.tenant, intent.request_id);
    let is_name_free = ctx.keys.get(&intent.key).is_none()
        && ctx.hsm_keys.get(&intent.key).is_none_or(|entry| is_from_this_request(&entry));
    let conflict =
        (!is_name_free || ctx.retirements.get(&intent.key).is_some()).then(|| Refusal::from(Reason::KeyExists));
    let obstacle = check_level(ctx).err().or(conflict);
    Ok((admit_create_hsm(verified, obstacle, ctx.name(), &ctx.freezes.ledger(), &ctx.bundle(), now())?, CreateHsmKey))
}

pub(super) struct CreateHsmKey;

impl Work for CreateHsmKey {
    type Context = KeyContext;
    type Operation = RequestedKey;
    type Response = (HsmKeyEntry, String);

    const TIME_MAX: Duration = super::CREATE_DEADLINE;

    fn response_for_retry(ctx: &KeyContext, intent: &Intent, _: &[u8]) -> Result<Option<Self::Response>, Refusal> {
        let entry = ctx.hsm_keys.get(&intent.key).ok_or(Reason::Tampered)?;
        // Other nodes have the result if the request needed approval, but admission sends the client to the home node.
        if entry.record.home != *ctx.name() {
            return Ok(None);
        }
        Ok(Some((entry, history::permitting_rule(ctx, &intent.tenant, intent.request_id)?)))
    }

    async fn work(
        self,
        ctx: &Arc<KeyContext>,
        cleared: ClearedPermit<Self::Operation>,
        running: &RunningRequest,
    ) -> Result<Self::Response, Refusal> {
        let record = match ctx.hsm_keys.get(&cleared.intent().key) {
            Some(entry) => (*entry.record).clone(),
            None => generate_and_register(ctx, &cleared).await?,
        };
        hsm_backup::wait_until_saved(&ctx.hsm_backup, &record.name).await?;
        let certificate = certify(ctx, &cleared, &record).await?;
        activate(ctx, &cleared, running, record, certificate).await
    }

    fn is_refusal(reason: Reason) -> bool {
        reason == Reason::KeyExists
    }
}

/// Activates a certified key, completes its request, and tells the peers. Returns the key and the permitting rule.
pub(super) async fn activate(
    ctx: &Arc<KeyContext>,
    cleared: &ClearedPermit<RequestedKey>,
    running: &RunningRequest,
    record: HsmKeyRecord,
    certificate: HsmKeyCertificate,
) -> Result<(HsmKeyEntry, String), Refusal> {
    running.complete(activate_batch(&record, &certificate, &ctx.boot, now()), record.to_bytes()).await?;
    tracing::info!(key = %record.name, algorithm = record.algorithm(), "key is active in the HSM");
    let entry = ctx.hsm_keys.put(record, Some(certificate));
    if cleared.approvals().is_empty() {
        let ctx = ctx.clone();
        let active = entry.clone();
        tokio::spawn(async move { names::announce(&ctx, &active).await });
    } else {
        // A peer accepts the result only if it has the quorum certificate.
        names::announce(ctx, &entry).await;
        running.announce_if_approved(&entry.record.to_bytes());
    }
    Ok((entry, cleared.rule().to_owned()))
}

/// Decides whether this node votes for the name of another node's key. Logs the decision, unless it is a permit that
/// rests on no approvals.
///
/// # Errors
/// A [`Refusal`].
pub(super) async fn admit_vote(ctx: &Arc<KeyContext>, request: &Request) -> Result<(), Refusal> {
    let decide = |ctx: &KeyContext, verified: VerifiedIntent, _: Option<&[u8]>| -> Admitted<CreateHsmKey> {
        Ok((admit_name_vote(verified, &ctx.bundle(), now())?, CreateHsmKey))
    };
    if decide(ctx, request.verified.clone(), None).is_ok_and(|(permit, _)| permit.approvals().is_empty()) {
        return Ok(());
    }
    pipeline::join::<CreateHsmKey>(ctx, request, decide).await.map(drop)
}

/// Generates the key in the HSM and records its name on this node.
async fn generate_and_register(
    ctx: &Arc<KeyContext>,
    cleared: &ClearedPermit<RequestedKey>,
) -> Result<HsmKeyRecord, Refusal> {
    hsm_backup::room::check_new_key(&ctx.hsm_backup)?;

    match cleared.operation() {
        RequestedKey::Signing(spec) => {
            let public_key = signing_key(ctx, cleared.object(), spec.scheme).await?;
            let record = cleared.record(Material::Signing(public_key), &ctx.boot)?;
            let mut batch = register_name_batch(cleared.verified(), &record, &ctx.boot, now());
            if ctx.vault.vaults().store.key_copy(&cleared.object().0)?.is_some() {
                batch.writes.push(BackupWrite::Maintain(record.name.clone()).into());
            }
            commit(ctx, unless_frozen(unless_closed(batch, cleared.verified()), &record.name)).await?;
            ctx.hsm_keys.put(record.clone(), None);
            Ok(record)
        }
        RequestedKey::Imported(_) => Err(Refusal::malformed("action")),
        RequestedKey::Kek { .. } => {
            let (id, created) = kek::create_in_hsm(&ctx.kek).await?;
            let record = cleared.record(Material::Kek { id, check_value: created.check_value }, &ctx.boot)?;
            let version = new_version(KekNumber::FIRST, id, &created, now());
            let batch = register_name_batch(cleared.verified(), &record, &ctx.boot, now());
            let transfer = created.wrapped_for_standby.clone();
            let batch = with_first_version(batch, cleared.verified(), &version, transfer, &ctx.boot, now());
            commit(ctx, unless_closed(batch, cleared.verified())).await?;
            ctx.kek.keks().put(&record.name, version, created.wrapped_for_standby);
            ctx.hsm_keys.put(record.clone(), None);
            Ok(record)
        }
        RequestedKey::TokenDomain(checked) => {
            let record =
                cleared.record(Material::Tokens { spec: Digest::of(&checked.spec().to_bytes()) }, &ctx.boot)?;
            let new = vault::create_initial_keys(&ctx.vault, checked, &record.name, now()).await?;
            let mut batch = register_name_batch(cleared.verified(), &record, &ctx.boot, now());
            batch.writes.push(Write::Vault(VaultWrite::PutDomain(new)));
            commit(ctx, unless_frozen(unless_closed(batch, cleared.verified()), &record.name)).await?;
            ctx.hsm_keys.put(record.clone(), None);
            Ok(record)
        }
    }
}

async fn signing_key(ctx: &Arc<KeyContext>, id: ObjectId, scheme: ExactHsmScheme) -> Result<HsmPublicKey, Refusal> {
    let mut outcome = Err(HsmError::Busy);
    for _ in 0..HSM_ATTEMPTS_MAX {
        outcome = hsm_backup::create::signing_key(&ctx.hsm_backup, id, scheme).await?;
        if !matches!(outcome, Err(HsmError::Deadline { .. })) {
            break;
        }
    }
    outcome.map_err(|e| reply::from_hsm_error(&e))
}

/// Collects signed messages from a majority of nodes, including this one, that the name belongs to this key.
pub(super) async fn certify(
    ctx: &Arc<KeyContext>,
    cleared: &ClearedPermit<RequestedKey>,
    record: &HsmKeyRecord,
) -> Result<HsmKeyCertificate, Refusal> {
    let own_vote = record.sign(ctx.boot.key(), ctx.boot.cert());
    let voters_decide = cleared.verified().edition().has(EditionRule::NameVotersDecide);
    let announcement = &v1::AnnounceKeyRequest {
        approvals: cleared.approvals().iter().map(wire::envelope_to_proto).collect(),
        bundle_digest: if voters_decide { cleared.bundle().0.to_vec() } else { Vec::new() },
        ..names::request(cleared.verified().envelope(), std::slice::from_ref(&own_vote))
    };
    let request_vote = |peer| async move {
        Ok(ctx
            .peers
            .call_with_probe(&peer, |mut p| async move { p.announce_key(announcement.clone()).await })
            .await?
            .statement)
    };
    let signed_records = majority::collect(ctx, own_vote, request_vote, |signed_record, roster| {
        HsmKeyRecord::verify(signed_record, roster)
            .ok()
            .and_then(|(by, peer_record)| (peer_record == *record).then_some(by))
    });
    signed_records.await.map(|signed_records| HsmKeyCertificate { signed_records }).map_err(|no_majority| {
        let mut refusals = no_majority.refusals.into_iter().map(|(_, refusal)| refusal);
        refusals.rfind(|refusal| refusal.reason == Reason::KeyExists).unwrap_or(no_majority.too_few)
    })
}
