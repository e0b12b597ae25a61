//! Runs threshold protocols to completion, mutating the other party's messages in transit. Later rounds depend on the
//! run's randomness, so they cannot be replayed from a recording.

use crate::edits::{Edits, no_op_edits};
use crate::rounds::{Key, NATIVE_KEYGEN, PartyOutput, Run, SCHEMES, fuzzed_party, honest_party, keys, run};
use crate::target::Verdict;
use secp256k1::{Message, XOnlyPublicKey, ecdsa, schnorr};
use tally_domain::dsse::VerifyingKey;
use tally_domain::{DerivationPath, Digest, PartyIndex, Scheme};
use tally_mpc::fault::Disagreement;
use tally_mpc::{Combiner, Fault, KeyShare, Presignature, SignInput, Signature, derive_output, partial};

/// The first byte selects the protocol: key generation, presigning, or presigning and signing. The rest encodes edits.
///
/// The honest party may blame only the other party. Its output must be consistent, and a signature must verify
/// independently.
pub fn round(bytes: &[u8]) -> Verdict {
    let Some((protocol_index, edits)) = bytes.split_first() else { return Verdict::from_message("nothing") };
    let protocol_index = usize::from(*protocol_index);
    let edits = Edits(edits);
    if protocol_index > NATIVE_KEYGEN {
        return Verdict::from_message("no protocol");
    }
    let signs = (2 * SCHEMES.len()..NATIVE_KEYGEN).contains(&protocol_index);
    let offline = if signs { protocol_index - SCHEMES.len() } else { protocol_index };
    let mut run = match run(offline, |before, sent| edits.apply(before, sent)) {
        Ok(run) => run,
        Err(fault) => return check_blame(name(protocol_index), &fault),
    };
    match (run.outputs.remove(&honest_party()), run.outputs.remove(&fuzzed_party())) {
        (None, _) => Verdict::Refused(format!("{} waits", name(protocol_index))),
        (Some(PartyOutput::Key(key)), peer_output) => {
            let share = KeyShare::from_bytes(&key.share.to_bytes().unwrap()).unwrap();
            assert_eq!((share.party(), share.public_key()), (honest_party(), key.public_key.as_slice()));
            // The same transcript must imply the same key. This is why the key record is signed.
            if let Some(PartyOutput::Key(peer_output)) = peer_output {
                let same = peer_output.transcript == key.transcript;
                let public =
                    |key: &tally_mpc::KeygenOutput| (key.public_key.clone(), key.public_shares.clone(), key.chain_code);
                assert!(!same || public(&key) == public(&peer_output), "one transcript, two keys");
            }
            Verdict::Accepted(format!("{} made", name(protocol_index)))
        }
        (Some(PartyOutput::Presignature(own_presignature)), Some(PartyOutput::Presignature(peer_output))) if signs => {
            combine_and_verify(protocol_index, *own_presignature, *peer_output, &run, &edits)
        }
        (Some(PartyOutput::Presignature(_)), _) => Verdict::Accepted(format!("{} prepared", name(protocol_index))),
    }
}

/// The honest party combines the partial signatures, if both presignatures match.
fn combine_and_verify(
    protocol_index: usize,
    own_presignature: Presignature,
    peer_output: Presignature,
    run: &Run,
    edits: &Edits<'_>,
) -> Verdict {
    if own_presignature.binding() != peer_output.binding() {
        return Verdict::Refused(format!("{} prepared apart", name(protocol_index)));
    }
    let key = keys().find(|key| key.scheme == SCHEMES[protocol_index % SCHEMES.len()]).unwrap();
    let (mut combiner, _) = partial_signature(key, honest_party(), own_presignature);
    let (_, sent) = partial_signature(key, fuzzed_party(), peer_output);
    let arrived = edits.apply(&run.sent, &sent);
    match combiner.add(fuzzed_party(), &arrived) {
        Ok(Some(signature)) => {
            assert_verifies(key, &signature);
            Verdict::Accepted(format!("{} signed", name(protocol_index)))
        }
        Ok(None) => panic!("two of two have signed, and there is no signature"),
        Err(fault) => {
            assert_ne!(arrived, sent, "both prepared the same, and nothing was changed since: {fault:?}");
            // No culprit can be identified for the legacy engine's partial signature, or for mismatched inputs.
            let has_no_culprit =
                matches!(fault, Fault::Mismatch { what: Disagreement::Signature | Disagreement::Input, .. });
            assert!(has_no_culprit || fault.culprit() == Some(fuzzed_party()), "{fault:?}");
            check_blame(name(protocol_index), &fault)
        }
    }
}

fn partial_signature(key: &Key, party: PartyIndex, presignature: Presignature) -> (Combiner, Vec<u8>) {
    partial(presignature, &key.party_share(party), &key.chain_code, &input()).unwrap()
}

/// The input of the signature.
pub fn input() -> SignInput {
    let path = DerivationPath::parse("m/0/7").unwrap();
    SignInput { message: vec![9; 32], path, merkle_root: None, entropy: Digest([8; 32]) }
}

/// Verifies the signature with libsecp256k1, which the protocols do not use, or with ed25519-dalek.
pub fn assert_verifies(key: &Key, signature: &Signature) {
    let share = key.share();
    let input = input();
    let child = derive_output(key.scheme, share.public_key(), &key.chain_code, &input.path, None).unwrap().public_key;
    let bytes = signature.to_bytes();
    let digest = <[u8; 32]>::try_from(input.message).unwrap();
    let is_valid = match key.scheme {
        Scheme::Ed25519 => VerifyingKey::ed25519(&child).unwrap().verify(&digest, &bytes).is_ok(),
        Scheme::EcdsaSecp256k1 => {
            let signature = ecdsa::Signature::from_compact(&bytes).unwrap();
            let mut low = signature;
            low.normalize_s();
            assert_eq!(low, signature, "a high s");
            let public = secp256k1::PublicKey::from_slice(&child).unwrap();
            signature.verify(Message::from_digest(digest), &public).is_ok()
        }
        Scheme::Taproot => {
            let public = XOnlyPublicKey::from_byte_array(child.try_into().unwrap()).unwrap();
            schnorr::Signature::from_byte_array(bytes).verify(&digest, &public).is_ok()
        }
    };
    assert!(is_valid, "a signature that does not verify");
}

/// Checks that a fault blames at most the other party, and is not reported as a local one.
pub fn check_blame(protocol: &str, fault: &Fault) -> Verdict {
    assert!(!matches!(fault, Fault::Bug { .. } | Fault::Caller { .. } | Fault::Crashed { .. }), "{fault:?}");
    assert!(fault.culprit().is_none_or(|culprit| culprit == fuzzed_party()), "{fault:?}");
    Verdict::refused(&format_args!("{protocol} {fault:?}"))
}

/// Names the protocol without digits, because verdict labels drop them.
fn name(protocol_index: usize) -> &'static str {
    const NAMES: [&str; NATIVE_KEYGEN + 1] = [
        "Ed key",
        "Taproot key",
        "ECDSA key",
        "Ed nonce",
        "Taproot nonce",
        "ECDSA nonce",
        "Ed sign",
        "Taproot sign",
        "ECDSA sign",
        "native key",
    ];
    NAMES[protocol_index]
}

/// Each protocol without edits, and with no-op edits for the fuzzer to mutate.
pub fn runs() -> Vec<Vec<u8>> {
    (0..)
        .take(NATIVE_KEYGEN + 1)
        .flat_map(|protocol_index| [vec![protocol_index], no_op_edits(protocol_index)])
        .collect()
}
