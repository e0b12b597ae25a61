//! Builds the manual as an mdBook site, and checks its table of contents and its links.
//!
//! Pages link to documents at the repository's root, but mdBook reads only one folder. The site is therefore built from
//! a copy with the repository's layout, in which every relative link works unchanged.

pub mod links;
pub mod reference;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, ensure};

use crate::command::target_dir;
use crate::tools::Tool;

const SUMMARY: &str = "docs/SUMMARY.md";
const SETTINGS: &str = "docs/book.toml";

/// Builds the manual and checks its generated pages, as a stage of the gate. The programs must have been built,
/// because the CLI reference is their help text.
pub(crate) fn check(root: &Path) -> anyhow::Result<()> {
    build(root)?;
    reference::check(root, &reference::built_programs(root))
}

/// Builds the site in `target/manual/book`. A broken link or a page that is not in the table of contents is an error.
pub fn build(root: &Path) -> anyhow::Result<()> {
    let book = target_dir(root).join("manual");
    copy_sources(root, &book)?;
    let mut mdbook = Command::new(Tool::MDBOOK.install(root)?);
    let output = mdbook.arg("build").arg(&book).env("MDBOOK_LOG", "warn").output().context("cannot start mdbook")?;
    // A warning usually means lost text, such as a `<NAME>` that was read as an HTML tag.
    ensure!(output.status.success() && output.stderr.is_empty(), "mdbook: {}", String::from_utf8_lossy(&output.stderr));
    let site = book.join("book");
    let broken = links::broken(&site)?;
    ensure!(broken.is_empty(), "the manual has broken links:\n{}", broken.join("\n"));
    println!("manual: {}", site.join("index.html").display());
    Ok(())
}

/// Replaces the folder `book` with mdBook's input. Fails if the table of contents omits a page.
pub fn copy_sources(root: &Path, book: &Path) -> anyhow::Result<()> {
    // In the copy, the table of contents is one folder higher.
    let summary = read(&root.join(SUMMARY))?.replace("](", "](docs/").replace("](docs/../", "](");
    let mut sources = files_below(&root.join("docs"))?;
    sources.extend(entries(root)?.into_iter().filter(|path| has_extension(path, "md")));
    if book.exists() {
        fs::remove_dir_all(book).with_context(|| format!("cannot remove {}", book.display()))?;
    }
    let mut unlisted = Vec::new();
    for source in &sources {
        let name = source.strip_prefix(root)?;
        if name == SUMMARY || name == SETTINGS {
            continue;
        }
        if has_extension(name, "md") && !summary.contains(&format!("]({})", name.display())) {
            unlisted.push(name.display().to_string());
        }
        copy(source, &book.join("src").join(name))?;
    }
    ensure!(unlisted.is_empty(), "add these pages to {SUMMARY}: {}", unlisted.join(", "));
    copy(&root.join(SETTINGS), &book.join("book.toml"))?;
    Ok(fs::write(book.join("src/SUMMARY.md"), summary)?)
}

fn copy(from: &Path, to: &Path) -> anyhow::Result<()> {
    fs::create_dir_all(to.with_file_name(""))?;
    fs::copy(from, to).map(drop).with_context(|| format!("cannot copy {}", from.display()))
}

pub(crate) fn read(path: &Path) -> anyhow::Result<String> {
    fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))
}

fn has_extension(path: &Path, extension: &str) -> bool {
    path.extension().is_some_and(|actual| actual == extension)
}

/// Sorted, so that no output depends on the file system.
fn entries(folder: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let entries = fs::read_dir(folder).with_context(|| format!("cannot read {}", folder.display()))?;
    let mut paths = entries.map(|entry| Ok(entry?.path())).collect::<anyhow::Result<Vec<_>>>()?;
    paths.sort();
    Ok(paths)
}

pub(crate) fn files_below(folder: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for path in entries(folder)? {
        files.extend(if path.is_dir() { files_below(&path)? } else { vec![path] });
    }
    Ok(files)
}
