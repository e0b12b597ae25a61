//! The edits with which the checkout becomes the version after a release.

use std::path::Path;

use anyhow::{Context as _, ensure};
use cargo_metadata::semver::Version;

use super::folder::update;
use super::release::Release;
use crate::manual::{files_below, read};

/// Each file that names the current version, with the text before the version. Dependencies can have the same version.
const VERSIONED: [(&str, &str); 14] = [
    ("Cargo.toml", "\nversion = \""),
    ("clients/python/pyproject.toml", "\nversion = \""),
    ("clients/typescript/package.json", "\"version\": \""),
    ("clients/typescript/package-lock.json", "client\",\n  \"version\": \""),
    ("clients/typescript/package-lock.json", "client\",\n      \"version\": \""),
    ("clients/go/ethereum/go.mod", "tigertally v"),
    ("deploy/container/Containerfile", ""),
    ("deploy/container/kubernetes.yaml", "tigertally:"),
    ("deploy/container/kubernetes-agent.yaml", "tigertally:"),
    ("docs/integrate/go.md", ""),
    ("docs/integrate/python.md", "tigertally-"),
    ("docs/integrate/typescript.md", "tigertally-client-"),
    ("docs/operate/packages.md", "tigertally_"),
    ("docs/operate/packages.md", "tigertally:"),
];

const MIGRATIONS: &str = "node/store/migrations";

/// Edits the checkout. `sources` has the release's files.
pub(super) fn start(root: &Path, sources: &Path, release: &Release) -> anyhow::Result<()> {
    set_version(root, release)?;
    set_downgrade_target(root, sources, release)?;

    // What was new in the release is now part of it.
    let new_fields =
        Passage { file: "proto/tests/released.rs", after: "const NEW_IN_SIGNED_BODIES: &[&str] =", until: ";" };
    if new_fields.read(root)? == new_fields.read(sources)? {
        new_fields.write(root, " &[]")?;
    }

    let test =
        |version: &String| format!("    todays_nodes_open_the_folder_of_{}: {version:?},\n", version.replace('.', "_"));
    let tests = Passage { file: "tests/e2e/releases_folder.rs", after: "\nearlier_releases! {\n", until: "}" };
    tests.write(root, &release.earlier.iter().map(test).collect::<String>())
}

fn set_version(root: &Path, Release { version, date, .. }: &Release) -> anyhow::Result<()> {
    let next = Version::new(version.major, version.minor + 1, 0);
    for (file, before) in VERSIONED {
        let new = format!("{before}{next}");
        let text = read(&root.join(file))?.replace(&format!("{before}{version}"), &new);
        ensure!(text.contains(&new), "{file} does not name version {version} after {before:?}");
        update(&root.join(file), text)?;
    }

    let changelog = root.join("CHANGELOG.md");
    let heading = format!("\n## {version} - ");
    let mut text = read(&changelog)?.replace(&format!("{heading}unreleased"), &format!("{heading}{date}"));
    ensure!(text.contains(&heading), "CHANGELOG.md has no heading for {version}");
    if !text.contains(&format!("\n## {next} - ")) {
        text = text.replace(&heading, &format!("\n## {next} - unreleased\n{heading}"));
    }
    update(&changelog, text)
}

/// Makes `tallyd --downgrade-store` convert for this release.
fn set_downgrade_target(root: &Path, sources: &Path, release: &Release) -> anyhow::Result<()> {
    let file = "node/store/src/downgrade.rs";
    let migrations = files_below(&sources.join(MIGRATIONS))?;
    let numbers = migrations.iter().filter_map(|path| path.file_name()?.to_str()?.split('_').next()?.parse().ok());
    let schema: u32 = numbers.max().context("the release has no migrations")?;
    Passage { file, after: "PREVIOUS_RELEASE: &str = \"", until: "\"" }.write(root, &release.version.to_string())?;
    Passage { file, after: "PREVIOUS_SCHEMA: u32 = ", until: ";" }.write(root, &schema.to_string())?;

    // The script begins with a comment, and may already undo migrations that follow the release.
    let script = Path::new(MIGRATIONS).join("downgrade.sql");
    let released = read(&sources.join(&script))?;
    let (_, statements) = released.split_once('\n').context("downgrade.sql is empty")?;
    update(&root.join(&script), read(&root.join(&script))?.replace(statements, ""))
}

/// The text between two marks in a file.
struct Passage {
    file: &'static str,
    after: &'static str,
    until: &'static str,
}

impl Passage {
    fn read(&self, root: &Path) -> anyhow::Result<String> {
        let text = read(&root.join(self.file))?;
        let found = text.split_once(self.after).and_then(|(_, rest)| rest.split_once(self.until));
        let (passage, _) = found.with_context(|| format!("{} lacks {:?}", self.file, self.after))?;
        Ok(passage.to_owned())
    }

    fn write(&self, root: &Path, passage: &str) -> anyhow::Result<()> {
        let old = [self.after, &self.read(root)?].concat();
        let file = root.join(self.file);
        update(&file, read(&file)?.replacen(&old, &[self.after, passage].concat(), 1))
    }
}
