//! `tally report`: summarizes a period as text, printable HTML or CSV. The payments come from the logs of all signers.

mod signers;

use crate::request::list::{Gaps, since, until, when_indexed};
use anyhow::Context as _;
use serde_json::{Value, json};
use signers::Export;
use std::io::{BufWriter, Write};
use std::ops::Range;
use std::path::{Path, PathBuf};
use tally_cli_support::clock::now;
use tally_cli_support::output::{CommandOutput, Printer, UsageError, merge};
use tally_client::{Client, Tenants};
use tally_domain::UnixMillis;
use tally_search_index::{Language, Merged, Source, Table, html, in_reading_order};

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
    /// In a CSV file, list the payments that were signed in the period, instead of the requests that were made in it.
    ///
    /// The other formats always count by the time of the signature.
    #[arg(long)]
    by_signature: bool,
    /// Use only the log of the first node that answers. This is faster, but may lack payments.
    #[arg(long)]
    one_node: bool,
    /// The language of the report: English (en) or Simplified Chinese (zh).
    #[arg(long, default_value = "en", value_parser = ["en", "zh"])]
    language: String,
    /// Include all tenants. Requires an auditor's profile.
    #[arg(long)]
    all_tenants: bool,
}

impl Report {
    pub async fn run(self, client: &Client, out: Printer) -> anyhow::Result<CommandOutput> {
        let period = self.since..self.until.unwrap_or_else(now);
        if period.is_empty() {
            return Err(UsageError("the report's period must begin before it ends, and before now".into()).into());
        }
        let Some(path) = &self.out else {
            let Tables { report, tables, members } = self.tables(client, out, period).await?;
            let text = std::iter::once(report.title.clone()).chain(in_reading_order(&tables).map(table_text));
            return Ok(CommandOutput::success(text.collect::<Vec<_>>().join("\n\n"), merge(json!(report), members)));
        };

        let extension = path.extension().unwrap_or_default().to_string_lossy().to_lowercase();
        if !["html", "htm", "csv"].contains(&extension.as_str()) {
            return Err(UsageError("--out must end with .html or .csv".into()).into());
        }
        tally_cli_support::disk::must_be_new(path)?;
        let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."));
        let write_error = || format!("cannot write {}", path.display());

        // Write the file atomically.
        let mut file = BufWriter::new(tempfile::NamedTempFile::new_in(folder).with_context(write_error)?);
        let mut write = |bytes: &[u8]| file.write_all(bytes).with_context(write_error);
        let members = if extension == "csv" {
            self.write_csv(client, out, period, write).await?
        } else {
            let Tables { report, members, .. } = self.tables(client, out, period).await?;
            write(report.html.as_bytes())?;
            members
        };
        let file = file.into_inner().map_err(std::io::Error::from).with_context(write_error)?;
        file.persist_noclobber(path).with_context(write_error)?;
        Ok(CommandOutput::success(format!("wrote {}", path.display()), merge(json!({ "file": path }), members)))
    }

    fn export(&self, signed_payments: bool) -> Export<'_> {
        let tenants = if self.all_tenants { Tenants::All } else { Tenants::Own };
        Export { tenants, language: &self.language, signed_payments }
    }

    /// One node's report, with the payments of all signers if they can be merged.
    async fn tables(&self, client: &Client, out: Printer, period: Range<UnixMillis>) -> anyhow::Result<Tables> {
        let export = self.export(true);
        let answer =
            when_indexed(out, async || client.report(export.tenants, period.clone(), &self.language).await).await?;
        let mut gaps = Gaps::default();
        gaps.add(&answer);
        let mut report = answer.found;
        let mut tables: Vec<Table> = report.tables.iter().cloned().map(Table::from).collect();

        let merged = match &gaps.coverage {
            _ if self.one_node => Err("--one-node was given".into()),
            None => Err("the node is older than version 0.5".into()),
            // The node's daily totals then have payments that no export has.
            Some(coverage) if coverage.retained_from.is_some() => {
                Err("the node has dropped some of its requests".into())
            }
            Some(_) => export.merge(client, out, &period).await,
        };
        if let Ok(merged) = &merged {
            merged.update(&mut tables)?;
            report.html = html(&report.title, &tables, export.language());
            report.tables = tables.iter().cloned().map(Into::into).collect();
        }
        Ok(Tables { report, tables, members: gaps.add_to(self.announce(out, &merged)) })
    }

    /// Returns the members of the JSON output that say what the file covers.
    async fn write_csv(
        &self,
        client: &Client,
        out: Printer,
        period: Range<UnixMillis>,
        mut write: impl FnMut(&[u8]) -> anyhow::Result<()>,
    ) -> anyhow::Result<Value> {
        let export = self.export(self.by_signature);
        let merged =
            if self.one_node { Err("--one-node was given".into()) } else { export.merge(client, out, &period).await };
        let members = self.announce(out, &merged);
        if let Ok(merged) = merged {
            merged.csv().try_for_each(|line| write(line.as_bytes()))?;
            return Ok(members);
        }

        let gaps = export.read(client, out, &period, write).await?;
        gaps.warn(out, Some(period.start));
        Ok(gaps.add_to(members))
    }

    /// Warns unless the payments are complete, and returns the same as members of the JSON output.
    fn announce(&self, out: Printer, merged: &Result<Merged, String>) -> Value {
        let merged = match merged {
            Ok(merged) => merged,
            Err(why) => {
                if !self.one_node {
                    out.note(&format!(
                        "this is one node's log and may lack payments; the logs are not merged, because {why}"
                    ));
                }
                return json!({ "payments_complete": false, "not_merged": why });
            }
        };
        let warnings = merged.warnings(Language::English);
        warnings.iter().for_each(|sentence| out.note(&sentence.replace(char::is_control, " ")));

        let nodes = |is_read: bool| {
            let sources = merged.sources.iter().filter(move |(_, source)| (**source != Source::Unread) == is_read);
            sources.map(|(node, _)| node).collect::<Vec<_>>()
        };
        let starts = merged.sources.values().filter_map(|source| match source {
            Source::From(time) => Some(time.0),
            Source::Whole | Source::Unread => None,
        });
        let members =
            json!({ "payments_complete": warnings.is_empty(), "merged_from": nodes(true), "unread": nodes(false) });
        starts.max().into_iter().fold(members, |members, time| merge(members, json!({ "complete_since_ms": time })))
    }
}

/// A report, with its tables in the form that is printed.
struct Tables {
    report: tally_client::Report,
    tables: Vec<Table>,
    /// The members of the JSON output that say what it covers.
    members: Value,
}

fn table_text(table: &Table) -> String {
    let rows = || std::iter::once(&table.columns).filter(|_| !table.rows.is_empty()).chain(&table.rows);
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
