//! Demo step: the proof of one signature is fetched and verified offline.

use super::tour::{StepReport, Tour};
use anyhow::{Context as _, ensure};
use std::path::Path;
use tally_cli_support::proof::{CheckProof, ProofFiles, ProofWait};
use tally_client::Exit;

/// Verifies the proof of the first transfer, and checks that a changed copy is refused.
pub async fn run(tour: &Tour) -> StepReport {
    let id = tour.transfer.as_ref().context("no transfer was signed")?.intent.request_id();
    let intact = tour.dir.join("transfer.tlog-proof");
    let changed = tour.dir.join("changed.tlog-proof");
    let check = |file: &Path| CheckProof::new(file.into(), tour.dir.join("policy.bundle")).run();
    ProofFiles::prepare(intact.clone(), ProofWait::default(), Some(id))?.save(tour.client()?, id).await?;
    let output = check(&intact)?;
    ensure!(output.exit() == Exit::Done, "the proof does not verify: {output:?}");

    let text = std::fs::read_to_string(&intact)?;
    std::fs::write(&changed, text.replace("\nindex ", "\nindex 1"))?;
    std::fs::copy(intact.with_extension("tlog-proof.intent"), changed.with_extension("tlog-proof.intent"))?;
    ensure!(check(&changed)?.exit() == Exit::Other, "a proof with a changed index was accepted");
    Ok(vec![
        format!("request {id}: a proof of {} bytes names its intent and its signature", text.len()),
        "a copy with another index is refused".into(),
    ])
}
