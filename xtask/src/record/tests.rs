//! The steps that need no compiler, on a copy of the checkout. A moved file or mark thus fails long before a release.

use std::collections::BTreeSet;
use std::fs;

use tempfile::TempDir;

use super::*;
use crate::command::{git, git_paths};

/// A repository whose only commit has the version and the list of releases, with the checkout's other files beside it.
fn repository() -> TempDir {
    let checkout = tally_checkout::root();
    let copy = TempDir::new().unwrap();
    let files =
        git_paths(&checkout, &["ls-files", "-z", "--cached", "--others", "--exclude-standard", ":!*.gz"]).unwrap();
    for file in files.iter().filter(|file| checkout.join(file).is_file()) {
        folder::copy(&checkout.join(file), &copy.path().join(file)).unwrap();
    }
    git(copy.path(), &["init"]).unwrap();
    commit(copy.path());
    copy
}

fn commit(root: &Path) {
    git(root, &["add", "Cargo.toml", release::VERSIONS_FILE]).unwrap();
    let line = "-c user.name=test -c user.email=test@example.com -c commit.gpgsign=false commit --message next";
    git(root, &Vec::from_iter(line.split(' '))).unwrap();
}

/// The tests of compatibility loop over the list, so they would skip a release that it lacks.
#[test]
fn the_list_names_every_recorded_folder() {
    let root = tally_checkout::root();
    let names = fs::read_dir(root.join("tests/compat")).unwrap().map(|entry| entry.unwrap().file_name());
    let names = names.map(|name| name.into_string().unwrap());
    let folders: BTreeSet<_> = names.filter(|name| name.starts_with(|c: char| c.is_ascii_digit())).collect();
    let versions = fs::read_to_string(root.join(release::VERSIONS_FILE)).unwrap();
    assert_eq!(folders, versions.lines().map(str::to_owned).collect());
    assert!(folders.contains("0.1.0"));
}

#[test]
fn a_release_is_recorded_from_its_own_sources_and_only_until_that_is_committed() {
    let sources = tally_checkout::root();
    let repository = repository();
    let root = repository.path();
    let read = |name: &str| fs::read_to_string(root.join(name)).unwrap();
    let record = || {
        let release = Release::find(root, "HEAD").unwrap();
        folder::add(root, &sources, &release).unwrap();
        next_version::start(root, &sources, &release).unwrap();
        release
    };
    let versions = read(release::VERSIONS_FILE);
    let api = read("tools/agent/openapi.json");
    fs::write(root.join("tools/agent/openapi.json"), "changed after the release").unwrap();

    let folder = record().folder();
    fs::write(root.join(&folder).join("node.toml"), "extended by hand").unwrap();
    let Release { version, commit: id, .. } = record();

    assert_eq!(read(&format!("{folder}/agent-openapi.json")), api);
    assert_eq!(read(&format!("{folder}/node.toml")), "extended by hand");
    assert!(read(&format!("{folder}/metrics")).contains("\ntally_health_findings Gauge kind severity\n"));
    assert_eq!(read(release::VERSIONS_FILE), format!("{versions}{version}\n"));
    assert_eq!(released::commit(root).unwrap(), id);
    assert_eq!(read("CHANGELOG.md").matches(" - unreleased\n").count(), 1);
    assert_eq!(read("node/store/migrations/downgrade.sql").lines().count(), 1);
    assert!(read("node/store/src/downgrade.rs").contains(&format!("PREVIOUS_RELEASE: &str = \"{version}\";")));

    commit(root);
    let refusal = |revision| Release::find(root, revision).err().unwrap().to_string();
    assert!(refusal("HEAD~").contains("recorded already"));
    assert!(refusal("no-such-tag").contains("is not a commit"));
    assert_eq!(Release::find(root, "HEAD").unwrap().version.minor, version.minor + 1);
}
