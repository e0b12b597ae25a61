//! A quorum certificate signed only by former machines needs more than one current node to vouch for it.

use crate::world::{World, name};
use tally_domain::dsse::SigningKey;
use tally_domain::freeze::{Unfreeze, UnfreezeCertificate};
use tally_domain::{Digest, FreezeId, FreezeName};
use tally_signer::vouchers::Vouchers;

#[test]
fn one_node_with_the_keys_of_former_nodes_cannot_unfreeze() {
    let world = World::new();
    let mut roster = world.bundle.roster().clone();
    for (index, seed) in [(1, 91), (2, 92)] {
        let mut nodes = roster.nodes.clone();
        nodes[index].identity = SigningKey::ed25519(&[seed; 32]).verifying_key();
        roster = roster.successor(nodes, roster.tolerance);
    }
    let vouchers = Vouchers::default();
    let sent = |intent: u8, signers: &[usize], from: usize| {
        let lifts = [FreezeName { by: name(0), id: FreezeId::from_slice(&[1; 16]).unwrap() }].into();
        let unfreeze = Unfreeze { cluster: roster.cluster.clone(), intent: Digest([intent; 32]), lifts };
        let messages = signers.iter().map(|i| unfreeze.sign(world.boots[*i].key(), world.boots[*i].cert())).collect();
        let certificate = UnfreezeCertificate { votes: messages };
        vouchers
            .verify(&roster, &name(from), &certificate.votes, |r| certificate.verify(r))
            .map(|unfreeze| unfreeze.is_some())
    };
    assert_eq!([sent(1, &[1, 2], 0), sent(1, &[0, 1, 2], 0)], [Ok(false); 2]);
    assert_eq!(sent(2, &[1, 2], 1), Ok(false), "another certificate's sender does not count");
    assert_eq!(sent(1, &[1, 2], 1), Ok(true), "two senders");
    assert_eq!(sent(3, &[0, 2], 1), Ok(true), "a sender and a present signer");
    vouchers.forget(&name(1));
    assert_eq!(sent(2, &[1, 2], 2), Ok(false), "a sender that has lost its seat");
    assert!(sent(4, &[2], 1).is_err(), "no majority at any time");
}
