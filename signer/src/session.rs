//! Common parts of the signing and the key generation session: the actions that they ask for, and the ways in which
//! they fail.

mod end;

pub use end::{FailedSession, SessionExit, end};

use std::collections::BTreeMap;
use tally_audit::event::EventBody;
use tally_domain::dsse::Envelope;
use tally_domain::key::KeyRecord;
use tally_domain::{Digest, Epoch, KeyName, NodeName, PartyIndex, Reason, Refusal, RequestId, SecretBytes, UnixMillis};
use tally_mpc::Fault;
use tally_ports::hsm::SealingKeyId;
use tally_ports::store::{BanRow, Write, WriteBatch};

use crate::boot::BootIdentity;
use crate::wire::Message;

/// Abort reason of a leader whose session does not take place.
const DISMISSED: &str = "DISMISSED";

/// The stage that waits for the votes of nodes outside the signer set S.
pub(crate) const QUORUM: &str = "quorum";

/// The stage that follows the release of this node's partial signature.
pub const RELEASED_STAGE: &str = "combine";

/// Identifies a write batch that the session is waiting for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct PersistId(pub u32);

/// An action that a session asks of its driver, the code in the node or simulator that performs I/O for it.
#[derive(Debug)]
pub enum Action<R> {
    /// Send to a member over the authenticated channel.
    Send { to: NodeName, bytes: Vec<u8> },
    /// Commit the write batch, then confirm it with this ID. Nothing that depends on it is sent before then.
    Persist { id: PersistId, batch: WriteBatch },
    /// Ask voters outside S for their votes, and report their answers. Only the leader does this, and only if a limit
    /// applies.
    RequestVotes {
        voters: Vec<NodeName>,
        /// The client's intent, for each of them to admit.
        envelope: Box<Envelope>,
        /// The approvals of the intent.
        approvals: Vec<Envelope>,
        /// [`tally_domain::vote::VoteBody::to_bytes`].
        body: Vec<u8>,
    },
    /// Encrypt a share under a new key in this node's HSM, then report back.
    Seal(Box<SealRequest>),
    /// The session has its result, and it is durable.
    Done(R),
}

/// How a session ended without a result.
#[derive(Debug)]
pub struct Failure {
    /// Bans, the abandonment and the audit log entry for the failure. They are durable before anything observable
    /// leaves the node. The only exception is the report of a full disk when the batch has just the log entry.
    pub batch: WriteBatch,
    /// The error for the caller.
    pub refusal: Refusal,
    /// The nodes at fault, as far as the protocol can tell.
    pub culprits: Vec<NodeName>,
    /// Members that did not answer in time, or said that they cannot go on. They are not to blame, as far as anyone can
    /// tell.
    pub missing: Vec<NodeName>,
}

impl Failure {
    /// Builds the failure of a session that generates shares. It writes only an audit log entry.
    pub(crate) fn without_ban(
        error: &SessionError,
        members: &Members,
        request: RequestId,
        boot: &BootIdentity,
        now: UnixMillis,
    ) -> Self {
        Self::with_batch(WriteBatch::default(), error, members, Some(request), boot, now)
    }

    /// Builds the failure of a session that must commit `batch`, and adds the failure's audit log entry to it.
    pub(crate) fn with_batch(
        mut batch: WriteBatch,
        error: &SessionError,
        members: &Members,
        request_id: Option<RequestId>,
        boot: &BootIdentity,
        now: UnixMillis,
    ) -> Self {
        let name = |party| members.name(party);
        let refusal = error.refusal(name);
        let culprits = error.culprits(name);
        let missing = error.missing();
        let what = refusal.reason.as_str().into();
        let culprit = culprits.first().cloned();
        batch.log_entries.push(
            boot.log_entry(
                now,
                EventBody::SessionFailed { request_id, reason: what, culprit, missing: missing.clone() },
            ),
        );
        Self { batch, refusal, culprits, missing }
    }

    /// The ban in the write batch, if any. It takes effect in memory immediately, before it is on disk.
    pub fn ban(&self) -> Option<BanRow> {
        self.batch.writes.iter().find_map(|write| match write {
            Write::Ban { key, epoch, peer, check: what } => {
                Some(BanRow { key: key.clone(), epoch: *epoch, peer: peer.clone(), check: what.clone() })
            }
            _ => None,
        })
    }

    /// The nodes to exclude from the next attempt.
    pub fn excluded(&self) -> Vec<NodeName> {
        self.culprits.iter().chain(&self.missing).cloned().collect()
    }
}

/// An error that ends a session early.
#[derive(Debug)]
pub enum SessionError {
    /// The threshold protocol found a fault.
    Fault(Fault),
    /// A member sent an invalid message.
    Violation {
        from: NodeName,
        stage: &'static str,
        what: String,
    },
    /// Members disagree on the session; no culprit can be named.
    Mismatch {
        stage: &'static str,
    },
    /// Members did not answer within the stage's time.
    Silent {
        /// The members that timed out.
        missing: Vec<NodeName>,
        stage: &'static str,
    },
    PeerAborted {
        from: NodeName,
        reason: String,
    },
    /// A failure of this node's own store, HSM or clock.
    Own(Refusal),
    /// A member has been banned for this key meanwhile, in another session.
    Banned {
        /// The banned member.
        peer: NodeName,
    },
    /// This node's own code crashed outside the protocol's checks, so no peer is at fault.
    Crashed {
        stage: &'static str,
    },
}

impl SessionError {
    /// The leader's message to members that agreed to a session that then does not take place.
    pub fn dismissal() -> Vec<u8> {
        Message::Abort(DISMISSED.into()).encode()
    }

    /// Builds the error for a member's abort, truncating the error code that it sent.
    pub(crate) fn aborted(from: &NodeName, reason: &str) -> Self {
        Self::PeerAborted { from: from.clone(), reason: reason.chars().take(32).collect() }
    }

    /// The error code and metadata for the caller.
    pub fn refusal(&self, name: impl Fn(PartyIndex) -> Option<NodeName>) -> Refusal {
        match self {
            Self::Fault(fault) => fault_refusal(fault, name),
            Self::Violation { from, stage, what } => Refusal::new(Reason::ProtocolViolation)
                .with("node", from.as_str())
                .with("round", *stage)
                .with("detail", what),
            Self::Mismatch { stage } => Refusal::new(Reason::SessionAborted)
                .with("round", *stage)
                .with("detail", "the nodes in the session saw different messages; retry the request"),
            Self::Silent { missing, stage } => {
                let names: Vec<_> = missing.iter().map(NodeName::as_str).collect();
                let reason = if *stage == QUORUM { Reason::Voters } else { Reason::Signers };
                Refusal::new(reason).with("node", names.join(",")).with("round", *stage)
            }
            Self::PeerAborted { from, reason } => {
                // The caller's error must not depend on whether a member or the leader first notices unreachable voters
                // or a full disk.
                let forwarded = Reason::parse(reason).filter(|r| matches!(r, Reason::Voters | Reason::Storage));
                let local_reason = forwarded.unwrap_or(Reason::SessionAborted);
                Refusal::new(local_reason).with("node", from.as_str()).with("detail", reason)
            }
            Self::Own(refusal) => refusal.clone(),
            Self::Banned { peer } => Refusal::new(Reason::PeerBanned).with("node", peer.as_str()),
            Self::Crashed { stage } => Refusal::new(Reason::Bug).with("round", *stage),
        }
    }

    pub fn culprits(&self, name: impl Fn(PartyIndex) -> Option<NodeName>) -> Vec<NodeName> {
        match self {
            Self::Fault(fault) => fault.culprit().and_then(name).into_iter().collect(),
            Self::Violation { from, .. } => vec![from.clone()],
            // Honest members send only known error codes.
            Self::PeerAborted { from, reason } if Reason::parse(reason).is_none() && reason != DISMISSED => {
                vec![from.clone()]
            }
            Self::Banned { peer } => vec![peer.clone()],
            // A member that aborts because of a third one is not at fault. Nor is a silent one, because the network may
            // have lost its answer.
            Self::PeerAborted { .. }
            | Self::Silent { .. }
            | Self::Mismatch { .. }
            | Self::Own(_)
            | Self::Crashed { .. } => Vec::new(),
        }
    }

    /// Members that did not answer, or said that they cannot go on.
    pub fn missing(&self) -> Vec<NodeName> {
        match self {
            Self::PeerAborted { from, reason } if is_node_failure(reason) => vec![from.clone()],
            Self::Silent { missing, .. } => missing.clone(),
            Self::PeerAborted { .. }
            | Self::Fault(_)
            | Self::Violation { .. }
            | Self::Mismatch { .. }
            | Self::Own(_)
            | Self::Banned { .. }
            | Self::Crashed { .. } => Vec::new(),
        }
    }
}

/// Whether this abort reason means that the member itself cannot go on.
fn is_node_failure(reason: &str) -> bool {
    let node_failures = [
        Reason::Hsm,
        Reason::Storage,
        Reason::BackupFailed,
        Reason::Overloaded,
        Reason::Tampered,
        Reason::Deadline,
        Reason::Bug,
    ];
    Reason::parse(reason).is_some_and(|reason| node_failures.contains(&reason))
}

fn fault_refusal(fault: &Fault, name: impl Fn(PartyIndex) -> Option<NodeName>) -> Refusal {
    let culprit = fault.culprit().and_then(name).map(|n| n.as_str().to_owned());
    let reason = if fault.party_to_ban().is_some() {
        Reason::PeerBanned
    } else if culprit.is_some() {
        Reason::ProtocolViolation
    } else {
        Reason::SessionAborted
    };
    let refusal = Refusal::new(reason).with("detail", fault.to_string());
    match culprit {
        Some(node) => refusal.with("node", node),
        None => refusal,
    }
}

/// Returns the write batch for a failed check, which bans the message's sender and logs the ban (S-3.15). A crash
/// inside a check reveals as much to a peer as a failure (S-3.16), so it also causes a ban. Input validation ensures
/// that no honest message crashes the library. If several members may have caused the crash, none is banned, and an
/// [interrupted check](crate::checks) is counted against each of them.
pub(crate) fn failed_check_batch(
    error: &SessionError,
    key: &KeyName,
    epoch: Epoch,
    members: &Members,
    boot: &BootIdentity,
    now: UnixMillis,
) -> WriteBatch {
    let SessionError::Fault(fault) = error else { return WriteBatch::default() };
    if let Some(peer) = fault.party_to_ban().and_then(|party| members.name(party)) {
        return ban_batch(BanRow { key: key.clone(), epoch, peer, check: fault.to_string() }, boot, now);
    }
    if !matches!(fault, Fault::Crashed { .. }) {
        return WriteBatch::default();
    }
    let count = |(_, peer): (_, &NodeName)| Write::CheckInterrupted { key: key.clone(), peer: peer.clone(), at: now };
    WriteBatch { writes: members.others().map(count).collect(), log_entries: Vec::new() }
}

/// Whether a ban covers all ECDSA keys, and not only its own. The check `Extension` tests a guess about a pairing, which
/// serves all keys, so each further key would give the peer another try. The text is part of the stored format.
pub fn covers_all_ecdsa_keys(ban: &BanRow) -> bool {
    ban.check.ends_with(": Ecdsa(Extension)")
}

/// Returns the write batch that stores and logs a ban.
pub fn ban_batch(ban: BanRow, boot: &BootIdentity, now: UnixMillis) -> WriteBatch {
    let mut writes = Vec::new();
    if covers_all_ecdsa_keys(&ban) {
        // The store keeps only the first ban for a key and peer, which may be a narrower one of a parallel session.
        writes.push(Write::LiftBan { key: ban.key.clone(), peer: ban.peer.clone() });
    }
    let BanRow { key, epoch, peer, check: what } = ban;
    let entry = boot
        .log_entry(now, EventBody::Banned { key: key.clone(), epoch, peer: peer.clone(), failed_check: what.clone() });
    writes.push(Write::Ban { key, epoch, peer, check: what });
    WriteBatch { writes, log_entries: vec![entry] }
}

/// Maps a session's party indices to node names.
#[derive(Debug, Clone)]
pub struct Members {
    me: PartyIndex,
    names: BTreeMap<PartyIndex, NodeName>,
}

impl Members {
    /// All members with their names; `me` is one of them.
    pub fn new(me: PartyIndex, names: BTreeMap<PartyIndex, NodeName>) -> Self {
        Self { me, names }
    }

    /// This node's party index.
    pub fn me(&self) -> PartyIndex {
        self.me
    }

    pub fn name(&self, party: PartyIndex) -> Option<NodeName> {
        self.names.get(&party).cloned()
    }

    pub fn party(&self, name: &NodeName) -> Option<PartyIndex> {
        self.names.iter().find(|(_, n)| *n == name).map(|(p, _)| *p)
    }

    /// All names in the order of their party index.
    pub fn names(&self) -> Vec<NodeName> {
        self.names.values().cloned().collect()
    }

    /// All parties with their names.
    pub fn pairs(&self) -> Vec<(PartyIndex, NodeName)> {
        self.names.iter().map(|(p, n)| (*p, n.clone())).collect()
    }

    pub fn others(&self) -> impl Iterator<Item = (PartyIndex, &NodeName)> {
        self.names.iter().filter(|(p, _)| **p != self.me).map(|(p, n)| (*p, n))
    }

    /// Wraps threshold protocol messages for sending. Each carries the hash of all hello messages as this node received
    /// them.
    pub(crate) fn wrap_protocol_messages<R>(&self, echo: &Digest, out: Vec<tally_mpc::Outgoing>) -> Vec<Action<R>> {
        out.into_iter()
            .filter_map(|o| {
                let bytes = Message::Protocol { echo: echo.0, bytes: o.bytes }.encode();
                Some(Action::Send { to: self.name(o.to)?, bytes })
            })
            .collect()
    }

    /// A message of its own for each of the others.
    pub(crate) fn send_each<R>(&self, message: impl Fn(PartyIndex) -> Message) -> Vec<Action<R>> {
        self.others().map(|(party, name)| Action::Send { to: name.clone(), bytes: message(party).encode() }).collect()
    }

    /// One message to each of the others.
    pub(crate) fn broadcast<R>(&self, bytes: &[u8]) -> Vec<Action<R>> {
        self.others().map(|(_, n)| Action::Send { to: n.clone(), bytes: bytes.to_vec() }).collect()
    }
}

/// A share for the driver to encrypt under a new key in this node's HSM.
pub struct SealRequest {
    /// The ID of the new share encryption key.
    pub id: SealingKeyId,
    /// The digest that the encrypted share is bound to.
    pub aad: Digest,
    /// The record that the share belongs to, for its backup.
    pub record: KeyRecord,
    pub share: SecretBytes,
}

impl std::fmt::Debug for SealRequest {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SealRequest").field("id", &self.id).finish_non_exhaustive()
    }
}

pub(crate) fn concat_batches(mut first: WriteBatch, second: WriteBatch) -> WriteBatch {
    first.writes.extend(second.writes);
    first.log_entries.extend(second.log_entries);
    first
}
