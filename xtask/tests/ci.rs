//! The failure reports of the gate, and the crates that the quick check selects.
#![allow(clippy::unwrap_used, missing_docs, reason = "tests fail loudly")]

use std::fs;
use std::path::Path;
use std::process::Command;

fn git(root: &Path, line: &str) {
    let identity = ["-c", "user.name=test", "-c", "user.email=test@example.com", "-c", "commit.gpgsign=false"];
    let output = Command::new("git").args(identity).args(line.split(' ')).current_dir(root).output().unwrap();
    assert!(output.status.success(), "{output:?}");
}

fn package(dir: &Path, name: &str, source: &str) {
    fs::create_dir_all(dir.join("src")).unwrap();
    fs::write(dir.join("Cargo.toml"), format!("[package]\nname = \"{name}\"\nedition = \"2024\"\n")).unwrap();
    fs::write(dir.join("src/lib.rs"), source).unwrap();
}

#[test]
fn the_gate_reports_every_stage_that_failed() {
    let root = tempfile::tempdir().unwrap();
    package(root.path(), "a", "fn  ragged( ){}\n");
    let problem = xtask::ci::run(root.path()).unwrap_err().to_string();
    assert!(problem.contains("format FAILED: the command was: cargo fmt --all -- --check"), "{problem}");
    assert!(problem.contains("tidy FAILED") && problem.contains("build, with clippy FAILED"), "{problem}");
}

#[test]
fn the_quick_check_selects_uncommitted_crates_or_else_those_of_the_last_commit() {
    let root = tempfile::tempdir().unwrap();
    let root = root.path();
    fs::write(root.join("Cargo.toml"), "[workspace]\nresolver = \"3\"\nmembers = [\"a\", \"ab\", \"c\"]\n").unwrap();
    ["a", "ab", "c"].iter().for_each(|name| package(&root.join(name), name, ""));
    ["init", "add .", "commit -m first"].iter().for_each(|line| git(root, line));
    let edited = || xtask::check::edited_packages(root).unwrap().into_iter().collect::<Vec<_>>();

    fs::write(root.join("ab/src/lib.rs"), "// changed\n").unwrap();
    assert_eq!(edited(), ["ab"]);
    git(root, "commit -am second");
    assert_eq!(edited(), ["ab"]);
    fs::write(root.join("c/src/new.rs"), "").unwrap();
    assert_eq!(edited(), ["c"]);
}

#[test]
fn missing_release_in_git_history_is_reported_with_the_fetch_command() {
    let root = tempfile::tempdir().unwrap();
    fs::create_dir_all(root.path().join("tests/compat")).unwrap();
    fs::write(root.path().join("tests/compat/commit"), format!("{}\n", "5".repeat(40))).unwrap();
    git(root.path(), "init");
    let problem = xtask::released::programs(root.path()).unwrap_err().to_string();
    assert!(problem.contains("not in this repository's history"), "{problem}");
    assert!(problem.ends_with("git fetch --unshallow"), "{problem}");
}
