//! Creates keys. A threshold key exists only if all signers of the roster admit the request, generate the key and
//! certify it. `hsm` creates HSM keys, and `import` and `hsm_import` import existing keys. `join` takes part in a key
//! generation or import that another node leads.
//!
//! A key is pending on a node that has stored its share but does not have the quorum certificate yet.

mod abandoned;
pub mod encode;
pub mod held;
pub mod hsm;
pub mod hsm_import;
pub mod import;
pub mod join;
pub mod names;
mod replacement;

use crate::clock::now;
use crate::features::backup::{self, BackupContext};
use crate::features::bundle::BundleContext;
use crate::features::hsm_backup::HsmBackupContext;
use crate::features::kek::KekContext;
use crate::features::log::history;
use crate::features::sign::SignContext;
use crate::features::sign::drive::{FailedSession, deliver, drive};
use crate::features::sign::sessions::{SessionHandle, SessionKey};
use crate::features::vault::VaultContext;
use crate::net::links::one_way;
use crate::net::wire;
use crate::pipeline::state::Pipeline;
use crate::pipeline::{self, ActionLock, Admitted, Call, RunningRequest, Work};
use crate::randomness::fresh_rng;
use crate::state::disk::commit;
use crate::state::extends;
use crate::state::keys::KeyEntry;
use crate::telemetry::causes::tampered;
use crate::timings::timings;
use futures_util::future::join_all;
use prost::Message as _;
use rand::Rng as _;
use replacement::{NameLock, NameUse};
use std::collections::HashSet;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tally_domain::key::{KeyCertificate, KeyRecord, KeyState};
use tally_domain::share::ShareState;
use tally_domain::{ActionKind, Intent, KeyName, KeySpec, NodeName, PartyIndex, Reason, Refusal, RequestId};
use tally_proto::v1;
use tally_signer::admit::{VerifiedIntent, admit_create};
use tally_signer::keygen_session::{CreatedKey, KeygenInputs, KeygenSession, activate_batch};
use tally_signer::request::ClearedPermit;
use tally_signer::session::{Members, SessionError};

/// Longest time for one key generation; the legacy ECDSA engine needs many seconds among 16 nodes.
const CREATE_DEADLINE: Duration = Duration::from_secs(120);

/// Interval at which a peer is polled for a key's activation.
const ACTIVE_POLL: Duration = Duration::from_millis(10);

/// The handles for creating keys.
pub struct KeyContext {
    pipeline: Arc<Pipeline>,
    backup: Arc<BackupContext>,
    hsm_backup: Arc<HsmBackupContext>,
    bundles: Arc<BundleContext>,
    kek: Arc<KekContext>,
    vault: Arc<VaultContext>,
    sign: Arc<SignContext>,
    /// The keys to which the shares of imports are encrypted.
    pub one_time_keys: import::one_time_keys::OneTimeKeys,
    hsm_one_time_keys: hsm_import::one_time_keys::Cache,
    /// The pending imports of HSM keys that can no longer complete.
    abandoned_imports: parking_lot::Mutex<HashSet<KeyName>>,
    /// Held from an import's check for duplicates until its record is stored.
    import_lock: Arc<tokio::sync::Mutex<()>>,
    names_in_use: replacement::NamesInUse,
    /// The keys that this process's latest session for their name has generated and left pending.
    never_retried: parking_lot::Mutex<HashSet<KeyName>>,
}

extends!(KeyContext, pipeline: Pipeline);

impl KeyContext {
    pub fn new(
        pipeline: &Arc<Pipeline>,
        backup: &Arc<BackupContext>,
        hsm_backup: &Arc<HsmBackupContext>,
        bundles: &Arc<BundleContext>,
        kek: &Arc<KekContext>,
        vault: &Arc<VaultContext>,
        sign: &Arc<SignContext>,
    ) -> Arc<Self> {
        Arc::new(Self {
            pipeline: pipeline.clone(),
            backup: backup.clone(),
            hsm_backup: hsm_backup.clone(),
            bundles: bundles.clone(),
            kek: kek.clone(),
            vault: vault.clone(),
            sign: sign.clone(),
            one_time_keys: Default::default(),
            hsm_one_time_keys: Default::default(),
            abandoned_imports: Default::default(),
            import_lock: Arc::default(),
            names_in_use: Default::default(),
            never_retried: Default::default(),
        })
    }
}

/// Creates a key for a client, or returns the one that the same intent has created already.
///
/// # Errors
/// A [`Refusal`].
pub async fn create(ctx: Arc<KeyContext>, call: Call) -> Result<v1::CreateKeyResponse, Refusal> {
    let request = call.verify_any().await?;
    let (mut key, rule) = if request.verified.intent().action_kind() == ActionKind::CreateHsmKey {
        hsm::create(ctx.clone(), request).await.map(|(entry, rule)| (encode::hsm_key_to_proto(&entry), rule))?
    } else {
        ctx.check_signer()?;
        let (entry, rule) = pipeline::run(&ctx, request, admit).await?;
        backup::confirm::wait_for_holders(&ctx.backup, &entry.record.name).await;
        (encode::key_to_proto(&entry, None), rule)
    };
    backup::status::set_backup_status(&ctx.backup, &mut key);
    Ok(v1::CreateKeyResponse { key: Some(key), rule })
}

fn admit(ctx: &KeyContext, verified: VerifiedIntent, _: Option<&[u8]>) -> Admitted<CreateKey> {
    let name_conflict = name_conflict(ctx, verified.intent());
    Ok((admit_create(verified, name_conflict, &ctx.freezes.ledger(), ctx.name(), &ctx.bundle(), now())?, CreateKey))
}

struct CreateKey;

impl Work for CreateKey {
    type Context = KeyContext;
    type Operation = KeySpec;
    type Response = (KeyEntry, String);

    const TIME_MAX: Duration = CREATE_DEADLINE;

    async fn prepare<'a>(ctx: &'a Arc<KeyContext>, intent: &Intent) -> ActionLock<'a> {
        sync_key(ctx, &intent.key).await;
        None
    }

    fn response_for_retry(ctx: &KeyContext, intent: &Intent, _: &[u8]) -> Result<Option<Self::Response>, Refusal> {
        let entry = ctx.keys.get(&intent.key).ok_or(Reason::Tampered)?;
        Ok(Some((entry, history::permitting_rule(ctx, &intent.tenant, intent.request_id)?)))
    }

    async fn work(
        self,
        ctx: &Arc<KeyContext>,
        cleared: ClearedPermit<Self::Operation>,
        running: &RunningRequest,
    ) -> Result<Self::Response, Refusal> {
        let rule = cleared.rule().to_owned();
        let entry = lead(ctx, cleared, self).await?;
        running.announce_if_approved(&entry.record.to_bytes());
        Ok((entry, rule))
    }
}

/// The origin of a new threshold key's shares: key generation, or an import.
trait KeySource: Work<Operation: 'static> + Sync + 'static {
    /// The encrypted share that the leader passes on to a member.
    fn import_share(&self, _peer: &NodeName) -> Vec<u8> {
        Vec::new()
    }

    /// Starts this node's session.
    fn start(
        self,
        ctx: &KeyContext,
        permit: ClearedPermit<Self::Operation>,
        members: Members,
    ) -> Result<(KeygenSession, Vec<tally_signer::Action<CreatedKey>>), Refusal>;
}

impl KeySource for CreateKey {
    fn start(
        self,
        ctx: &KeyContext,
        permit: ClearedPermit<KeySpec>,
        members: Members,
    ) -> Result<(KeygenSession, Vec<tally_signer::Action<CreatedKey>>), Refusal> {
        let inputs = KeygenInputs { permit, boot: ctx.boot.clone(), bundle: ctx.bundle(), members };
        Ok(KeygenSession::start(inputs, &mut fresh_rng()))
    }
}

/// Leads a key generation or an import. Its session records the key and completes the request.
async fn lead<S: KeySource>(
    ctx: &Arc<KeyContext>,
    permit: ClearedPermit<S::Operation>,
    source: S,
) -> Result<KeyEntry, Refusal> {
    let name = permit.intent().key.clone();
    let members = members(ctx)?;
    backup::check_writable(&ctx.backup).await?;
    let name_lock = replacement::lock_name(ctx, &name, NameUse::Session)?;
    let mut session_id: SessionKey = [0; 16];
    fresh_rng().fill_bytes(&mut session_id);
    let session_handle = ctx.sign.sessions().open(session_id, &members)?;
    let request = v1::ProposeKeyRequest {
        session: session_id.to_vec(),
        intent: Some(wire::envelope_to_proto(permit.verified().envelope())),
        participants: members.names().iter().map(ToString::to_string).collect(),
        bundle_digest: ctx.bundle().digest().0.to_vec(),
        import_share: Vec::new(),
        approvals: permit.approvals().iter().map(wire::envelope_to_proto).collect(),
    };
    let others: Vec<NodeName> = members.others().map(|(_, n)| n.clone()).collect();
    let responses = join_all(others.iter().map(|peer| {
        let request = v1::ProposeKeyRequest { import_share: source.import_share(peer), ..request.clone() };
        ctx.peers.call(peer, |mut p| async move { p.propose_key(request).await })
    }))
    .await;
    let has_joined = |reply: &Result<v1::ProposeKeyResponse, _>| reply.as_ref().is_ok_and(|a| a.certificate.is_empty());
    if !responses.iter().all(has_joined) {
        // Tell the peers that joined to end the session. They would otherwise hold the request until it times out, and
        // reject a retry.
        let joined = others.iter().zip(&responses).filter(|(_, reply)| has_joined(reply));
        let dismiss =
            |(peer, _)| deliver(&ctx.sign, &name, peer, session_id, members.me().get(), SessionError::dismissal());
        join_all(joined.map(dismiss).collect::<Vec<_>>()).await;
    }
    for reply in responses {
        let response = reply.map_err(|refusal| match refusal.reason {
            Reason::Signers => Refusal { reason: Reason::Participants, ..refusal },
            _ => one_way::name_cause(refusal, ctx.name()),
        })?;
        if !response.certificate.is_empty() {
            // The peer has the key active already; here it is still pending.
            let certificate = wire::key_certificate_from_proto(response.certificate);
            drop(name_lock);
            return activate_from_certificate(ctx, &name, certificate).await;
        }
    }
    let created =
        participate(ctx, name_lock, session_handle, members, permit, source).await.map_err(|failed| failed.refusal)?;
    join_all(others.iter().map(|peer| wait_until_active(ctx, peer, &name))).await;
    Ok(KeyEntry { record: Arc::new(created.record), state: KeyState::Active })
}

/// Waits until a peer has activated the key too, so that the client finds the new key at every node. A peer that takes
/// too long fetches the quorum certificate on the next request for the key.
async fn wait_until_active(ctx: &Arc<KeyContext>, peer: &NodeName, name: &KeyName) {
    let until = Instant::now() + timings().key_activation;
    while Instant::now() < until {
        let request = v1::FetchKeyRequest { name: name.to_string() };
        match ctx.peers.call(peer, |mut p| async move { p.fetch_key(request).await }).await {
            Err(refusal) if refusal.reason == Reason::KeyNotActive => tokio::time::sleep(ACTIVE_POLL).await,
            Ok(_) | Err(_) => return,
        }
    }
}

/// Returns an error if the intent's key name is taken. A name that this same request left pending counts as free.
fn name_conflict(ctx: &KeyContext, intent: &Intent) -> Option<Refusal> {
    if ctx.hsm_keys.get(&intent.key).is_some() {
        return Some(Reason::KeyExists.into());
    }
    let KeyEntry { record, state } = ctx.keys.get(&intent.key)?;
    let is_same_tenant = record.tenant == intent.tenant;
    match state {
        KeyState::Pending if is_same_tenant && record.request_id == intent.request_id => None,
        // The request that left the key pending can still complete it; no other request may take its name.
        KeyState::Pending if is_same_tenant => Some(name_is_pending(record.request_id)),
        _ => Some(Reason::KeyExists.into()),
    }
}

fn name_is_pending(request: RequestId) -> Refusal {
    let detail = "an unfinished request has this name; send that request again, or choose another name if it has \
                  expired or was refused, rejected or cancelled";
    Refusal::new(Reason::KeyExists).with("pending_request", request.to_string()).with("detail", detail)
}

/// All share-holders of a new key: the roster's signers, numbered in the roster's order.
///
/// # Errors
/// `NOT_A_SIGNER` when this node is not one of them.
pub fn members(ctx: &KeyContext) -> Result<Members, Refusal> {
    ctx.check_signer()?;
    let bundle = ctx.bundle();
    let names = bundle.roster().signers().map(|n| n.name.clone());
    let numbered: std::collections::BTreeMap<PartyIndex, NodeName> =
        (1u8..).zip(names).filter_map(|(i, n)| Some((PartyIndex::new(i).ok()?, n))).collect();
    let me = numbered.iter().find(|(_, n)| *n == ctx.name()).map(|(p, _)| *p).ok_or(Reason::NotASigner)?;
    Ok(Members::new(me, numbered))
}

/// Runs this node's side of a key generation or an import.
async fn participate<S: KeySource>(
    ctx: &Arc<KeyContext>,
    _name_lock: NameLock,
    session_handle: SessionHandle,
    members: Members,
    permit: ClearedPermit<S::Operation>,
    source: S,
) -> Result<CreatedKey, FailedSession> {
    let me = members.me().get();
    let names = members.names();
    let key = permit.intent().key.clone();
    let (session, actions) = source.start(ctx, permit, members)?;
    let earlier_record = replacement::stored_record(ctx, &key).map(|(record, _)| record);
    let outcome = drive(&ctx.sign, session_handle.into(), key.clone(), me, names, session, actions).await;
    if let Ok(created) = &outcome {
        ctx.keys.put(created.record.clone(), KeyState::Active);
        ctx.backup.write_certificates();
        import::one_time_keys::erase_finished(ctx);
    }
    replacement::after_session(ctx, &key, earlier_record).await;
    let created = outcome?;
    tracing::info!(key = %created.record.name, scheme = %created.record.scheme, "key is active");
    Ok(created)
}

/// Returns the quorum certificate of an active key to the request that created the key.
///
/// # Errors
/// `KEY_EXISTS` when another request created it.
pub fn certificate_for(
    ctx: &KeyContext,
    verified: &VerifiedIntent,
    entry: &KeyEntry,
) -> Result<v1::ProposeKeyResponse, Refusal> {
    let intent = verified.intent();
    if (&entry.record.tenant, entry.record.request_id) != (&intent.tenant, intent.request_id) {
        return Err(Reason::KeyExists.into());
    }
    let row = ctx.store.key(&entry.record.name)?.ok_or(Reason::KeyNotFound)?;
    let certificate = KeyCertificate::decode(row.certificate.unwrap_or_default().as_slice())
        .map_err(tampered("a key's certificate"))?;
    Ok(v1::ProposeKeyResponse {
        certificate: certificate.signed_records.iter().map(wire::signed_message_to_proto).collect(),
    })
}

/// Activates a pending key with a peer's quorum certificate, which proves that all nodes have signed the record.
async fn activate_from_certificate(
    ctx: &Arc<KeyContext>,
    name: &KeyName,
    certificate: KeyCertificate,
) -> Result<KeyEntry, Refusal> {
    let protocol_violation = || Refusal::new(Reason::ProtocolViolation).with("round", "certify");
    let record: KeyRecord = ctx
        .bundle()
        .roster()
        .verify_with_history(|past_roster| certificate.verify(past_roster))
        .map_err(|_| protocol_violation())?;
    let _name_lock = replacement::lock_name(ctx, name, NameUse::Activation)?;
    let row = ctx.store.key(name)?.ok_or(Reason::KeyNotFound)?;
    if record.name != *name || row.record != record.to_bytes() {
        // A restored disk can hold an earlier attempt than the certified one. Peers must not count on that share.
        if record.name == *name && ctx.keys.get(name).is_some_and(|pending| pending.record.epoch == record.epoch) {
            ctx.sign.shares.health().record_test(name, Some(ShareState::Missing));
        }
        return Err(protocol_violation());
    }
    replacement::confirm_with_holders(ctx, &record).await?;
    commit(ctx, activate_batch(&CreatedKey { record: record.clone(), certificate }, &ctx.boot, now())).await?;
    ctx.keys.put(record.clone(), KeyState::Active);
    ctx.backup.write_certificates();
    // The peers' lists of shares were read without this key, and may not change again.
    ctx.sign.shares.health().mark_replaced(name);
    Ok(KeyEntry { record: Arc::new(record), state: KeyState::Active })
}

/// Fetches a key's quorum certificate from the peers if the key is pending on this node.
pub async fn sync_key(ctx: &Arc<KeyContext>, name: &KeyName) {
    let row = match ctx.store.key(name) {
        Ok(Some(row)) if row.state == KeyState::Pending => row,
        _ => return,
    };
    for peer in ctx.peers.by_reachability() {
        let request = v1::FetchKeyRequest { name: name.to_string() };
        let Ok(reply) = ctx.peers.call(&peer, |mut p| async move { p.fetch_key(request).await }).await else {
            continue;
        };
        let certificate = wire::key_certificate_from_proto(reply.certificate);
        match activate_from_certificate(ctx, name, certificate).await {
            Ok(_) => return,
            Err(refusal) if refusal.reason == Reason::Contention => return,
            Err(refusal) if refusal.reason == Reason::Participants => {
                return tracing::warn!(key = %name, %refusal, "the key stays pending");
            }
            Err(refusal) => {
                tracing::warn!(key = %name, peer = %peer, reason = refusal.reason.as_str(), pending = row.record.len(), "the peer's quorum certificate does not match the pending key");
                match abandoned::replace(ctx, name).await {
                    Ok(Some(_)) => return,
                    Ok(None) => {}
                    Err(refusal) => tracing::warn!(key = %name, %refusal, "cannot replace the pending key"),
                }
            }
        }
    }
}

/// Runs [`sync_key`] for every pending key.
pub async fn sync_pending(ctx: &Arc<KeyContext>) {
    for entry in ctx.keys.all().into_iter().filter(|entry| entry.state == KeyState::Pending) {
        sync_key(ctx, &entry.record.name).await;
    }
}
