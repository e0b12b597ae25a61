//! Generates the presignatures of a batch, one group at a time. The state machines of a group run in lockstep. One
//! message carries a round for all of them: the group number, then one part per state machine. A batch therefore stays
//! within the message size and in-flight count that peer connections and session message queues allow for one
//! signature.

use super::{Presignatures, append, pairing, split};
use crate::fault::{BadMessage, Fault, Misuse};
use crate::{KeyShare, MESSAGE_MAX_BYTES, Offline, Outgoing, Presignature, Progress, SessionId, wire};
use rand_core::CryptoRng;
use std::collections::BTreeMap;
use tally_domain::{PartyIndex, Scheme, SignerSet};
use tally_ecdsa::{Handshake, Paired};
use zeroize::Zeroizing;

/// Maximum number of presignatures in a batch: one for each signature of the largest request.
pub const PRESIGNATURES_MAX: usize = tally_domain::signatures::SWEEP_SIGNATURES_MAX;

/// Number of ECDSA presignatures per group. In round 2, each takes up to 55 KB of [`MESSAGE_MAX_BYTES`].
const ECDSA_GROUP: usize = 4;

/// Number of FROST presignatures per group. Each takes under 200 bytes, but a group is computed without a pause.
pub const FROST_GROUP: usize = 256;

/// One signer's state machine for generating `count` presignatures with exactly the signer set S.
pub struct BatchOffline {
    session: SessionId,
    signers: SignerSet,
    count: usize,
    /// The number of the current group, modulo 256. It only tells a group from the next one: each part is bound to its
    /// presignature by its own session ID.
    group: u8,
    /// With the native ECDSA engine: the handshake, until there is a pairing with every peer, and then the pairings.
    handshake: Option<Handshake>,
    paired: Option<Paired>,
    /// The state machines of the current group. Empty before the first group, and after completion or a fault.
    machines: Vec<Offline>,
    completed: Vec<Presignature>,
    /// Buffered first messages of the next group. A faster peer cannot be further ahead than that.
    early_messages: BTreeMap<PartyIndex, Zeroizing<Vec<u8>>>,
}

impl BatchOffline {
    /// Starts the protocol with the other members of `signers`. Returns the first messages. The native ECDSA engine
    /// needs a `handshake` that has [received](super::receive_offer) every peer's offer.
    ///
    /// # Errors
    /// As [`Offline::start`]; [`Misuse::Count`].
    pub fn start<R: CryptoRng + ?Sized>(
        share: &KeyShare,
        signers: &SignerSet,
        session: SessionId,
        count: usize,
        handshake: Option<Handshake>,
        rng: &mut R,
    ) -> Result<(Self, Vec<Outgoing>), Fault> {
        if !(1..=PRESIGNATURES_MAX).contains(&count) {
            return Err(Fault::caller(Misuse::Count));
        }

        let (machines, completed, early_messages) = Default::default();
        let setups = handshake.as_ref().map(|handshake| pairing::setups(handshake, session, share.party(), rng));
        let mut outgoing = setups.transpose()?.unwrap_or_default();

        let signers = signers.clone();
        let mut this =
            Self { session, signers, count, group: 0, handshake, paired: None, machines, completed, early_messages };
        outgoing.extend(this.start_if_paired(share, rng)?);
        Ok((this, outgoing))
    }

    /// Handles a message from `from`, as identified by the channel; see [`Offline::message`]. The first failed check
    /// aborts all machines, so a malicious party learns no more from a batch than from one signature.
    ///
    /// # Errors
    /// [`Fault`]. All but [`Fault::Caller`] end the batch.
    pub fn message<R: CryptoRng + ?Sized>(
        &mut self,
        share: &KeyShare,
        from: PartyIndex,
        bytes: &[u8],
        rng: &mut R,
    ) -> Result<Progress<Presignatures>, Fault> {
        if from == share.party() || !self.signers.contains(from) {
            return Err(Fault::caller(Misuse::NotAMember(from)));
        }

        match self.advance(share, from, bytes, rng) {
            Ok(outgoing) if self.completed.len() < self.count => Ok(Progress::Wait(outgoing)),
            Ok(outgoing) => Ok(Progress::Done(outgoing, Presignatures(std::mem::take(&mut self.completed)))),
            Err(fault @ Fault::Caller { .. }) => Err(fault),
            Err(fault) => {
                // Even the finished presignatures are wiped, because a fault ends the whole session (section 11).
                (self.handshake, self.paired, self.machines, self.completed, self.early_messages) = Default::default();
                Err(fault)
            }
        }
    }

    /// The parties whose message for this round is missing. Empty when the batch is done or has failed.
    pub fn missing(&self) -> Vec<PartyIndex> {
        match &self.handshake {
            Some(handshake) => handshake.missing(),
            None => self.machines.first().map_or_else(Vec::new, Offline::missing),
        }
    }

    /// Whether the batch is still setting up pairings. Other sessions with the same peers wait for that work.
    pub fn is_pairing(&self) -> bool {
        self.handshake.is_some()
    }

    /// Starts the first group, unless a pairing is missing.
    fn start_if_paired<R: CryptoRng + ?Sized>(
        &mut self,
        share: &KeyShare,
        rng: &mut R,
    ) -> Result<Vec<Outgoing>, Fault> {
        if let Some(handshake) = &self.handshake {
            let Some(paired) = handshake.paired() else { return Ok(Vec::new()) };
            self.handshake = None;
            self.paired = Some(paired);
        }

        self.start_group(share, rng)
    }

    /// Starts the machines of the current group, and gives them the messages that have arrived early.
    fn start_group<R: CryptoRng + ?Sized>(&mut self, share: &KeyShare, rng: &mut R) -> Result<Vec<Outgoing>, Fault> {
        // Each presignature has its own session ID, and therefore its own OT extension and frames (section 4.3).
        let size = if share.scheme() == Scheme::EcdsaSecp256k1 { ECDSA_GROUP } else { FROST_GROUP };
        let session = |index| if self.count == 1 { self.session } else { self.session.for_presignature(index) };
        let indices = (self.completed.len()..self.count).take(size);
        let started =
            indices.map(|index| Offline::start_paired(share, &self.signers, session(index), self.paired.as_ref(), rng));
        let (machines, outgoing) = started.collect::<Result<_, _>>()?;
        self.machines = machines;
        let mut outgoing = self.merge(outgoing)?;

        for (from, bytes) in std::mem::take(&mut self.early_messages) {
            outgoing.extend(self.advance(share, from, &bytes, rng)?);
        }
        Ok(outgoing)
    }

    /// Gives each machine its part of a message, and starts the next group when this one is done.
    fn advance<R: CryptoRng + ?Sized>(
        &mut self,
        share: &KeyShare,
        from: PartyIndex,
        bytes: &[u8],
        rng: &mut R,
    ) -> Result<Vec<Outgoing>, Fault> {
        // A peer that already has all its pairings can send round 1 while this node still waits for a setup.
        if let Some(handshake) = &mut self.handshake {
            match pairing::setup_frame(bytes) {
                Some(frame) => pairing::receive(handshake, self.session, (from, share.party()), frame)?,
                None => self.buffer(from, bytes).map_err(|what| Fault::Violation { culprit: from, round: 1, what })?,
            }
            return self.start_if_paired(share, rng);
        }

        let round = self.machines.first().ok_or(Fault::caller(Misuse::Ended))?.round();
        let parts = self.accept(from, bytes).map_err(|what| Fault::Violation { culprit: from, round, what })?;
        let Some(parts) = parts else { return Ok(Vec::new()) };

        let group_end = self.completed.len() + self.machines.len();
        let mut per_machine = Vec::new();
        for (machine, part) in self.machines.iter_mut().zip(parts) {
            per_machine.push(match machine.message(share, from, part, rng)? {
                Progress::Wait(outgoing) => outgoing,
                Progress::Done(outgoing, presignature) => {
                    self.completed.push(presignature);
                    outgoing
                }
            });
        }
        let mut outgoing = self.merge(per_machine)?;

        if self.completed.len() == self.count {
            self.machines.clear();
        } else if self.completed.len() == group_end {
            self.group = self.group.wrapping_add(1);
            outgoing.extend(self.start_group(share, rng)?);
        }
        Ok(outgoing)
    }

    /// Splits a message for the current group into parts. Returns `None` if the message was buffered for the next
    /// group.
    fn accept<'a>(&mut self, from: PartyIndex, bytes: &'a [u8]) -> Result<Option<Vec<&'a [u8]>>, BadMessage> {
        if self.count == 1 {
            return Ok(Some(vec![bytes]));
        }

        if bytes.len() > MESSAGE_MAX_BYTES {
            return Err(BadMessage::Oversized);
        }
        let (group, rest) = bytes.split_first().ok_or(BadMessage::Malformed)?;

        if *group == self.group {
            let parts = split(rest, self.machines.len()).ok_or(BadMessage::Malformed)?;
            // Parts of different rounds would bring the machines out of step.
            return if wire::same_round(&parts) { Ok(Some(parts)) } else { Err(BadMessage::OutOfTurn) };
        }

        // Only the next group can be early, and only if the batch has one.
        if *group != self.group.wrapping_add(1) || self.completed.len() + self.machines.len() == self.count {
            return Err(BadMessage::OutOfTurn);
        }
        self.buffer(from, bytes).map(|()| None)
    }

    fn buffer(&mut self, from: PartyIndex, bytes: &[u8]) -> Result<(), BadMessage> {
        if bytes.len() > MESSAGE_MAX_BYTES {
            return Err(BadMessage::Oversized);
        }
        self.early_messages.insert(from, Zeroizing::new(bytes.to_vec())).map_or(Ok(()), |_| Err(BadMessage::Duplicate))
    }

    /// Merges the machines' outgoing messages. They run in lockstep, so each sends to the same receivers in the same
    /// order.
    fn merge(&self, per_machine: Vec<Vec<Outgoing>>) -> Result<Vec<Outgoing>, Fault> {
        if self.count == 1 {
            return Ok(per_machine.into_iter().flatten().collect());
        }

        let receivers = per_machine.first().into_iter().flatten();
        let mut merged: Vec<_> = receivers.map(|first| Outgoing { to: first.to, bytes: vec![self.group] }).collect();
        for parts in per_machine {
            if !parts.iter().map(|part| part.to).eq(merged.iter().map(|message| message.to)) {
                return Err(Fault::Bug { what: "machines of a batch out of step" });
            }
            for (message, part) in merged.iter_mut().zip(parts) {
                append(&mut message.bytes, &Zeroizing::new(part.bytes))?;
            }
        }

        Ok(merged)
    }
}
