//! When a node reuses a pairing, and when it makes a new one (section 8.1).

use super::rounds::{NOW, Node, Signers, name, offer, party, rng, simple_setup};
use crate::presign::{AwaitingExtensions, Request};
use crate::{Abort, Check, Handshake, OFFER_BYTES, Paired, Pairings};
use std::sync::Arc;
use tally_domain::{KeyName, UnixMillis};

const DAY: u64 = 86_400_000;

fn nonce_at(node: &mut Node, key: &str, now: u64) -> Vec<u8> {
    node.handshake_at(key, now).offer(party(node.peer))[..32].to_vec()
}

fn is_same(first: &Paired, second: &Paired) -> bool {
    first.0.values().map(Arc::as_ptr).eq(second.0.values().map(Arc::as_ptr))
}

/// A node with peer 2, and its pairing with the peer's nonce 1.
fn paired_node() -> (Node, Paired) {
    let mut node = Node::new(1, 2, 1);
    let (mut handshake, _) = node.answer(&offer(1));
    handshake.receive_setup(party(2), &simple_setup()).unwrap();
    (node, handshake.paired().unwrap())
}

/// How many new nonces of the peer a node accepts at one moment. `first` is a nonce that has not been used yet.
fn accepted(node: &mut Node, now: u64, first: u8) -> usize {
    let accepts = |n: &u8| node.handshake_at("key", now).receive_offer(party(node.peer), &offer(*n)).is_ok();
    (first..first + 40).take_while(accepts).count()
}

#[test]
fn a_nonce_lasts_for_a_day_also_if_the_clock_is_set_back() {
    for (last, first_without) in [(NOW + DAY - 1, NOW + DAY), (NOW - DAY + 1, NOW - DAY)] {
        let mut node = Node::new(1, 2, 1);
        let nonce = node.nonce();
        node.table.forget_ended(UnixMillis(last));
        assert_eq!(nonce_at(&mut node, "key", last), nonce);
        assert_ne!(nonce_at(&mut node, "key", first_without), nonce);
    }
}

#[test]
fn new_shares_end_the_pairings_when_their_key_signs() {
    let mut node = Node::new(1, 2, 1);
    let old = node.nonce();
    node.table.note_new_shares(&KeyName::parse("refreshed").unwrap());
    assert_eq!(nonce_at(&mut node, "other", NOW), old);
    let new = nonce_at(&mut node, "refreshed", NOW);
    assert_ne!(new, old);
    assert_eq!([nonce_at(&mut node, "refreshed", NOW), nonce_at(&mut node, "other", NOW)], [new.clone(), new]);
}

#[test]
fn a_peer_can_cause_32_pairings_at_once_and_then_4_a_second() {
    let mut node = Node::new(1, 2, 1);
    assert_eq!(accepted(&mut node, NOW, 0), 32);
    assert_eq!(node.handshake().receive_offer(party(2), &offer(31)), Ok(()), "a known nonce costs nothing");
    assert_eq!(accepted(&mut node, NOW + 249, 40), 0);
    assert_eq!(accepted(&mut node, NOW + 1_000, 40), 4);
    node.table.note_new_shares(&KeyName::parse("key").unwrap());
    assert_eq!(accepted(&mut node, NOW + 1_000, 50), 1, "new shares allow the one pairing that they need");
    node.table.note_new_shares(&KeyName::parse("idle").unwrap());
    node.table.forget_ended(UnixMillis(NOW + 1_000));
    assert_eq!(accepted(&mut node, NOW + 1_000, 52), 1, "also if their key does not sign");
    assert_eq!(accepted(&mut node, NOW + 60_000, 55), 32);
    assert_eq!(accepted(&mut node, NOW, 100), 0);
    assert_eq!(accepted(&mut node, NOW + 250, 100), 1, "a clock that is set back does not block the peer for long");
    node.peer = 3;
    assert_eq!(accepted(&mut node, NOW, 0), 32, "each peer has its own allowance");
}

#[test]
fn a_handshake_waits_for_every_peer() {
    let key = KeyName::parse("key").unwrap();
    let names = [name(2), name(3)];
    let peers = [party(2), party(3)].into_iter().zip(&names);
    let mut handshake = Pairings::default().handshake(&key, &name(1), peers, UnixMillis(NOW), &mut rng(1));
    let [second, third, stranger] = [2, 3, 4].map(|peer| handshake.offer(party(peer)));
    assert_eq!((second.len(), &second[32..], stranger.len()), (OFFER_BYTES, &[0; 32][..], 0));
    assert_ne!(second, third);
    assert_eq!(handshake.receive_offer(party(4), &offer(1)), Err(Abort::Misuse));
    assert_eq!(handshake.receive_setup(party(4), &[]), Err(Abort::Misuse));
    handshake.receive_offer(party(3), &offer(1)).unwrap();
    assert_eq!(handshake.setups(&mut rng(1)).err(), Some(Abort::Misuse), "an offer is missing");
    assert_eq!(handshake.receive_setup(party(3), &simple_setup()), Err(Abort::Misuse), "its own setup comes first");
    assert_eq!(handshake.missing(), [party(2), party(3)]);
    assert!(handshake.paired().is_none());
}

#[test]
fn concurrent_sessions_share_one_setup_and_later_ones_need_none() {
    let mut node = Node::new(1, 2, 1);
    let mut peer = Node::new(2, 1, 2);
    let own_offer = node.offer();
    let peer_offer = peer.offer();
    let (mut peers, peer_setup) = peer.answer(&own_offer);
    let peer_setup = &peer_setup.unwrap();
    let sessions = [(); 4].map(|()| node.handshake());
    let run = |mut handshake: Handshake, seed: u64| {
        handshake.receive_offer(party(2), &peer_offer).unwrap();
        let setup = handshake.setups(&mut rng(seed)).unwrap().remove(&party(2)).unwrap();
        handshake.receive_setup(party(2), peer_setup).unwrap();
        assert_eq!(handshake.missing(), []);
        (setup, handshake.paired().unwrap())
    };
    let results: Vec<_> = std::thread::scope(|scope| {
        let threads = sessions.into_iter().zip(10..).map(|(session, seed)| scope.spawn(move || run(session, seed)));
        Vec::from_iter(threads).into_iter().map(|thread| thread.join().unwrap()).collect()
    });
    let (setup, paired) = &results[0];
    assert!(results.iter().all(|(other_setup, other)| other_setup == setup && is_same(other, paired)));

    // Only one node has finished, so they name different pairings, and both send their setups again.
    assert_eq!(node.answer(&peer_offer).1.as_ref(), Some(setup));
    assert_eq!(peer.answer(&node.offer()).1.as_ref(), Some(peer_setup));
    peers.receive_setup(party(1), setup).unwrap();
    let (later, setup) = node.answer(&peer.offer());
    assert!(setup.is_none() && is_same(&later.paired().unwrap(), paired));
}

#[test]
fn a_late_session_of_a_peers_old_process_does_not_displace_the_new_pairing() {
    let mut node = Node::new(1, 2, 1);
    let mut peer = Node::new(2, 1, 2);
    let (mut late, old_setup) = node.answer(&offer(1));
    let [new, _] = node.pair_with(&mut peer);
    late.receive_setup(party(2), &simple_setup()).unwrap();
    assert!(!is_same(&late.paired().unwrap(), &new));
    assert!(is_same(&node.pair_with(&mut peer)[0], &new));
    assert!(node.answer(&peer.offer()).1.is_none(), "the new pairing is the current one again");

    assert!(node.answer(&offer(1)).1 == old_setup, "the node remembers both pairings");
    node.handshake().receive_offer(party(2), &offer(3)).unwrap();
    assert!(node.answer(&offer(1)).1 != old_setup, "a third pairing displaces the oldest");
}

#[test]
fn destroying_a_pairing_stops_its_sessions_and_replaces_the_nonce() {
    let (mut node, paired) = paired_node();
    let old_offer = node.offer();
    let mut waiting = node.handshake();
    let (mut answered, _) = node.answer(&offer(1));
    paired.0[&party(2)].destroy();
    let refusal = Some(Check::PairingAlive.failed(party(2)));
    waiting.receive_offer(party(2), &offer(1)).unwrap();
    assert_eq!(waiting.setups(&mut rng(1)).err(), refusal);
    assert_eq!(answered.receive_setup(party(2), &simple_setup()).err(), refusal);

    let new_offer = node.offer();
    assert!(new_offer[..32] != old_offer[..32] && new_offer[32..] == [0; 32]);
    let mut handshake = node.handshake();
    handshake.receive_offer(party(2), &[&offer(1)[..32], &old_offer[32..]].concat()).unwrap();
    assert!(handshake.paired().is_none(), "a peer that names the old pairing cannot revive it");
}

#[test]
fn ended_pairings_leave_the_memory() {
    for (now, refreshed) in [(NOW + DAY, None), (NOW, KeyName::parse("idle").ok())] {
        let (node, paired) = paired_node();
        let pairing = Arc::downgrade(&paired.0[&party(2)]);
        drop(paired);
        node.table.forget_ended(UnixMillis(NOW));
        assert_ne!(pairing.strong_count(), 0);
        refreshed.iter().for_each(|key| node.table.note_new_shares(key));
        node.table.forget_ended(UnixMillis(now));
        assert_eq!(pairing.strong_count(), 0, "{refreshed:?}");
    }
}

#[test]
fn a_presignature_in_a_pool_outlives_its_pairing() {
    let signers = Signers::dealt(&[1, 2]);
    let pairing = Arc::downgrade(&signers.paired[&1].0[&party(2)]);
    let round = signers.start(Request::Later).next(AwaitingExtensions::multiply).unwrap().hide().unwrap();
    drop(signers);
    assert_eq!(pairing.strong_count(), 0);
    assert_eq!(round.end(crate::Hidden::open).map(|opened| opened.len()), Ok(2));
}

#[test]
fn an_offer_that_was_held_back_does_not_restore_the_allowance() {
    let mut node = Node::new(1, 2, 1);
    let mut early_session = node.handshake_at("key", NOW);
    assert_eq!(accepted(&mut node, NOW + 4_000, 0), 32);
    assert_eq!(early_session.receive_offer(party(2), &offer(40)), Err(Check::PairingRate.failed(party(2))));
    assert_eq!(accepted(&mut node, NOW + 4_000, 50), 0);
}
