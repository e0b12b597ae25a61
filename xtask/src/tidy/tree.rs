//! Reads the workspace for the checks: its members with their dependencies, and its tokenized source files.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use cargo_metadata::{Dependency, MetadataCommand, Target};

use super::lexer::{Lexed, lex};

/// Written by `cargo xtask codegen`, not by people.
const GENERATED: &str = "src/generated";

/// The input of all checks.
pub struct Tree {
    /// The crates of the workspace.
    pub members: Vec<Member>,
    /// Every Rust file in a member's directory, except generated ones.
    pub files: Vec<SourceFile>,
}

/// One crate of the workspace.
pub struct Member {
    /// Its name without the `tally-` that all of ours share.
    pub short_name: String,
    /// `Cargo.toml`, relative to the root.
    pub manifest: PathBuf,
    /// The text of the manifest, to find lines in.
    pub manifest_text: String,
    /// The declared dependencies, including features inherited from the workspace.
    pub dependencies: Vec<Dependency>,
    /// The library, programs, tests and benchmarks.
    pub targets: Vec<Target>,
}

pub struct SourceFile {
    /// The short name of the crate that contains the file.
    pub short_name: String,
    /// Relative to the root.
    pub path: PathBuf,
    /// The path relative to the crate's directory, such as `src/lib.rs`.
    pub path_in_crate: PathBuf,
    pub text: String,
    /// The file's lexical tokens and comments.
    pub lexed: Lexed,
}

impl Tree {
    /// Reads the workspace below `root`. Nothing is resolved, so neither network nor lock file is needed.
    pub fn read(root: &Path) -> anyhow::Result<Self> {
        let metadata = MetadataCommand::new().manifest_path(root.join("Cargo.toml")).no_deps().exec()?;
        let root = metadata.workspace_root.as_std_path();
        let mut tree = Self { members: Vec::new(), files: Vec::new() };
        for package in metadata.packages {
            let short_name = short_name(&package.name).to_owned();
            let manifest = package.manifest_path.as_std_path();
            let directory = manifest.parent().context("a manifest has no directory")?;
            for path in files(directory, "rs")? {
                tree.files.push(SourceFile::read(&short_name, root, directory, &path)?);
            }
            tree.members.push(Member {
                short_name,
                manifest: relative(manifest, root),
                manifest_text: read(manifest)?,
                dependencies: package.dependencies,
                targets: package.targets,
            });
        }
        Ok(tree)
    }
}

impl SourceFile {
    fn read(short_name: &str, root: &Path, directory: &Path, path: &Path) -> anyhow::Result<Self> {
        let text = read(path)?;
        let lexed = lex(&text);
        Ok(Self {
            short_name: short_name.to_owned(),
            path: relative(path, root),
            path_in_crate: relative(path, directory),
            text,
            lexed,
        })
    }
}

/// The short name of a package, such as `domain` for `tally-domain`. A package with a program is named after that
/// program, for `cargo install`.
pub fn short_name(package: &str) -> &str {
    match package {
        "tallyd" => "node",
        "tally" => "cli",
        "hsmd" => "hsm-adapter",
        _ => package.strip_prefix("tally-").unwrap_or(package),
    }
}

fn relative(path: &Path, base: &Path) -> PathBuf {
    path.strip_prefix(base).unwrap_or(path).to_path_buf()
}

fn read(path: &Path) -> anyhow::Result<String> {
    fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))
}

/// Every file below `directory` with this extension, except built and generated ones. They are sorted, so that a report
/// does not depend on the file system.
pub fn files(directory: &Path, wanted_extension: &str) -> anyhow::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    let mut directories = vec![directory.to_path_buf()];
    while let Some(current) = directories.pop() {
        for entry in fs::read_dir(&current).with_context(|| format!("cannot read {}", current.display()))? {
            let path = entry?.path();
            let name = path.file_name().unwrap_or_default();
            if path.is_dir() {
                // A nested crate is checked as a member of its own, or belongs to another workspace.
                let is_crate = path.join("Cargo.toml").exists();
                if name != "target" && !is_crate && !current.join(name).ends_with(GENERATED) {
                    directories.push(path);
                }
            } else if path.extension().is_some_and(|extension| extension == wanted_extension) {
                files.push(path);
            }
        }
    }
    files.sort();
    Ok(files)
}
