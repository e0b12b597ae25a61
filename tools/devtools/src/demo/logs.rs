//! Demo step: exporting the audit logs and verifying them offline.

use super::tour::{StepReport, Tour};
use anyhow::{Context as _, bail, ensure};
use std::path::Path;
use tally_audit::export::{CHECKPOINT_FILE, ENTRIES_FILE};
use tally_audit_verify::verify::Report;
use tally_cli_support::audit;
use tally_domain::Reason;

/// Exports and verifies the logs, then corrupts a copy and checks that verification detects it.
pub async fn run(tour: &Tour) -> StepReport {
    let client = tour.client()?;
    let intact_dir = tour.dir.join("logs");
    let corrupted_dir = tour.dir.join("logs-damaged");
    audit::export::export(client, &intact_dir).await?;
    let first = tour.dir.join("policy.bundle");
    let mut lines = audit::verify(&intact_dir, &first, |outcome| {
        let verified = match outcome {
            Ok(verified) => verified,
            Err(findings) => bail!("the logs do not verify:\n{}", findings.join("\n")),
        };
        ensure!(verified.logs.len() == client.endpoints().count(), "{} logs were exported", verified.logs.len());
        let totals = verified.logs.iter().map(|log| format!("{}: verified, {}", log.node, audit::counts(log)));
        Ok(totals.chain(refusals(&verified.reports()?)?).collect::<Vec<_>>())
    })??;

    copy_with_flipped_bit(&intact_dir, &corrupted_dir)?;
    match audit::verify(&corrupted_dir, &first, |outcome| outcome.map(drop))? {
        Ok(_) => bail!("verification did not detect the byte that the demo changed in an audit log"),
        Err(findings) => {
            let first = findings.first().context("no finding was named")?;
            lines.push(format!("one byte flipped in a copy: {first}"));
        }
    }
    Ok(lines)
}

/// Lists the refused requests in all logs, without duplicates. The demo's denials must be among them.
fn refusals(reports: &[Report]) -> anyhow::Result<Vec<String>> {
    let mut seen = std::collections::BTreeMap::new();
    for refusal in reports.iter().flat_map(|r| &r.refusals) {
        seen.entry((refusal.request_id, &refusal.reason)).or_insert(refusal);
    }
    for expected in [Reason::PolicyDenied, Reason::TxOpaque] {
        let is_logged = seen.keys().any(|(_, reason)| *reason == expected.as_str());
        ensure!(is_logged, "no log has the refusal {}", expected.as_str());
    }
    Ok(seen.values().map(|r| format!("refused {}", audit::refusal_line(r))).collect())
}

/// Copies all logs and flips one bit in the middle of the first one's entries.
fn copy_with_flipped_bit(from: &Path, to: &Path) -> anyhow::Result<()> {
    let mut dirs: Vec<_> = std::fs::read_dir(from)?.flatten().map(|entry| entry.file_name()).collect();
    dirs.sort();
    for (index, name) in dirs.iter().enumerate() {
        let from = from.join(name);
        let to = to.join(name);
        std::fs::create_dir_all(&to)?;
        std::fs::copy(from.join(CHECKPOINT_FILE), to.join(CHECKPOINT_FILE))?;
        let mut entries = std::fs::read(from.join(ENTRIES_FILE))?;
        let middle = entries.len() / 2;
        if let Some(byte) = entries.get_mut(middle).filter(|_| index == 0) {
            *byte ^= 1;
        }
        std::fs::write(to.join(ENTRIES_FILE), entries)?;
    }
    Ok(())
}
