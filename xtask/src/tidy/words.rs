//! Limits the length of the users' pages, so that the manual stays short enough to be read.

use std::fs;
use std::path::Path;

use anyhow::Context as _;

use super::Finding;
use super::tree::files;

/// About a day's reading, as `wc -w` counts it. It may be lowered, but not raised.
pub const WORDS_MAX: usize = 110_000;

/// The table of contents, and the pages for look-up and for developers. Every other page is a user's page.
const EXEMPT: [&str; 4] = ["SUMMARY.md", "reference", "internals", "adr"];

pub(super) fn check(root: &Path) -> anyhow::Result<Option<Finding>> {
    let docs = root.join("docs");
    if !docs.is_dir() {
        return Ok(None);
    }

    let mut words = 0;
    for page in files(&docs, "md")? {
        if !EXEMPT.iter().any(|name| page.starts_with(docs.join(name))) {
            let text = fs::read_to_string(&page).with_context(|| format!("cannot read {}", page.display()))?;
            words += text.split_whitespace().count();
        }
    }

    let advice = format!(
        "the users' pages have {words} words, and may have {WORDS_MAX}: remove what no user acts on, or move details \
         to docs/reference, but do not compress sentences"
    );
    Ok((words > WORDS_MAX).then(|| Finding { path: "docs/SUMMARY.md".into(), line: 1, rule: "words", advice }))
}
