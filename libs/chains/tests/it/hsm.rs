//! Signing inputs of HSM keys, for each content kind and scheme.

use tally_chains::{ChainError, ToSign, decode, decode_hsm};
use tally_domain::facts::{Facts, MessageFacts, RawFacts};
use tally_domain::signatures::RawDigest;
use tally_domain::{DerivationPath, Digest, ExactHsmScheme, PayloadKind, Reason, Scheme};

const ALL: [ExactHsmScheme; 4] =
    [ExactHsmScheme::EcdsaP256, ExactHsmScheme::EcdsaSecp256k1, ExactHsmScheme::Ed25519, ExactHsmScheme::Rsa3072];

/// SHA-256 of "abc" (FIPS 180-4).
const ABC: &str = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";

#[test]
fn messages_are_hashed_without_a_prefix_or_signed_directly_with_ed25519() {
    for scheme in ALL {
        let d = decode_hsm(PayloadKind::Message, scheme, "", b"abc").unwrap();
        assert_eq!(d.facts, Facts::Message(MessageFacts { bytes: 3, text: true, on_behalf: None }));
        match scheme {
            ExactHsmScheme::Ed25519 => assert_eq!(d.jobs.first().to_sign, ToSign::Message(b"abc".to_vec())),
            _ => assert_eq!(
                d.jobs.first().to_sign,
                ToSign::Digest(Digest::from_slice(&hex::decode(ABC).unwrap()).unwrap())
            ),
        }
        assert_eq!(decode_hsm(PayloadKind::Message, scheme, "", b""), Err(ChainError::Empty));
        assert_eq!(decode_hsm(PayloadKind::Message, scheme, "eip155:1", b"x"), Err(ChainError::MessageForChain));
    }
}

#[test]
fn a_pkcs1_key_signs_longer_digests_and_never_in_a_list() {
    let pkcs1 = |kind, content: &[u8]| decode_hsm(kind, ExactHsmScheme::Rsa3072Pkcs1, "", content);
    for length in [32, 48, 64] {
        let digest = vec![7; length];
        let decoded = pkcs1(PayloadKind::RawDigest, &digest).unwrap();
        assert_eq!(decoded.facts, Facts::Raw(RawFacts { bytes: length as u64 }));
        assert_eq!(decoded.jobs.first().to_sign.message(), digest);
        for scheme in ALL {
            assert_eq!(decode_hsm(PayloadKind::RawDigest, scheme, "", &digest).is_ok(), length == 32);
        }
    }
    for bad in [&[][..], &[7; 20], &[7; 51], &[7; 65], &[0; 64]] {
        assert_eq!(pkcs1(PayloadKind::RawDigest, bad), Err(ChainError::Pkcs1Digest));
    }
    let entry = |merkle_root| RawDigest { digest: Digest([7; 32]), path: DerivationPath::default(), merkle_root };
    assert!(pkcs1(PayloadKind::RawDigests, &RawDigest::encode_list(&[entry(None)])).is_ok());
    assert!(pkcs1(PayloadKind::RawDigests, &RawDigest::encode_list(&[entry(Some(Digest([8; 32])))])).is_err());
}

#[test]
fn a_raw_digest_is_thirty_two_bytes_and_not_zero() {
    for scheme in ALL {
        let d = decode_hsm(PayloadKind::RawDigest, scheme, "", &[7; 32]).unwrap();
        assert_eq!(d.facts, Facts::Raw(RawFacts { bytes: 32 }));
        match scheme {
            ExactHsmScheme::Ed25519 => assert_eq!(d.jobs.first().to_sign, ToSign::Message(vec![7; 32])),
            _ => assert_eq!(d.jobs.first().to_sign, ToSign::Digest(Digest([7; 32]))),
        }
        for bad in [&[][..], &[7; 31], &[7; 33], &[0; 32]] {
            let e = decode_hsm(PayloadKind::RawDigest, scheme, "", bad).unwrap_err();
            assert_eq!((e.reason(), e), (Reason::ParameterRange, ChainError::RawDigest));
        }
        assert_eq!(decode_hsm(PayloadKind::RawDigest, scheme, "eip155:1", &[7; 32]), Err(ChainError::MessageForChain));
    }
    for scheme in [Scheme::EcdsaSecp256k1, Scheme::Ed25519] {
        let e = decode(PayloadKind::RawDigest, scheme, "", &[7; 32]).unwrap_err();
        assert_eq!((e.reason(), e), (Reason::KeyPurpose, ChainError::RawNeedsHsm));
    }
}

#[test]
fn transaction_decodes_the_same_for_hsm_and_threshold_keys() {
    let tx = tally_chains::eip1559_unsigned(&tally_chains::Eip1559 {
        chain_id: 1,
        nonce: 0,
        max_priority_fee_per_gas: 1,
        max_fee_per_gas: 2,
        gas_limit: 21_000,
        to: Some([0x11; 20]),
        value: tally_domain::facts::Amount([0; 32]),
        input: vec![],
    });
    let kind = PayloadKind::EvmTransaction;
    let by_hsm = decode_hsm(kind, ExactHsmScheme::EcdsaSecp256k1, "eip155:1", &tx).unwrap();
    assert_eq!(by_hsm, decode(kind, Scheme::EcdsaSecp256k1, "eip155:1", &tx).unwrap());
    for scheme in [ExactHsmScheme::EcdsaP256, ExactHsmScheme::Ed25519, ExactHsmScheme::Rsa2048Pkcs1] {
        let e = decode_hsm(kind, scheme, "eip155:1", &tx).unwrap_err();
        assert_eq!((e.reason(), e), (Reason::KeyScheme, ChainError::HsmKeyScheme { scheme }));
    }
}

#[test]
fn a_p384_key_hashes_with_sha384_and_signs_two_digest_lengths() {
    let p384 = |kind, content: &[u8]| decode_hsm(kind, ExactHsmScheme::EcdsaP384, "", content);
    let abc = "cb00753f45a35e8bb5a03d699ac65007272c32ab0eded1631a8b605a43ff5bed8086072ba1e7cc2358baeca134c825a7";
    assert_eq!(hex::encode(p384(PayloadKind::Message, b"abc").unwrap().jobs.first().to_sign.message()), abc);
    for digest in [&[7; 32][..], &[7; 48]] {
        assert_eq!(p384(PayloadKind::RawDigest, digest).unwrap().jobs.first().to_sign.message(), digest);
    }
    for bad in [&[][..], &[7; 47], &[7; 64], &[0; 32], &[0; 48]] {
        assert_eq!(p384(PayloadKind::RawDigest, bad), Err(ChainError::P384Digest));
    }
}
