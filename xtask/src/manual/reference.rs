//! Generates the reference pages from the programs, the `.proto` files, the event schema and tables in the source.
//!
//! A page starts with a written introduction. The text after its marker line is generated, and is committed so that
//! it can be read in the repository.

pub mod cli;
pub mod configuration;
pub mod errors;
pub mod events;
pub mod grpc;
pub mod metrics;

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};

use super::{files_below, read};
use crate::command::target_dir;
use crate::{build, codegen};

const FOLDER: &str = "docs/reference";

/// Separates a page's introduction from its generated text.
pub const MARKER: &str = "<!-- `cargo xtask reference` generates the rest of this page. -->\n";

/// Builds the programs as the gate does, and returns their folder.
pub fn build_programs(root: &Path) -> anyhow::Result<PathBuf> {
    build::run(root, build::TESTS)?;
    Ok(built_programs(root))
}

pub(super) fn built_programs(root: &Path) -> PathBuf {
    target_dir(root).join("debug")
}

/// Rewrites the pages that are out of date.
pub fn write(root: &Path, programs: &Path) -> anyhow::Result<()> {
    for (name, text) in stale_pages(root, programs)? {
        fs::write(root.join(&name), text).with_context(|| format!("cannot write {name}"))?;
        println!("reference: {name}");
    }
    Ok(())
}

/// Fails if [`write`] would change a page.
pub fn check(root: &Path, programs: &Path) -> anyhow::Result<()> {
    let names: Vec<_> = stale_pages(root, programs)?.into_iter().map(|(name, _)| name).collect();
    ensure!(names.is_empty(), "out of date: {}; run `cargo xtask reference` and commit the result", names.join(", "));
    Ok(())
}

/// Joins string literals that continue after a backslash, as the compiler does.
fn join_continued(source: &str) -> String {
    source.split("\\\n").map(str::trim_start).collect()
}

/// The path and the new text of each page that is out of date.
fn stale_pages(root: &Path, programs: &Path) -> anyhow::Result<Vec<(String, String)>> {
    let source = |path: &str| {
        read(&root.join(path)).map(|text| if path.ends_with(".rs") { join_continued(&text) } else { text })
    };
    let mut config = source("apps/node/src/config.rs")?;
    config += &source("node/channel/src/sinks/config.rs")?;
    for file in files_below(&root.join("apps/node/src/config"))? {
        config += &read(&file)?;
    }
    let metrics_page = source(&format!("{FOLDER}/metrics.md"))?;
    let pages = [
        ("tally", cli::render(programs, "tally")),
        ("tallyd", cli::render(programs, "tallyd")),
        ("tally-collect", cli::render(programs, "tally-collect")),
        ("tally-recover", cli::render(programs, "tally-recover")),
        ("grpc", Ok(grpc::render(&codegen::compile(root)?.descriptor_pool()))),
        ("configuration", configuration::render(&config)),
        ("errors", errors::render(&source("libs/domain/src/request/reason.rs")?, &source("clients/reasons.json")?)),
        ("metrics", metrics::render(&source(metrics::SOURCE)?, &metrics_page)),
        ("events", events::render(&source("docs/events.schema.json")?)),
    ];
    let mut stale = Vec::new();
    for (name, generated) in pages {
        let name = format!("{FOLDER}/{name}.md");
        let page = source(&name)?;
        let text =
            generated.and_then(|text| updated_page(&page, &text)).with_context(|| format!("cannot generate {name}"))?;
        stale.extend(text.map(|text| (name, text)));
    }
    Ok(stale)
}

/// The page with `generated` after its marker, or `None` if the page already has that text.
pub fn updated_page(page: &str, generated: &str) -> anyhow::Result<Option<String>> {
    let (introduction, _) = page.split_once(MARKER).with_context(|| format!("the page lacks the line {MARKER}"))?;
    let text = format!("{introduction}{MARKER}\n{}\n", generated.trim());
    Ok((text != page).then_some(text))
}

/// A Markdown table followed by an empty line, or nothing if there are no rows.
fn table<const N: usize>(header: [&str; N], rows: impl IntoIterator<Item = [String; N]>) -> String {
    let line = |cells: [String; N]| format!("| {} |\n", cells.map(|cell| prose(&cell).replace('|', "\\|")).join(" | "));
    let rows: String = rows.into_iter().map(line).collect();
    if rows.is_empty() { rows } else { format!("| {} |\n|{}\n{rows}\n", header.join(" | "), "---|".repeat(N)) }
}

/// Joins a comment into one line. Outside backticks, `<` is escaped so that it does not start an HTML tag.
fn prose(comment: &str) -> String {
    let line = comment.split_whitespace().collect::<Vec<_>>().join(" ");
    let mut parts: Vec<_> = line.split('`').map(str::to_owned).collect();
    parts.iter_mut().step_by(2).for_each(|text| *text = text.replace('<', "&lt;"));
    parts.join("`")
}

/// A link to the heading `name` on the same page.
fn link(name: &str) -> String {
    format!("[{name}](#{})", name.to_lowercase().replace('.', "").replace(' ', "-"))
}

/// The trimmed, non-empty lines between the line `opening` and its closing brace. xtask does not link the product's
/// crates, so it reads their declarations as text, and relies on rustfmt's layout.
fn block_lines<'a>(source: &'a str, opening: &str) -> anyhow::Result<impl Iterator<Item = &'a str> + use<'a>> {
    let mut lines = source.lines();
    ensure!(lines.any(|line| line == opening), "the source has no line `{opening}`");
    Ok(lines.take_while(|line| *line != "}").map(str::trim).filter(|line| !line.is_empty()))
}
