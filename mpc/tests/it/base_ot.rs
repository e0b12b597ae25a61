//! A regression test for `dkls23-core`. Up to 0.5, the base OT's point `h` was a hash times the generator, so both
//! sides knew its discrete logarithm. The receiver could then read both messages, which reveals the other party's
//! share.

use dkls23_core::curve::GroupDigest as _;
use dkls23_core::utilities::hashes::tagged_hash_as_scalar;
use dkls23_core::utilities::oracle_tags::TAG_OT_BASE_H;
use dkls23_core::utilities::ot::base::OTReceiver;
use k256::{ProjectivePoint, Secp256k1};

#[test]
fn nobody_knows_the_discrete_logarithm_of_the_base_ots_point() {
    let session = [7_u8; 32];
    let receiver = OTReceiver::init();
    let (_, proof) = receiver.run_phase1::<Secp256k1>(&session, true);
    let h = ProjectivePoint::from(proof.proof0.base_h);

    let hash = tagged_hash_as_scalar::<Secp256k1>(TAG_OT_BASE_H, &[&session, &receiver.seed]);
    assert_ne!(h, ProjectivePoint::GENERATOR * hash);

    // `h` is the RFC 9380 hash-to-curve of the session and the receiver's seed, so its logarithm is unknown.
    let length = |part: &[u8]| u64::try_from(part.len()).unwrap().to_be_bytes();
    let input = [&length(&session)[..], &session, &length(&receiver.seed), &receiver.seed].concat();
    let domain: [&[u8]; 2] = [TAG_OT_BASE_H, b"-with-secp256k1_XMD:SHA-256_SSWU_RO_"];
    assert_eq!(h, Secp256k1::hash_from_bytes(&[&input], &domain).unwrap());
}
