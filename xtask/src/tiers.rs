//! Reads `tests/groups.toml`, which assigns each test to one *tier*: the fast tier or a group.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use serde::Deserialize;

/// The file's path in the checkout.
pub const FILE: &str = "tests/groups.toml";

/// Nextest's name for the program of the cluster tests.
pub(crate) const CLUSTER_PROGRAM: &str = "tally-e2e::e2e";

/// The folder of that program's modules.
pub(crate) const CLUSTER_FOLDER: &str = "tests/e2e";

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Tiers {
    /// The tier of `make test`. It also has every test that the file does not mention.
    pub fast: Tier,
    /// The groups, by name.
    #[serde(rename = "group")]
    pub groups: BTreeMap<String, Tier>,
}

/// The fast tier or one group. The file's first comment explains the fields.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Tier {
    pub(crate) about: String,
    pub(crate) minutes: u64,
    #[serde(default)]
    pub(crate) paths: Vec<PathBuf>,
    /// The Debian packages that the tier needs.
    #[serde(default)]
    pub system: Vec<String>,
    #[serde(default)]
    pub(crate) packages: Vec<String>,
    #[serde(default)]
    pub(crate) builds: Vec<ExtraBuild>,
    pub(crate) tests: BTreeMap<String, Vec<String>>,
}

/// Programs that only some groups compile.
#[derive(Deserialize, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum ExtraBuild {
    Benchmarks,
    LastRelease,
}

impl Tier {
    /// The tests and modules of one test program that this tier lists.
    pub(crate) fn names(&self, program: &str) -> impl Iterator<Item = &String> + use<'_> {
        self.tests.get(program).into_iter().flatten()
    }

    fn is_touched_by(&self, file: &Path) -> bool {
        let module = file.strip_prefix(CLUSTER_FOLDER).ok().and_then(|rest| rest.iter().next()?.to_str());
        // All cluster tests use the harness, so its own tests do not stand for it.
        let module = module.map(|name| name.trim_end_matches(".rs")).filter(|name| *name != "harness");
        self.paths.iter().any(|path| file.starts_with(path))
            || self.names(CLUSTER_PROGRAM).any(|name| name.split("::").next() == module)
    }
}

impl Tiers {
    /// Reads the file of this checkout.
    pub fn read(root: &Path) -> anyhow::Result<Self> {
        let text = std::fs::read_to_string(root.join(FILE)).with_context(|| format!("cannot read {FILE}"))?;
        toml::from_str(&text).with_context(|| format!("{FILE} is invalid"))
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = &Tier> {
        std::iter::once(&self.fast).chain(self.groups.values())
    }

    pub(crate) fn group(&self, name: &str) -> anyhow::Result<&Tier> {
        self.groups.get(name).with_context(|| format!("there is no group `{name}`. The groups are:\n{}", self.list()))
    }

    /// One line for each group.
    pub(crate) fn list(&self) -> String {
        let line = |(name, group): (&String, &Tier)| format!("  {name:<11}{:>3} min  {}", group.minutes, group.about);
        self.groups.iter().map(line).collect::<Vec<_>>().join("\n")
    }

    /// Nextest's filter for a group: the tests below its names, except those that a longer name assigns.
    pub fn filter(&self, group: &Tier) -> String {
        let mut terms = vec!["none()".to_owned()];
        for (program, names) in &group.tests {
            let term = |name: &String| {
                let module = format!("{name}::");
                let longer = self.all().flat_map(|tier| tier.names(program)).filter(|other| other.starts_with(&module));
                let sets: Vec<_> =
                    [name].into_iter().chain(longer).map(|name| format!("test(/^{name}($|::)/)")).collect();
                format!("(binary_id(={program}) & {})", sets.join(" - "))
            };
            terms.extend(names.iter().map(term));
        }
        format!("({})", terms.join(" | "))
    }

    /// Nextest's filter for the fast tier. It is the complement of the groups, so that no test can be left out.
    pub fn fast_filter(&self) -> String {
        self.groups.values().fold("all()".to_owned(), |filter, group| format!("{filter} - {}", self.filter(group)))
    }

    /// The groups that changes to these files affect. A file that no tier names affects all groups.
    pub fn touched_by(&self, files: &[PathBuf]) -> BTreeSet<&str> {
        let has_unknown = files.iter().any(|file| !self.all().any(|tier| tier.is_touched_by(file)));
        let is_touched = |group: &Tier| has_unknown || files.iter().any(|file| group.is_touched_by(file));
        self.groups.iter().filter(|(_, group)| is_touched(group)).map(|(name, _)| name.as_str()).collect()
    }
}
