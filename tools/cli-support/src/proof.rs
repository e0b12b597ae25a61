//! Proofs of a signature as files: `FILE` is a C2SP tlog-proof, and `FILE.intent` is the signed intent that it names.
//!
//! The intent has its own file, so that the proof's `extra` line is exactly the Merkle leaf, as other verifiers expect.

mod check;
mod content;
mod fetch;
mod report;

pub use check::CheckProof;
pub use fetch::{ProofFiles, ProofWait};

use crate::output::UsageError;
use crate::{disk, input};
use anyhow::ensure;
use std::path::{Path, PathBuf};
use tally_audit::proof::Proof;
use tally_audit_verify::witness::{WitnessPolicy, Witnessed};
use tally_client::SignedIntent;
use tally_domain::detached::CONTENT_MAX_BYTES;
use tally_domain::intent::ENVELOPE_MAX_BYTES;

/// The largest intent file: an envelope and its detached content.
const INTENT_MAX_BYTES: u64 = (ENVELOPE_MAX_BYTES + CONTENT_MAX_BYTES) as u64;

pub(crate) const INTENT_EXTENSION: &str = "intent";

fn intent_path(proof: &Path) -> PathBuf {
    disk::with_suffix(proof, &format!(".{INTENT_EXTENSION}"))
}

/// Decodes the text of a proof. The usual advice for a binary file, to save it as UTF-8, would destroy an intent.
pub(crate) fn as_text(bytes: &[u8], path: &Path) -> anyhow::Result<String> {
    ensure!(
        SignedIntent::read_unverified(bytes).is_none(),
        UsageError(format!("{} is a signed intent; pass the proof that was saved beside it", path.display()))
    );
    input::as_text(bytes, path)
}

fn read_intent(path: &Path) -> anyhow::Result<SignedIntent> {
    let intent = SignedIntent::read_unverified(&input::file(path, INTENT_MAX_BYTES)?);
    Ok(intent.ok_or_else(|| UsageError(format!("{} is not a signed intent, or has been changed", path.display())))?)
}

/// Verifies a proof's cosignatures. If the policy lists logs, one of them must have signed the checkpoint.
fn witnessed(policy: &WitnessPolicy, proof: &Proof) -> anyhow::Result<Witnessed> {
    ensure!(
        policy.logs().is_empty() || policy.logs().iter().any(|log| proof.checkpoint.verify(log).is_ok()),
        "the witness policy does not list the log {}",
        proof.checkpoint.unverified().origin
    );
    Ok(policy.check(&proof.checkpoint)?)
}
