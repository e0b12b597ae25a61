//! Checks that a folder of `apps/node/` uses only the folders of lower layers (those after it in `ORDER`), so that
//! there are no cycles. Also checks that only one module writes to the node's database (the store).

use super::Finding;
use super::lexer::Token;
use super::purity::without_tests;
use super::tree::SourceFile;

/// The folders of `apps/node/src`, which ARCHITECTURE.md describes. A folder may use those after it. A module belongs
/// to the innermost listed folder that contains it.
const ORDER: &[&str] = &[
    "boot",
    "testing",
    "api",
    "api/json_rpc",
    "api/helper",
    "api/grpc",
    "api/helper/search",
    "api/health",
    "api/visibility",
    "node",
    "features",
    "features/archive",
    "features/activity",
    "features/events",
    "features/reshare",
    "features/key",
    "features/sign",
    "features/state_sync",
    "features/heartbeat",
    "features/retirement",
    "features/forward",
    "features/export",
    "features/vault",
    "features/kek",
    "features/log",
    "features/bundle",
    "features/freeze",
    "features/shares",
    "features/hsm_backup",
    "features/backup",
    "features/bans",
    "pipeline",
    "pipeline/limits",
    "pipeline/approval",
    "pipeline/request",
    "pipeline/state",
    "state/disk",
    "state",
    "net",
    "net/wire",
    "lifecycle",
    "blocking",
    "telemetry",
    "config",
    "clock",
    "randomness",
    "timings",
];

/// Folders whose modules must each be listed in [`ORDER`].
const GROUPS: [&str; 2] = ["api", "features"];

/// Files that belong to no folder.
const ROOTS: [&str; 2] = ["lib", "main"];

/// The module through which every write batch reaches the store.
const STORE_WRITER_MODULE: &str = "state/disk";

/// Checks one file of `apps/node/src`.
pub fn check(file: &SourceFile) -> Vec<Finding> {
    let mut inner = file.path_in_crate.components().map(|part| part.as_os_str().to_string_lossy().into_owned());
    if file.short_name != "node" || inner.next().as_deref() != Some("src") {
        return Vec::new();
    }
    let module: Vec<String> = inner.map(|part| part.trim_end_matches(".rs").to_owned()).collect();
    let name = module.join("/");
    if ROOTS.contains(&name.as_str()) {
        return Vec::new();
    }
    let finding = |line, rule, advice| Finding { path: file.path.clone(), line, rule, advice };
    let Some((layer_index, folder)) =
        find_layer(&module).filter(|(_, folder)| *folder == name || !GROUPS.contains(folder))
    else {
        let advice = format!(
            "`{name}` has no place among the folders of `apps/node/`: put the file into one, or add it to `ORDER`"
        );
        return vec![finding(1, "folders", advice)];
    };
    let tokens = without_tests(&file.lexed.tokens);
    let mut findings = Vec::new();
    for (index, token) in tokens.iter().enumerate() {
        let rest = tokens.get(index..).unwrap_or_default();
        let continues_path = matches!(tokens.get(..index), Some([.., a, b]) if a.text == ":" && b.text == ":");
        let begins_path = matches!(token.text.as_str(), "crate" | "super") && !continues_path;
        let used = if begins_path { paths(rest, &module) } else { Vec::new() };
        for (_, name) in used.iter().filter_map(|path| find_layer(path)).filter(|(used, _)| *used < layer_index) {
            let advice =
                format!("`{folder}` is below `{name}` and must not use it: move what it needs down, or this file up");
            findings.push(finding(token.line, "folders", advice));
        }
        if folder != STORE_WRITER_MODULE && is_store_commit(rest) {
            let advice = format!(
                "write batches must reach the store through `{STORE_WRITER_MODULE}.rs`, where they are counted and \
                 tested"
            );
            findings.push(finding(token.line, "door", advice));
        }
    }
    findings
}

/// The folder that contains a module or an item, and its position in [`ORDER`].
fn find_layer(path: &[String]) -> Option<(usize, &'static str)> {
    let path = path.join("/") + "/";
    let containing = ORDER.iter().copied().enumerate().filter(|(_, folder)| path.starts_with(&format!("{folder}/")));
    containing.max_by_key(|(_, folder)| folder.len())
}

/// Resolves the path or the `use` tree at the start of `tokens`, which occur in `module`, to absolute paths.
fn paths(tokens: &[Token], module: &[String]) -> Vec<Vec<String>> {
    let mut found = Vec::new();
    let mut prefixes = Vec::new();
    let mut path = module.to_vec();
    let mut previous = "";
    for token in tokens {
        match (previous, token.text.as_str()) {
            // A visibility, such as `pub(super)`.
            ("crate" | "super", ")") => return Vec::new(),
            (_, "crate") => path.clear(),
            (_, "super") => drop(path.pop()),
            (_, ":") => {}
            (":", "{") => prefixes.push(path.clone()),
            (_, end @ ("," | "}")) => {
                if !matches!(previous, "," | "}") {
                    found.push(path);
                }
                let prefix = if end == "}" { prefixes.pop() } else { prefixes.last().cloned() };
                let Some(prefix) = prefix.filter(|_| !prefixes.is_empty()) else { return found };
                path = prefix;
            }
            (":" | "{" | ",", segment) => path.push(segment.to_owned()),
            _ if prefixes.is_empty() => break,
            _ => {}
        }
        previous = &token.text;
    }
    found.push(path);
    found
}

/// Whether `tokens` starts with `store.commit`.
fn is_store_commit(tokens: &[Token]) -> bool {
    matches!(tokens, [store, dot, commit, ..] if store.text == "store" && dot.text == "." && commit.text == "commit")
}
