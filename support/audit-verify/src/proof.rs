//! Reads and verifies a [`Proof`] of a signature.
//!
//! This module does not decode an intent's content, so the caller checks that the signatures cover it.

use crate::verify::signature::{KeyKind, verify_all};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use tally_audit::event::{ENTRY_MAX_BYTES, Event, EventBody, LoggedSignature};
use tally_audit::origin::{IdentityFingerprint, PublicOrigin};
use tally_audit::proof::{HEADER, Proof};
use tally_audit::witness::{BadSignedNote, SIGNED_NOTE_MAX_BYTES, SignedNote, VerifierKey};
use tally_domain::roster::Roster;
use tally_domain::{Action, Digest, Intent, KeyName, NodeName, RequestId, Scheme, Tenant, UnixMillis};

/// The longest Merkle path: a log has fewer than 2^64 entries.
const PATH_MAX: usize = 64;

/// The largest proof: the largest entry in base64, the largest checkpoint, and 4 KiB for the other lines.
pub const PROOF_MAX_BYTES: usize = ENTRY_MAX_BYTES.div_ceil(3) * 4 + SIGNED_NOTE_MAX_BYTES + 4096;

/// What a proof's entry states.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SignedRequest {
    /// The log that contains the entry.
    pub origin: PublicOrigin,
    /// When the node logged it, by its own clock.
    pub logged_at: UnixMillis,
    pub tenant: Tenant,
    pub request_id: RequestId,
    pub intent_digest: Digest,
    pub key: KeyName,
    /// The scheme of a threshold key. `None` for an HSM key, whose public key states its scheme.
    pub threshold_scheme: Option<Scheme>,
    /// The signatures. Each verifies under the public key beside it.
    pub signatures: Vec<LoggedSignature>,
}

/// A proof by a machine that the trusted roster lists.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VerifiedProof {
    /// What the entry states.
    pub request: SignedRequest,
    /// The key that has signed the checkpoint.
    pub log_key: VerifierKey,
    /// Whether the machine has been replaced or removed. Whoever has its HSM now can still sign with that key.
    pub is_former_machine: bool,
}

/// Why a proof is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum InvalidProof {
    /// Larger than [`PROOF_MAX_BYTES`].
    #[error("the proof is larger than {} bytes", PROOF_MAX_BYTES)]
    Oversized,
    /// A line is missing or malformed.
    #[error("line {number} of the proof must be {expected}")]
    Line {
        /// The line, counted from 1.
        number: usize,
        /// What belongs there.
        expected: &'static str,
    },
    /// The checkpoint is malformed, or its signature is missing or wrong.
    #[error(transparent)]
    Checkpoint(#[from] BadSignedNote),
    #[error("the checkpoint's origin is not that of a Tigertally node's public checkpoint")]
    Origin,
    /// The roster does not list the machine.
    #[error(
        "the trusted roster does not list the identity key of {0} that the checkpoint names: the proof is from another \
         cluster, or from a machine that joined later; in that case, pass a newer bundle"
    )]
    UnknownMachine(NodeName),
    /// The Merkle path does not lead from the entry to the root.
    #[error("the entry is not in the checkpoint's log: the entry, its index or a hash has been changed")]
    NotIncluded,
    /// The entry has another kind, or is another node's.
    #[error("the entry is not a `completed` entry of the checkpoint's node")]
    OtherEntry,
    #[error("a signature in the entry does not verify under its public key")]
    Signature,
}

/// Reads a proof. Displaying the result gives the same text.
///
/// # Errors
/// [`InvalidProof`], if it is malformed.
pub fn parse_proof(text: &str) -> Result<Proof, InvalidProof> {
    if text.len() > PROOF_MAX_BYTES {
        return Err(InvalidProof::Oversized);
    }
    let (head, checkpoint) = text.split_once("\n\n").unwrap_or((text, ""));
    let mut lines = head.split('\n');
    let bad_line = |number, expected| InvalidProof::Line { number, expected };
    lines.next().filter(|line| *line == HEADER).ok_or_else(|| bad_line(1, HEADER))?;
    let entry = lines.next().and_then(|line| STANDARD.decode(line.strip_prefix("extra ")?).ok());
    let entry = entry.ok_or_else(|| bad_line(2, "`extra` and the audit log entry in base64"))?;
    let digits = lines.next().and_then(|line| line.strip_prefix("index ")).unwrap_or_default();
    let index = digits.parse::<u64>().ok().filter(|index| index.to_string() == digits);
    let index = index.ok_or_else(|| bad_line(3, "`index` and a number without leading zeros"))?;
    let path = lines.enumerate().map(|(position, line)| {
        let hash = STANDARD.decode(line).ok().and_then(|bytes| Digest::from_slice(&bytes));
        hash.filter(|_| position < PATH_MAX)
            .ok_or_else(|| bad_line(position + 4, "empty, or one of at most 64 hashes in base64"))
    });
    Ok(Proof { entry, index, path: path.collect::<Result<_, _>>()?, checkpoint: SignedNote::parse(checkpoint)? })
}

/// Checks that a present or former machine of the roster has signed the checkpoint, that its log has the entry,
/// and that the entry's signatures verify. Cosignatures are ignored.
///
/// # Errors
/// [`InvalidProof`].
pub fn verify_proof(proof: &Proof, roster: &Roster) -> Result<VerifiedProof, InvalidProof> {
    let origin = origin(proof)?;
    let machine = roster
        .history()
        .filter_map(|past| past.node(&origin.node))
        .find(|machine| IdentityFingerprint::of(&machine.identity) == origin.fingerprint)
        .filter(|_| origin.cluster == roster.cluster)
        .ok_or_else(|| InvalidProof::UnknownMachine(origin.node.clone()))?;
    let log_key = VerifierKey::for_log(&origin.to_string(), &machine.identity);
    proof.checkpoint.verify(&log_key)?;
    Ok(VerifiedProof {
        request: read_unauthenticated(proof)?,
        log_key,
        is_former_machine: !roster.has_machine(machine),
    })
}

/// Like [`verify_proof`], but does not check who has signed the checkpoint. Anyone can make a proof that passes. A
/// client without a roster uses this to avoid storing a proof that could never verify.
///
/// # Errors
/// [`InvalidProof`].
pub fn read_unauthenticated(proof: &Proof) -> Result<SignedRequest, InvalidProof> {
    let origin = origin(proof)?;
    if !proof.is_included() {
        return Err(InvalidProof::NotIncluded);
    }
    let event = crate::verify::decode_entry(&proof.entry).ok().filter(|event| event.node == origin.node);
    let Event { time: logged_at, body, .. } = event.ok_or(InvalidProof::OtherEntry)?;
    let EventBody::Completed { tenant, request_id, intent_digest, key, signatures } = body else {
        return Err(InvalidProof::OtherEntry);
    };
    let threshold_scheme = match verify_all(&signatures).ok_or(InvalidProof::Signature)? {
        KeyKind::Threshold(scheme) => Some(scheme),
        KeyKind::Hsm => None,
    };
    Ok(SignedRequest { origin, logged_at, tenant, request_id, intent_digest, key, threshold_scheme, signatures })
}

fn origin(proof: &Proof) -> Result<PublicOrigin, InvalidProof> {
    PublicOrigin::parse(&proof.checkpoint.unverified().origin).ok_or(InvalidProof::Origin)
}

impl SignedRequest {
    /// Whether the entry names this intent. The digest alone would let a node log it under another request or key.
    pub fn names(&self, intent: &Intent) -> bool {
        (intent.digest(), intent.request_id, intent.action) == (self.intent_digest, self.request_id, Action::Sign)
            && (&intent.cluster, &intent.tenant, &intent.key) == (&self.origin.cluster, &self.tenant, &self.key)
    }
}
