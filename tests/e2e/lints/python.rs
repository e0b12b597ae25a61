//! ruff and strict mypy.

use super::{is_test, take};
use crate::harness::stock::{self, checkout_files, run_ok};
use std::path::{Path, PathBuf};
use std::process::Command;

/// The SDK's settings apply to every file outside [`REFERENCE`].
const SETTINGS: &str = "clients/python/pyproject.toml";

/// The reference implementation of the ECDSA engine counts as source, and has its own settings.
const REFERENCE: &str = "mpc/tests/reference";

/// The benchmarks import these files of the tests, so they are type-checked too.
const SHARED_WITH_BENCHMARKS: [&str; 2] = ["clients/test/cluster.py", "clients/test/processor.py"];

fn files() -> Vec<PathBuf> {
    let is_python = |file: &PathBuf| match file.extension() {
        Some(extension) => extension == "py" || extension == "pyi",
        None => {
            let text = std::fs::read_to_string(tally_checkout::path(file)).unwrap_or_default();
            text.lines().next().is_some_and(|line| line.starts_with("#!") && line.contains("python"))
        }
    };
    checkout_files(&[]).into_iter().filter(is_python).collect()
}

fn tool(name: &str) -> Command {
    let mut command = Command::new(stock::for_packages().with_file_name(name));
    command.current_dir(tally_checkout::root());
    command
}

#[test]
fn files_pass_the_formatter_and_the_linter() {
    let (reference, others): (Vec<_>, Vec<_>) = files().into_iter().partition(|file| file.starts_with(REFERENCE));
    for check in [&["check"][..], &["format", "--check"]] {
        run_ok(tool("ruff").args(check).arg("--no-cache").args(&reference));
        run_ok(tool("ruff").args(check).args(["--no-cache", "--config", SETTINGS]).args(&others));
    }
}

#[test]
fn sources_pass_the_type_checker() {
    let mut sources = files();
    let reference = take(&mut sources, REFERENCE);
    run_ok(mypy("reference", &format!("{REFERENCE}/pyproject.toml")).args(reference));
    sources.retain(|file| !is_test(file));
    // These examples import libraries that only their own environments have. Some of those have no annotations.
    for (example, python) in [("python", stock::python()), ("events", stock::events())] {
        let mut command = mypy(example, SETTINGS);
        command.args(["--follow-untyped-imports", "--allow-untyped-calls"]).env("PYTHONPATH", libraries(&python));
        run_ok(command.args(take(&mut sources, &format!("clients/examples/{example}"))));
    }
    run_ok(mypy("others", SETTINGS).args(sources).args(SHARED_WITH_BENCHMARKS));
}

/// The folder with the libraries of a Python environment.
fn libraries(python: &Path) -> String {
    let script = "import sysconfig; print(sysconfig.get_path('purelib'), end='')";
    String::from_utf8(Command::new(python).args(["-c", script]).output().unwrap().stdout).unwrap()
}

fn mypy(cache_name: &str, settings: &str) -> Command {
    // Most of mypy's work is on the installed libraries, so its cache lives as long as their environment.
    let cache = stock::for_packages().parent().unwrap().with_file_name("mypy-cache").join(cache_name);
    let mut command = tool("mypy");
    command.args(["--scripts-are-modules", "--config-file", settings, "--cache-dir"]).arg(cache);
    command
}
