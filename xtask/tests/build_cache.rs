//! The shared build and its cache, with the real scripts, cargo and clippy on checkouts of a small workspace.
#![allow(clippy::unwrap_used, reason = "tests fail loudly")]

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::SystemTime;

use tempfile::TempDir;

const COMPILER: &str = "xtask/scripts/bin/rustc-for-tests";

const COPIED: [&str; 4] =
    [COMPILER, "xtask/scripts/with-test-compiler", "xtask/scripts/compile_cached.py", "tests/checkout/src/lib.rs"];

/// The embedded file is outside its crate. Cargo itself would remember it by its absolute path.
const BOTTOM: &str =
    r#"#[inline(never)] pub fn text() -> String { ["rust-1", include_str!("../../a file")].join(" ") }"#;

const PROGRAM: &str = r#"fn main() {
    print!("{} ", middle::text());
    let script = std::process::Command::new("sh").arg(tally_checkout::path("script")).output().unwrap();
    print!("{}", String::from_utf8(script.stdout).unwrap());
}"#;

/// A machine with a build cache, whose clippy notes each crate that it compiles.
struct Machine(TempDir);

struct Run {
    output: String,
    compiled: Vec<String>,
    diagnostics: String,
}

impl Machine {
    fn new() -> Self {
        let machine = Self(TempDir::new().unwrap());
        machine.install_clippy(true);
        machine
    }

    fn install_clippy(&self, works: bool) {
        let real = r#"[ -z "$CARGO_CRATE_NAME" ] || echo "$CARGO_CRATE_NAME" >>compiled; PATH=$REAL_PATH exec clippy-driver "$@""#;
        write(self.0.path(), "bin/clippy-driver", &format!("#!/bin/sh\n{}\n", if works { real } else { "exit 1" }));
    }

    fn checkout(&self, name: &str) -> PathBuf {
        let root = self.0.path().join(name);
        for file in COPIED {
            write(&root, file, &fs::read_to_string(tally_checkout::path(file)).unwrap());
        }
        for (folder, name, dependencies) in [
            ("tests/checkout", "tally-checkout", ""),
            ("bottom", "bottom", ""),
            ("middle", "middle", "bottom.path = '../bottom'"),
            ("xtask", "program", "middle.path = '../middle'\ntally-checkout.path = '../tests/checkout'"),
        ] {
            let manifest = format!("[package]\nname = '{name}'\nedition = '2024'\n[dependencies]\n{dependencies}\n");
            write(&root, &format!("{folder}/Cargo.toml"), &manifest);
        }
        write(&root, "Cargo.toml", "[workspace]\nresolver = '3'\nmembers = ['xtask']\n");
        write(&root, "bottom/src/lib.rs", BOTTOM);
        write(&root, "middle/src/lib.rs", "pub fn text() -> String { bottom::text() }");
        write(&root, "xtask/src/main.rs", PROGRAM);
        write(&root, "a file", "embedded-1");
        write(&root, "script", "printf script-1");
        root
    }

    fn run(&self, root: &Path) -> Run {
        write(root, "compiled", "");
        let path = std::env::var("PATH").unwrap();
        let mut cargo = Command::new(root.join("xtask/scripts/with-test-compiler"));
        cargo.args(["cargo", "run", "--offline"]).current_dir(root);
        cargo.env("PATH", format!("{}/bin:{path}", self.0.path().display())).env("REAL_PATH", path);
        cargo.env("TALLY_CACHE", self.0.path().join("cache"));
        let output = cargo.env_remove("CARGO_TARGET_DIR").env_remove("TALLY_COMPILER").output().unwrap();
        let diagnostics = String::from_utf8(output.stderr).unwrap();
        assert!(output.status.success(), "{diagnostics}");
        let mut compiled: Vec<_> = fs::read_to_string(root.join("compiled")).unwrap().lines().map(Into::into).collect();
        compiled.sort();
        Run { output: String::from_utf8(output.stdout).unwrap(), compiled, diagnostics }
    }
}

fn write(root: &Path, name: &str, text: &str) {
    let path = root.join(name);
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(&path, text).unwrap();
    fs::set_permissions(path, fs::Permissions::from_mode(0o755)).unwrap();
}

fn replace(root: &Path, name: &str, from: &str, to: &str) {
    write(root, name, &fs::read_to_string(root.join(name)).unwrap().replace(from, to));
}

#[test]
fn a_second_checkout_reuses_the_crates_and_sees_each_of_its_own_changes() {
    let machine = Machine::new();
    let first = machine.checkout("first");
    let all = ["bottom", "middle", "program", "tally_checkout"];
    let expect = |root: &Path, output: &str, compiled: &[&str]| {
        let run = machine.run(root);
        assert_eq!(run.output, output);
        assert_eq!(run.compiled, compiled);
    };
    expect(&first, "rust-1 embedded-1 script-1", &all);

    let second = machine.checkout("the second");
    replace(&second, "script", "-1", "-2");
    expect(&second, "rust-1 embedded-1 script-2", &[]);
    replace(&second, "a file", "-1", "-2");
    expect(&second, "rust-1 embedded-2 script-2", &all[..3]);
    replace(&second, "bottom/src/lib.rs", "-1", "-2");
    expect(&second, "rust-2 embedded-2 script-2", &all[..3]);
    replace(&second, COMPILER, "relocation-model=static", "relocation-model=pic");
    expect(&second, "rust-2 embedded-2 script-2", &["program"]);
    expect(&first, "rust-1 embedded-1 script-1", &[]);

    // Only the content shows this change: the file has the same size, and is older than everything in the cache.
    let third = machine.checkout("third");
    replace(&third, "a file", "-1", "-3");
    fs::File::open(third.join("a file")).unwrap().set_modified(SystemTime::UNIX_EPOCH).unwrap();
    expect(&third, "rust-1 embedded-3 script-1", &all[..3]);
}

#[test]
fn a_lint_or_a_missing_clippy_does_not_fail_the_build_and_no_checkout_loses_the_warning() {
    let machine = Machine::new();
    let [first, second] = ["first", "second"].map(|name| machine.checkout(name));
    for root in [&first, &second] {
        replace(root, "xtask/src/main.rs", "fn main", "#[deny(clippy::unwrap_used)] fn main");
    }
    let is_reported = |root: &Path| machine.run(root).diagnostics.contains("used `unwrap()`");
    machine.install_clippy(false);
    assert!(!is_reported(&first));
    machine.install_clippy(true);
    assert!(is_reported(&first));
    assert!(is_reported(&second));
    let problem = xtask::build::check_lints(&second, &["--bins"]).unwrap_err().to_string();
    assert!(problem.contains("the build has warnings") && problem.contains("used `unwrap()`"), "{problem}");
}
