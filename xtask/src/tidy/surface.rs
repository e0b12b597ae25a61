//! Checks the crates and listeners of `tallyd` against a committed list. That process holds the key shares, so any
//! growth of its attack surface must be visible to a reviewer.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, ensure};

use super::Finding;
use super::purity::{group_len, is_test_file, without_tests};
use super::tree::{SourceFile, Tree, short_name};

const PROGRAM: &str = "tallyd";
const LIST: &str = "apps/node/surface.txt";

/// A fixed platform gives the same list on every machine.
const PLATFORM: &str = "x86_64-unknown-linux-gnu";

/// The functions that open a listening socket.
const BIND_FUNCTIONS: [&str; 2] = ["bind", "bind_if"];

/// Checks the workspace, if it has the program.
pub fn check(root: &Path, tree: &Tree) -> anyhow::Result<Vec<Finding>> {
    if !tree.members.iter().flat_map(|member| &member.targets).any(|target| target.name == PROGRAM) {
        return Ok(Vec::new());
    }
    let crates = linked_crates(root)?;
    let is_linked = |file: &&SourceFile| crates.iter().any(|name| short_name(name) == file.short_name);
    let mut unlisted: Vec<_> = tree.files.iter().filter(is_linked).flat_map(listeners).collect();
    unlisted.extend(crates.iter().map(|name| format!("crate {name}")));

    let list = std::fs::read_to_string(root.join(LIST)).with_context(|| format!("cannot read {LIST}"))?;
    let finding = |line, advice| Finding { path: LIST.into(), line, rule: "surface", advice };
    let mut findings = Vec::new();
    for (entry, line) in list.lines().zip(1..).filter(|(entry, _)| !entry.is_empty() && !entry.starts_with('#')) {
        if let Some(position) = unlisted.iter().position(|found| found == entry) {
            unlisted.remove(position);
        } else {
            findings.push(finding(line, format!("{PROGRAM} has no `{entry}`: remove this line")));
        }
    }
    for entry in unlisted {
        let advice = format!("`{entry}` is new in {PROGRAM}: use a client or tally-helper instead, or add this line");
        findings.push(finding(1, advice));
    }
    Ok(findings)
}

/// `cargo metadata` would add the features that other members of the workspace enable.
fn linked_crates(root: &Path) -> anyhow::Result<BTreeSet<String>> {
    let output = Command::new("cargo")
        .args(["tree", "--package", PROGRAM, "--target", PLATFORM, "--edges=normal,no-proc-macro", "--prefix=none"])
        .current_dir(root)
        .output()
        .context("cannot start cargo")?;
    ensure!(output.status.success(), "cargo tree: {}", String::from_utf8_lossy(&output.stderr));
    let tree = String::from_utf8(output.stdout)?;
    Ok(tree.lines().filter_map(|line| line.split_whitespace().next()).map(str::to_owned).collect())
}

/// One entry for each call of one of [`BIND_FUNCTIONS`] outside tests.
fn listeners(file: &SourceFile) -> Vec<String> {
    let module = file.path_in_crate.with_extension("");
    if !module.starts_with("src") || module.starts_with("src/testing") || is_test_file(file) {
        return Vec::new();
    }
    let tokens = without_tests(&file.lexed.tokens);
    let call_at = |position: usize| {
        let [before, name, rest @ ..] = tokens.get(position..)? else { return None };
        if before.text == "fn" || !BIND_FUNCTIONS.contains(&name.text.as_str()) || rest.first()?.text != "(" {
            return None;
        }
        let arguments: String = rest.iter().take(group_len(rest)).map(|token| token.text.as_str()).collect();
        Some(format!("listener {} {}{arguments}", file.path.display(), name.text))
    };
    (0..tokens.len()).filter_map(call_at).collect()
}
