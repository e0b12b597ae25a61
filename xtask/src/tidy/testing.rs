//! Checks that every test is compiled and is in exactly one tier, and that no test program is compiled for nothing.

use std::collections::BTreeSet;
use std::path::Path;

use cargo_metadata::Target;

use super::Finding;
use super::tree::{Member, SourceFile, Tree, short_name};
use crate::tiers::{self, CLUSTER_FOLDER, CLUSTER_PROGRAM, Tiers};

const RULE: &str = "tests";

/// The beginnings of Cargo's variables that contain the checkout's path.
const PATH_VARIABLES: [&str; 3] = ["CARGO_MANIFEST_", "CARGO_BIN_EXE_", "CARGO_TARGET_TMPDIR"];

/// Checks the workspace, if it has tiers. The gate does not start without them.
pub fn check(root: &Path, tree: &Tree) -> anyhow::Result<Vec<Finding>> {
    let Ok(text) = std::fs::read_to_string(root.join(tiers::FILE)) else { return Ok(Vec::new()) };
    let tiers = Tiers::read(root)?;
    let mut findings = check_names(&tiers, &text, tree);
    findings.extend(check_paths(root, &tiers, &text));
    findings.extend(tree.members.iter().flat_map(|member| check_targets(member, tree)));
    for file in &tree.files {
        findings.extend(check_cluster_module(&tiers, file));
        findings.extend(check_compiled_paths(file));
    }
    Ok(findings)
}

/// Reports a quoted text of the file of tiers, at its last occurrence.
fn finding_at(text: &str, quoted: &str, advice: String) -> Finding {
    let before = text.rfind(&format!("\"{quoted}\"")).and_then(|start| text.get(..=start));
    Finding { path: tiers::FILE.into(), line: before.map_or(1, |text| text.lines().count()), rule: RULE, advice }
}

/// The longest name decides a test's tier, so only a repeated name can put a test into two.
fn check_names(tiers: &Tiers, text: &str, tree: &Tree) -> Vec<Finding> {
    let mut findings = Vec::new();
    let mut seen = BTreeSet::new();
    for (program, names) in tiers.all().flat_map(|tier| &tier.tests) {
        let files = program_files(program, tree);
        for name in names {
            let advice = if !seen.insert((program, name)) {
                format!("`{name}` is listed twice: a test is in exactly one tier")
            } else if !files.iter().any(|file| declares(file, name)) {
                format!("`{program}` has no test or module `{name}`: correct or remove the name")
            } else {
                continue;
            };
            findings.push(finding_at(text, name, advice));
        }
    }
    findings
}

/// The files of the crate that has this test program. Nextest names one `package`, `package::test` or
/// `package::bin/name`.
fn program_files<'a>(program: &str, tree: &'a Tree) -> Vec<&'a SourceFile> {
    let (package, name) = program.split_once("::").unwrap_or((program, ""));
    let package = short_name(package);
    let members = tree.members.iter().filter(|member| member.short_name == package);
    let mut targets = members.flat_map(|member| &member.targets);
    let exists = name.is_empty() || targets.any(|target| target.name == name.trim_start_matches("bin/"));
    tree.files.iter().filter(|file| exists && file.short_name == package).collect()
}

/// Whether each part of the name is in the file's path, or is a function or an inline module in the file.
fn declares(file: &SourceFile, name: &str) -> bool {
    let module = file.path_in_crate.with_extension("");
    name.split("::").all(|part| {
        module.iter().any(|component| component == part)
            || [format!("fn {part}("), format!("fn {part}<"), format!("mod {part} {{")]
                .iter()
                .any(|start| file.text.contains(start))
    })
}

/// CI would never see a change below a misspelt path.
fn check_paths(root: &Path, tiers: &Tiers, text: &str) -> Vec<Finding> {
    let missing = tiers.all().flat_map(|tier| &tier.paths).filter(|path| !root.join(path).exists());
    let names = missing.map(|path| path.display().to_string());
    names.map(|name| finding_at(text, &name, format!("`{name}` does not exist: correct or remove the path"))).collect()
}

/// Cluster tests are slow, so none may fall into the fast tier by default.
fn check_cluster_module(tiers: &Tiers, file: &SourceFile) -> Option<Finding> {
    let module = file.path.strip_prefix(CLUSTER_FOLDER).ok()?.with_extension("");
    let mut names = tiers.all().flat_map(|tier| tier.names(CLUSTER_PROGRAM));
    let is_listed = names.any(|name| module.starts_with(name.replace("::", "/")));
    let advice = format!("this module's tests are in no tier: list the module in {}", tiers::FILE);
    (has_tests(file) && !is_listed).then(|| Finding { path: file.path.clone(), line: 1, rule: RULE, advice })
}

fn check_targets(member: &Member, tree: &Tree) -> Vec<Finding> {
    let files = tree.files.iter().filter(|file| file.short_name == member.short_name);
    let sources: Vec<_> = files.filter(|file| file.path_in_crate.starts_with("src")).collect();
    let library = member.targets.iter().find(|target| target.is_lib() || target.is_cdylib());
    let mut problems = Vec::new();
    for target in member.targets.iter().filter(|target| target.is_bin()).chain(library) {
        let owner = |file: &SourceFile| member.targets.iter().find(|target| belongs_to(file, target)).or(library);
        let is_tested = sources.iter().any(|file| owner(file).is_none_or(|owner| owner == target) && has_tests(file));
        if is_tested && !target.test {
            problems.push(format!("the unit tests of `{}` never run: remove `test = false`", target.name));
        } else if !is_tested && target.test {
            problems.push(format!("`{}` has no unit tests: set `test = false` to compile it only once", target.name));
        }
    }
    if library.is_some_and(|library| !library.doctest) && sources.iter().any(|file| has_doctests(file)) {
        problems.push("the examples in this crate's comments never run: remove `doctest = false`".to_owned());
    }
    problems.into_iter().map(|advice| Finding { path: member.manifest.clone(), line: 1, rule: RULE, advice }).collect()
}

/// Beside a library, a program is one file, or one folder in `src/bin`.
fn belongs_to(file: &SourceFile, target: &Target) -> bool {
    target.src_path.as_std_path().ends_with(&file.path)
        || file.path_in_crate.starts_with(Path::new("src/bin").join(&target.name))
}

/// The tests in an exported macro belong to the crates that call it.
fn has_tests(file: &SourceFile) -> bool {
    let lines = file.text.lines().map(str::trim_start);
    let mut own = lines.take_while(|line| *line != "#[macro_export]" || file.text.contains("#[cfg(test)]"));
    own.any(|line| line.starts_with("#[test]") || line.starts_with("#[tokio::test"))
}

fn has_doctests(file: &SourceFile) -> bool {
    let lines = file.lexed.comments.iter().map(|comment| comment.text.trim_start_matches(['/', '!', ' ']));
    lines.filter_map(|line| line.strip_prefix("```")).step_by(2).any(|language| language != "text")
}

fn check_compiled_paths(file: &SourceFile) -> Option<Finding> {
    let macros = PATH_VARIABLES.map(|name| format!("env!(\"{name}"));
    let start = macros.iter().find_map(|text| file.text.find(text))?;
    let line = file.text.get(..=start)?.lines().count();
    let advice = "this compiles the checkout's path in, so no other checkout can reuse the crate: use `tally_checkout`";
    Some(Finding { path: file.path.clone(), line, rule: RULE, advice: advice.to_owned() })
}
