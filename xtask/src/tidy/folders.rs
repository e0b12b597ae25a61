//! Checks that a folder of `apps/node/` uses only the folders below it, so that there are no cycles. Also checks that
//! only one module writes to the store.

use super::Finding;
use super::lexer::Token;
use super::purity::without_tests;
use super::tree::SourceFile;

/// The folders of `apps/node/src`, each with what it is for in ARCHITECTURE.md. A folder may use those after it.
const ORDER: [&str; 30] = [
    "boot",
    "testing",
    "json_rpc",
    "console",
    "api",
    "activity",
    "events",
    "key",
    "sign",
    "vault",
    "kek",
    "peers",
    "log",
    "bundle",
    "freeze",
    "pipeline",
    "limits",
    "approval",
    "request",
    "hsm_backup",
    "backup",
    "disk",
    "node",
    "net",
    "wire",
    "telemetry",
    "config",
    "clock",
    "randomness",
    "timings",
];

/// Files that belong to no folder.
const ROOTS: [&str; 2] = ["lib", "main"];

/// The module through which every write batch reaches the store.
const WRITER: &str = "disk";

/// Checks one file of `apps/node/src`.
pub fn check(file: &SourceFile) -> Vec<Finding> {
    let mut inner = file.inner.components().map(|part| part.as_os_str().to_string_lossy().into_owned());
    if file.short_name != "node" || inner.next().as_deref() != Some("src") {
        return Vec::new();
    }
    let folder = inner.next().unwrap_or_default().trim_end_matches(".rs").to_owned();
    if ROOTS.contains(&folder.as_str()) {
        return Vec::new();
    }
    let finding = |line, rule, advice| Finding { path: file.path.clone(), line, rule, advice };
    let Some(own) = ORDER.iter().position(|known| *known == folder) else {
        let advice = format!(
            "`{folder}` has no place among the folders of `apps/node/`: put the file into one, or add it to `ORDER`"
        );
        return vec![finding(1, "folders", advice)];
    };
    let tokens = without_tests(&file.lexed.tokens);
    let mut findings = Vec::new();
    for (at, token) in tokens.iter().enumerate() {
        let rest = tokens.get(at..).unwrap_or_default();
        if let Some(used) = used(rest).and_then(|name| ORDER.iter().position(|known| *known == name))
            && let Some(name) = ORDER.get(used)
            && used < own
        {
            let advice =
                format!("`{folder}` is below `{name}` and must not use it: move what it needs down, or this file up");
            findings.push(finding(token.line, "folders", advice));
        }
        if folder != WRITER && writes(rest) {
            let advice =
                format!("write batches must reach the store through `{WRITER}.rs`, where they are counted and tested");
            findings.push(finding(token.line, "door", advice));
        }
    }
    findings
}

/// The folder that `crate::folder` names.
fn used(tokens: &[Token]) -> Option<&str> {
    match tokens {
        [root, a, b, name, ..] if root.text == "crate" && a.text == ":" && b.text == ":" => Some(&name.text),
        _ => None,
    }
}

/// Whether `tokens` starts with `store.commit`.
fn writes(tokens: &[Token]) -> bool {
    matches!(tokens, [store, dot, commit, ..] if store.text == "store" && dot.text == "." && commit.text == "commit")
}
