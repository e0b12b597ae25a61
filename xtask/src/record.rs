//! Records a commit as a release: writes `tests/compat/<version>/`, with which the tests of every later commit compare,
//! and starts the next version. The procedure is in `docs/reference/compatibility.md`.
//!
//! The release's own programs write all recorded data. The checkout has the tests that configure them and sign
//! requests for them. Every step can be repeated until the result is committed.

mod folder;
mod next_version;
mod release;

use std::path::Path;
use std::process::Command;

use crate::build;
use crate::command::{execute, run_step};
use crate::manual::reference;
use crate::released::{self, Sources};
use release::Release;

/// Makes a test write the newest release's files before it checks them.
const RECORD_VARIABLE: &str = "TALLY_RECORD";

/// Tests that record what their own crate defines, and therefore run in the release's sources: the arguments of
/// `cargo test`, and the files that they write.
const TESTS_OF_THE_RELEASE: [(&[&str], &[&str]); 2] = [
    (&["--test", "released", "released_data_still_decodes"], &["examples"]),
    (&["--bin", "tally", "--bin", "tallyd", "of_every_release"], &["tally.arguments", "tallyd.arguments", "reasons"]),
];

/// Cluster tests that record with the release's programs, and then continue with the current ones.
const CLUSTER_TESTS: [&str; 3] = [
    "releases_folder::todays_nodes_open_the_folder_of_the_newest_release",
    "recorded_stores::todays_nodes_continue",
    "recorded_clients::payments::",
];

/// Records the commit that `revision` names, under the version that it has.
pub fn run(root: &Path, revision: &str) -> anyhow::Result<()> {
    let release = Release::find(root, revision)?;
    execute(root, Command::new(root.join("xtask/scripts/setup")).arg("all"))?;

    let sources = Sources::check_out(root, &release.commit)?;
    folder::add(root, sources.path(), &release)?;
    released::programs(root)?;
    record_interfaces(root, &sources, &release)?;

    // A new version recompiles every crate, so it is set before the first build.
    next_version::start(root, sources.path(), &release)?;
    execute(root, Command::new("cargo").args(["update", "--workspace", "--quiet"]))?;
    reference::write(root, &reference::build_programs(root)?)?;

    let mut nextest = build::nextest(root)?;
    nextest.args(["--profile", "long", "--test", "e2e"]).args(CLUSTER_TESTS);
    run_step(root, "record the clusters", nextest.env(RECORD_VARIABLE, "1"))?;

    println!("{} is written; continue with \"Making a release\" in docs/reference/compatibility.md", release.folder());
    Ok(())
}

fn record_interfaces(root: &Path, sources: &Sources, release: &Release) -> anyhow::Result<()> {
    folder::list_as_newest(sources.path(), release)?;

    for (arguments, files) in TESTS_OF_THE_RELEASE {
        let mut tests = sources.cargo("test");
        run_step(sources.path(), "record the interfaces", tests.args(arguments).env(RECORD_VARIABLE, "1"))?;
        for file in files {
            let file = format!("{}/{file}", release.folder());
            folder::copy(&sources.path().join(&file), &root.join(&file))?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
