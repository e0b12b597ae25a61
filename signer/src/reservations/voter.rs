//! A voter's checks on the reservations in a proposal. They must match this node's own charges exactly and be issued at
//! the current time. This is step 1 of the [argument for limits](super). The store performs step 2: it detects
//! conflicts with other reservations, in the transaction that writes the vote.

use crate::boot::BootIdentity;
use crate::reservations::ballot::{SessionBinding, repeatable_vote, vote_body};
use crate::sign_permit::Permit;
use tally_domain::boot::SignedMessage;
use tally_domain::reservation::{BucketLedger, Claimant, ISSUED_AT_TOLERANCE_MS, ReservationConflict};
use tally_domain::time::format_duration;
use tally_domain::vote::VoteBody;
use tally_domain::{
    BucketId, BucketReservation, Charge, Interval, LimitId, NodeName, Reason, Refusal, Reservations, SignerSet,
    UnixMillis,
};
use tally_ports::store::WriteBatch;

/// Maximum number of reserved ranges that a voter reports to a leader. A busy limit bucket has more, but these are
/// enough to find free budget.
pub const REPORTED_RANGES_MAX: usize = 256;

/// A permit with reservations for exactly its charges, or with none if no limit applies. Only [`attach_reservations`]
/// creates it, and every vote is built from it. A charged request therefore cannot get a vote without reservations.
#[derive(Debug, Clone)]
#[must_use]
pub struct ReservedPermit {
    permit: Permit,
    reservations: Option<Reservations>,
}

impl ReservedPermit {
    pub fn permit(&self) -> &Permit {
        &self.permit
    }

    /// The limit reservations, or `None` if no limit applies.
    pub fn reservations(&self) -> Option<&Reservations> {
        self.reservations.as_ref()
    }

    /// The same reservations with another issue time, if that agrees with this node's clock.
    pub(crate) fn reissued(&self, issued_at: UnixMillis, now: UnixMillis) -> Result<Self, ReservationError> {
        let reservations = self.reservations.as_ref().map(|reservations| reservations.reissued(issued_at));
        attach_reservations(self.permit.clone(), reservations, now)
    }
}

/// Checks a leader's reservations and attaches them to this node's own permit.
///
/// # Errors
/// [`ReservationError`].
pub fn attach_reservations(
    permit: Permit,
    reservations: Option<Reservations>,
    now: UnixMillis,
) -> Result<ReservedPermit, ReservationError> {
    check(permit.charges(), reservations.as_ref(), now)?;
    Ok(ReservedPermit { permit, reservations })
}

/// The reason why this node does not vote for these reservations. The cause is always the leader or a clock.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ReservationError {
    /// A limit applies, but nothing is reserved in its bucket.
    #[error("limit {limit} applies but has no reservation")]
    Missing {
        /// The first such limit among this node's charges.
        limit: LimitId,
    },
    /// The reservation differs from this node's charge.
    #[error("the reservation on limit {limit} does not match this node's charge")]
    Mismatch {
        /// The first limit whose amount, maximum or window differs.
        limit: LimitId,
    },
    /// The reservations cover more buckets than this node charges.
    #[error("the reservations cover more limit buckets than this node charges")]
    ExtraBuckets,
    /// The issue time is too far from this node's clock.
    #[error("the timestamp of the limit reservations is {} away from this node's clock; check time synchronisation \
         on this node and on the leader, which set the timestamp", format_duration(*.skew_ms))]
    ClockSkew {
        /// The difference in either direction.
        skew_ms: u64,
    },
}

impl From<ReservationError> for Refusal {
    fn from(why: ReservationError) -> Self {
        let reason = match &why {
            ReservationError::ClockSkew { .. } => Reason::ClockSkew,
            ReservationError::Missing { .. } | ReservationError::Mismatch { .. } | ReservationError::ExtraBuckets => {
                Reason::ProtocolViolation
            }
        };
        Self::new(reason).with("round", "claims").with("detail", why.to_string())
    }
}

/// Checks reservations against this node's own charges and clock.
///
/// # Errors
/// [`ReservationError`].
pub fn check(charges: &[Charge], reservations: Option<&Reservations>, now: UnixMillis) -> Result<(), ReservationError> {
    // The leader chooses only where the ranges lie. Their total, the maximum and the window must be those that this
    // node has computed (invariant 20). A `BucketReservation` cannot have a range beyond its maximum.
    let buckets = reservations.map(Reservations::buckets).unwrap_or_default();
    for charge in charges {
        let limit = || charge.limit.clone();
        let reservation = reservations.and_then(|reservations| reservations.in_bucket(charge.bucket));
        let reservation = reservation.ok_or_else(|| ReservationError::Missing { limit: limit() })?;
        if !reservation.covers(charge) {
            return Err(ReservationError::Mismatch { limit: limit() });
        }
    }

    // Buckets are distinct, and so are charges. Every charge has been matched, so equal counts rule out an extra
    // bucket.
    if buckets.len() != charges.len() {
        return Err(ReservationError::ExtraBuckets);
    }

    // Conflicts are judged by issue time. A leader that could choose it freely could reserve the same ranges twice, a
    // horizon apart, and have both requests signed now.
    if let Some(reservations) = reservations {
        let skew_ms = reservations.issued_at().0.abs_diff(now.0);
        if skew_ms > ISSUED_AT_TOLERANCE_MS {
            return Err(ReservationError::ClockSkew { skew_ms });
        }
    }
    Ok(())
}

/// Checks a vote requested from a voter outside the signer set S. The vote must match this node's own admission and
/// charges. Such a voter enforces the limits and that a request ID names only one intent. It knows the session only
/// from the requested vote. The attempt and the one-time material bind only the members of S, which vote only once per
/// attempt and once per presignature.
///
/// A member of S never votes this way. The leader could request any attempt and any material, and so make it contradict
/// its own vote in the session. The resulting proof would accuse an honest node.
///
/// # Errors
/// `PROTOCOL_VIOLATION` if the leader requests a different vote or asks a member of S. `CLOCK_SKEW` if the leader's
/// time differs.
pub fn check_vote_request(
    permit: Permit,
    requested: VoteBody,
    me: &NodeName,
    now: UnixMillis,
) -> Result<NonSignerVote, Refusal> {
    let violation =
        |detail: &str| Refusal::new(Reason::ProtocolViolation).with("round", "claims").with("detail", detail);
    if requested.signers.contains(me) {
        return Err(violation("a signer may vote only inside the signing session"));
    }

    // Only the session's fields and the reservations come from the leader. This node computes the rest (invariant 1).
    let binding = SessionBinding {
        attempt: requested.attempt,
        signers: requested.signers.clone(),
        nonce_binding: requested.nonce_binding,
        session: requested.session,
    };
    let reserved = attach_reservations(permit, requested.reservations.clone(), now)?;
    if vote_body(&reserved, &binding) != requested {
        return Err(violation("the requested vote does not match this node's own decision"));
    }

    let record = reserved.permit().subject().record();
    let parties = requested.signers.iter().map(|s| record.party(s)).collect::<Option<Vec<_>>>();
    if parties.is_none_or(|parties| SignerSet::new(record.threshold, &parties).is_err()) {
        return Err(violation("the signer set is not valid for this key"));
    }
    if requested.reservations.is_none() {
        return Err(violation("the requested vote has no limit reservation"));
    }

    Ok(NonSignerVote { reserved, body: requested })
}

/// A vote that this node may cast without being one of the signers. Only [`check_vote_request`] creates it.
#[derive(Debug)]
#[must_use]
pub struct NonSignerVote {
    reserved: ReservedPermit,
    body: VoteBody,
}

impl NonSignerVote {
    pub fn permit(&self) -> &Permit {
        self.reserved.permit()
    }

    /// The content of the vote.
    pub fn body(&self) -> &VoteBody {
        &self.body
    }

    /// Signs the vote. Also returns the write batch that must be durable before the vote is sent. A repeated request
    /// gets the same vote.
    pub fn vote(&self, boot: &BootIdentity, now: UnixMillis) -> (SignedMessage, WriteBatch) {
        repeatable_vote(&self.body, boot, now)
    }
}

/// The ranges that conflict with a reservation at one voter, reported so that the leader can choose others.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BucketConflict {
    pub bucket: BucketId,
    /// Ranges reserved by other requests.
    pub taken: Vec<Interval>,
}

/// Looks for ranges that conflict with a reservation, before any work is done for it. The store checks again when it
/// writes the vote.
///
/// # Errors
/// `CLOCK_SKEW` or `VELOCITY_LIMIT` if no other range in the bucket would be accepted either.
pub fn find_conflict(
    claimant: &Claimant,
    reservation: &BucketReservation,
    at: UnixMillis,
    ledger: &BucketLedger,
) -> Result<Option<BucketConflict>, Refusal> {
    let (reason, why) = match ledger.evaluate(claimant, reservation, at) {
        Ok(_) => return Ok(None),
        Err(ReservationConflict::Overlap(_)) => {
            let taken = ledger.occupied_around(claimant, reservation, at).take(REPORTED_RANGES_MAX).collect();
            return Ok(Some(BucketConflict { bucket: reservation.bucket(), taken }));
        }
        Err(why @ ReservationConflict::Pruned) => (Reason::ClockSkew, why),
        Err(why @ (ReservationConflict::TooMany | ReservationConflict::LimitLowered)) => (Reason::VelocityLimit, why),
    };

    Err(Refusal::new(reason).with("round", "claims").with("detail", why.to_string()))
}
