//! The settings of `node.toml`, from the structs that serde reads the file into.

use anyhow::Context as _;

use super::{block_lines, table};

/// Renders one table for the struct `Config`, and one for each section below it.
pub fn render(source: &str) -> anyhow::Result<String> {
    section(source, "Config", "", "### Top level")
}

fn section(source: &str, name: &str, prefix: &str, heading: &str) -> anyhow::Result<String> {
    let all_have_defaults = struct_attributes(source, name).contains("default");
    let mut rows = Vec::new();
    let mut subsections = String::new();
    let mut comment = String::new();
    let mut attributes = String::new();
    for line in block_lines(source, &format!("pub struct {name} {{"))? {
        if let Some(text) = line.strip_prefix("///") {
            comment += &text.replace("[`", "`").replace("`]", "`");
        } else if line.starts_with("#[") {
            attributes += line;
        } else if !line.starts_with("//") {
            let comment = std::mem::take(&mut comment);
            let attributes = std::mem::take(&mut attributes);
            if attributes.contains("serde(skip)") {
                continue;
            }
            let field = line.strip_prefix("pub ").and_then(|field| field.strip_suffix(',')?.split_once(": "));
            let (field, kind) = field.with_context(|| format!("expected a public field of {name}: {line}"))?;
            let renamed = attributes.split_once("rename = \"").and_then(|(_, rest)| rest.split('"').next());
            let mut key = renamed.unwrap_or(field).to_owned();
            let inner = kind.trim_start_matches("Option<").trim_start_matches("Vec<").trim_end_matches('>');
            // Every section rejects unknown fields. Other structs are single values, such as a duration.
            if struct_attributes(source, inner).contains("deny_unknown_fields") {
                let path = format!("{prefix}{key}");
                key = if kind.contains("Vec<") { format!("[[{path}]]") } else { format!("[{path}]") };
                subsections += &section(source, inner, &format!("{path}."), &format!("### `{key}`"))?;
            }
            let optional = all_have_defaults || attributes.contains("default") || kind.starts_with("Option<");
            rows.push([format!("`{key}`"), if optional { "no" } else { "yes" }.to_owned(), comment]);
        }
    }
    Ok(format!("{heading}\n\n{}{subsections}", table(["setting", "required", "description"], rows)))
}

/// The attributes above a struct; empty if the source has no such struct.
fn struct_attributes(source: &str, name: &str) -> String {
    let before = source.split_once(&format!("pub struct {name} {{")).map_or("", |(before, _)| before);
    before.lines().rev().take_while(|line| line.starts_with("#[")).collect()
}
