//! The tools that the gate uses. Versions are pinned, so that every machine gives the same verdict.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::ensure;

use crate::cache;
use crate::command::run_step;

/// A program of crates.io. If conda-forge has it, it has the same name there.
pub struct Tool {
    name: &'static str,
    version: &'static str,
    /// The features to compile it with, in place of its default features.
    features: &'static str,
}

impl Tool {
    pub(crate) const DENY: Self = Self { name: "cargo-deny", version: "0.19.0", features: "" };
    /// The test runner.
    pub const NEXTEST: Self = Self { name: "cargo-nextest", version: "0.9.132", features: "" };
    pub(crate) const MUTANTS: Self = Self { name: "cargo-mutants", version: "27.1.0", features: "" };
    pub(crate) const MDBOOK: Self = Self { name: "mdbook", version: "0.5.2", features: "search" };

    /// The program's path in the build cache. A missing program is downloaded if the machine has micromamba, which
    /// takes seconds. Otherwise it is compiled, which takes minutes.
    pub fn install(&self, root: &Path) -> anyhow::Result<PathBuf> {
        let Self { name, version, features } = self;
        let install_dir = cache::directory(root).join("tools").join(format!("{name}-{version}"));
        let program = install_dir.join("bin").join(name);
        if program.is_file() {
            return Ok(program);
        }
        let mut download = Command::new("micromamba");
        download.args(["create", "--quiet", "--yes", "--override-channels", "--channel", "conda-forge", "--prefix"]);
        download.arg(&install_dir).arg(format!("{name}={version}"));
        if run_step(root, &format!("download {name}"), &mut download).is_err() {
            println!("micromamba is missing or has failed, so {name} is compiled instead");
            let mut compile = Command::new("cargo");
            compile.args(["install", "--quiet", "--locked", "--no-default-features", "--no-track", "--root"]);
            compile.arg(&install_dir).arg(format!("{name}@{version}")).args(["--features", features]);
            // These tools compute little, so only the time to compile them matters.
            compile.env("CARGO_PROFILE_RELEASE_LTO", "off").env("CARGO_PROFILE_RELEASE_OPT_LEVEL", "0");
            run_step(root, &format!("compile {name}"), compile.env("CARGO_PROFILE_RELEASE_CODEGEN_UNITS", "16"))?;
        }
        ensure!(program.is_file(), "the installation left no {}", program.display());
        Ok(program)
    }
}
