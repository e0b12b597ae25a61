//! Runs the tiers of tests. The *gate*, which every change must pass, is the fast tier with the checks of the sources.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, ensure};

use crate::command::execute;
use crate::compile_fail::{self, ErrorMode};
use crate::stages::Stages;
use crate::tiers::{ExtraBuild, Tier, Tiers};
use crate::tools::Tool;
use crate::{build, cache, codegen, declared_path, manual, released, tidy};

/// The module whose tests each install one set of Python, npm or Go packages. They run before a tier's tests, so that
/// none of those waits for a download.
const INSTALLERS: &str = "harness::stock::installs";

/// Tells the harness which packages the tier declares. It refuses others, so the declarations stay complete.
const PACKAGES_VARIABLE: &str = "TALLY_PACKAGES";

/// Tells the harness that the tier does not build the last release, whose programs an earlier run may have left.
const WITHOUT_RELEASE_VARIABLE: &str = "TALLY_WITHOUT_RELEASE";

/// Where `.config/nextest.toml` has the report written. `CARGO_TARGET_DIR` does not move it.
const REPORT: &str = "target/nextest/default/junit.xml";

/// Runs the gate, and names the groups that it leaves out.
pub fn fast(root: &Path) -> anyhow::Result<()> {
    let tiers = Tiers::read(root)?;
    let mut stages = Stages::default();
    if check_sources(root, &mut stages) {
        run_fast_tier(root, &mut stages, &tiers);
    }
    let result = stages.finish(root, "fast");
    println!("\nThese groups did not run. `make test GROUP=name` runs one, and `make test-full` runs all.");
    println!("{}", tiers.list());
    result
}

pub fn group(root: &Path, name: &str) -> anyhow::Result<()> {
    let tiers = Tiers::read(root)?;
    let group = tiers.group(name)?;
    let mut stages = Stages::default();
    if stages.run("build", || build::run(root, build::TESTS)) {
        run_tiers(root, &mut stages, &[group], &tiers.filter(group), Programs::All);
    }
    stages.finish(root, name)
}

/// Runs the gate and all groups. The groups' tests share one run of nextest, which keeps the processors busy.
pub fn full(root: &Path) -> anyhow::Result<()> {
    let tiers = Tiers::read(root)?;
    let mut stages = Stages::default();
    if check_sources(root, &mut stages) {
        run_fast_tier(root, &mut stages, &tiers);
        let filter = format!("all() - ({})", tiers.fast_filter());
        run_tiers(root, &mut stages, &Vec::from_iter(tiers.groups.values()), &filter, Programs::All);
    }
    stages.finish(root, "full")
}

/// Runs the tests that nextest selects with these arguments, after building the programs that they start.
pub fn selected(root: &Path, arguments: &[String]) -> anyhow::Result<()> {
    build::run(root, build::TESTS)?;
    execute(root, build::nextest(root)?.args(arguments))
}

/// Checks the formatting and the rules of `tidy`.
pub(crate) fn check_style(root: &Path, stages: &mut Stages) {
    stages.run("format", || execute(root, Command::new("cargo").args(["fmt", "--all", "--", "--check"])));
    stages.run("tidy", || tidy::run(root));
}

/// Returns whether the workspace builds.
fn check_sources(root: &Path, stages: &mut Stages) -> bool {
    check_style(root, stages);
    stages.run("generated code", || codegen::check(root));
    let is_built = stages.run("build", || build::run(root, build::TESTS));
    if is_built {
        stages.run("clippy", || build::check_lints(root, build::TESTS));
        stages.run("programs that must not compile", || compile_fail::run(root, ErrorMode::Compare));
        stages.run("doctests", || execute(root, build::cargo(root, "test").arg("--doc")));
        stages.run("manual", || manual::check(root));
        stages.run("licences, bans and sources", || deny(root, &["licenses", "bans", "sources"]));
    }
    is_built
}

/// The programs that tests find on their `PATH`.
#[derive(Clone, Copy)]
enum Programs<'a> {
    DeclaredBy(&'a Tier),
    All,
}

fn run_fast_tier(root: &Path, stages: &mut Stages, tiers: &Tiers) {
    run_tiers(root, stages, &[&tiers.fast], &tiers.fast_filter(), Programs::DeclaredBy(&tiers.fast));
}

/// Installs and builds what these tiers need, and then runs the tests that `filter` selects.
fn run_tiers(root: &Path, stages: &mut Stages, tiers: &[&Tier], filter: &str, programs: Programs<'_>) {
    stages.run("update the build cache", || cache::save(root));
    let system = BTreeSet::from_iter(tiers.iter().flat_map(|tier| &tier.system));
    stages.run("system packages", || execute(root, Command::new(root.join("xtask/scripts/setup")).args(system)));

    let builds = BTreeSet::from_iter(tiers.iter().flat_map(|tier| &tier.builds));
    for extra in &builds {
        match extra {
            ExtraBuild::Benchmarks => stages.run("benchmarks, with clippy", || {
                build::run(root, build::BENCHMARKS).and_then(|()| build::check_lints(root, build::BENCHMARKS))
            }),
            ExtraBuild::LastRelease => {
                stages.run("programs of the last release", || released::programs(root).map(drop))
            }
        };
    }

    let packages = Vec::from_iter(tiers.iter().flat_map(|tier| &tier.packages).map(String::as_str));
    if !packages.is_empty() {
        let installers = format!("test(/^{INSTALLERS}::({})$/)", packages.join("|"));
        stages.run("packages of other languages", || {
            execute(root, build::nextest(root)?.args(["--test", "e2e", "--filterset", &installers]))
        });
    }

    stages.run_tests("tests", |stages| {
        let mut nextest = build::nextest(root)?;
        nextest.arg("--filterset").arg(format!("{filter} - test(/^{INSTALLERS}::/)"));
        nextest.env(PACKAGES_VARIABLE, packages.join(" "));
        if !builds.contains(&ExtraBuild::LastRelease) {
            nextest.env(WITHOUT_RELEASE_VARIABLE, "1");
        }

        let links;
        let mut advice = "to repeat one: cargo xtask test NAME".to_owned();
        if let Programs::DeclaredBy(tier) = programs {
            links = declared_path::create(root, &tier.system)?;
            // Everything is compiled, and cargo would not find a wrapper such as sccache.
            nextest.env("PATH", links.path()).env("RUSTC_WRAPPER", "");
            advice +=
                ". If it then passes, it may use a program that the fast tier does not declare in tests/groups.toml";
        }

        let report = root.join(REPORT);
        if report.exists() {
            fs::remove_file(&report)?;
        }
        let status = nextest.status().context("cannot start nextest")?;
        stages.add_test_times(&fs::read_to_string(report).context("nextest has written no report")?)?;
        ensure!(status.success(), "the failures are listed above; {advice}");
        Ok(())
    });
}

/// Checks the dependencies against the RustSec advisory database, which it downloads. This is not part of the gate,
/// because the gate must work offline and give the same verdict for the same commit.
pub fn advisories(root: &Path) -> anyhow::Result<()> {
    deny(root, &["advisories"]).context("a dependency has an advisory, or the advisory database cannot be reached")
}

fn deny(root: &Path, checks: &[&str]) -> anyhow::Result<()> {
    let mut deny = Command::new(Tool::DENY.install(root)?);
    execute(root, deny.args(["--locked", "--log-level", "error", "check", "--hide-inclusion-graph"]).args(checks))
}
