//! A voter's checks on the reservations in a proposal. They must match this node's own charges exactly and be issued at
//! the current time. The store detects conflicts with other reservations, in the transaction that writes the vote.

use crate::admit::Permit;
use crate::boot::BootIdentity;
use crate::claims::ballot::{Binding, vote_body, write};
use tally_audit::event::What;
use tally_domain::boot::Statement;
use tally_domain::claim::{Claimant, Excluded, ISSUED_AT_TOLERANCE_MS, LineMemory};
use tally_domain::ports::store::Step;
use tally_domain::time::span_words;
use tally_domain::vote::VoteBody;
use tally_domain::{
    Charge, Claims, Interval, LimitId, LineClaim, LineId, NodeName, Reason, Refusal, SignerSet, UnixMillis,
};

/// Maximum number of reserved ranges that a voter reports to a leader. A busy limit bucket has more, but these are
/// enough to find free budget.
pub const TAKEN_MAX: usize = 256;

/// A permit with reservations for exactly its charges, or with none if no limit applies. Only [`claim`] creates it, and
/// every vote is built from it. A charged request therefore cannot get a vote without reservations.
#[derive(Debug, Clone)]
#[must_use]
pub struct Claimed {
    permit: Permit,
    claims: Option<Claims>,
}

impl Claimed {
    /// The permit.
    pub fn permit(&self) -> &Permit {
        &self.permit
    }

    /// The limit reservations.
    pub fn claims(&self) -> Option<&Claims> {
        self.claims.as_ref()
    }
}

/// Checks a leader's reservations and attaches them to this node's own permit.
///
/// # Errors
/// [`NotAccepted`].
pub fn claim(permit: Permit, claims: Option<Claims>, now: UnixMillis) -> Result<Claimed, NotAccepted> {
    check(permit.charges(), claims.as_ref(), now)?;
    Ok(Claimed { permit, claims })
}

/// The reason why this node does not vote for these reservations. The cause is always the leader or a clock.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NotAccepted {
    /// A limit applies, but nothing is reserved in its bucket.
    #[error("limit {limit} applies but has no reservation")]
    Missing {
        /// The limit.
        limit: LimitId,
    },
    /// The reservation differs from this node's charge.
    #[error("the reservation on limit {limit} does not match this node's charge")]
    Differs {
        /// The limit.
        limit: LimitId,
    },
    /// The reservations cover more buckets than this node charges.
    #[error("the reservations cover more limit buckets than this node charges")]
    TooMuch,
    /// The issue time is too far from this node's clock.
    #[error("the timestamp of the limit reservations is {} away from this node's clock", span_words(*.apart_ms))]
    Clock {
        /// The time difference.
        apart_ms: u64,
    },
}

impl From<NotAccepted> for Refusal {
    fn from(why: NotAccepted) -> Self {
        let reason = match &why {
            NotAccepted::Clock { .. } => Reason::ClockSkew,
            NotAccepted::Missing { .. } | NotAccepted::Differs { .. } | NotAccepted::TooMuch => {
                Reason::ProtocolViolation
            }
        };
        Self::new(reason).with("round", "claims").with("detail", why.to_string())
    }
}

/// Checks reservations against this node's own charges and clock.
///
/// # Errors
/// [`NotAccepted`].
pub fn check(charges: &[Charge], claims: Option<&Claims>, now: UnixMillis) -> Result<(), NotAccepted> {
    let lines = claims.map(Claims::lines).unwrap_or_default();
    for charge in charges {
        let limit = || charge.limit.clone();
        let claim = lines.iter().find(|l| l.line() == charge.line);
        let claim = claim.ok_or_else(|| NotAccepted::Missing { limit: limit() })?;
        if !claim.covers(charge) {
            return Err(NotAccepted::Differs { limit: limit() });
        }
    }
    // Buckets are distinct, and so are charges. Every charge has been matched, so equal counts rule out an extra
    // bucket.
    if lines.len() != charges.len() {
        return Err(NotAccepted::TooMuch);
    }
    if let Some(claims) = claims {
        let apart_ms = claims.issued_at().0.abs_diff(now.0);
        if apart_ms > ISSUED_AT_TOLERANCE_MS {
            return Err(NotAccepted::Clock { apart_ms });
        }
    }
    Ok(())
}

/// Checks a vote requested from a voter outside the signer set S. The vote must match this node's own admission and
/// charges. Such a voter enforces the limits and that a request ID names only one intent. It knows the session only
/// from the requested vote. The attempt and the one-time material bind only the members of S, which vote once for each.
///
/// A member of S never votes this way. The leader could request any attempt and any material, and so make it contradict
/// its own vote in the session. The resulting proof would accuse an honest node.
///
/// # Errors
/// `PROTOCOL_VIOLATION` if the leader requests a different vote or asks a member of S. `CLOCK_SKEW` if the leader's
/// time differs.
pub fn concur(permit: Permit, asked: VoteBody, me: &NodeName, now: UnixMillis) -> Result<Concurring, Refusal> {
    let violation = |what: &str| Refusal::new(Reason::ProtocolViolation).with("round", "claims").with("detail", what);
    if asked.signers.contains(me) {
        return Err(violation("a signer may vote only inside the signing session"));
    }
    let binding = Binding {
        attempt: asked.attempt,
        signers: asked.signers.clone(),
        nonce: asked.nonce_binding,
        session: asked.session,
    };
    let claimed = claim(permit, asked.claims.clone(), now)?;
    if vote_body(&claimed, &binding) != asked {
        return Err(violation("the requested vote does not match this node's own decision"));
    }
    let record = claimed.permit().subject().record();
    let parties = asked.signers.iter().map(|s| record.party(s)).collect::<Option<Vec<_>>>();
    if parties.is_none_or(|parties| SignerSet::new(record.threshold, &parties).is_err()) {
        return Err(violation("the signer set is not valid for this key"));
    }
    if asked.claims.is_none() {
        return Err(violation("the requested vote has no limit reservation"));
    }
    Ok(Concurring { claimed, body: asked })
}

/// A vote that this node may cast without being one of the signers. Only [`concur`] creates it.
#[derive(Debug)]
#[must_use]
pub struct Concurring {
    claimed: Claimed,
    body: VoteBody,
}

impl Concurring {
    /// The permit.
    pub fn permit(&self) -> &Permit {
        self.claimed.permit()
    }

    /// The content of the vote.
    pub fn body(&self) -> &VoteBody {
        &self.body
    }

    /// Signs the vote. Also returns the write batch that must be durable before the vote is sent. A repeated request
    /// gets the same vote.
    pub fn vote(&self, boot: &BootIdentity, now: UnixMillis) -> (Statement, Step) {
        let statement = self.body.sign(boot.key(), boot.cert());
        let leaf = boot.leaf(now, What::Voted { vote: statement.clone() });
        (statement, Step { writes: write(&self.body).into_iter().collect(), leaves: vec![leaf] })
    }
}

/// The ranges that conflict with a reservation at one voter, reported so that the leader can choose others.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClaimConflict {
    /// The limit bucket.
    pub line: LineId,
    /// Ranges reserved by other requests.
    pub taken: Vec<Interval>,
}

/// Looks for ranges that conflict with a reservation, before any work is done for it. The store checks again when it
/// writes the vote.
///
/// # Errors
/// `CLOCK_SKEW` or `VELOCITY_LIMIT` if no other range in the bucket would be accepted either.
pub fn find_conflict(
    by: &Claimant,
    claim: &LineClaim,
    at: UnixMillis,
    memory: &LineMemory,
) -> Result<Option<ClaimConflict>, Refusal> {
    let (reason, why) = match memory.consider(by, claim, at) {
        Ok(_) => return Ok(None),
        Err(Excluded::Taken(_)) => {
            let taken = memory.around(by, claim, at).take(TAKEN_MAX).collect();
            return Ok(Some(ClaimConflict { line: claim.line(), taken }));
        }
        Err(why @ Excluded::Forgotten) => (Reason::ClockSkew, why),
        Err(why @ (Excluded::TooMany | Excluded::Lowered)) => (Reason::VelocityLimit, why),
    };
    Err(Refusal::new(reason).with("round", "claims").with("detail", why.to_string()))
}
