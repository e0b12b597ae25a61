//! Records the commit that is checked out as a release: writes `tests/compat/<version>/`, with which the tests of every
//! later commit compare. The procedure is in `docs/reference/compatibility.md`.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, ensure};

use crate::command::{git, run_step};
use crate::{build, released};

/// Files that are copied from the release: the path in the repository, and the path in the release's folder.
const COPIED_FILES: [(&str, &str); 10] = [
    ("proto/src/generated/tally.bin", "tally.bin"),
    ("node/store-replica/src/tables.sql", "tables.sql"),
    ("tests/e2e/harness/policy.cedar", "policy/policy.cedar"),
    ("tests/e2e/harness/assets.toml", "policy/assets.toml"),
    ("tools/agent/openapi.json", "agent-openapi.json"),
    ("clients/scenarios.json", "sdk/scenarios.json"),
    ("clients/python/tests/driver.py", "sdk/python/driver.py"),
    ("clients/typescript/test/driver.mjs", "sdk/typescript/driver.mjs"),
    ("clients/go/ethereum/internal/driver/main.go", "sdk/go/main.go"),
    ("clients/go/ethereum/internal/driver/calls.go", "sdk/go/calls.go"),
];

/// Files that no program can write. They are copied from the previous release's folder, and then extended by hand.
const HAND_EDITED_FILES: [&str; 2] = ["node.toml", "policy/limits.toml"];

/// The arguments of `cargo test` for the tests that write the newest release's files when `TALLY_RECORD` is set.
const RECORDING_TEST_ARGS: [&[&str]; 5] = [
    &["--test", "released"],
    &["--bins", "--lib", "of_every_release"],
    &["--test", "e2e", "releases_folder::todays_nodes_open_the_folder_of_the_newest_release"],
    &["--test", "e2e", "recorded_stores::todays_nodes_continue"],
    &["--test", "e2e", "recorded_clients::payments::"],
];

/// Records the commit that is checked out, under the version of the workspace.
pub fn run(root: &Path) -> anyhow::Result<()> {
    let changes = git(root, &["status", "--porcelain"])?;
    ensure!(changes.is_empty(), "a release is a commit; commit or remove these changes first:\n{changes}");
    let version = env!("CARGO_PKG_VERSION");
    add_folder(root, version, &git(root, &["rev-parse", "HEAD"])?)?;
    released::programs(root)?;
    build::run(root, build::TESTS)?;
    for arguments in RECORDING_TEST_ARGS {
        run_step(root, "record", build::cargo(root, "test").args(arguments).env("TALLY_RECORD", "1"))?;
    }
    println!(
        "tests/compat/{version} is written; continue with \"Making a release\" in docs/reference/compatibility.md"
    );
    Ok(())
}

/// Creates the release's folder with the files that are copied, and makes it the newest release.
fn add_folder(root: &Path, version: &str, commit: &str) -> anyhow::Result<()> {
    let released = root.join("tests/compat");
    let list = root.join("tests/compat/versions");
    let versions = fs::read_to_string(&list).with_context(|| format!("cannot read {}", list.display()))?;
    ensure!(
        versions.lines().all(|recorded| recorded != version),
        "{version} is recorded already, and the files of a release never change; raise the version in Cargo.toml"
    );
    let previous = released.join(versions.lines().next_back().context("tests/compat/versions is empty")?);
    let folder = released.join(version);
    let copied = COPIED_FILES.map(|(from, to)| (root.join(from), to));
    for (from, to) in copied.into_iter().chain(HAND_EDITED_FILES.map(|name| (previous.join(name), name))) {
        let to = folder.join(to);
        let parent = to.parent().unwrap_or(&folder);
        fs::create_dir_all(parent).with_context(|| format!("cannot create {}", parent.display()))?;
        fs::copy(&from, to).with_context(|| format!("cannot copy {}", from.display()))?;
    }
    fs::write(list, format!("{}\n{version}\n", versions.trim_end())).context("cannot write tests/compat/versions")?;
    fs::write(released.join("commit"), commit).context("cannot write tests/compat/commit")
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    /// The tests of compatibility loop over the list, so they would skip a release that it lacks.
    #[test]
    fn the_list_names_every_recorded_folder_and_the_copied_files_exist() {
        let root = tally_checkout::root();
        let names = fs::read_dir(root.join("tests/compat")).unwrap().map(|entry| entry.unwrap().file_name());
        let names = names.map(|name| name.into_string().unwrap());
        let folders: BTreeSet<_> = names.filter(|name| name.starts_with(|c: char| c.is_ascii_digit())).collect();
        let versions = fs::read_to_string(root.join("tests/compat/versions")).unwrap();
        assert_eq!(folders, versions.lines().map(str::to_owned).collect());
        assert!(folders.contains("0.1.0"));
        COPIED_FILES.iter().for_each(|(from, _)| assert!(root.join(from).is_file(), "{from}"));
    }

    #[test]
    fn a_release_is_added_after_the_previous_one_and_only_once() {
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path();
        let edited = HAND_EDITED_FILES.map(|name| format!("tests/compat/1.0.0/{name}"));
        for file in COPIED_FILES.iter().map(|(from, _)| *from).chain(edited.iter().map(String::as_str)) {
            fs::create_dir_all(root.join(file).parent().unwrap()).unwrap();
            fs::write(root.join(file), file).unwrap();
        }
        fs::write(root.join("tests/compat/versions"), "1.0.0\n").unwrap();
        let read = |name: &str| fs::read_to_string(root.join("tests/compat").join(name)).unwrap();

        add_folder(root, "1.1.0", "first\n").unwrap();
        let again = add_folder(root, "1.1.0", "second\n").unwrap_err();
        assert!(again.to_string().contains("recorded already"), "{again}");
        assert_eq!([read("versions"), read("commit")], ["1.0.0\n1.1.0\n", "first\n"]);
        assert_eq!(
            [read("1.1.0/node.toml"), read("1.1.0/tally.bin")],
            ["tests/compat/1.0.0/node.toml", COPIED_FILES[0].0]
        );
    }
}
