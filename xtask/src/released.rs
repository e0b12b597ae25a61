//! The programs of the last release, built from the repository's own history, for tests that run them alongside the
//! current code.
//!
//! They are built with the Cargo profile and features of the gate, in the same Cargo build directory, so the
//! dependencies are reused.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, bail, ensure};

use crate::cache;
use crate::command::{run_step, target_dir};

/// The commit of the last release, below the root of the workspace. Tests read it too.
pub(crate) const COMMIT_FILE: &str = "tests/compat/commit";

/// The programs of the last release.
const PROGRAMS: [&str; 6] = ["tallyd", "hsmd", "tally-helper", "tally", "tally-collect", "tally-recover"];

/// The last release's commit.
pub fn commit(root: &Path) -> anyhow::Result<String> {
    let path = root.join(COMMIT_FILE);
    let text = fs::read_to_string(&path).with_context(|| format!("cannot read {}", path.display()))?;
    let commit = text.trim().to_owned();
    ensure!(commit.len() == 40 && commit.bytes().all(|b| b.is_ascii_hexdigit()), "{COMMIT_FILE}: not a full commit ID");
    Ok(commit)
}

/// Puts the programs where the tests look for them, and returns that directory. They are built unless the cache has
/// them.
pub fn programs(root: &Path) -> anyhow::Result<PathBuf> {
    let commit = commit(root)?;
    let programs_dir = target_dir(root).join("released").join(&commit);
    let cached = cache::directory(root).join("released").join(&commit);
    if !has_programs(&programs_dir) {
        if has_programs(&cached) {
            copy_programs(&cached, &programs_dir)?;
        } else {
            build_programs(root, &commit, &programs_dir)?;
            copy_programs(&programs_dir, &cached)?;
        }
    }
    Ok(programs_dir)
}

fn has_programs(directory: &Path) -> bool {
    PROGRAMS.iter().all(|program| directory.join(program).is_file())
}

fn copy_programs(from: &Path, to: &Path) -> anyhow::Result<()> {
    fs::create_dir_all(to).with_context(|| format!("cannot create {}", to.display()))?;
    for program in PROGRAMS {
        // An interrupted copy must not look like a program.
        let partial = to.join(format!("{program}.{}", std::process::id()));
        let copied = fs::copy(from.join(program), &partial).and_then(|_| fs::rename(&partial, to.join(program)));
        copied.with_context(|| format!("cannot copy {program} to {}", to.display()))?;
    }
    Ok(())
}

fn build_programs(root: &Path, commit: &str, programs_dir: &Path) -> anyhow::Result<()> {
    let sources = Sources::check_out(root, commit)?;
    let mut cargo = sources.cargo("build");
    // With any one test program, cargo selects the same features as for the tests, and finds every dependency compiled.
    cargo.args(["--test", "leftovers"]).args(PROGRAMS.into_iter().flat_map(|program| ["--bin", program]));
    run_step(sources.path(), "programs of the release", &mut cargo)?;
    copy_programs(&sources.path().join("target/debug"), programs_dir)
}

/// The files of a release, in a folder of cargo's target directory.
pub(crate) struct Sources {
    folder: PathBuf,
    build_dir: PathBuf,
}

impl Sources {
    pub(crate) fn check_out(root: &Path, commit: &str) -> anyhow::Result<Self> {
        let build_dir = target_dir(root);
        let folder = build_dir.join("released").join(commit).join("tree");

        // Two commits with one version share their compiled crates, so the files must be new after each change of commit.
        let last_commit = build_dir.join("released/last-commit");
        if !folder.exists() || !fs::read_to_string(&last_commit).is_ok_and(|last| last == commit) {
            check_out(root, commit, &folder)?;
            fs::write(&last_commit, commit).with_context(|| format!("cannot write {}", last_commit.display()))?;
        }

        copy_profiles(root, &folder)?;
        Ok(Self { folder, build_dir })
    }

    pub(crate) fn path(&self) -> &Path {
        &self.folder
    }

    /// A subcommand of cargo that shares the checkout's compiled dependencies. It puts programs into the release's
    /// folder, because the current ones have the same names.
    pub(crate) fn cargo(&self, subcommand: &str) -> Command {
        let mut cargo = Command::new("cargo");
        cargo.args([subcommand, "--locked", "--workspace", "--target-dir"]).arg(self.path().join("target"));
        cargo.env("CARGO_BUILD_BUILD_DIR", &self.build_dir).env("CARGO_INCREMENTAL", "0");
        isolate_build(&mut cargo);
        cargo
    }
}

/// Makes optimised builds of the release and of the current code, and returns their two directories.
pub fn build_optimised(root: &Path) -> anyhow::Result<(PathBuf, PathBuf)> {
    let commit = commit(root)?;
    let target = target_dir(root);
    let programs_dir = target.join("released").join(&commit).join("optimised");
    let cargo = || {
        let mut cargo = Command::new("cargo");
        cargo.args(["build", "--locked", "--release"]);
        // The packages of `make build`, so that cargo unifies features in the same way and reuses that build.
        cargo.args(PROGRAMS.into_iter().flat_map(|program| ["-p", program]));
        cargo.arg("--target-dir").arg(&target);
        cargo
    };
    if !has_programs(&programs_dir) {
        // Not below this checkout, whose `.cargo/config.toml` would apply.
        let folder = tempfile::tempdir()?;
        let tree = folder.path().join("tree");
        check_out(root, &commit, &tree)?;
        run_step(&tree, "optimised programs of the release", isolate_build(&mut cargo()))?;
        fs::create_dir_all(&programs_dir).with_context(|| format!("cannot create {}", programs_dir.display()))?;
        move_programs(&target.join("release"), &programs_dir)?;
    }
    run_step(root, "optimised current programs", &mut cargo())?;
    Ok((programs_dir, target.join("release")))
}

/// Extracts the files of a commit into `tree`, without touching the checkout.
fn check_out(root: &Path, commit: &str, tree: &Path) -> anyhow::Result<()> {
    let lookup =
        Command::new("git").args(["cat-file", "-e", &format!("{commit}^{{commit}}")]).current_dir(root).output();
    if !lookup.context("cannot start git")?.status.success() {
        bail!(
            "the release {commit} is not in this repository's history, and tests need its programs; \
             a shallow clone gets it by: git fetch --unshallow"
        );
    }
    if tree.exists() {
        fs::remove_dir_all(tree).with_context(|| format!("cannot remove {}", tree.display()))?;
    }
    fs::create_dir_all(tree)?;
    let archive = tree.with_extension("tar");
    let mut pack = Command::new("git");
    run_step(root, "files of the release", pack.args(["archive", "--output"]).arg(&archive).arg(commit))?;
    run_step(root, "unpack them", Command::new("tar").args(["--touch", "-xf"]).arg(&archive).arg("-C").arg(tree))?;
    fs::remove_file(&archive).with_context(|| format!("cannot remove {}", archive.display()))
}

/// Copies the current Cargo profiles into the release's source tree. With the release's own profiles, cargo would
/// compile every dependency a second time.
fn copy_profiles(root: &Path, tree: &Path) -> anyhow::Result<()> {
    /// The profiles begin at this line, and are the last tables of a manifest.
    const FIRST_PROFILE_HEADER: &str = "\n[profile.dev]\n";
    let manifest = tree.join("Cargo.toml");
    let current = fs::read_to_string(root.join("Cargo.toml"))?;
    let released = fs::read_to_string(&manifest)?;
    let ((_, profiles), (rest, _)) = current
        .split_once(FIRST_PROFILE_HEADER)
        .zip(released.split_once(FIRST_PROFILE_HEADER))
        .context("a Cargo.toml has no [profile.dev]")?;
    fs::write(&manifest, [rest, FIRST_PROFILE_HEADER, profiles].concat())
        .with_context(|| format!("cannot write {}", manifest.display()))
}

/// Keeps the release's build output apart from the current code's. Cargo names a crate's files by its path and profile,
/// and treats older sources as up to date, so it could link the release with the current crates. The name of a wrapper
/// is part of the file names too (The Cargo Book, `build.rustc-workspace-wrapper`), and `env` changes nothing else.
fn isolate_build(cargo: &mut Command) -> &mut Command {
    cargo.env("RUSTC_WORKSPACE_WRAPPER", "env")
}

/// Moves the programs that are in one directory to another.
fn move_programs(from: &Path, to: &Path) -> anyhow::Result<()> {
    for program in PROGRAMS {
        let from = from.join(program);
        let to = to.join(program);
        if from.is_file() {
            fs::rename(&from, &to).with_context(|| format!("cannot move {} to {}", from.display(), to.display()))?;
        }
    }
    Ok(())
}
