//! Fills a release's folder with the files that need no compiler.

use std::fs;
use std::path::Path;

use anyhow::Context as _;
use serde_json::Value;

use super::release::{Release, VERSIONS_FILE};
use crate::manual::reference::metrics;
use crate::manual::{files_below, read};
use crate::released::COMMIT_FILE;

/// Files that are copied from the release: the path in the repository, and the path in the release's folder.
const COPIED_FILES: [(&str, &str); 9] = [
    ("proto/src/generated/tally.bin", "tally.bin"),
    ("node/store-replica/src/tables.sql", "tables.sql"),
    ("tests/e2e/harness/policy.cedar", "policy/policy.cedar"),
    ("tests/e2e/harness/assets.toml", "policy/assets.toml"),
    ("tools/agent/openapi.json", "agent-openapi.json"),
    ("clients/python/tests/driver.py", "sdk/python/driver.py"),
    ("clients/typescript/test/driver.mjs", "sdk/typescript/driver.mjs"),
    ("clients/go/ethereum/internal/driver/main.go", "sdk/go/main.go"),
    ("clients/go/ethereum/internal/driver/calls.go", "sdk/go/calls.go"),
];

/// Steps of the SDKs' scenarios that contain one of these are too slow to repeat for every release: those with RSA
/// keys, large payloads or counts of signatures.
const SLOW_STEPS: [&str; 5] = ["-pkcs1", "-pss", "$psbts.large", "$batches.", "new_signatures"];

/// Creates the release's folder from its `sources`, and makes it the newest release.
pub(super) fn add(root: &Path, sources: &Path, release: &Release) -> anyhow::Result<()> {
    let folder = root.join(release.folder());
    for (from, to) in COPIED_FILES {
        copy(&sources.join(from), &folder.join(to))?;
    }
    fs::write(folder.join("metrics"), metrics::record(sources)?)?;
    fs::write(folder.join("sdk/scenarios.json"), quick_scenarios(&read(&sources.join("clients/scenarios.json"))?)?)?;

    // People extend these, so a second run keeps them.
    let previous = folder.with_file_name(release.previous()?);
    for from in files_below(&previous.join("policy"))?.into_iter().chain([previous.join("node.toml")]) {
        let to = folder.join(from.strip_prefix(&previous)?);
        if !to.exists() {
            copy(&from, &to)?;
        }
    }

    list_as_newest(root, release)
}

/// Makes the tests below `root` take this release as the newest.
pub(super) fn list_as_newest(root: &Path, release: &Release) -> anyhow::Result<()> {
    fs::create_dir_all(root.join(release.folder()))?;
    update(&root.join(VERSIONS_FILE), format!("{}\n{}\n", release.earlier.join("\n"), release.version))?;
    update(&root.join(COMMIT_FILE), format!("{}\n", release.commit))
}

fn quick_scenarios(text: &str) -> anyhow::Result<String> {
    let mut file: Value = serde_json::from_str(text)?;
    let scenarios = file.get_mut("scenarios").and_then(Value::as_array_mut).context("there are no scenarios")?;
    scenarios.retain_mut(|scenario| {
        let is_long = scenario.get("long").is_some_and(|long| long == true);
        let uses_rsa = scenario.get("name").and_then(Value::as_str).is_some_and(|name| name.starts_with("RSA"));
        let Some(steps) = scenario.get_mut("steps").and_then(Value::as_array_mut) else { return false };
        steps.retain(|step| !SLOW_STEPS.iter().any(|mark| step.to_string().contains(mark)));
        !is_long && !uses_rsa && !steps.is_empty()
    });
    Ok(format!("{file:#}\n"))
}

pub(super) fn copy(from: &Path, to: &Path) -> anyhow::Result<()> {
    update(to, fs::read(from).with_context(|| format!("cannot read {}", from.display()))?)
}

/// Leaves an unchanged file alone, because cargo would compile its readers again.
pub(super) fn update(file: &Path, content: impl AsRef<[u8]>) -> anyhow::Result<()> {
    if fs::read(file).is_ok_and(|old| old == content.as_ref()) {
        return Ok(());
    }
    let written = file.parent().map_or(Ok(()), fs::create_dir_all).and_then(|()| fs::write(file, content));
    written.with_context(|| format!("cannot write {}", file.display()))
}
