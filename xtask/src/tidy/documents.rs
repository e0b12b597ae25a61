//! Checks that each path named in the documentation exists, and that each requirement cited in the code is documented.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Context as _;

use super::Finding;
use super::tree::{SourceFile, files};

/// Has a row `| S-3.4 | … |` for each requirement.
const REQUIREMENTS: &str = "docs/internals/requirements.md";

/// Paths that begin like this need not exist here: they name build output, or the files of a user's policy bundle.
const EXEMPT_PREFIXES: [&str; 3] = ["target/", "policy/", "tests/*.case.toml"];

/// Checks the paths in backticks of every `*.md` at the root and under `docs/`.
pub fn check_paths(root: &Path) -> anyhow::Result<Vec<Finding>> {
    let mut findings = Vec::new();
    for path in documents(root)? {
        let text = fs::read_to_string(root.join(&path)).with_context(|| format!("cannot read {}", path.display()))?;
        for (index, line) in text.lines().enumerate() {
            // After splitting a line at its backticks, every second piece is inline code.
            let names = line.split('`').skip(1).step_by(2).flat_map(expand_braces);
            findings.extend(names.filter(|name| is_path(root, name) && !exists(root, name)).map(|name| Finding {
                path: path.clone(),
                line: index + 1,
                rule: "documents",
                advice: format!("`{name}` does not exist: use the current path, relative to the repository root"),
            }));
        }
    }
    Ok(findings)
}

/// The requirements that code may cite; none if there is no such document.
pub fn requirements(root: &Path) -> String {
    fs::read_to_string(root.join(REQUIREMENTS)).unwrap_or_default()
}

/// Checks the ids in comments (`S-3.4`) and in names of tests (`s_3_4_what_holds`).
pub fn check_ids(requirements: &str, file: &SourceFile) -> Vec<Finding> {
    let names = file.lexed.tokens.iter().filter_map(|token| Some((token.line, id(&token.text, "s_", '_')?)));
    let mut cited: Vec<(usize, String)> = names.collect();
    for comment in &file.lexed.comments {
        for (offset, line) in comment.text.lines().enumerate() {
            let words = line.split(|c: char| !c.is_ascii_alphanumeric() && !['-', '.'].contains(&c));
            cited.extend(words.filter_map(|word| Some((comment.line + offset, id(word, "S-", '.')?))));
        }
    }
    cited.retain(|(_, id)| !requirements.contains(&format!("| {id} |")));
    cited.sort();
    let finding = |(line, id)| Finding {
        path: file.path.clone(),
        line,
        rule: "documents",
        advice: format!("{id} has no row in {REQUIREMENTS}: write it, or cite the one that is meant"),
    };
    cited.into_iter().map(finding).collect()
}

/// Relative to the root, sorted.
fn documents(root: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(root)? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "md") {
            found.push(path);
        }
    }
    let docs = root.join("docs");
    if docs.is_dir() {
        found.extend(files(&docs, "md")?);
    }
    found.sort();
    Ok(found.iter().map(|path| path.strip_prefix(root).unwrap_or(path).to_path_buf()).collect())
}

/// `a/b.rs` and `a/c.rs` for `a/{b,c}.rs`.
fn expand_braces(name: &str) -> Vec<String> {
    let braces = name.split_once('{').and_then(|(before, rest)| Some((before, rest.split_once('}')?)));
    let Some((before, (inside, after))) = braces else { return vec![name.to_owned()] };
    inside.split(',').flat_map(|one| expand_braces(&format!("{before}{one}{after}"))).collect()
}

/// Whether `name` is meant as a path of this repository: a Rust file, or something below one of its folders.
fn is_path(root: &Path, name: &str) -> bool {
    let is_in_repo_folder = name.split_once('/').is_some_and(|(folder, _)| {
        !["", ".", ".."].contains(&folder)
            && !EXEMPT_PREFIXES.iter().any(|other| name.starts_with(other))
            && root.join(folder).is_dir()
    });
    !name.contains(char::is_whitespace) && (is_in_repo_folder || name.ends_with(".rs"))
}

/// `a/*.txt` exists if any such file does, and an architecture decision record may be cited by its number alone:
/// `docs/adr/0009`.
fn exists(root: &Path, name: &str) -> bool {
    let path = root.join(name);
    let (Some(folder), Some(last)) = (path.parent(), path.file_name().and_then(|last| last.to_str())) else {
        return false;
    };
    let adr_prefix = format!("{last}-");
    let (start, end) = last.split_once('*').unwrap_or((adr_prefix.as_str(), ""));
    let is_match = |other: &str| other.starts_with(start) && other.ends_with(end);
    let mut siblings = fs::read_dir(folder).into_iter().flatten().flatten();
    path.exists() || siblings.any(|entry| entry.file_name().to_str().is_some_and(is_match))
}

/// The requirement that `word` begins with: `S-3.4` for `S-3.4.` and, with the prefix `s_` and the separator `_`, for
/// the test name `s_3_4_what_holds`.
fn id(word: &str, prefix: &str, separator: char) -> Option<String> {
    let (chapter, rest) = word.strip_prefix(prefix)?.split_once(separator)?;
    let item: String = rest.chars().take_while(char::is_ascii_digit).collect();
    let is_id = !item.is_empty() && !chapter.is_empty() && chapter.chars().all(|c| c.is_ascii_digit());
    is_id.then(|| format!("S-{chapter}.{item}"))
}
