//! Converts the data that nodes exchange to detect a restored audit log: signatures, proofs and startup records.
//!
//! A startup record (`Start`) identifies one run of a node by its incarnation and the digest of its boot key.

use super::{envelope_from_proto, envelope_to_proto, signed_message_from_proto, signed_message_to_proto};
use tally_domain::restored::{STARTS_MAX, Start};
use tally_domain::{Digest, Incarnation};
use tally_proto::v1;
use tally_signer::fence::{ConsistencyProof, SignedState};

/// Converts a node's own signatures, which a peer stored and has sent back. The caller verifies them.
pub fn signed_from_proto(signed: v1::SignedByNode) -> SignedState {
    SignedState {
        checkpoint: signed.checkpoint,
        entry: signed.leaf.map(signed_message_from_proto),
        boot_certs: signed.boot_certs.into_iter().filter_map(|cert| envelope_from_proto(Some(cert)).ok()).collect(),
    }
}

/// Converts a peer's signatures for sending back to it. `size` is the number of its audit log entries that this node
/// has seen.
pub fn signed_to_proto(signed: &SignedState, size: u64) -> v1::SignedByNode {
    v1::SignedByNode {
        checkpoint: signed.checkpoint.clone(),
        leaf: signed.entry.as_ref().map(signed_message_to_proto),
        boot_certs: signed.boot_certs.iter().map(envelope_to_proto).collect(),
        size,
    }
}

/// A consistency proof of a log. Hashes of a wrong length are dropped, and the caller verifies the rest.
pub fn proof_from_proto(proof: &v1::LogProof) -> ConsistencyProof {
    let hashes = proof.hashes.iter().filter_map(|hash| Digest::from_slice(hash)).collect();
    ConsistencyProof { from: proof.from, hashes }
}

/// Earlier starts that a node reports, at most [`STARTS_MAX`]; malformed ones are left out.
pub fn starts_from_proto(starts: &[v1::NodeStart]) -> Vec<Start> {
    let start = |s: &v1::NodeStart| {
        Some(Start { incarnation: Incarnation(s.incarnation), boot_key_digest: Digest::from_slice(&s.key)? })
    };
    starts.iter().take(STARTS_MAX).filter_map(start).collect()
}

pub fn starts_to_proto(starts: &[Start]) -> Vec<v1::NodeStart> {
    let start = |s: &Start| v1::NodeStart { incarnation: s.incarnation.0, key: s.boot_key_digest.0.to_vec() };
    starts.iter().map(start).collect()
}
