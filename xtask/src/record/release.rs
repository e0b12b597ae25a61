//! What the repository's history says about the commit that is recorded.

use std::path::Path;

use anyhow::{Context as _, ensure};
use cargo_metadata::semver::Version;

use crate::command::git;

/// Lists the releases, oldest first.
pub(super) const VERSIONS_FILE: &str = "tests/compat/versions";

pub(super) struct Release {
    pub(super) commit: String,
    pub(super) version: Version,
    /// The day of the commit, as the changelog writes it.
    pub(super) date: String,
    /// The versions of the releases before it, oldest first.
    pub(super) earlier: Vec<String>,
}

impl Release {
    /// Refuses a commit that clones would lack, and a version whose recording is committed.
    pub(super) fn find(root: &Path, revision: &str) -> anyhow::Result<Self> {
        let commit = git(root, &["rev-parse", "--verify", "--end-of-options", &format!("{revision}^{{commit}}")]);
        let commit = commit.with_context(|| format!("`{revision}` is not a commit"))?.trim().to_owned();
        let is_ancestor = git(root, &["merge-base", "--is-ancestor", &commit, "HEAD"]).is_ok();
        ensure!(is_ancestor, "{revision} is not in the history of HEAD, from which the tests build the release");

        let manifest: toml::Value = toml::from_str(&git(root, &["show", &format!("{commit}:Cargo.toml")])?)?;
        let version = ["workspace", "package", "version"].iter().try_fold(&manifest, |table, key| table.get(key));
        let version: Version = version.and_then(toml::Value::as_str).context("Cargo.toml has no version")?.parse()?;

        let listed = git(root, &["show", &format!("HEAD:{VERSIONS_FILE}")])?;
        let earlier: Vec<_> = listed.lines().map(str::to_owned).collect();
        ensure!(
            !earlier.contains(&version.to_string()),
            "{revision} has version {version}, which is recorded already, and the files of a release never change"
        );

        let date = git(root, &["log", "-1", "--no-show-signature", "--format=%cs", &commit])?.trim().to_owned();
        Ok(Self { commit, version, date, earlier })
    }

    pub(super) fn previous(&self) -> anyhow::Result<&String> {
        self.earlier.last().with_context(|| format!("{VERSIONS_FILE} is empty"))
    }

    /// The release's folder in the checkout.
    pub(super) fn folder(&self) -> String {
        format!("tests/compat/{}", self.version)
    }
}
