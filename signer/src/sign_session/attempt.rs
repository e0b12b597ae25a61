//! An attempt's context, a member's vote in it, and the writes required when it fails. Sessions and the [signature in
//! one call](crate::direct) share these.

use crate::boot::BootIdentity;
use crate::claims::{self, Binding, Claimed};
use crate::direct::together;
use crate::freeze::unless_frozen;
use crate::session::{Failure, Members, SessionError, after_check};
use crate::veto::while_active;
use prost::Message as _;
use std::collections::BTreeMap;
use std::sync::Arc;
use tally_audit::event::What;
use tally_domain::boot::Statement;
use tally_domain::digest::TaggedHash;
use tally_domain::ports::store::{AttemptId, Step, Write};
use tally_domain::vote::{Abandonment, VoteBody};
use tally_domain::{Attempt, Digest, NodeName, PartyIndex, SignerSet, UnixMillis};
use tally_mpc::{KeyShare, Protocol, SessionContext};
use tally_policy::Bundle;

/// The inputs of a session.
pub struct Start {
    /// This node's own permit, with its limit reservations.
    pub claimed: Claimed,
    /// This node's share.
    pub share: Arc<KeyShare>,
    /// This node's identity for the current start.
    pub boot: Arc<BootIdentity>,
    /// The bundle that permitted the request. Votes are verified against its roster.
    pub bundle: Arc<Bundle>,
    /// The signer set S, with node names.
    pub members: Members,
    /// The signer set S.
    pub signers: SignerSet,
    /// The attempt's number.
    pub attempt: Attempt,
    /// The leader, which asks voters outside S when a limit applies.
    pub leader: NodeName,
}

/// This node's vote, and the write batch that must be durable before it is sent.
pub(crate) struct OwnVote {
    pub(crate) body: VoteBody,
    pub(crate) statement: Statement,
    pub(crate) step: Step,
}

impl OwnVote {
    /// Binds the one-time material `nonce` to the request. If it was generated `ahead` of time, the write batch marks
    /// it as spent.
    pub(crate) fn new(start: &Start, nonce: Digest, session: Digest, ahead: bool, now: UnixMillis) -> Self {
        let binding = Binding { attempt: start.attempt, signers: start.members.names(), nonce, session };
        let body = claims::vote_body(&start.claimed, &binding);
        let (statement, mut step) = claims::vote(&body, &start.boot, now);
        step.writes.extend(ahead.then_some(Write::Spend(nonce)));
        let step = while_active(unless_frozen(step, &start.claimed.permit().subject().intent().key), body.bundle);
        Self { body, statement, step }
    }
}

/// Builds an attempt's failure. Set `owes_promise` if this member has voted but not released, so that it promises never
/// to release.
pub(crate) fn failure(start: &Start, trouble: &SessionError, owes_promise: bool, now: UnixMillis) -> Failure {
    let Start { claimed, boot, members, attempt, .. } = start;
    let (record, intent) = (claimed.permit().subject().record(), claimed.permit().subject().intent());
    let mut step = after_check(trouble, &record.name, record.epoch, members, boot, now);
    if owes_promise {
        let promise = Abandonment { tenant: intent.tenant.clone(), request_id: intent.request_id, attempt: *attempt };
        step = together(step, abandon_step(&promise, boot, now));
    }
    Failure::after(step, trouble, members, Some(intent.request_id), boot, now)
}

/// Returns the write batch that stores and logs a promise never to release.
pub fn abandon_step(abandonment: &Abandonment, boot: &BootIdentity, now: UnixMillis) -> Step {
    let statement = abandonment.sign(boot.key(), boot.cert());
    let write = Write::Abandon {
        attempt: AttemptId {
            tenant: abandonment.tenant.clone(),
            request: abandonment.request_id,
            attempt: abandonment.attempt,
        },
        statement: statement.encode_to_vec(),
    };
    Step { writes: vec![write], leaves: vec![boot.leaf(now, What::Abandoned { statement })] }
}

/// Digest of what this member believes the session is for: the session's context before anyone's randomness, and the
/// presignature if it was made ahead of time.
pub(crate) fn about(start: &Start, presignature: Option<Digest>) -> Digest {
    let context = context(start, BTreeMap::new()).id().digest();
    presignature.map_or(context, |with| TaggedHash::new("tally/v1/about").field(&context.0).field(&with.0).finish())
}

pub(super) fn context(start: &Start, nonces: BTreeMap<PartyIndex, [u8; 32]>) -> SessionContext {
    let subject = start.claimed.permit().subject();
    let (intent, record) = (subject.intent(), subject.record());
    SessionContext {
        protocol: Protocol::Sign,
        scheme: record.scheme,
        cluster: record.cluster.clone(),
        key: record.name.clone(),
        epoch: record.epoch,
        threshold: record.threshold,
        parties: start.members.pairs(),
        tenant: intent.tenant.clone(),
        request: intent.request_id,
        attempt: start.attempt,
        digest: subject.digest_to_sign(),
        path: intent.path.clone(),
        bundle: decision(&start.claimed),
        nonces,
    }
}

/// Digest of the deciding bundle and rule, and of the limit reservations. Near a full hour, two honest clocks may
/// select different rules. This digest lets members detect that before they vote.
fn decision(claimed: &Claimed) -> Digest {
    let permit = claimed.permit();
    let hash = TaggedHash::new("tally/v1/decision").field(&permit.bundle().0).field(permit.rule().as_bytes());
    match claimed.claims() {
        Some(claims) => hash.field(&claims.to_bytes()).finish(),
        None => hash.finish(),
    }
}
