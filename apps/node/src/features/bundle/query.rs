//! The questions and answers that nodes exchange about a proposed bundle, and their form in `TellBundle`.

use crate::net::wire;
use std::collections::{BTreeMap, BTreeSet};
use tally_domain::activation::rounds::{NO_ROUND, VoteKind};
use tally_domain::boot::SignedMessage;
use tally_domain::reason::Cause;
use tally_domain::{NodeName, Quorum, Reason, Refusal};
use tally_proto::v1;

/// Separates the nodes in an error's `waits_for` text.
pub const NODE_SEPARATOR: &str = " | ";

/// Maximum length of the text for one missing vote, so that two dozen nodes fit into 8 KiB of metadata.
const DETAIL_MAX_CHARS: usize = 160;

/// What a node is asked to do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// Say whether it would be ready. This commits it to nothing.
    Poll,
    /// Sign that it is ready in the round with this number.
    Ready(u64),
    /// Vote in the round with this number.
    Vote(u64),
    /// Answer the poll of a node that has been asked to vote without a round.
    Confirm,
    /// Cast a permanent vote without a round, as nodes of 0.3.0 do.
    VoteWithoutRound,
}

#[derive(Debug, Clone)]
pub struct Query {
    pub step: Step,
    pub kind: VoteKind,
    /// Nodes to exclude from the quorum, in addition to those that the bundle replaces or removes.
    pub excluded: BTreeSet<NodeName>,
    /// The unverified statements of a quorum that was ready for the bundle, if any.
    pub proof: Vec<SignedMessage>,
}

impl Query {
    pub fn poll(kind: VoteKind) -> Self {
        Self { step: Step::Poll, kind, excluded: BTreeSet::new(), proof: Vec::new() }
    }

    pub fn with_step(&self, step: Step) -> Self {
        Self { step, ..self.clone() }
    }

    pub fn to_proto(&self) -> v1::TellBundleRequest {
        let mut request = v1::TellBundleRequest {
            without: self.excluded.iter().map(ToString::to_string).collect(),
            proof: self.proof.iter().map(wire::signed_message_to_proto).collect(),
            repeatable: self.kind == VoteKind::Repeatable,
            ..Default::default()
        };
        match self.step {
            Step::Poll => {}
            Step::Ready(number) => request.ready_round = number,
            Step::Vote(number) => request.vote_round = number,
            Step::Confirm => request.confirming = true,
            Step::VoteWithoutRound => request.enough_willing = true,
        }
        request
    }

    pub fn from_proto(request: &v1::TellBundleRequest) -> Option<Self> {
        let step = match (request.ready_round, request.vote_round) {
            (NO_ROUND, NO_ROUND) if request.enough_willing => Step::VoteWithoutRound,
            (NO_ROUND, NO_ROUND) if request.confirming => Step::Confirm,
            (NO_ROUND, NO_ROUND) => Step::Poll,
            (number, NO_ROUND) => Step::Ready(number),
            (NO_ROUND, number) => Step::Vote(number),
            _ => return None,
        };
        Some(Self {
            step,
            kind: if request.repeatable { VoteKind::Repeatable } else { VoteKind::Permanent },
            excluded: request.without.iter().map(|name| NodeName::parse(name).ok()).collect::<Option<_>>()?,
            proof: request.proof.iter().cloned().map(wire::signed_message_from_proto).collect(),
        })
    }
}

/// The answer of a node that has stored the bundle.
pub struct Answer {
    /// What it has signed, `None` if it is only willing, or the reason why it is not.
    pub outcome: Result<Option<SignedMessage>, Refusal>,
    pub next_round: u64,
    /// Whether it has cast a permanent vote for this bundle or a rival.
    pub has_permanent_vote: bool,
}

impl Answer {
    pub fn into_proto(self) -> v1::TellBundleResponse {
        let Self { outcome, next_round, has_permanent_vote } = self;
        let mut response =
            v1::TellBundleResponse { next_round, has_permanent_vote, willing: outcome.is_ok(), ..Default::default() };
        match outcome {
            Ok(signed) => response.vote = signed.as_ref().map(wire::signed_message_to_proto),
            Err(mut refusal) => {
                response.reason = refusal.reason.as_str().into();
                response.detail = refusal.metadata.remove("detail").unwrap_or_default();
            }
        }
        response
    }

    pub fn from_proto(response: v1::TellBundleResponse) -> Self {
        let v1::TellBundleResponse { vote, willing, reason, detail, next_round, has_permanent_vote } = response;
        // Nodes of version 0.1 give no reason.
        let refusal = Refusal::new(Reason::parse(&reason).unwrap_or(Reason::BundleWaits));
        // Nodes of 0.3.0 know no rounds, and show their vote only by the outcome.
        let shows_vote = next_round == NO_ROUND && (vote.is_some() || refusal.reason == Reason::Contention);
        let outcome = if vote.is_some() || willing {
            Ok(vote.map(wire::signed_message_from_proto))
        } else {
            Err(if detail.is_empty() { refusal } else { refusal.with("detail", detail) })
        };
        Self { outcome, next_round, has_permanent_vote: has_permanent_vote || shows_vote }
    }
}

/// The result of asking one node.
pub enum Reply {
    Answered(Answer),
    /// It has refused the call or the bundle, or is still loading the bundle.
    Refused(Refusal),
    /// It has not answered this call in time, but has answered another recently.
    Slow,
    /// It has not answered any call for some time.
    Silent,
    /// It calls this node, but cannot be called.
    OneWay,
}

pub type Replies = BTreeMap<NodeName, Reply>;

impl Reply {
    pub fn answer(&self) -> Option<&Answer> {
        if let Self::Answered(answer) = self { Some(answer) } else { None }
    }

    pub fn agrees(&self) -> bool {
        self.answer().is_some_and(|answer| answer.outcome.is_ok())
    }

    pub fn refusal(&self) -> Option<&Refusal> {
        match self {
            Self::Answered(answer) => answer.outcome.as_ref().err(),
            Self::Refused(refusal) => Some(refusal),
            Self::Slow | Self::Silent | Self::OneWay => None,
        }
    }

    pub fn has_reason(&self, reason: Reason) -> bool {
        self.refusal().is_some_and(|refusal| refusal.reason == reason)
    }

    /// Says why the node does not agree. Clients offer to declare a node gone only if it "does not answer".
    fn obstacle(&self) -> String {
        match (self, self.refusal()) {
            (_, Some(refusal)) => {
                let detail = refusal.metadata.get("detail").map(|detail| format!(", {detail}")).unwrap_or_default();
                // Sanitise the peer's text, because it is shown in an admin's terminal.
                let sanitised = detail.chars().filter(|c| matches!(c, ' '..='z')).take(DETAIL_MAX_CHARS);
                format!("{}{}", refusal.reason.as_str(), sanitised.collect::<String>())
            }
            (Self::Silent, None) => "does not answer".into(),
            (Self::OneWay, None) => "cannot be called from here, so it must collect the votes itself".into(),
            (_, None) => "is slow, or has only just stopped".into(),
        }
    }
}

/// Checks that a quorum has agreed.
///
/// # Errors
/// `PARTICIPANTS`, with the nodes that it `waits_for`.
pub fn check_quorum(quorum: &Quorum, replies: &Replies) -> Result<(), Refusal> {
    let of_voters = replies.iter().filter(|(node, _)| quorum.voters().contains(*node));
    let (agreeing, missing): (Vec<_>, Vec<_>) = of_voters.partition(|(_, reply)| reply.agrees());
    let needed = quorum.votes();
    let available = agreeing.len();
    if available >= needed {
        return Ok(());
    }
    let missing: Vec<_> = missing.iter().map(|(node, reply)| format!("{node}: {}", reply.obstacle())).collect();
    let refusal = Refusal::new(Reason::Participants).with_cause(Cause::TooFew { needed, available });
    Err(refusal.with("waits_for", missing.join(NODE_SEPARATOR)))
}
