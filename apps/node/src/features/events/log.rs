//! Gives the event reader access to this node's audit log, keys and bundles.

use crate::features::bundle;
use crate::features::bundle::simulate::evaluation;
use crate::features::events::EventsContext;
use crate::features::log::history::first_index_since;
use crate::pipeline::request::{content, tenants};
use crate::telemetry::causes::tampered;
use prost::Message as _;
use std::sync::Arc;
use tally_audit::event::LoggedSignature;
use tally_audit::merkle::leaf_hash;
use tally_domain::facts::Facts;
use tally_domain::{
    Digest, Edition, FreezeName, Intent, KeyName, Reason, Refusal, RequestId, Scope, SinkName, Tenant, UnixMillis,
};
use tally_events::{Cursor, CursorForm, Filter, Log, Position, Reader, Since};
use tally_policy::{ApprovalRequirement, Bundle, Decision};
use tally_ports::store::RequestOrigin;
use tally_signer::evaluate::{self, ApprovalInput};
use tally_signer::result::SignResult;

/// The number of former bundles that a reader caches, such as that of a pending request and its successor. Loading one
/// takes tens of milliseconds.
const BUNDLES_CACHED: usize = 4;

/// A sink also needs this many entries before its position, because a decision's events refer to the preceding intent.
const SINK_LOOKBACK: u64 = 4;

pub struct NodeLog {
    ctx: Arc<EventsContext>,
    /// Cached bundles. `None` marks one that the node does not have: a directory bundle from before its last start.
    bundles: Vec<(Digest, Option<Arc<Bundle>>)>,
    /// When each bundle became active, as of the bundle with this digest.
    activations: Option<(Digest, Vec<(UnixMillis, Digest)>)>,
}

pub fn reader(ctx: &Arc<EventsContext>, filter: Filter) -> Reader<NodeLog> {
    let log = NodeLog { ctx: ctx.clone(), bundles: Vec::new(), activations: None };
    Reader::new(log, ctx.boot.cluster.clone(), filter)
}

/// Resolves `since` to a position in this node's audit log.
///
/// # Errors
/// `PARAMETER_RANGE` for a cursor that this node cannot have given; `STORAGE`, `TAMPERED`.
pub fn position(ctx: &EventsContext, since: &Since) -> Result<Position, Refusal> {
    let name = ctx.name();
    let size = ctx.sinks.outbox.log_end()?;
    let detail = match since {
        Since::Time(time) => return first_index_since(ctx, *time).map(Position::at),
        Since::Cursor(issuer, _) if issuer != name => {
            format!("the cursor belongs to {issuer}, but this node is {name}")
        }
        Since::Cursor(_, cursor) if cursor.position > Position::at(size) => {
            format!(
                "the log of {name} has only {size} entries; after a restore or on a new machine, start from a timestamp"
            )
        }
        Since::Cursor(_, cursor) => {
            if cursor.hash.is_none() || *cursor == cursor_at(ctx, cursor.position, CursorForm::Hashed)? {
                return Ok(cursor.position);
            }
            format!(
                "the cursor is from another history of {name}, which was restored or replaced; start from a timestamp"
            )
        }
    };
    Err(Refusal::new(Reason::ParameterRange).with("detail", detail))
}

/// The cursor for a position within this node's audit log.
///
/// # Errors
/// `STORAGE`, `TAMPERED`.
pub fn cursor_at(ctx: &EventsContext, position: Position, form: CursorForm) -> Result<Cursor, Refusal> {
    Ok(match position.last_entry().filter(|_| form == CursorForm::Hashed) {
        Some(index) => Cursor::hashed(position, leaf_hash(&ctx.audit_log.entry(index)?)),
        None => Cursor::plain(position),
    })
}

/// Whether [`position`] has to read the archive.
///
/// # Errors
/// `STORAGE`, `TAMPERED`.
pub(super) fn is_in_archive(ctx: &EventsContext, since: &Since) -> Result<bool, Refusal> {
    Ok(ctx.audit_log.retained_from()?.is_some_and(|(first_stored, time)| match since {
        Since::Time(since) => *since <= time,
        Since::Cursor(_, cursor) => cursor.hash.is_some() && cursor.position <= Position::at(first_stored),
    }))
}

/// The event sink that is furthest behind, and the first log entry that it would read after a restart.
///
/// # Errors
/// `STORAGE`.
pub fn first_needed(ctx: &EventsContext) -> Result<Option<(SinkName, u64)>, Refusal> {
    let mut needed = Vec::new();
    for sink in ctx.sinks.progress().into_iter().filter(|sink| sink.kind.delivers_events()) {
        let stored = crate::blocking::run(|| ctx.sinks.outbox.sink(&sink.name))?;
        let next = stored.map_or(sink.next.entry, |row| row.entry_index.min(sink.next.entry));
        needed.push((sink.name, next.saturating_sub(SINK_LOOKBACK)));
    }
    Ok(needed.into_iter().min_by_key(|(_, entry)| *entry))
}

/// Rejects a filter that names an unknown tenant. With such a typo, the receiver would silently miss that tenant's
/// events.
///
/// # Errors
/// `PARAMETER_RANGE`, `STORAGE`.
pub fn check_tenants(ctx: &EventsContext, filter: &Filter) -> Result<(), Refusal> {
    let present = tenants::in_roster(ctx.bundle().roster());
    for tenant in filter.tenants().filter(|tenant| !present.contains(tenant)) {
        if ctx.store.requests(tenant, None, 1)?.is_empty() {
            let detail = format!("the tenant `{tenant}` has no client in the roster and no request on this node");
            return Err(Refusal::new(Reason::ParameterRange).with("detail", detail));
        }
    }
    Ok(())
}

impl NodeLog {
    fn active_at(&mut self, at: UnixMillis, active: Digest) -> Result<Digest, Refusal> {
        if self.activations.as_ref().is_none_or(|(as_of, _)| *as_of != active) {
            let rows = self.ctx.store.bundles()?.into_iter();
            // The first bundle has no quorum certificate.
            let first = |row: &tally_ports::store::BundleRow| row.previous.is_none().then_some(UnixMillis(0));
            let all =
                rows.filter_map(|row| Some((first(&row).or(row.activated.map(|(_, at)| at))?, row.bundle.digest)));
            self.activations = Some((active, all.collect()));
        }
        let before = self.activations.iter().flat_map(|(_, all)| all).filter(|(since, _)| *since <= at);
        Ok(before.max_by_key(|(since, _)| *since).map_or(active, |(_, digest)| *digest))
    }
}

/// Propagates store errors. Any other error means there is nothing to report, and becomes `None`.
fn only_store_errors<T>(outcome: Result<T, Refusal>) -> Result<Option<T>, Refusal> {
    match outcome {
        Err(refusal) if matches!(refusal.reason, Reason::Storage | Reason::Tampered) => Err(refusal),
        outcome => Ok(outcome.ok()),
    }
}

impl Log for NodeLog {
    fn entries(&self, from: u64, limit: u32) -> Result<Vec<Vec<u8>>, Refusal> {
        Ok(self.ctx.audit_log.entries_in_background(from, limit)?)
    }

    fn first_stored(&self) -> Result<u64, Refusal> {
        Ok(self.ctx.audit_log.first_stored()?)
    }

    fn origin(&self, tenant: &Tenant, request: RequestId) -> Result<Option<RequestOrigin>, Refusal> {
        Ok(self.ctx.sinks.outbox.origin(tenant, &request)?)
    }

    fn tenants_with(&self, request: RequestId) -> Result<Vec<Tenant>, Refusal> {
        Ok(self.ctx.sinks.outbox.tenants_with_request(&request)?)
    }

    fn bundle(&mut self, digest: Option<Digest>, at: UnixMillis) -> Result<Option<Arc<Bundle>>, Refusal> {
        let active = self.ctx.bundle();
        let digest = digest.map_or_else(|| self.active_at(at, active.digest()), Ok)?;
        if digest == active.digest() {
            return Ok(Some(active));
        }
        if let Some((_, cached)) = self.bundles.iter().find(|(cached, _)| *cached == digest) {
            return Ok(cached.clone());
        }
        let opened = only_store_errors(bundle::load_stored(&self.ctx.bundles, &digest))?;
        self.bundles.truncate(BUNDLES_CACHED - 1);
        self.bundles.insert(0, (digest, opened.clone()));
        Ok(opened)
    }

    fn facts(&self, intent: &Intent, edition: Edition) -> Result<Option<Facts>, Refusal> {
        let facts = content::intent_with_content(&self.ctx, intent, &intent.client).and_then(|with_content| {
            let intent = with_content.as_ref().unwrap_or(intent);
            self.ctx.with_key(&intent.key, |key| evaluate::decode_payload(edition, intent, key))
        });
        Ok(only_store_errors(facts)?.map(|decoded| decoded.facts))
    }

    fn required_approvals(
        &self,
        intent: &Intent,
        bundle: &Bundle,
        at: UnixMillis,
    ) -> Result<Vec<ApprovalRequirement>, Refusal> {
        let evaluated =
            only_store_errors(evaluation(&self.ctx.bundles, intent, ApprovalInput::None, bundle, at))?.flatten();
        Ok(match evaluated.map(|evaluated| evaluated.decision) {
            Some(Decision::NeedsApproval(needs)) => needs,
            _ => Vec::new(),
        })
    }

    fn transaction_id(
        &self,
        (tenant, request): (&Tenant, RequestId),
        signatures: &[LoggedSignature],
        intent: impl FnOnce() -> Result<Option<Intent>, Refusal>,
    ) -> Result<Option<String>, Refusal> {
        let rebuild = |intent: Intent| {
            let with_content = content::intent_with_content(&self.ctx, &intent, &intent.client)?;
            SignResult::from_log(&with_content.unwrap_or(intent), signatures)
        };
        let result = match self.ctx.sinks.outbox.result(tenant, &request)? {
            Some(stored) => Some(SignResult::decode(stored.as_slice()).map_err(tampered("a result"))?),
            None => only_store_errors(intent()?.map(rebuild).transpose())?.flatten(),
        };
        let Some(SignResult { signed_payload, transaction_id, .. }) = result else { return Ok(None) };
        // Only the result of an EVM transaction is stored with its payload.
        let evm_hash = (!signed_payload.is_empty()).then(|| tally_chains::evm_transaction_hash(&signed_payload));
        Ok(evm_hash.or(Some(transaction_id).filter(|id| !id.is_empty())))
    }

    fn freeze_scope(&self, name: &FreezeName) -> Result<Option<Scope>, Refusal> {
        Ok(self.ctx.sinks.outbox.freeze_scope(name)?)
    }

    fn key_tenant(&self, key: &KeyName) -> Option<Tenant> {
        self.ctx.with_key(key, |key| key.tenant().cloned())
    }
}
