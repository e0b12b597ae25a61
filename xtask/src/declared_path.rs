//! The `PATH` of the fast tier: a folder with links to the programs that the tier declares, and to no others.
//!
//! A test that uses another program then fails on every machine, and not only on a new one.

use std::collections::BTreeSet;
use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Context as _;
use tempfile::TempDir;

use crate::command::output;

/// Programs that need no declaration, because even a minimal Debian has them.
const ESSENTIAL: &str = "base64 bash cat chmod cp cut date dirname echo env false find grep gzip head id ls mkdir \
                         mktemp mv printf rm script sed sh sha256sum sleep sort stty tail tar touch tr true uname wc";

/// The Rust toolchain, which the README names.
const TOOLCHAIN: &str = "cargo cargo-fmt clippy-driver rustc rustfmt";

/// Makes the folder for a tier that declares these Debian packages.
pub fn create(root: &Path, packages: &[String]) -> anyhow::Result<TempDir> {
    let declared = output(root, Command::new(root.join("xtask/scripts/setup")).arg("--programs").args(packages))?;
    let names: BTreeSet<_> = [ESSENTIAL, TOOLCHAIN, &declared].into_iter().flat_map(str::split_whitespace).collect();

    // Tests that run as root start PostgreSQL as another user.
    let folder = TempDir::with_prefix("tally-path-")?;
    fs::set_permissions(&folder, Permissions::from_mode(0o755))?;

    let folders = search_folders(root)?;
    for name in names {
        // Debian keeps most of PostgreSQL's programs outside the PATH, where the tests find them.
        let Some(program) = find(root, &folders, name)? else { continue };
        symlink(program, folder.path().join(name)).with_context(|| format!("cannot create a link to {name}"))?;
    }
    Ok(folder)
}

fn search_folders(root: &Path) -> anyhow::Result<Vec<PathBuf>> {
    // The toolchain comes first, because the stand-ins of rustup put their whole folder back on the PATH.
    let sysroot = output(root, Command::new("rustc").args(["--print", "sysroot"]))?;
    let mut folders = vec![Path::new(sysroot.trim_end()).join("bin")];

    // The stand-ins of ccache look for the real compiler on the PATH.
    let path = std::env::var_os("PATH").context("PATH is not set")?;
    let others = std::env::split_paths(&path).filter(|folder| !folder.iter().any(|part| part == "ccache"));
    folders.extend(others.map(|folder| root.join(folder)));
    Ok(folders)
}

fn find(root: &Path, folders: &[PathBuf], name: &str) -> anyhow::Result<Option<PathBuf>> {
    // A version manager starts Python through a script, which needs the ordinary PATH.
    if name == "python3" {
        let program = output(root, Command::new(name).args(["-c", "import sys; print(sys.executable)"]))?;
        return Ok(Some(program.trim_end().into()));
    }

    Ok(folders.iter().map(|folder| folder.join(name)).find(|file| is_executable(file)))
}

fn is_executable(file: &Path) -> bool {
    file.metadata().is_ok_and(|about| about.is_file() && about.permissions().mode() & 0o111 != 0)
}
