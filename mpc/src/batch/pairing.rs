//! The step before the presignatures of the native ECDSA engine: setting up the pairings that are missing (section
//! 8.1).

use crate::fault::{BadMessage, Fault};
use crate::machine::{Outgoing, PartyContext};
use crate::wire::{self, MessageAddress, ProtocolKind};
use crate::{SessionId, native};
use rand_core::CryptoRng;
use tally_domain::PartyIndex;
use tally_ecdsa::Handshake;

/// First byte of a setup. The other messages of a batch begin with the version or with the number of a group,
/// which is 0 as long as a setup can arrive.
const SETUP: u8 = 0xff;

/// A setup is the only message of its protocol.
const ROUND: u8 = 1;

/// The setups that this node must send.
pub(super) fn setups<R: CryptoRng + ?Sized>(
    handshake: &Handshake,
    session: SessionId,
    me: PartyIndex,
    rng: &mut R,
) -> Result<Vec<Outgoing>, Fault> {
    let bodies = handshake.setups(rng).map_err(|abort| native::fault(abort, ROUND))?;

    let ctx = PartyContext { kind: ProtocolKind::Pairing, session, me, peers: bodies.keys().copied().collect() };
    let mark =
        |Outgoing { to, bytes }| Outgoing { to, bytes: [&[SETUP], &zeroize::Zeroizing::new(bytes)[..]].concat() };
    Ok(ctx.frame(ROUND, bodies.into()).into_iter().map(mark).collect())
}

/// The frame of a message that is a setup.
pub(super) fn setup_frame(message: &[u8]) -> Option<&[u8]> {
    message.strip_prefix(&[SETUP])
}

/// Passes a peer's setup to the handshake.
pub(super) fn receive(
    handshake: &mut Handshake,
    session: SessionId,
    (from, me): (PartyIndex, PartyIndex),
    frame: &[u8],
) -> Result<(), Fault> {
    let address = MessageAddress { kind: ProtocolKind::Pairing, session, round: ROUND, from, to: me };
    let body = wire::read_round(address.kind, frame)
        .and_then(|round| if round == ROUND { wire::unframe(&address, frame) } else { Err(BadMessage::OutOfTurn) })
        .map_err(|what| Fault::Violation { culprit: from, round: ROUND, what })?;

    handshake.receive_setup(from, &body).map_err(|abort| native::fault(abort, ROUND))
}

/// Passes a peer's offer to the handshake. A session without a handshake expects an empty offer.
///
/// # Errors
/// [`Fault::Violation`] for a malformed offer; [`Fault::Mismatch`] if the peer causes too many new pairings.
pub fn receive_offer(handshake: Option<&mut Handshake>, from: PartyIndex, offer: &[u8]) -> Result<(), Fault> {
    match handshake {
        Some(handshake) => handshake.receive_offer(from, offer).map_err(|abort| native::fault(abort, ROUND)),
        None if offer.is_empty() => Ok(()),
        None => Err(Fault::Violation { culprit: from, round: ROUND, what: BadMessage::Malformed }),
    }
}
