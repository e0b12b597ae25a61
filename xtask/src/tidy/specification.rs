//! Checks that the protocol specification and the code have the same hash tags and constants.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use super::Finding;
use super::tree::SourceFile;

/// Has a row ``| `tag` | `file` | … |`` for each tag, and ``| `NAME` | `file` | `definition` | … |`` for each constant.
const SPECIFICATION: &str = "docs/internals/protocol-specification.md";

/// Every tag in these folders needs a row.
const TAG_FOLDERS: [&str; 3] = ["mpc/src", "mpc/ecdsa/src", "signer/src"];

/// Every constant in these folders needs a row.
const CONSTANT_FOLDERS: [&str; 2] = ["mpc/src", "mpc/ecdsa/src"];

/// Modules that the specification does not cover.
const EXEMPT_MODULES: [&str; 2] = ["legacy", "tests"];

/// A tag or constant of one source file.
#[derive(PartialEq)]
struct Item<'a> {
    file: &'a Path,
    name: &'a str,
    /// `None` for a tag.
    definition: Option<&'a str>,
}

/// Checks the specification below `root`. Without one, no tag or constant has a row.
pub fn check(root: &Path, files: &[SourceFile]) -> Vec<Finding> {
    let items: Vec<_> = files.iter().flat_map(|file| items(&file.path, &file.text)).collect();
    compare(&fs::read_to_string(root.join(SPECIFICATION)).unwrap_or_default(), &items)
}

/// Compares the tables of the specification with the source, in both directions, and with the formulas.
fn compare(text: &str, items: &[(usize, Item<'_>)]) -> Vec<Finding> {
    let rows: Vec<_> = (1..).zip(text.lines()).filter_map(|(line, text)| Some((line, row(text)?))).collect();
    let finding =
        |path: &Path, line, advice| Finding { path: PathBuf::from(path), line, rule: "specification", advice };
    let mut findings = Vec::new();
    for (line, item) in items.iter().filter(|(_, item)| needs_row(item)) {
        if !rows.iter().any(|(_, row)| row == item) {
            let advice = format!("`{}` has no matching row in section 12 of {SPECIFICATION}", item.name);
            findings.push(finding(item.file, *line, advice));
        }
    }
    for (line, row) in &rows {
        if !items.iter().any(|(_, item)| item == row) {
            let advice = format!("{} does not define `{}` as this row says", row.file.display(), row.name);
            findings.push(finding(Path::new(SPECIFICATION), *line, advice));
        }
    }
    let tags: BTreeSet<_> = rows.iter().map(|(_, row)| row.name).collect();
    for (line, text) in (1..).zip(text.lines()) {
        for tag in strings_after(text, "H(\"").filter(|tag| !tags.contains(tag)) {
            findings.push(finding(Path::new(SPECIFICATION), line, format!("the tag `{tag}` has no row in section 12")));
        }
    }
    findings
}

/// Reads a table row whose first two cells are code, and whose second cell is a Rust file.
fn row(line: &str) -> Option<Item<'_>> {
    let mut cells = line.strip_prefix('|')?.split('|').map(|cell| cell.trim().strip_prefix('`')?.strip_suffix('`'));
    let name = cells.next()??;
    let file = Path::new(cells.next()??);
    (file.extension()? == "rs").then(|| Item { file, name, definition: cells.next().flatten() })
}

/// The tags and constants above a file's inline tests, with their lines.
fn items<'a>(file: &'a Path, source: &'a str) -> Vec<(usize, Item<'a>)> {
    let code = source.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
    let mut items = Vec::new();
    for (line, text) in (1..).zip(code.lines()).filter(|(_, text)| !text.trim_start().starts_with("//")) {
        let tags = strings_after(text, "\"tally/v1/").map(|tag| (tag, None));
        let found = tags.chain(constant(text).map(|(name, definition)| (name, Some(definition))));
        items.extend(found.map(|(name, definition)| (line, Item { file, name, definition })));
    }
    items
}

/// The name and definition of a constant. The associated constant that names a suite's scheme is not a parameter.
fn constant(line: &str) -> Option<(&str, &str)> {
    let (name, rest) = line.split_once("const ")?.1.split_once(": ")?;
    let (kind, definition) = rest.split_once(" =")?;
    let is_name = name.chars().all(|c| c.is_ascii_uppercase() || c.is_ascii_digit() || c == '_');
    (is_name && kind != "Scheme").then_some((name, definition.trim().trim_end_matches(';')))
}

/// For each `opening` in a line, the text up to the next double quote.
fn strings_after<'a>(line: &'a str, opening: &'a str) -> impl Iterator<Item = &'a str> {
    line.split(opening).skip(1).filter_map(|rest| Some(rest.split_once('"')?.0))
}

fn needs_row(item: &Item<'_>) -> bool {
    let folders: &[&str] = if item.definition.is_some() { &CONSTANT_FOLDERS } else { &TAG_FOLDERS };
    let is_exempt = item.file.with_extension("").iter().any(|part| EXEMPT_MODULES.iter().any(|module| part == *module));
    folders.iter().any(|folder| item.file.starts_with(folder)) && !is_exempt
}

#[cfg(test)]
mod tests {
    use super::*;

    const CODE: &str = "pub const OTS: usize = 4 * 128;\nfn id() { hash(\"tally/v1/session\"); }\n";
    const PAGE: &str = "| `OTS` | `mpc/src/a.rs` | `4 * 128` |\n| `session` | `mpc/src/a.rs` | 4 |\nH(\"session\")\n";

    /// The lines with findings in the code, and those in the specification.
    fn lines(file: &str, code: &str, page: &str) -> [Vec<usize>; 2] {
        let findings = compare(page, &items(Path::new(file), code));
        [file, SPECIFICATION]
            .map(|path| findings.iter().filter(|f| f.path == Path::new(path)).map(|f| f.line).collect())
    }

    #[test]
    fn a_tag_or_constant_that_differs_is_found_in_both_directions() {
        let file = "mpc/src/a.rs";
        assert!(lines(file, CODE, PAGE).iter().all(Vec::is_empty));
        assert_eq!(lines(file, &CODE.replace("4 *", "3 *"), PAGE), [[1], [1]]);
        assert_eq!(lines(file, &CODE.replace("session", "sitting"), PAGE), [[2], [2]]);
        assert_eq!(lines(file, CODE, ""), [vec![1, 2], vec![]]);
        assert_eq!(lines(file, &format!("// {}", CODE.replace('\n', " ")), PAGE), [vec![], vec![1, 2]]);
        assert_eq!(lines(file, CODE, &PAGE.replace("H(\"session", "H(\"sitting")), [vec![], vec![3]]);
    }

    #[test]
    fn the_legacy_engine_and_tests_need_no_rows() {
        for file in ["mpc/src/legacy.rs", "mpc/src/legacy/a.rs", "mpc/ecdsa/src/tests/a.rs", "mpc/tests/a.rs"] {
            assert!(lines(file, CODE, "").iter().all(Vec::is_empty), "{file}");
        }
    }
}
