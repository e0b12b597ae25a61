//! The gRPC status, exit code and message of each error reason.

use std::collections::BTreeMap;

use anyhow::{Context as _, bail};

use super::{block_lines, table};

/// Renders the `reasons!` table in `source`. `classes` is `clients/reasons.json`, which a test compares with the SDK.
pub fn render(source: &str, classes: &str) -> anyhow::Result<String> {
    let classes: BTreeMap<String, (String, bool)> = serde_json::from_str(classes)?;
    let mut rows = Vec::new();
    for line in block_lines(source, "reasons! {")?.filter(|line| !line.starts_with("//")) {
        let (reason, status, message) = parse(line).with_context(|| format!("expected a reason: {line}"))?;
        let (class, _) = classes.get(reason).with_context(|| format!("clients/reasons.json lacks {reason}"))?;
        let exit_code = match class.as_str() {
            "other" => 1,
            "denied" => 3,
            "approval" => 4,
            "unavailable" => 5,
            unknown => bail!("{reason} has the unknown class {unknown}"),
        };
        rows.push([format!("`{reason}`"), status.to_owned(), exit_code.to_string(), message.replace("\\\"", "\"")]);
    }
    rows.sort();
    Ok(table(["reason", "gRPC status", "exit code", "message"], rows))
}

/// Reads `Variant = "REASON", Status, "Message.";`.
fn parse(line: &str) -> Option<(&str, &str, &str)> {
    let (reason, rest) = line.split_once(" = \"")?.1.split_once("\", ")?;
    let (status, message) = rest.strip_suffix("\";")?.split_once(", \"")?;
    Some((reason, status, message))
}
