//! The name, type and labels of each metric.

use std::path::Path;

use anyhow::Context as _;

use super::{block_lines, join_continued, read, table};

/// The file with the table of metrics.
pub(super) const SOURCE: &str = "apps/node/src/telemetry/metrics/names.rs";

struct Metric<'a> {
    kind: &'a str,
    name: &'a str,
    /// Quoted, and separated by commas.
    labels: &'a str,
    help: &'a str,
}

/// Renders the `table!` in `source`. A description that `page` already has is kept, because the manual explains more
/// than a help text and can link to other pages. A new metric starts with its help text.
pub fn render(source: &str, page: &str) -> anyhow::Result<String> {
    let rows = metrics(source)?.into_iter().map(|metric| row(metric, page));
    Ok(table(["metric", "type", "labels", "description"], rows))
}

/// The file `metrics` of the release whose sources are in `root`: the name, kind and labels of each metric.
pub(crate) fn record(root: &Path) -> anyhow::Result<String> {
    let source = join_continued(&read(&root.join(SOURCE))?);
    let line = |Metric { kind, name, labels, .. }| {
        let (initial, rest) = kind.split_at(1);
        format!("{name} {}{rest} {}\n", initial.to_uppercase(), labels.replace(['"', ','], ""))
    };
    Ok(metrics(&source)?.into_iter().map(line).collect())
}

fn metrics(source: &str) -> anyhow::Result<Vec<Metric<'_>>> {
    let lines = block_lines(source, "table! {")?.filter(|line| !line.starts_with("//"));
    lines.map(|line| parse(line).with_context(|| format!("expected a metric: {line}"))).collect()
}

/// Reads `ID = kind("name", &["label"], "Help.");`.
fn parse(line: &str) -> Option<Metric<'_>> {
    let (kind, rest) = line.split_once(" = ")?.1.split_once("(\"")?;
    let (name, rest) = rest.split_once("\", &[")?;
    let (labels, help) = rest.strip_suffix("\");")?.split_once("], \"")?;
    Some(Metric { kind, name, labels, help })
}

fn row(Metric { kind, name, labels, help }: Metric<'_>, page: &str) -> [String; 4] {
    let start = format!("| `{name}` |");
    let existing_description =
        page.lines().find_map(|row| row.strip_prefix(&start)?.strip_suffix(" |")?.rsplit(" | ").next());
    let kind = if kind == "seconds" { "histogram" } else { kind };
    [
        format!("`{name}`"),
        kind.to_owned(),
        labels.replace('"', "`"),
        existing_description.unwrap_or(help).replace("\\|", "|"),
    ]
}
