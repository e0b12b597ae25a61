//! Share changes under message loss, crashes, restored disks and a malicious node.

use crate::seeds;
use tally_domain::Scheme;
use tally_sim::shares::ShareChangeRun;
use tally_sim::{Genesis, World};

const EVENTS: usize = 24;

fn genesis(signers: u8, witnesses: u8, scheme: Scheme) -> Genesis {
    let world = World::new(signers, witnesses, None).with_native_engine().with_new_shares();
    Genesis::from_world(world, scheme, u32::from(signers) / 2 + 1, 5)
}

#[test]
fn latest_epoch_always_has_its_shares_and_a_healed_cluster_resumes() {
    let clusters = [genesis(3, 0, Scheme::Taproot), genesis(3, 2, Scheme::Ed25519), genesis(5, 0, Scheme::Taproot)];
    let mut runs = 0;
    let mut certified = 0;
    for seed in seeds(15) {
        let mut changes = ShareChangeRun::new(&clusters[seed as usize % clusters.len()], seed);
        assert_eq!(changes.run(EVENTS), Ok(()), "SIM_SEED={seed}");
        runs += 1;
        certified += changes.certified.len();
    }
    assert!(runs == 1 || certified >= 2 * runs, "the faults let too little happen: {certified} in {runs} runs");
}

#[test]
fn latest_ecdsa_epoch_always_has_its_shares_and_a_healed_cluster_resumes() {
    let genesis = genesis(3, 0, Scheme::EcdsaSecp256k1);
    for seed in seeds(3) {
        assert_eq!(ShareChangeRun::new(&genesis, seed).run(EVENTS), Ok(()), "SIM_SEED={seed}");
    }
}

#[test]
fn without_durable_votes_a_share_is_lost_or_an_epoch_has_two_records() {
    let genesis = genesis(3, 0, Scheme::Taproot);
    let violations = (0..15).find_map(|seed| {
        let mut changes = ShareChangeRun::new(&genesis, seed);
        changes.forgets_votes = true;
        changes.run(EVENTS).err()
    });
    let violations = violations.unwrap();
    assert!(violations.contains("lost its share") || violations.contains("two records"), "{violations}");
}
