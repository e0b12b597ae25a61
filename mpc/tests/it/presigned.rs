//! Presignatures that are made before their request.

use crate::batches::{ByParty, presign};
use crate::harness::{Key, input, key_2_of_3, party, rng};
use crate::signing::{reference_verify_ecdsa, reference_verify_ed25519};
use tally_domain::Scheme;
use tally_mpc::fault::{BadMessage, Misuse};
use tally_mpc::{Fault, Opening, Presigned, Seed, batch};

const MEMBERS: [u8; 2] = [1, 3];

/// One presignature at each member, and the openings.
fn presigned(key: &Key) -> (ByParty<Presigned>, ByParty<Opening>) {
    let mut seeds: ByParty<_> = MEMBERS.map(|n| (party(n), Seed::random(&mut rng(n.into())))).into();
    let commitments: ByParty<_> = seeds.iter().map(|(p, seed)| (*p, vec![seed.commitment(*p)])).collect();
    let join = |(p, result): (_, Result<_, _>)| {
        let own = vec![seeds.remove(&p).unwrap()];
        (p, Presigned::from_batch(result.unwrap(), key.record.scheme, own, &commitments).unwrap().remove(0))
    };
    let all: ByParty<_> = presign(key, &MEMBERS, 1, 4, |_| {}).into_iter().map(join).collect();
    let openings = all.iter().map(|(p, presigned)| (*p, presigned.opening())).collect();
    (all, openings)
}

#[test]
fn partials_of_a_presignature_from_the_pool_combine_without_its_seeds() {
    for scheme in [Scheme::EcdsaSecp256k1, Scheme::Ed25519] {
        let (key, inputs) = (key_2_of_3(scheme), [input(&[9; 32], "m/0/7")]);
        let (all, openings) = presigned(&key);
        assert_eq!(all[&party(1)].binding(), all[&party(3)].binding());
        let partial = |(p, presigned): (_, Presigned)| {
            let opened = presigned.open(&openings).unwrap();
            (p, batch::partials(opened, &key.shares[&p], &key.record.chain_code, &inputs).unwrap().1)
        };
        let partials = all.into_iter().map(partial).collect();
        let signatures = batch::combine(&partials, &key.record, &key.signers(&MEMBERS), &inputs).unwrap();
        let verify = if scheme == Scheme::Ed25519 { reference_verify_ed25519 } else { reference_verify_ecdsa };
        verify(&key.child(&inputs[0].path), &inputs[0].message, &signatures[0]);
    }
}

#[test]
fn s_3_11_no_member_can_choose_its_seed_afterwards_or_leave_it_out() {
    let key = key_2_of_3(Scheme::Ed25519);
    let opened_with = |change: fn(&mut ByParty<Opening>)| {
        let (mut all, mut openings) = presigned(&key);
        change(&mut openings);
        all.remove(&party(1)).unwrap().open(&openings).err()
    };
    let blamed = Some(Fault::Violation { culprit: party(3), round: 2, what: BadMessage::Opening });
    assert_eq!(opened_with(|_| {}), None);
    assert_eq!(opened_with(|openings| openings.get_mut(&party(3)).unwrap()[0] ^= 1), blamed);
    assert_eq!(opened_with(|openings| _ = openings.insert(party(3), openings[&party(1)])), blamed);
    let missing = Some(Fault::Caller { what: Misuse::MissingSigner });
    assert_eq!(opened_with(|openings| _ = openings.remove(&party(3))), missing);
}
