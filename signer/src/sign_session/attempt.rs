//! An attempt's context, a member's vote in it, and the writes required when it fails. Sessions and
//! [direct signing](crate::direct) share these.

use crate::boot::BootIdentity;
use crate::freeze::unless_frozen;
use crate::reservations::{self, ReservedPermit, SessionBinding};
use crate::session::{Failure, Members, SessionError, concat_batches, failed_check_batch};
use crate::veto::while_bundle_active;
use prost::Message as _;
use std::collections::BTreeMap;
use std::sync::Arc;
use tally_audit::event::EventBody;
use tally_domain::boot::SignedMessage;
use tally_domain::digest::TaggedHash;
use tally_domain::vote::{Abandonment, VoteBody};
use tally_domain::{Attempt, Digest, EcdsaEngine, NodeName, PartyIndex, SignerSet, UnixMillis};
use tally_mpc::{KeyShare, Pairings, Protocol, SessionContext};
use tally_policy::Bundle;
use tally_ports::store::{AttemptId, Write, WriteBatch};

/// The inputs of a session.
pub struct SignInputs {
    /// This node's own permit, with its limit reservations.
    pub reserved: ReservedPermit,
    /// This node's share.
    pub share: Arc<KeyShare>,
    /// This node's pairings, for the native ECDSA engine.
    pub pairings: Arc<Pairings>,
    /// This node's identity for the current start.
    pub boot: Arc<BootIdentity>,
    /// The bundle that permitted the request. Votes are verified against its roster, and it selects the ECDSA engine.
    pub bundle: Arc<Bundle>,
    /// The signer set S, with node names.
    pub members: Members,
    /// The signer set S, as party indices.
    pub signers: SignerSet,
    pub attempt: Attempt,
    /// The leader, which asks voters outside S when a limit applies.
    pub leader: NodeName,
}

/// This node's vote, and the write batch that must be durable before it is sent.
pub(crate) struct OwnVote {
    pub(crate) body: VoteBody,
    pub(crate) signed_vote: SignedMessage,
    pub(crate) batch: WriteBatch,
}

impl OwnVote {
    /// Binds the presignature whose hash is `nonce` to the request. If it was generated ahead of time (`from_pool`),
    /// the write batch marks it as spent.
    pub(crate) fn new(inputs: &SignInputs, nonce: Digest, session: Digest, from_pool: bool, now: UnixMillis) -> Self {
        let binding =
            SessionBinding { attempt: inputs.attempt, signers: inputs.members.names(), nonce_binding: nonce, session };
        let body = reservations::vote_body(&inputs.reserved, &binding);
        let (signed_vote, mut batch) = reservations::vote(&body, &inputs.boot, now);

        // The store checks these conditions in the transaction that writes the vote, so none can change in between. The
        // presignature must be unspent (invariant 6), the key must not be frozen (invariant 23), and the bundle
        // must still be active (invariant 25).
        batch.writes.extend(from_pool.then_some(Write::SpendPresignature(nonce)));
        let batch =
            while_bundle_active(unless_frozen(batch, &inputs.reserved.permit().subject().intent().key), body.bundle);

        Self { body, signed_vote, batch }
    }
}

/// Builds an attempt's failure. Set `must_abandon` if this member has voted but has not released its partial signature.
/// It then promises never to release one for this attempt.
pub(crate) fn failure(inputs: &SignInputs, error: &SessionError, must_abandon: bool, now: UnixMillis) -> Failure {
    let SignInputs { reserved, boot, members, attempt, .. } = inputs;
    let record = reserved.permit().subject().record();
    let intent = reserved.permit().subject().intent();

    let mut batch = failed_check_batch(error, &record.name, record.epoch, members, boot, now);
    if must_abandon {
        let abandonment =
            Abandonment { tenant: intent.tenant.clone(), request_id: intent.request_id, attempt: *attempt };
        batch = concat_batches(batch, abandon_batch(&abandonment, boot, now));
    }

    Failure::with_batch(batch, error, members, Some(intent.request_id), boot, now)
}

/// Returns the write batch that stores and logs a promise never to release a partial signature for this attempt.
pub fn abandon_batch(abandonment: &Abandonment, boot: &BootIdentity, now: UnixMillis) -> WriteBatch {
    let message = abandonment.sign(boot.key(), boot.cert());
    let write = Write::Abandon {
        attempt: AttemptId {
            tenant: abandonment.tenant.clone(),
            request: abandonment.request_id,
            attempt: abandonment.attempt,
        },
        message: message.encode_to_vec(),
    };
    WriteBatch { writes: vec![write], log_entries: vec![boot.log_entry(now, EventBody::Abandoned { message })] }
}

/// Digest of what this member believes the session is for: the session's context before anyone's randomness, and the
/// presignature if it was made ahead of time.
pub(crate) fn context_digest(inputs: &SignInputs, presignature: Option<Digest>) -> Digest {
    let context = context(inputs, BTreeMap::new()).id().digest();
    presignature
        .map_or(context, |binding| TaggedHash::new("tally/v1/about").field(&context.0).field(&binding.0).finish())
}

pub(super) fn context(inputs: &SignInputs, nonces: BTreeMap<PartyIndex, [u8; 32]>) -> SessionContext {
    let sign_request = inputs.reserved.permit().subject();
    let intent = sign_request.intent();
    let record = sign_request.record();
    SessionContext {
        protocol: Protocol::Sign,
        scheme: record.scheme,
        engine: inputs.bundle.ecdsa_engine(),
        cluster: record.cluster.clone(),
        key: record.name.clone(),
        epoch: record.epoch,
        threshold: record.threshold,
        parties: inputs.members.pairs(),
        tenant: intent.tenant.clone(),
        request: intent.request_id,
        attempt: inputs.attempt,
        digest: sign_request.digest_to_sign(),
        path: intent.path.clone(),
        bundle: decision_digest(inputs),
        nonces,
    }
}

/// Digest of the deciding bundle and rule, and of the limit reservations. Near a full hour, two honest clocks may
/// select different rules. This digest lets members detect that before they vote.
///
/// With the native ECDSA engine, it also covers the key record's transcript. Two honest signers whose shares come from
/// different sharings would otherwise fail each other's checks, and ban each other.
fn decision_digest(SignInputs { reserved, bundle, .. }: &SignInputs) -> Digest {
    let permit = reserved.permit();
    let record = reserved.permit().subject().record();
    let hash = TaggedHash::new("tally/v1/decision").field(&permit.bundle().0).field(permit.rule().as_bytes());
    let is_native = bundle.ecdsa_engine().for_scheme(record.scheme) == Some(EcdsaEngine::Native);
    match reserved.reservations().map(|reservations| reservations.to_bytes()) {
        reservations if is_native => hash.field(&reservations.unwrap_or_default()).field(&record.transcript.0).finish(),
        Some(reservations) => hash.field(&reservations).finish(),
        None => hash.finish(),
    }
}
