//! `tally policy init`: writes the files of the example bundle to a new or empty directory.

use anyhow::Context as _;
use serde_json::json;
use std::path::Path;
use tally_cli_support::formatting::shell_quote;
use tally_cli_support::output::{CommandOutput, UsageError};
use tally_policy_tools::EXAMPLE;

/// The `bundle.toml` of a new cluster.
pub const FIRST_HEADER: &str = r#"version = 1             # increment for each new bundle
edition = 5             # fixes how requests are decoded and charged; upgrade older nodes first
ecdsa_engine = "native" # the threshold ECDSA implementation; every later bundle must keep this line
time_lock = "24h"       # the delay of permissive changes, during which they can be vetoed
max_validity = "30d"    # the longest validity period of a signed bundle
"#;

pub fn run(dir: &Path) -> anyhow::Result<CommandOutput> {
    let empty = std::fs::read_dir(dir).map(|mut entries| entries.next().is_none());
    if !empty.unwrap_or(true) {
        return Err(UsageError(format!("{} is not empty; choose a new directory", dir.display())).into());
    }
    for (path, text) in EXAMPLE {
        let text = if path == "bundle.toml" { FIRST_HEADER } else { text };
        let path = dir.join(path);
        let parent = path.parent().unwrap_or(dir);
        std::fs::create_dir_all(parent).with_context(|| format!("cannot create {}", parent.display()))?;
        std::fs::write(&path, text).with_context(|| format!("cannot write {}", path.display()))?;
    }
    let quoted = shell_quote(dir);
    let text = format!(
        "wrote an example bundle to {quoted}\n\
         Put your own nodes, clients, approvers and admins into roster.toml and groups.toml.\n\
         The example's private keys are publicly known. Then: tally policy check {quoted}; tally policy test {quoted}"
    );
    let files: Vec<_> = EXAMPLE.iter().map(|(path, _)| path).collect();
    Ok(CommandOutput::success(text, json!({ "dir": dir.to_string_lossy(), "files": files })))
}
