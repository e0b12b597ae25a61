//! The failure reports of the gate, and what the tiers, continuous integration and the quick check select.
#![allow(clippy::unwrap_used, reason = "tests fail loudly")]

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use xtask::tiers::Tiers;

const TIERS: &str = r#"
fast = { about = "", minutes = 5, paths = ["docs"], tests.a = ["slow::main_path"] }
group.lint = { about = "", minutes = 2, tests = {} }
group.one = { about = "", minutes = 10, paths = ["libs/one"], tests.a = ["slow"] }
group.two = { about = "", minutes = 10, tests.a = ["slow::faults"], tests."tally-e2e::e2e" = ["cards::errors"] }
"#;

fn write(root: &Path, name: &str, text: &str) {
    fs::create_dir_all(root.join(name).parent().unwrap()).unwrap();
    fs::write(root.join(name), text).unwrap();
}

fn git(root: &Path, line: &str) {
    git_with(root, line, &[]);
}

fn git_with(root: &Path, line: &str, env: &[(&str, &str)]) {
    let identity = ["-c", "user.name=test", "-c", "user.email=test@example.com", "-c", "commit.gpgsign=false"];
    let output = Command::new("git")
        .args(identity)
        .args(line.split(' '))
        .envs(env.iter().copied())
        .current_dir(root)
        .output()
        .unwrap();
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
    write(root.path(), xtask::tiers::FILE, TIERS);
    let problem = xtask::gate::fast(root.path()).unwrap_err().to_string();
    assert!(problem.contains("format FAILED: the command was: cargo fmt --all -- --check"), "{problem}");
    assert!(problem.contains("tidy FAILED") && problem.contains("build FAILED"), "{problem}");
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

#[test]
fn nextest_finds_each_test_in_the_tier_of_its_longest_name() {
    let root = tempfile::tempdir().unwrap();
    let root = root.path();
    let source = "mod slowly { #[test] fn unlisted() {} }
        mod slow { #[test] fn main_path() {} #[test] fn main_path_too() {} mod faults { #[test] fn kill() {} } }";
    package(root, "a", source);
    write(root, xtask::tiers::FILE, &TIERS.replace(r#"["cards::errors"]"#, "[]"));
    let program = xtask::tools::Tool::NEXTEST.install(&tally_checkout::root()).unwrap();
    let select = |filter: String| {
        let mut nextest = Command::new(&program);
        nextest.args(["nextest", "list", "--message-format", "oneline", "--filterset", &filter]).current_dir(root);
        for inherited in ["RUSTC_WORKSPACE_WRAPPER", "CARGO_TARGET_DIR", "NEXTEST_PROFILE"] {
            nextest.env_remove(inherited);
        }
        let output = nextest.output().unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    };
    let tiers = Tiers::read(root).unwrap();
    assert_eq!(select(tiers.fast_filter()), "a slow::main_path\na slowly::unlisted\n");
    let groups: Vec<_> = tiers.groups.values().map(|group| select(tiers.filter(group))).collect();
    assert_eq!(groups, ["", "a slow::main_path_too\n", "a slow::faults::kill\n"]);
}

#[test]
fn a_changed_file_touches_its_groups_and_an_unknown_one_touches_all() {
    let tiers: Tiers = toml::from_str(TIERS).unwrap();
    let touched = |file: &str| Vec::from_iter(tiers.touched_by(&[file.into()])).join(" ");
    assert_eq!(touched("docs/page.md"), "");
    assert_eq!(touched("libs/one/src/lib.rs"), "one");
    assert_eq!(touched("tests/e2e/cards.rs"), "two");
    assert_eq!(touched("tests/e2e/cards/errors.rs"), "two");
    assert_eq!(touched("libs/one-more/src/lib.rs"), "lint one two");
    assert_eq!(touched("tests/e2e/harness/cluster.rs"), "lint one two");
}

#[test]
fn ci_runs_the_linters_then_the_touched_groups_then_the_rest_in_rotation_while_time_remains() {
    let root = tempfile::tempdir().unwrap();
    let root = root.path();
    write(root, xtask::tiers::FILE, TIERS);
    for line in ["init", "add .", "commit -m old"] {
        git_with(root, line, &[("GIT_COMMITTER_DATE", "2020-01-01T00:00:00Z")]);
    }
    write(root, "tests/e2e/cards.rs", "");
    ["add .", "commit -m recent"].iter().for_each(|line| git(root, line));
    let startable = |used: Duration| -> Vec<_> {
        let plan = xtask::ci::plan(root).unwrap();
        plan.iter().filter(|part| part.may_start(used)).map(ToString::to_string).collect()
    };
    let two = "make test GROUP=two".to_owned();
    assert!(startable(Duration::from_secs(65 * 60 - 1)).contains(&two));
    assert!(!startable(Duration::from_mins(65)).contains(&two));
    assert_eq!(startable(Duration::from_mins(80)), ["make test GROUP=lint"]);

    let mut waiting = startable(Duration::ZERO).split_off(2);
    assert!(waiting.contains(&"make test GROUP=one".into()) && waiting.contains(&"make long RUN=storm".into()));
    assert!(!waiting.contains(&"make long RUN=systemd".into()), "it needs containers");
    for _ in xtask::ci::plan(root).unwrap() {
        git(root, "commit --allow-empty -m next");
        let mut first = startable(Duration::ZERO);
        let rest = first.split_off(2);
        assert_eq!(first, ["make test GROUP=lint", &two]);
        waiting.retain(|part| Some(part) != rest.first());
    }
    assert!(waiting.is_empty(), "these parts never come first: {waiting:?}");
}
