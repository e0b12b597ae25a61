//! Prints the result of `tally audit verify`. The lists of a report are streamed from the audit's state.

use super::export_records;
use crate::formatting::utc;
use crate::output::{CommandOutput, Printer, field};
use serde::ser::{Error as _, Serialize, SerializeMap as _, Serializer};
use serde_json::{Value, json};
use std::io::{self, Write};
use tally_archive_tools::export::ExportRecord;
use tally_audit_verify::verify::{ApprovalLine, Counts, PermitLine, RefusalLine, RetirementLine, Summary, Verified};
use tally_client::Exit;
use tally_domain::approval::Verdict;
use tally_domain::{Approval, HsmLevel};

/// Formats the totals of one log, such as `5 entries, 3 intents, 2 permits`.
pub fn counts(log: &Summary) -> String {
    let Counts { intents, permits, refusals, needed_approval, releases, signatures, keys, wraps, tokens } = log.counts;
    format!(
        "{} entries, {intents} intents, {permits} permits, {refusals} refusals, {needed_approval} needed approval, \
         {releases} releases, {signatures} signatures, {keys} keys, {wraps} wraps, {tokens} card token operations",
        log.entries,
    )
}

pub fn refusal_line(r: &RefusalLine) -> String {
    let parts = [r.reason.as_str(), r.rule.as_str(), r.condition.as_str(), r.summary.as_str()];
    let parts: Vec<_> = parts.into_iter().filter(|part| !part.is_empty()).collect();
    format!("{} {}", r.request_id, parts.join(", "))
}

pub(super) fn findings(findings: &[String]) -> CommandOutput {
    let text = format!("NOT VERIFIED: {} finding(s)\n{}", findings.len(), findings.join("\n"));
    CommandOutput::with_exit(Exit::Other, text, json!({ "verified": false, "findings": findings }))
}

fn verdict_name(approval: &Approval) -> &'static str {
    if approval.verdict == Verdict::Approve { "approved" } else { "rejected" }
}

/// Prints the report, followed by the text or the JSON members of `ending`.
pub(super) fn print(
    printer: Printer,
    verified: &Verified<'_>,
    records: &[ExportRecord],
    verbose: bool,
    ending: CommandOutput,
) -> io::Result<()> {
    let mut out = io::BufWriter::new(io::stdout().lock());
    let (text, members) = ending.into_text_and_json();
    if printer.is_json() {
        write_json(&mut out, verified, records, &members)?;
        writeln!(out)?;
    } else {
        for (log, record) in verified.logs.iter().zip(records) {
            write_text(&mut out, verified, log, record, verbose)?;
        }
        text.lines().skip_while(|line| line.is_empty()).try_for_each(|line| writeln!(out, "{line}"))?;
    }
    out.flush()
}

fn write_text(
    out: &mut impl Write,
    verified: &Verified<'_>,
    log: &Summary,
    record: &ExportRecord,
    verbose: bool,
) -> io::Result<()> {
    let former = if log.is_former_machine { " (former machine)" } else { "" };
    writeln!(out, "{}{former}: verified, {}", log.node, counts(log))?;
    let mut line = |name: &str, value: String| writeln!(out, "{}", field(name, value));
    line("exported", record.time.map_or_else(|| "at an unknown time".into(), utc))?;
    if let Some(warning) = export_records::warning(record) {
        line("warning", warning)?;
    }
    if verified.hsm_level(log) == HsmLevel::Shares {
        line("HSM level", format!("shares; even for a destroyed key, {} {}", log.node, HsmLevel::CANNOT_ERASE))?;
    }
    for RetirementLine { time, key, state, request_id, .. } in verified.retirements(log) {
        line(state.as_str(), format!("{key} at {}, request {request_id}", utc(time)))?;
    }
    if !verbose {
        return match verified.warnings(log).count() {
            0 => Ok(()),
            count => line("warnings", format!("{count}; see them with --verbose")),
        };
    }
    line("root", log.root.to_string())?;
    for PermitLine { request_id, rule, summary, attestations, .. } in verified.permits(log) {
        line("permit", format!("{request_id} by {rule}: {summary}"))?;
        attestations.into_iter().try_for_each(|attestation| line("", attestation))?;
    }
    for refusal in verified.refusals(log) {
        line(if refusal.is_pending_approval() { "waiting" } else { "refusal" }, refusal_line(&refusal))?;
    }
    for ApprovalLine { approval, key, reason } in verified.approvals(log) {
        let why = if reason.is_empty() { String::new() } else { format!(": {reason:?}") };
        line(verdict_name(&approval), format!("{} by {} with {key}{why}", approval.request_id, approval.approver))?;
    }
    verified.warnings(log).try_for_each(|warning| line("warning", warning.to_string()))
}

fn write_json(
    out: &mut impl Write,
    verified: &Verified<'_>,
    records: &[ExportRecord],
    more: &Value,
) -> serde_json::Result<()> {
    let mut serializer = serde_json::Serializer::pretty(out);
    let mut map = serializer.serialize_map(None)?;
    map.serialize_entry("verified", &true)?;
    let logs = || verified.logs.iter().zip(records).map(|(log, record)| LogJson { verified, log, record });
    map.serialize_entry("logs", &Array(logs))?;
    more.as_object().into_iter().flatten().try_for_each(|(name, value)| map.serialize_entry(name, value))?;
    map.end()
}

/// A JSON array whose items are produced while it is written.
struct Array<F>(F);

impl<F: Fn() -> I, I: Iterator<Item: Serialize>> Serialize for Array<F> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.0())
    }
}

struct LogJson<'a, 'v> {
    verified: &'a Verified<'v>,
    log: &'a Summary,
    record: &'a ExportRecord,
}

impl Serialize for LogJson<'_, '_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Self { verified, log, record } = *self;
        let mut map = serializer.serialize_map(None)?;
        map.serialize_entry("node", &log.node)?;
        map.serialize_entry("entries", &log.entries)?;
        map.serialize_entry("root", &log.root.to_string())?;
        map.serialize_entry("former", &log.is_former_machine)?;
        map.serialize_entry("hsm_level", &verified.hsm_level(log))?;
        map.serialize_entry("exported_ms", &record.time.map(|time| time.0))?;
        map.serialize_entry("export_incomplete", &record.is_incomplete)?;
        map.serialize_entry("approvals", &Array(|| verified.approvals(log).map(approval_json)))?;
        map.serialize_entry("intents", &log.counts.intents)?;
        map.serialize_entry("permits", &Array(|| verified.permits(log).map(permit_json)))?;
        map.serialize_entry("refusals", &Array(|| verified.refusals(log).map(refusal_json)))?;
        map.serialize_entry("waiting_for_persons", &log.counts.needed_approval)?;
        map.serialize_entry("releases", &log.counts.releases)?;
        map.serialize_entry("signatures", &log.counts.signatures)?;
        map.serialize_entry("keys", &log.counts.keys)?;
        map.serialize_entry("key_ends", &Array(|| verified.retirements(log).map(retirement_json)))?;
        map.serialize_entry("wraps", &log.counts.wraps)?;
        map.serialize_entry("cards", &log.counts.tokens)?;
        let warnings = || verified.warnings(log).map(|warning| warning.to_string());
        map.serialize_entry("warnings", &Array(|| warnings().chain(export_records::warning(record))))?;
        // A document with a shortened list must not be valid JSON.
        verified.status().map_err(S::Error::custom)?;
        map.end()
    }
}

fn approval_json(ApprovalLine { approval, key, reason }: ApprovalLine) -> Value {
    json!({
        "tenant": approval.tenant, "request_id": approval.request_id.to_string(), "person": approval.approver,
        "verdict": verdict_name(&approval), "key": key, "reason": reason,
    })
}

fn permit_json(p: PermitLine) -> Value {
    json!({
        "leaf": p.entry_index, "tenant": p.tenant, "request_id": p.request_id.to_string(), "rule": p.rule,
        "summary": p.summary, "statements": p.attestations,
    })
}

fn refusal_json(r: RefusalLine) -> Value {
    json!({
        "leaf": r.entry_index, "tenant": r.tenant, "request_id": r.request_id.to_string(), "reason": r.reason,
        "rule": r.rule, "condition": r.condition, "summary": r.summary,
    })
}

fn retirement_json(r: RetirementLine) -> Value {
    json!({
        "leaf": r.entry_index, "time": utc(r.time), "key": r.key, "state": r.state.as_str(),
        "request_id": r.request_id.to_string(),
    })
}
