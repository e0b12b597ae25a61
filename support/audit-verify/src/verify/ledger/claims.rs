//! Subjects that may have only one value in all logs.
//!
//! The value at the lowest position is taken as the true one. Every other value is reported once, at its own lowest
//! position. Values do not conflict if they belong to successive uses of a request ID.

use super::{Position, RequestKey};
use crate::verify::conclusion::{Conclusion, Stage};
use crate::verify::context::Context;
use crate::verify::finding::{BundleProblem, Problem};
use crate::verify::machines::MachineId;
use crate::verify::state::{Blob, Field, Raw, Table, Tag, codec, encode};
use crate::verify::walk::Tenure;
use tally_domain::{Attempt, Digest, Epoch, KeyName, NodeName, RequestId};

/// Something that has only one value.
#[derive(Clone)]
pub(in crate::verify) enum Subject {
    Vote { request: RequestKey, attempt: Attempt, voter: MachineId },
    Digest { request: RequestKey },
    Nonce { nonce: Digest },
    Partial { nonce: Digest, signer: MachineId },
    IsReleased { request: RequestKey, attempt: Attempt, signer: MachineId },
    NoncePoint { point: Digest, key: KeyName },
    Result { request: RequestKey },
    Key { key: KeyName },
    Epoch { key: KeyName, epoch: Epoch },
    Name { key: KeyName, voter: MachineId },
    BundleVote { previous: Digest, voter: NodeName },
    Successor { previous: Digest },
}
// The first field of each variant is the group in whose row the claim is stored.
codec!(enum Subject {
    0 Vote { request, attempt, voter },
    1 Digest { request },
    2 Nonce { nonce },
    3 Partial { nonce, signer },
    4 IsReleased { request, attempt, signer },
    5 NoncePoint { point, key },
    6 Result { request },
    7 Key { key },
    8 Epoch { key, epoch },
    9 Name { key, voter },
    10 BundleVote { previous, voter },
    11 Successor { previous },
});

/// A value of a subject.
pub(super) struct Claim {
    pub(super) value: Blob,
    /// The request that the value belongs to, if the subject does not name one.
    pub(super) request: Option<RequestId>,
    pub(super) position: Position,
    pub(super) tenure: Tenure,
}
codec!(struct Claim { value, request, position, tenure });

/// The claim at the lowest position.
const FIRST: Field<Raw, Raw, Claim> = Field::new(Tag::Claim);

/// The first claim of each value that has met another value at a lower position.
const CONFLICTS: Table<(Subject, Blob), Claim> = Table::new(Tag::Conflicts);

impl Subject {
    /// Splits the encoded subject into its group and the rest.
    fn place(&self) -> (Raw, Raw) {
        let group = match self {
            Self::Vote { request, .. }
            | Self::Digest { request }
            | Self::IsReleased { request, .. }
            | Self::Result { request } => encode(request),
            Self::Nonce { nonce } | Self::Partial { nonce, .. } => encode(nonce),
            Self::NoncePoint { point, .. } => encode(point),
            Self::Key { key } | Self::Epoch { key, .. } | Self::Name { key, .. } => encode(key),
            Self::BundleVote { previous, .. } | Self::Successor { previous } => encode(previous),
        };
        let mut rest = encode(self);
        rest.drain(1..=group.len());
        (Raw(group), Raw(rest))
    }
}

pub(super) fn add(cx: &Context<'_>, subject: Subject, value: Blob, position: Position, request: Option<RequestId>) {
    insert(cx, subject, Claim { value, request, position, tenure: Tenure::default() });
}

pub(super) fn insert(cx: &Context<'_>, subject: Subject, new: Claim) {
    let (group, name) = subject.place();
    let Some(first) = FIRST.get(&cx.db, &group, &name) else { return FIRST.set(&cx.db, &group, &name, &new) };
    let is_conflict = first.value.0 != new.value.0;
    let later = if cx.compare(new.position, first.position).is_lt() {
        FIRST.set(&cx.db, &group, &name, &new);
        first
    } else {
        new
    };
    if is_conflict {
        let key = (subject, later.value.clone());
        if CONFLICTS.get(&cx.db, &key).is_none_or(|known| cx.compare(later.position, known.position).is_lt()) {
            CONFLICTS.set(&cx.db, &key, &later);
        }
    }
}

/// Whether any log has a value for the subject that holds for ever.
pub(super) fn exists(cx: &Context<'_>, subject: &Subject) -> bool {
    let (group, name) = subject.place();
    FIRST.get(&cx.db, &group, &name).is_some_and(|first| all(cx, subject, first).any(|claim| claim.tenure.is_endless()))
}

/// A subject's first claim, followed by those of its other values.
fn all(cx: &Context<'_>, subject: &Subject, first: Claim) -> impl Iterator<Item = Claim> {
    std::iter::once(first).chain(CONFLICTS.scan(&cx.db, subject.clone()).map(|(_, claim)| claim))
}

pub(in crate::verify) fn report_conflicts(out: &mut Conclusion<'_, '_>) {
    let cx = out.cx;
    for ((subject, _), claim) in CONFLICTS.scan(&cx.db, ()) {
        let (group, name) = subject.place();
        let stage = match subject {
            Subject::BundleVote { .. } | Subject::Successor { .. } => Stage::Bundles,
            _ => Stage::Claims,
        };
        let is_rival = |other: &Claim| {
            cx.compare(other.position, claim.position).is_le()
                && other.value.0 != claim.value.0
                && other.tenure.overlaps(claim.tenure)
        };
        if let Some(first) = cx.db.require(FIRST.get(&cx.db, &group, &name))
            && first.value.0 != claim.value.0
            && let Some(rival) = all(cx, &subject, first).find(is_rival)
            && let Some(problem) = cx.db.require(problem(cx, subject.clone(), &claim, &rival))
        {
            out.find_at(stage, claim.position, problem);
        }
    }
}

fn problem(cx: &Context<'_>, subject: Subject, claim: &Claim, first: &Claim) -> Option<Problem> {
    let other = cx.node(first.position.log)?;
    Some(match subject {
        Subject::Vote { request: (_, request), attempt, voter } => {
            Problem::TwoVotes { voter: cx.node(voter)?, request, attempt }
        }
        Subject::Digest { request: (_, request) } => Problem::TwoDigests { request, other },
        Subject::Nonce { .. } => Problem::NonceReused { request: claim.request?, other: first.request? },
        Subject::Partial { .. } => Problem::TwoPartials { request: claim.request? },
        Subject::IsReleased { request: (_, request), attempt, signer } => {
            Problem::ReleasedAndAbandoned { node: cx.node(signer)?, request, attempt }
        }
        Subject::NoncePoint { key, .. } => Problem::SameNonce { key, request: claim.request?, other: first.request? },
        Subject::Result { request: (_, request) } => Problem::TwoSignatures { request, other },
        Subject::Key { key } | Subject::Epoch { key, .. } => Problem::TwoKeys { key, other },
        Subject::Name { key, voter } => Problem::NameAssignedTwice { voter: cx.node(voter)?, key },
        Subject::BundleVote { previous, voter } => BundleProblem::TwoVotes { voter, previous }.into(),
        Subject::Successor { previous } => BundleProblem::TwoActive { previous, other }.into(),
    })
}
