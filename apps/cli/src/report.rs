//! `tally report`: summarizes a period of one node's audit log as text, printable HTML or CSV.

use crate::request::list::{since, until, warn_if_incomplete, when_indexed, with_complete_since};
use anyhow::Context as _;
use serde_json::json;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use tally_cli_support::clock::now;
use tally_cli_support::output::{CommandOutput, Printer, UsageError};
use tally_client::{Client, Indexed, ReportTable, RequestFilter, Tenants};
use tally_domain::UnixMillis;

/// `tally report`
#[derive(Debug, clap::Args)]
pub struct Report {
    /// The start of the period: a duration before now, such as 30d, or a UTC date or time, such as 2026-12-01.
    #[arg(long, value_name = "WHEN", value_parser = since)]
    since: UnixMillis,
    /// The end of the period. A date includes that whole day. Defaults to now.
    #[arg(long, value_name = "WHEN", value_parser = until)]
    until: Option<UnixMillis>,
    /// A new file to write the report to. By default, the report is printed.
    ///
    /// NAME.html produces a report with charts. NAME.csv lists every request, with one row for each payment.
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// The language of the report: English (en) or Simplified Chinese (zh).
    #[arg(long, default_value = "en", value_parser = ["en", "zh"])]
    language: String,
    /// Include all tenants. Requires an auditor's profile.
    #[arg(long)]
    all_tenants: bool,
}

impl Report {
    /// Runs the command.
    pub async fn run(self, client: &Client, out: Printer) -> anyhow::Result<CommandOutput> {
        let period = self.since..self.until.unwrap_or_else(now);
        if period.is_empty() {
            return Err(UsageError("the report's period must begin before it ends, and before now".into()).into());
        }
        let tenants = if self.all_tenants { Tenants::All } else { Tenants::Own };
        let report =
            async || when_indexed(out, async || client.report(tenants, period.clone(), &self.language).await).await;
        let Some(path) = &self.out else {
            let Indexed { found: report, complete_since, .. } = report().await?;
            let document = with_complete_since(json!(report), complete_since);
            let text = std::iter::once(report.title.clone()).chain(report.tables.iter().map(table_text));
            return Ok(CommandOutput::success(text.collect::<Vec<_>>().join("\n\n"), document));
        };
        let extension = path.extension().unwrap_or_default().to_string_lossy().to_lowercase();
        if !["html", "htm", "csv"].contains(&extension.as_str()) {
            return Err(UsageError("--out must end with .html or .csv".into()).into());
        }
        tally_cli_support::disk::must_be_new(path)?;
        let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."));
        let write_error = || format!("cannot write {}", path.display());
        // Write the file atomically.
        let mut file = tempfile::NamedTempFile::new_in(folder).with_context(write_error)?;
        let mut complete_since = None;
        if extension == "csv" {
            let filter = RequestFilter { since_ms: period.start.0, until_ms: period.end.0, ..RequestFilter::default() };
            let mut page = Some(String::new());
            while let Some(next) = page {
                let part = when_indexed(out, async || {
                    client.export_requests(tenants, filter.clone(), &self.language, Some(&next)).await
                })
                .await?;
                file.write_all(&part.found).with_context(write_error)?;
                page = part.next;
                complete_since = complete_since.max(part.complete_since);
            }
            warn_if_incomplete(out, Some(period.start), complete_since);
        } else {
            let report = report().await?;
            complete_since = report.complete_since;
            file.write_all(report.found.html.as_bytes()).with_context(write_error)?;
        }
        file.persist_noclobber(path).with_context(write_error)?;
        Ok(CommandOutput::success(
            format!("wrote {}", path.display()),
            with_complete_since(json!({ "file": path }), complete_since),
        ))
    }
}

fn table_text(table: &ReportTable) -> String {
    let rows = || {
        std::iter::once(&table.columns)
            .filter(|_| !table.rows.is_empty())
            .chain(table.rows.iter().map(|row| &row.cells))
    };
    let width = |column| {
        rows().filter_map(|cells| cells.get(column)).map(|cell: &String| cell.chars().count()).max().unwrap_or(0)
    };
    let widths: Vec<_> = (0..table.columns.len()).map(width).collect();
    let line = |cells: &Vec<String>| {
        cells.iter().zip(&widths).map(|(cell, width)| format!("  {cell:width$}")).collect::<String>()
    };
    let remark = (!table.remark.is_empty()).then(|| format!("  {}", table.remark));
    let lines = std::iter::once(table.title.clone()).chain(rows().map(line)).chain(remark);
    lines.map(|line| line.trim_end().replace(char::is_control, " ")).collect::<Vec<_>>().join("\n")
}
