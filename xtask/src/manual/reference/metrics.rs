//! The name, type and labels of each metric.

use anyhow::Context as _;

use super::{block_lines, table};

/// Renders the `table!` in `source`. A description that `page` already has is kept, because the manual explains more
/// than a help text and can link to other pages. A new metric starts with its help text.
pub fn render(source: &str, page: &str) -> anyhow::Result<String> {
    let lines = block_lines(source, "table! {")?.filter(|line| !line.starts_with("//"));
    let rows = lines.map(|line| row(line, page).with_context(|| format!("expected a metric: {line}")));
    Ok(table(["metric", "type", "labels", "description"], rows.collect::<anyhow::Result<Vec<_>>>()?))
}

/// Reads `ID = kind("name", &["label"], "Help.");`.
fn row(line: &str, page: &str) -> Option<[String; 4]> {
    let (kind, rest) = line.split_once(" = ")?.1.split_once("(\"")?;
    let (name, rest) = rest.split_once("\", &[")?;
    let (labels, help) = rest.strip_suffix("\");")?.split_once("], \"")?;
    let start = format!("| `{name}` |");
    let existing_description =
        page.lines().find_map(|row| row.strip_prefix(&start)?.strip_suffix(" |")?.rsplit(" | ").next());
    let kind = if kind == "seconds" { "histogram" } else { kind };
    Some([
        format!("`{name}`"),
        kind.to_owned(),
        labels.replace('"', "`"),
        existing_description.unwrap_or(help).replace("\\|", "|"),
    ])
}
