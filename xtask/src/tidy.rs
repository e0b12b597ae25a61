//! Checks the project's rules that the compiler cannot check.

mod bindings;
mod cycles;
mod documents;
mod editions;
mod folders;
mod habits;
mod layers;
mod lexer;
mod purity;
mod sdk;
mod specification;
mod statements;
mod surface;
mod testing;
mod tree;
mod words;

use std::fmt;
use std::path::{Path, PathBuf};

use anyhow::bail;

use tree::Tree;
pub use words::WORDS_MAX;

#[derive(Debug)]
pub struct Finding {
    /// Relative to the root of the workspace.
    pub path: PathBuf,
    /// Counted from 1.
    pub line: usize,
    /// Short name of the rule.
    pub rule: &'static str,
    /// The problem, and how to correct it.
    pub advice: String,
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}: [{}] {}", self.path.display(), self.line, self.rule, self.advice)
    }
}

/// Checks the whole workspace below `root`, and returns the broken rules.
pub fn inspect(root: &Path) -> anyhow::Result<Vec<Finding>> {
    let tree = Tree::read(root)?;
    let mut findings = layers::check(&tree.members);
    findings.extend(cycles::check(&tree.files));
    findings.extend(documents::check_paths(root)?);
    findings.extend(specification::check(root, &tree.files));
    findings.extend(testing::check(root, &tree)?);
    findings.extend(surface::check(root, &tree)?);
    findings.extend(words::check(root)?);
    let requirements = documents::requirements(root);
    let released = sdk::released(root);
    for file in &tree.files {
        findings.extend(purity::check(file));
        findings.extend(folders::check(file));
        findings.extend(statements::check(file));
        findings.extend(habits::check(file));
        findings.extend(documents::check_ids(&requirements, file));
        findings.extend(sdk::check(&released, file));
        findings.extend(bindings::check(file));
        findings.extend(editions::check(file));
    }
    Ok(findings)
}

/// Prints the findings; fails if a rule is broken.
pub fn run(root: &Path) -> anyhow::Result<()> {
    let findings = inspect(root)?;
    for finding in &findings {
        println!("{finding}");
    }
    if !findings.is_empty() {
        bail!("tidy: {} broken rules", findings.len());
    }
    Ok(())
}
