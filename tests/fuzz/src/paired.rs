//! Two nodes of the native ECDSA engine, with their pairings and a link that mutates the second node's messages.
//!
//! Setting up a pairing takes as long as dozens of signatures. Inputs therefore share one pairing for as long as none of
//! them changes it. Its replacement comes from the same seed, so a verdict does not depend on earlier inputs.

use crate::edits::Edits;
use crate::rounds::{fuzzed_party, honest_party};
use crate::target::Verdict;
use crate::world;
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use std::cell::Cell;
use std::collections::VecDeque;
use std::sync::Arc;
use tally_domain::PartyIndex;
use tally_mpc::{Handshake, Pairings};
use tally_sim::world::START_OF_TIME;

/// The positions of the two nodes in arrays.
pub const HONEST: usize = 0;
pub const FUZZED: usize = 1;
pub const SIDES: [usize; 2] = [HONEST, FUZZED];

thread_local! {
    static UNCHANGED: Cell<Option<[Arc<Pairings>; 2]>> = const { Cell::new(None) };
}

/// The party at a position.
pub fn party(side: usize) -> PartyIndex {
    [honest_party(), fuzzed_party()][side]
}

/// The connection between the two nodes.
pub struct Link<'a> {
    /// Each node's pairings.
    pub pairings: [Arc<Pairings>; 2],
    edits: Edits<'a>,
    /// The fuzzed node's messages, as it has sent them.
    sent: Vec<Vec<u8>>,
    /// The numbers of those that have arrived changed. Message 0 has the offer of a pairing.
    pub changed: Vec<usize>,
}

impl<'a> Link<'a> {
    /// Connects two nodes that have no pairing yet.
    pub fn unpaired(edits: Edits<'a>) -> Self {
        Self { pairings: Default::default(), edits, sent: Vec::new(), changed: Vec::new() }
    }

    /// Gives `run` two nodes that have a pairing.
    pub fn with_pairing(edits: Edits<'a>, run: impl FnOnce(&mut Self) -> Verdict) -> Verdict {
        let mut link = Self { pairings: UNCHANGED.take().unwrap_or_else(pair), ..Self::unpaired(edits) };
        let before = offers(&link.handshakes());
        let verdict = run(&mut link);
        // A false offer can add a second pairing, which no later offer shows.
        if !link.changed.contains(&0) && offers(&link.handshakes()) == before {
            UNCHANGED.set(Some(link.pairings));
        }
        verdict
    }

    /// Begins a handshake at both nodes.
    pub fn handshakes(&self) -> [Handshake; 2] {
        SIDES.map(|side| {
            let [me, peer] = [side, 1 - side].map(|side| world::node(party(side).get()));
            // A nonce that replaces a destroyed pairing's may repeat, but the offer then names no pairing.
            let mut rng = StdRng::seed_from_u64(100 + side as u64);
            self.pairings[side].handshake(&world::key_name(), &me, [(party(1 - side), &peer)], START_OF_TIME, &mut rng)
        })
    }

    /// Returns a message of the fuzzed node as it arrives.
    pub fn carry(&mut self, sent: Vec<u8>) -> Vec<u8> {
        let arrived = self.edits.apply(&self.sent, &sent);
        if arrived != sent {
            self.changed.push(self.sent.len());
        }
        self.sent.push(sent);
        arrived
    }

    /// Delivers each node's `first` messages and all replies, in order. `receive` gets the receiver's position.
    ///
    /// # Errors
    /// The honest node's error. The fuzzed node only stops, because it may reject replies to messages that it never
    /// sent.
    pub fn exchange<E>(
        &mut self,
        first: [Vec<Vec<u8>>; 2],
        mut receive: impl FnMut(usize, &[u8]) -> Result<Vec<Vec<u8>>, E>,
    ) -> Result<(), E> {
        let addressed = |from: usize, messages: Vec<Vec<u8>>| messages.into_iter().map(move |bytes| (1 - from, bytes));
        let mut queue: VecDeque<_> =
            SIDES.into_iter().zip(first).flat_map(|(from, all)| addressed(from, all)).collect();
        let mut has_fuzzed_stopped = false;
        while let Some((to, bytes)) = queue.pop_front() {
            if to == HONEST {
                queue.extend(addressed(to, receive(to, &self.carry(bytes))?));
            } else if !has_fuzzed_stopped {
                let replies = receive(to, &bytes);
                has_fuzzed_stopped = replies.is_err();
                queue.extend(addressed(to, replies.unwrap_or_default()));
            }
        }
        Ok(())
    }
}

/// Each node's offer to the other.
pub fn offers(handshakes: &[Handshake; 2]) -> [Vec<u8>; 2] {
    SIDES.map(|side| handshakes[side].offer(party(1 - side)))
}

fn pair() -> [Arc<Pairings>; 2] {
    let link = Link::unpaired(Edits(&[]));
    let mut handshakes = link.handshakes();
    let mut rng = StdRng::seed_from_u64(99);
    let offers = offers(&handshakes);
    let setups = SIDES.map(|side| {
        handshakes[side].receive_offer(party(1 - side), &offers[1 - side]).unwrap();
        handshakes[side].setups(&mut rng).unwrap()
    });
    for side in SIDES {
        handshakes[side].receive_setup(party(1 - side), &setups[1 - side][&party(side)]).unwrap();
    }
    link.pairings
}
