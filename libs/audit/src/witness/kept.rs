//! The cosigned checkpoints and time stamps that a node keeps.

use super::signed_note::SignedNote;

/// The most cosigned checkpoints that a node keeps: one for each possible sink.
pub const COSIGNED_KEPT: usize = 16;

/// The largest time stamp. One with a chain of three RSA-4096 certificates has about 7 KB. All time stamps that a node
/// keeps must fit into one archived segment.
pub const TIMESTAMP_MAX_BYTES: usize = 14 * 1024;

/// Adds a cosigned checkpoint to those that a node keeps, which are ordered newest first.
///
/// A node does not know its verifiers' quorums. It therefore keeps an older checkpoint until a newer one has all of
/// its cosigners. Checkpoints of a former origin are removed.
pub fn keep(kept: Vec<SignedNote>, mut new: SignedNote) -> Vec<SignedNote> {
    kept.iter().for_each(|earlier| new.merge(earlier));
    let origin = new.unverified().origin.clone();
    let mut all: Vec<_> = std::iter::once(new).chain(kept).filter(|note| note.unverified().origin == origin).collect();
    all.sort_by_key(|note| std::cmp::Reverse(note.unverified().size));
    let mut needed: Vec<SignedNote> = Vec::new();
    for note in all {
        if !needed.iter().any(|newer| newer.has_signers_of(&note)) {
            needed.push(note);
        }
    }
    needed.truncate(COSIGNED_KEPT);
    needed
}
