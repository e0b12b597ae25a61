//! gofmt, `go mod tidy`, `go vet` and staticcheck. The last two also check types, and cache their results.

use super::folder_with;
use crate::harness::stock::{self, checkout_files, run_ok, with_go};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

/// A program without a module is checked in this one, which can import the whole SDK.
const DEFAULT_MODULE: &str = "clients/go/ethereum";

fn analyse(module: &Path, targets: &BTreeSet<PathBuf>) {
    run_ok(with_go("go", module).arg("vet").args(targets));
    run_ok(with_go(stock::staticcheck(), module).args(targets));
}

#[test]
fn files_pass_the_formatter_and_the_linters() {
    stock::go_sdk();
    let files = checkout_files(&["*.go"]);
    let unformatted = with_go("gofmt", "").arg("-l").args(&files).output().unwrap();
    assert!(
        unformatted.status.success() && unformatted.stdout.is_empty(),
        "run gofmt -w on:\n{}",
        stock::output_text(&unformatted)
    );

    let mut modules = BTreeMap::<&Path, BTreeSet<PathBuf>>::new();
    let mut programs = BTreeMap::<&Path, BTreeSet<PathBuf>>::new();
    for file in &files {
        let package = file.parent().unwrap();
        match folder_with("go.mod", file) {
            Some(module) => modules.entry(module).or_default().insert(tally_checkout::path(package)),
            None => programs.entry(package).or_default().insert(tally_checkout::path(file)),
        };
    }
    for (module, packages) in modules {
        run_ok(with_go("go", module).args(["mod", "tidy", "-diff"]));
        analyse(module, &packages);
    }
    for program in programs.values() {
        analyse(Path::new(DEFAULT_MODULE), program);
    }
}
