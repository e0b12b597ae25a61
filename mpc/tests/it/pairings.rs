//! Batches that begin by setting up pairings (section 8.1 of the specification).

use crate::batches::inputs;
use crate::harness::{ByParty, Key, Machine as _, Packet, key_2_of_3, make_key, party, rng, run, to_packets};
use crate::sessions::Batch;
use crate::signing::reference_verify_ecdsa;
use std::collections::BTreeSet;
use tally_domain::Scheme;
use tally_mpc::fault::BadMessage;
use tally_mpc::{Fault, MESSAGE_MAX_BYTES, Pairings, Presignatures, Progress};

fn assert_sign(key: &Key, presignatures: ByParty<Result<Presignatures, Fault>>, count: usize) {
    let inputs = inputs(count);
    for (input, signature) in inputs.iter().zip(key.sign_with(presignatures, &inputs).0) {
        reference_verify_ecdsa(&key.child(&input.path), &input.message, &signature);
    }
}

/// Signs, and returns the sender and the receiver of each setup.
fn setups_while_signing(key: &Key, batch: Batch<'_>) -> BTreeSet<(u8, u8)> {
    let mut sent = Vec::new();
    assert_sign(key, key.presign(batch, |packet| sent.push(packet.clone())), batch.count);
    sent.iter().filter(|packet| packet.is_setup()).map(|packet| (packet.from.get(), packet.to.get())).collect()
}

/// Every order in which `messages` can reach their receiver. A peer sends step n only after the receiver's step n - 1,
/// which in turn needs all messages up to step n - 2.
fn delivery_orders<'a>(messages: &[&'a Packet], count: usize) -> Vec<Vec<&'a Packet>> {
    let Some(oldest) = messages.iter().map(|packet| packet.step(count)).min() else { return vec![Vec::new()] };
    let beginning_with = |at: usize| {
        let mut rest = messages.to_vec();
        let first = rest.remove(at);
        delivery_orders(&rest, count).into_iter().map(move |order| [vec![first], order].concat())
    };
    (0..messages.len()).filter(|at| messages[*at].step(count) <= oldest + 1).flat_map(beginning_with).collect()
}

/// Runs a batch in which party 2 needs one setup, and replays its messages to party 2 in each of `orders` orders.
fn assert_same_result_in_every_order(key: &Key, batch: Batch<'_>, orders: usize) {
    // Concurrent sessions share one setup, so the replays cost no further arithmetic for it. It is drawn in advance,
    // so that every replay takes the same bytes from its random generator.
    let handshakes: Vec<_> = (0..orders).map(|_| key.handshakes(batch.members).remove(&party(2)).unwrap()).collect();
    assert_eq!(handshakes[0].setups(&mut rng(1)).unwrap().len(), 1);
    let mut traffic = Vec::new();
    let results = key.presign(batch, |packet| traffic.push(packet.clone()));
    let binding = results[&party(2)].as_ref().unwrap().binding();
    assert_sign(key, results, batch.count);

    let all_orders = delivery_orders(&Vec::from_iter(traffic.iter().filter(|p| p.to == party(2))), batch.count);
    assert_eq!(all_orders.len(), orders);
    let expected: BTreeSet<_> = traffic.iter().filter(|p| p.from == party(2)).map(|packet| &packet.bytes).collect();
    for (order, handshake) in all_orders.into_iter().zip(handshakes) {
        let steps: Vec<_> = order.iter().map(|packet| (packet.from.get(), packet.step(batch.count))).collect();
        let (mut signer, mut sent) = key.start_signer(batch, party(2), Some(handshake)).unwrap();
        let mut result = None;
        assert!(signer.0.is_pairing() && signer.0.missing().len() == 1);
        for packet in order {
            let outgoing = match signer.message(packet.from, &packet.bytes) {
                Ok(Progress::Wait(outgoing)) => outgoing,
                Ok(Progress::Done(outgoing, presignatures)) => {
                    result = Some(presignatures.binding());
                    outgoing
                }
                Err(fault) => panic!("{fault} in the order {steps:?}"),
            };
            sent.extend(to_packets(party(2), outgoing));
        }
        assert_eq!((result, sent.len()), (Some(binding), expected.len()), "{steps:?}");
        assert!(sent.iter().all(|packet| expected.contains(&packet.bytes)), "{steps:?}");
    }
}

#[test]
fn two_signers_set_up_their_pairing_and_make_two_groups_in_every_delivery_order() {
    assert_same_result_in_every_order(&key_2_of_3(Scheme::EcdsaSecp256k1), Batch::new(&[1, 2], 5, 1), 8);
}

#[test]
fn three_signers_of_which_one_pair_needs_a_setup_finish_in_every_delivery_order() {
    for count in [1, 2] {
        let key = make_key(Scheme::EcdsaSecp256k1, 3, 3, 5);
        [[1, 2], [1, 3]].iter().for_each(|pair| key.pair(pair));
        assert_same_result_in_every_order(&key, Batch::new(&[1, 2, 3], count, 1), 40);
    }
}

#[test]
fn pairing_is_reused_until_a_restart_or_new_shares() {
    let mut key = key_2_of_3(Scheme::EcdsaSecp256k1);
    let both = BTreeSet::from([(1, 2), (2, 1)]);
    let setups = |key: &Key, seed| setups_while_signing(key, Batch::new(&[1, 2], 1, seed));
    assert_eq!((setups(&key, 1), setups(&key, 2)), (both.clone(), BTreeSet::new()));
    key.pairings.insert(party(2), Pairings::default());
    assert_eq!((setups(&key, 3), setups(&key, 4)), (both.clone(), BTreeSet::new()));
    key.pairings[&party(1)].note_new_shares(&key.record.name);
    assert_eq!((setups(&key, 5), setups(&key, 6)), (both, BTreeSet::new()));
}

#[test]
fn concurrent_sessions_share_one_setup() {
    let key = key_2_of_3(Scheme::EcdsaSecp256k1);
    for (machines, queue) in [1, 2].map(|seed| key.start_batch(Batch::new(&[1, 2], 2, seed))).into_iter().rev() {
        assert!(queue.len() == 2 && queue.iter().all(Packet::is_setup));
        assert_sign(&key, run(machines, queue, 1, |_| {}), 2);
    }
}

#[test]
fn malformed_repeated_and_misaddressed_setups_end_the_session_without_a_ban() {
    let key = make_key(Scheme::EcdsaSecp256k1, 3, 3, 5);
    let batch = Batch::new(&[1, 2, 3], 1, 1);
    // Party 2 waits for party 3 throughout. A setup has a marker before its frame.
    type Change = fn(Vec<u8>) -> Vec<Vec<u8>>;
    let changes: [(Change, _); 8] = [
        (|setup| vec![[setup, vec![0]].concat()], BadMessage::Malformed),
        (|setup| vec![setup[..1].to_vec()], BadMessage::Malformed),
        (|setup| vec![[&setup[..], &setup].concat()], BadMessage::Oversized),
        (|setup| vec![[&setup[..2], &[2], &setup[3..]].concat()], BadMessage::OutOfTurn),
        (|setup| vec![[&setup[..3], &[!setup[3]], &setup[4..]].concat()], BadMessage::OtherSession),
        (|setup| vec![setup; 2], BadMessage::Malformed),
        // Other messages are buffered, but only one of each peer, and only up to the usual size.
        (|_| vec![vec![1; 100]; 2], BadMessage::Duplicate),
        (|_| vec![vec![1; MESSAGE_MAX_BYTES + 1]], BadMessage::Oversized),
    ];
    for (case, (change, what)) in changes.into_iter().enumerate() {
        let (mut machines, queue) = key.start_batch(batch);
        let setup = queue.into_iter().find(|packet| (packet.from, packet.to) == (party(1), party(2))).unwrap();
        let signer = machines.get_mut(&party(2)).unwrap();
        let fault = change(setup.bytes).iter().find_map(|bytes| signer.message(party(1), bytes).err());
        assert_eq!(fault, Some(Fault::Violation { culprit: party(1), round: 1, what }), "case {case}");
    }
}
