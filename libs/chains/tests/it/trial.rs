//! The trial message of a key ceremony.

use bitcoin::key::{Keypair, Secp256k1, TapTweak as _};
use bitcoin::secp256k1::Message;
use tally_chains::{ChainError, decode, decode_as, decode_hsm, trial};
use tally_domain::dsse::SigningKey;
use tally_domain::facts::Facts;
use tally_domain::{Digest, Edition, ExactHsmScheme, PayloadKind, Scheme};

const RUN: Digest = Digest([0xab; 32]);

#[test]
fn statement_is_fixed_and_is_no_other_content() {
    let text = format!(
        "Tigertally key ceremony trial, version 1\nRun: {}\nThis signature authorises nothing.\n",
        "ab".repeat(32)
    );
    let statement = trial::statement(&RUN);
    assert_eq!(statement, [&[0xff], text.as_bytes()].concat());
    assert!(!tally_chains::solana::has_wire_format(&statement));
    for kind in [PayloadKind::EvmTransaction, PayloadKind::TypedData, PayloadKind::Iso20022] {
        assert!(tally_chains::declared_chain(kind, &statement).is_err(), "{kind:?}");
    }
    let kind = PayloadKind::Trial;
    let scheme = Scheme::Ed25519;
    assert_eq!(decode(kind, scheme, "", &RUN.0[1..]), Err(ChainError::Trial));
    assert_eq!(decode(kind, scheme, "eip155:1", &RUN.0), Err(ChainError::Trial));
    assert_eq!(decode_as(Edition::Two, kind, scheme, "", &RUN.0), Err(ChainError::NeedsEditionThree));
    assert_eq!(decode_hsm(kind, ExactHsmScheme::Ed25519, "", &RUN.0), Err(ChainError::TrialNeedsThreshold));
}

#[test]
fn signature_verifies_only_for_its_run_in_every_scheme() {
    let secp = Secp256k1::new();
    let digest = Message::from_digest(Digest::of(&trial::statement(&RUN)).0);
    let ed25519 = SigningKey::ed25519(&[1; 32]);
    let key = hex::decode(&ed25519.verifying_key().to_string()["ed25519:".len()..]).unwrap();
    let mut all = vec![(Scheme::Ed25519, key, ed25519.sign(&trial::statement(&RUN)))];
    for pair in (1..=6).map(|seed| Keypair::from_seckey_slice(&secp, &[seed; 32]).unwrap()) {
        let key = pair.public_key().serialize().to_vec();
        let schnorr = secp.sign_schnorr_no_aux_rand(&digest, &pair.tap_tweak(&secp, None).into());
        all.push((Scheme::Taproot, key.clone(), schnorr.serialize().into()));
        all.push((
            Scheme::EcdsaSecp256k1,
            key,
            secp.sign_ecdsa(&digest, &pair.secret_key()).serialize_compact().into(),
        ));
    }
    for parity in [2, 3] {
        assert!(all.iter().any(|(scheme, key, _)| *scheme == Scheme::Taproot && key[0] == parity));
    }
    for (scheme, key, signature) in all {
        let decoded = decode(PayloadKind::Trial, scheme, "", &RUN.0).unwrap();
        assert_eq!((decoded.facts, &decoded.jobs.first().to_sign), (Facts::Trial(RUN), &trial::to_sign(scheme, &RUN)));
        assert!(trial::verify_root(scheme, &key, &RUN, &signature), "{scheme}");
        assert!(!trial::verify_root(scheme, &key, &Digest([0; 32]), &signature), "{scheme}");
    }
}
