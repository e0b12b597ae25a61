//! Coverage-guided fuzzing on the stable compiler, with libFuzzer and rustc's coverage pass.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, ensure};

use crate::build;
use crate::command::{run_step, target_dir};

/// Enables LLVM's `SanitizerCoverage` through stable options of rustc: edge counters, their address table, and tracing
/// of comparisons. Stable Rust has no sanitizers, and the project has very little `unsafe` code for them to check.
const COVERAGE_RUSTFLAGS: &str = "-Cpasses=sancov-module -Cllvm-args=-sanitizer-coverage-level=4 \
     -Cllvm-args=-sanitizer-coverage-inline-8bit-counters -Cllvm-args=-sanitizer-coverage-pc-table \
     -Cllvm-args=-sanitizer-coverage-trace-compares -Ccodegen-units=1 --cfg fuzzing";

/// The maximum input size. It is half of the 64 KiB that most decoders accept, because long inputs slow the fuzzer
/// down.
const INPUT_MAX_BYTES: u32 = 32 * 1024;

/// The time after which one input counts as a hang.
const TIMEOUT_S: u32 = 20;

/// Runs these fuzz targets in sequence, for `time` each. Corpora and failing inputs are stored under `fuzz/` in
/// Cargo's build directory.
pub fn run(root: &Path, targets: &[String], time: Duration) -> anyhow::Result<()> {
    let host = host_triple()?;
    let fuzz_dir = target_dir(root).join("fuzz");
    let mut build = Command::new("cargo");
    build.args([
        "build",
        "--locked",
        "-p",
        "tally-fuzz",
        "--features",
        "guided",
        "--bin",
        "guided",
        "--profile",
        "fuzz",
    ]);
    // With an explicit `--target`, cargo does not apply `RUSTFLAGS` to build scripts. They are not linked with
    // libFuzzer, so they cannot be instrumented.
    build.args(["--target", &host, "--target-dir"]).arg(&fuzz_dir).env("RUSTFLAGS", COVERAGE_RUSTFLAGS);
    run_step(root, "build, instrumented", &mut build)?;
    let program = fuzz_dir.join(&host).join("fuzz/guided");
    for target in targets {
        let corpus = fuzz_dir.join("corpus").join(target);
        let artifacts = fuzz_dir.join("artifacts").join(target);
        for directory in [&corpus, &artifacts] {
            std::fs::create_dir_all(directory).with_context(|| format!("cannot make {}", directory.display()))?;
        }
        let mut fuzz = Command::new(&program);
        fuzz.env("TALLY_FUZZ_TARGET", target).env("TALLY_FUZZ_CORPUS", &corpus).arg(&corpus);
        fuzz.arg(format!("-artifact_prefix={}/", artifacts.display())).arg("-print_final_stats=1");
        fuzz.arg(format!("-max_total_time={}", time.as_secs()));
        fuzz.arg(format!("-max_len={INPUT_MAX_BYTES}")).arg(format!("-timeout={TIMEOUT_S}"));
        run_step(root, &format!("fuzz {target}"), &mut fuzz)?;
    }
    Ok(())
}

/// Returns this machine's target triple, such as `x86_64-unknown-linux-gnu`.
fn host_triple() -> anyhow::Result<String> {
    let output = Command::new("rustc").arg("-vV").output().context("cannot start rustc")?;
    let text = String::from_utf8_lossy(&output.stdout);
    let host = text.lines().find_map(|line| line.strip_prefix("host: "));
    Ok(host.context("rustc does not say which host it is for")?.to_owned())
}

/// The names of all fuzz targets, as the test `every_target` prints them.
pub fn target_names(root: &Path) -> anyhow::Result<Vec<String>> {
    let cargo_args = ["--quiet", "--test", "decoders", "every_target", "--", "--nocapture"];
    let output = build::cargo(root, "test").args(cargo_args).output().context("cannot start cargo")?;
    ensure!(output.status.success(), "the targets do not build: {}", String::from_utf8_lossy(&output.stderr));
    let stdout = String::from_utf8_lossy(&output.stdout);
    Ok(stdout.lines().filter_map(|line| line.strip_suffix(": target")).map(str::to_owned).collect())
}
