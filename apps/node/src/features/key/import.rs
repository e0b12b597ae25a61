//! Imports a key that was split offline (`docs/adr/0041-importing-keys.md`). The leader and the members run the session
//! of a key creation. The encrypted shares travel beside the intent, and no node stores or logs them.
//!
//! A node takes part in one import at a time. Two imports of one key therefore cannot both pass the check for
//! duplicates.

pub mod one_time_keys;

use super::{KeyContext, KeySource, encode, held, lead, sync_key};
use crate::blocking;
use crate::clock::now;
use crate::features::backup;
use crate::features::log::history;
use crate::pipeline::{self, ActionLock, Admitted, Call, RunningRequest, Work};
use crate::randomness::fresh_rng;
use crate::state::keys::KeyEntry;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tally_domain::key::import::{ENCRYPTED_SHARE_MAX_BYTES, ImportParams, SplitFile};
use tally_domain::key::{KeyRecord, KeyState};
use tally_domain::{ActionKind, ClientId, Intent, KeyName, NodeName, Reason, Refusal};
use tally_mpc::import::DealtShare;
use tally_proto::v1;
use tally_signer::admit::VerifiedIntent;
use tally_signer::import::{ImportKey, admit_import, check_share, dry_run, invalid};
use tally_signer::keygen_session::{CreatedKey, ImportInputs, KeygenSession};
use tally_signer::request::ClearedPermit;
use tally_signer::session::{self, Members};

/// Imports a key for a client, or returns the one that the same intent has imported already.
///
/// # Errors
/// A [`Refusal`].
pub async fn import(ctx: Arc<KeyContext>, call: Call, shares: Vec<Vec<u8>>) -> Result<v1::ImportKeyResponse, Refusal> {
    let request = call.verify(ActionKind::ImportKey).await?;
    ctx.check_signer()?;
    // Admission refuses and logs an intent that is not a valid import.
    let params = ImportParams::of(request.verified.intent()).and_then(Result::ok);
    let work = Import::new(params.into_iter().flat_map(|params| params.target.holders).zip(shares))?;
    let admit = |ctx: &KeyContext, verified: VerifiedIntent, _: Option<&[u8]>| work.admit(ctx, verified);
    let (entry, rule) = pipeline::run(&ctx, request, admit).await?;
    backup::confirm::wait_for_holders(&ctx.backup, &entry.record.name).await;
    let mut key = encode::key_to_proto(&entry, None);
    backup::status::set_backup_status(&ctx.backup, &mut key);
    Ok(v1::ImportKeyResponse { key: Some(key), rule })
}

/// Makes this node's checks of an import, and stores nothing.
///
/// # Errors
/// The [`Refusal`] that the import would get at this node.
pub fn check(ctx: &KeyContext, client: &ClientId, split_file: &[u8]) -> Result<v1::CheckImportResponse, Refusal> {
    ctx.check_signer()?;
    let SplitFile { params, shares, .. } = SplitFile::parse(split_file).map_err(|error| invalid(&error.to_string()))?;
    let outcome = dry_run(client, &params, &ctx.bundle(), now())?;
    let checked = Import::new(params.target.holders.iter().cloned().zip(shares))?.check_locally(ctx, &params);
    checked.inspect_err(|refusal| tracing::info!(%client, %refusal, "refused the dry run of an import"))?;
    ctx.freezes.ledger().check(&params.target.name)?;
    let node = ctx.name().to_string();
    Ok(v1::CheckImportResponse { node, summary: outcome.summary, needs_approval: outcome.needs_approval })
}

/// The encrypted shares that came with a request: all of them at the leader, and its own at a member.
#[derive(Clone)]
pub(super) struct Import(BTreeMap<NodeName, Vec<u8>>);

impl Import {
    pub(super) fn new(shares: impl IntoIterator<Item = (NodeName, Vec<u8>)>) -> Result<Self, Refusal> {
        let shares: BTreeMap<_, _> = shares.into_iter().collect();
        let are_short = shares.values().all(|share| share.len() <= ENCRYPTED_SHARE_MAX_BYTES);
        if are_short { Ok(Self(shares)) } else { Err(Refusal::malformed("shares")) }
    }

    pub(super) fn admit(&self, ctx: &KeyContext, verified: VerifiedIntent) -> Admitted<Self> {
        let check_locally = |params: &ImportParams| self.check_locally(ctx, params);
        let freezes = ctx.freezes.ledger();
        Ok((admit_import(verified, check_locally, &freezes, ctx.name(), &ctx.bundle(), now())?, self.clone()))
    }

    fn check_locally(&self, ctx: &KeyContext, params: &ImportParams) -> Result<(), Refusal> {
        blocking::run(|| {
            let name = &params.target.name;
            check_name(ctx, name, |pending| pending.is_import_of(&params.target.tenant, &params.public_key))?;
            self.own_share(ctx, params)?;
            held::check_threshold_key(ctx, params)
        })
    }

    fn own_share(&self, ctx: &KeyContext, params: &ImportParams) -> Result<DealtShare, Refusal> {
        let encrypted = self.0.get(ctx.name()).ok_or_else(|| Refusal::malformed("shares"))?;
        check_share(params, ctx.name(), &ctx.one_time_keys.decrypt(params, ctx.name(), encrypted)?)
    }
}

/// Checks that a name is free, or has only a pending key that this import may replace.
pub(super) fn check_name(
    ctx: &KeyContext,
    name: &KeyName,
    may_replace: impl FnOnce(&KeyRecord) -> bool,
) -> Result<(), Refusal> {
    let is_replaceable = |record: &[u8]| KeyRecord::from_bytes(record).is_ok_and(|key| may_replace(&key));
    let is_free = ctx.keys.get(name).is_none_or(|entry| entry.state == KeyState::Pending)
        && ctx.store.key(name)?.is_none_or(|row| row.state == KeyState::Pending && is_replaceable(&row.record));
    let has_other_use = ctx.hsm_keys.get(name).is_some() || ctx.retirements.get(name).is_some();
    if is_free && !has_other_use { Ok(()) } else { Err(Reason::KeyExists.into()) }
}

impl Work for Import {
    type Context = KeyContext;
    type Operation = ImportKey;
    type Response = (KeyEntry, String);

    const TIME_MAX: Duration = super::CREATE_DEADLINE;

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
        // Only a permitted request takes the lock, so that other clients cannot hold up imports.
        let _lock = ctx.import_lock.lock().await;
        self.check_locally(ctx, cleared.operation().params())?;
        let rule = cleared.rule().to_owned();
        let entry = lead(ctx, cleared, self).await?;
        running.announce_if_approved(&entry.record.to_bytes());
        Ok((entry, rule))
    }

    fn is_refusal(reason: Reason) -> bool {
        reason == Reason::KeyExists
    }
}

impl KeySource for Import {
    fn import_share(&self, peer: &NodeName) -> Vec<u8> {
        self.0.get(peer).cloned().unwrap_or_default()
    }

    fn start(
        self,
        ctx: &KeyContext,
        permit: ClearedPermit<ImportKey>,
        members: Members,
    ) -> Result<(KeygenSession, Vec<session::Action<CreatedKey>>), Refusal> {
        let share = blocking::run(|| self.own_share(ctx, permit.operation().params()))?;
        let inputs = ImportInputs { permit, share, boot: ctx.boot.clone(), bundle: ctx.bundle(), members };
        Ok(KeygenSession::start_import(inputs, &mut fresh_rng()))
    }
}
