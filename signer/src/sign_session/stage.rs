//! The stages of a signing session, and the messages that it keeps for later ones.

use super::hello::Hellos;
use crate::release::UnreleasedPartial;
use crate::reservations::Ballot;
use crate::result::SignResult;
use crate::session::{PersistId, RELEASED_STAGE};
use crate::wire::Message;
use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use tally_domain::boot::SignedMessage;
use tally_domain::vote::{QuorumCertificate, VoteBody};
use tally_domain::{Digest, PartyIndex};
use tally_mpc::{BatchCombiner, BatchOffline, Presignatures, SessionId};

/// Maximum number of early messages buffered per member. A member can be ahead by one protocol round and a vote, and
/// the leader also by the issue time and the votes that it forwards.
const EARLY_MAX: usize = 4;

/// The session's current stage. Each stage holds only what it needs, and the one-time material moves between stages by
/// value.
pub(super) enum Stage {
    Hello(Hellos),
    Offline { session: SessionId, echo: Digest, machine: BatchOffline },
    AwaitingIssueTime(ReadyToVote),
    PersistingVote { id: PersistId, body: VoteBody, signed_vote: SignedMessage, presignatures: Presignatures },
    Voting { ballot: Ballot, presignatures: Presignatures },
    PersistingRelease { id: PersistId, unreleased: UnreleasedPartial },
    Combining { combiner: BatchCombiner, received: BTreeSet<PartyIndex>, certificate: QuorumCertificate },
    PersistingResult { id: PersistId, result: SignResult },
    Ended,
}

/// The presignatures of a session, before a vote binds them.
pub(super) struct ReadyToVote {
    pub(super) presignatures: Presignatures,
    pub(super) session: Digest,
    pub(super) from_pool: bool,
}

impl Stage {
    pub(super) fn name(&self) -> &'static str {
        match self {
            Self::Hello(_) => "hello",
            Self::Offline { .. } => "offline",
            Self::AwaitingIssueTime(_) | Self::PersistingVote { .. } | Self::Voting { .. } => "vote",
            Self::PersistingRelease { .. } | Self::Combining { .. } => RELEASED_STAGE,
            Self::PersistingResult { .. } => "record",
            Self::Ended => "ended",
        }
    }

    /// Which kind of message this stage takes, if any: kinds are numbered in the order of the stages.
    pub(super) fn expected_message_kind(&self) -> Option<u8> {
        match self {
            Self::Hello(_) => Some(0),
            Self::Offline { .. } => Some(1),
            Self::AwaitingIssueTime(_) => Some(2),
            Self::Voting { .. } => Some(3),
            Self::Combining { .. } => Some(4),
            Self::PersistingVote { .. }
            | Self::PersistingRelease { .. }
            | Self::PersistingResult { .. }
            | Self::Ended => None,
        }
    }

    /// Whether a message is for an earlier stage, this one, or a later one.
    pub(super) fn compare_message_stage(&self, message: &Message) -> Ordering {
        // The pair is the next kind of message and whether the stage accepts it yet. During a commit it does not, so
        // such a message is buffered.
        let position: (u8, bool) = match self {
            Self::Hello(_) => (0, true),
            Self::Offline { .. } => (1, true),
            Self::AwaitingIssueTime(_) => (2, true),
            Self::PersistingVote { .. } => (3, false),
            Self::Voting { .. } => (3, true),
            Self::PersistingRelease { .. } => (4, false),
            Self::Combining { .. } => (4, true),
            Self::PersistingResult { .. } | Self::Ended => (5, false),
        };
        match stage_index(message).cmp(&position.0) {
            Ordering::Equal if !position.1 => Ordering::Greater,
            other => other,
        }
    }
}

fn stage_index(message: &Message) -> u8 {
    match message {
        Message::Hello { .. }
        | Message::EcdsaHello { .. }
        | Message::Commitments { .. }
        | Message::EcdsaCommitments { .. }
        | Message::Stocked => 0,
        Message::Protocol { .. } => 1,
        Message::IssuedAt(_) => 2,
        Message::Statement(_) | Message::Votes(_) => 3,
        Message::Partial(_) | Message::Abort(_) => 4,
    }
}

/// Messages that came before their stage, bounded for each member.
#[derive(Default)]
pub(super) struct EarlyMessages(BTreeMap<PartyIndex, VecDeque<Message>>);

impl EarlyMessages {
    pub(super) fn push(&mut self, from: PartyIndex, message: Message) -> Result<(), String> {
        let queue = self.0.entry(from).or_default();
        if queue.len() >= EARLY_MAX {
            return Err("too many messages for later stages".into());
        }
        queue.push_back(message);
        Ok(())
    }

    /// The next kept message of the kind that the stage takes.
    pub(super) fn next_for(&mut self, expected: Option<u8>) -> Option<(PartyIndex, Message)> {
        let expected = expected?;
        self.0.iter_mut().find_map(|(party, queue)| {
            let position = queue.iter().position(|m| stage_index(m) == expected)?;
            queue.remove(position).map(|m| (*party, m))
        })
    }
}
