//! Checks that the top-level modules of a crate have no dependency cycle.
//!
//! A module depends on another if its code, apart from tests, has a `crate::` or `super::` path to that module or to a
//! name that `lib.rs` imports from it. Glob imports at the crate root are not resolved.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::Finding;
use super::lexer::Token;
use super::purity::without_tests;
use super::tree::SourceFile;

const CRATES: [&str; 4] = ["domain", "signer", "policy", "hsm-adapter"];

/// The modules that each module uses, with the first such use.
type Graph<'a> = BTreeMap<&'a str, BTreeMap<&'a str, Location<'a>>>;

struct Location<'a> {
    file: &'a SourceFile,
    line: usize,
}

/// A path that starts at the crate root.
struct Reference {
    /// The first segment below the root.
    first: String,
    /// The last segment, or its alias.
    name: String,
    line: usize,
}

/// Reports the shortest cycle through each module that is not part of a reported cycle already.
pub fn check(files: &[SourceFile]) -> Vec<Finding> {
    let mut findings = Vec::new();
    for name in CRATES {
        let graph = graph(files.iter().filter(|file| file.short_name == name));
        let mut reported = BTreeSet::new();
        for (module, uses) in &graph {
            if !reported.contains(module)
                && let Some(cycle) = shortest_cycle(&graph, module)
                && let Some(location) = cycle.get(1).and_then(|next| uses.get(next))
            {
                let advice = format!("module cycle {}: move the shared items to a lower module", cycle.join(" -> "));
                findings.push(Finding {
                    path: location.file.path.clone(),
                    line: location.line,
                    rule: "cycles",
                    advice,
                });
                reported.extend(cycle);
            }
        }
    }
    findings
}

fn graph<'a>(files: impl Iterator<Item = &'a SourceFile>) -> Graph<'a> {
    let files: Vec<_> = files.filter_map(|file| Some((file, module_path(file)?))).collect();
    let modules: BTreeSet<&str> = files.iter().filter_map(|(_, path)| path.first().copied()).collect();
    let root = files.iter().filter(|(_, path)| path.is_empty()).flat_map(|(file, _)| references(file, 0));
    let reexports: BTreeMap<String, &str> =
        root.filter_map(|import| Some((import.name, *modules.get(import.first.as_str())?))).collect();
    let mut graph = Graph::new();
    for (file, path) in files {
        let Some(&module) = path.first() else { continue };
        for Reference { first, line, .. } in references(file, path.len()) {
            if let Some(&used) = modules.get(first.as_str()).or(reexports.get(&first))
                && used != module
            {
                graph.entry(module).or_default().entry(used).or_insert(Location { file, line });
            }
        }
    }
    graph
}

/// The path of a file's module in the library, which is empty for `lib.rs`. Tests and programs have none.
fn module_path(file: &SourceFile) -> Option<Vec<&str>> {
    let inner = file.path_in_crate.to_str()?.strip_prefix("src/")?.strip_suffix(".rs")?;
    let path: Vec<_> = inner.split('/').filter(|segment| *segment != "mod").collect();
    match path.as_slice() {
        ["lib"] => Some(Vec::new()),
        ["main" | "bin", ..] => None,
        _ => (!path.contains(&"tests")).then_some(path),
    }
}

/// The paths that lead through the crate root, in a file that is `file_depth` modules below it.
fn references(file: &SourceFile, file_depth: usize) -> Vec<Reference> {
    let tokens = without_tests(&file.lexed.tokens);
    let mut rest = tokens.as_slice();
    let mut found = Vec::new();
    // For each open brace, whether it belongs to an inline module.
    let mut braces: Vec<bool> = Vec::new();
    while let Some(token) = rest.split_off_first() {
        let depth = file_depth + braces.iter().filter(|is_module| **is_module).count();
        match token.text.as_str() {
            "mod" if rest.split_off_first().is_some() && skip(&mut rest, &["{"]) => braces.push(true),
            "{" => braces.push(false),
            "}" => _ = braces.pop(),
            "use" if depth == 0 => read_tree(&mut rest, Vec::new(), &mut found),
            "crate" if skip(&mut rest, &[":", ":"]) => read_tree(&mut rest, Vec::new(), &mut found),
            "super" if skip(&mut rest, &[":", ":"]) => {
                let mut levels = 1;
                while skip(&mut rest, &["super", ":", ":"]) {
                    levels += 1;
                }
                if levels == depth {
                    read_tree(&mut rest, Vec::new(), &mut found);
                }
            }
            _ => {}
        }
    }
    found
}

/// Consumes a path or a `use` tree that continues `path`, and adds a reference for each of its leaves.
fn read_tree<'a>(rest: &mut &'a [Token], mut path: Vec<&'a Token>, found: &mut Vec<Reference>) {
    if skip(rest, &["{"]) {
        while !rest.is_empty() && !skip(rest, &["}"]) {
            read_tree(rest, path.clone(), found);
            skip(rest, &[","]);
        }
        return;
    }
    path.extend(rest.split_off_first().filter(|segment| !matches!(segment.text.as_str(), "self" | "crate")));
    if skip(rest, &[":", ":"]) {
        return read_tree(rest, path, found);
    }
    let name = if skip(rest, &["as"]) { rest.split_off_first() } else { path.last().copied() };
    if let (Some(first), Some(name)) = (path.first(), name) {
        found.push(Reference { first: first.text.clone(), name: name.text.clone(), line: first.line });
    }
}

/// Consumes `words` if the tokens start with them.
fn skip(rest: &mut &[Token], words: &[&str]) -> bool {
    rest.iter().take(words.len()).map(|token| token.text.as_str()).eq(words.iter().copied())
        && rest.split_off(..words.len()).is_some()
}

/// Searches breadth first. The cycle begins and ends with `start`.
fn shortest_cycle<'a>(graph: &Graph<'a>, start: &'a str) -> Option<Vec<&'a str>> {
    let mut paths = VecDeque::from([vec![start]]);
    let mut seen = BTreeSet::new();
    while let Some(path) = paths.pop_front() {
        for &next in graph.get(path.last()?).into_iter().flat_map(BTreeMap::keys) {
            let longer = [path.as_slice(), &[next]].concat();
            if next == start {
                return Some(longer);
            }
            if seen.insert(next) {
                paths.push_back(longer);
            }
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tidy::lexer::lex;

    /// The findings for a crate in which `a` uses `b` and `b` uses `c`, with one more file.
    fn findings(short_name: &str, path: &str, text: &str) -> Vec<String> {
        let files = [
            ("src/lib.rs", "mod a; pub use a::{Item, Old as New, inner::{self}}; pub use crate::d::Other;"),
            ("src/a.rs", "\nuse crate::b::B;"),
            ("src/b.rs", "use crate::c::C;"),
            ("src/c/empty.rs", ""),
            ("src/d.rs", ""),
            (path, text),
        ];
        let files = files.map(|(path, text)| SourceFile {
            short_name: short_name.into(),
            path: path.into(),
            path_in_crate: path.into(),
            text: text.into(),
            lexed: lex(text),
        });
        check(&files).iter().map(ToString::to_string).collect()
    }

    #[test]
    fn a_cycle_is_printed_once_for_every_form_of_path() {
        for (path, text) in [
            ("src/c.rs", "use crate::a;"),
            ("src/c.rs", "fn f() { crate::a::f::<u8>() }"),
            ("src/c.rs", "use crate::{d::{X, Y as Z}, a::*,};"),
            ("src/c.rs", "use crate::{Other, Item};"),
            ("src/c.rs", "use crate::New;"),
            ("src/c.rs", "use crate::inner::X;"),
            ("src/c.rs", "mod x; mod y { fn f() {} } use super::a;"),
            ("src/c.rs", "mod x { use super::super::a; }"),
            ("src/c/mod.rs", "use super::a;"),
            ("src/c/x.rs", "use super::super::Item;"),
        ] {
            let expected =
                "src/a.rs:2: [cycles] module cycle a -> b -> c -> a: move the shared items to a lower module";
            assert_eq!(findings("signer", path, text), [expected], "{path}: {text}");
        }
    }

    #[test]
    fn tests_comments_local_paths_and_other_crates_are_ignored() {
        for (path, text) in [
            ("src/c.rs", "/// [`crate::a`]\npub(crate) use crate::c::X;"),
            ("src/c.rs", "#[cfg(test)] mod tests { use crate::a; }"),
            ("src/c.rs", "use crate::{d::{a, Item}, Other as a};"),
            ("src/c.rs", "mod x { use super::a; }"),
            ("src/c/x.rs", "use super::a;"),
            ("src/c/tests.rs", "use crate::a;"),
            ("tests/c.rs", "use crate::a;"),
        ] {
            assert!(findings("signer", path, text).is_empty(), "{path}: {text}");
        }
        assert!(findings("cli", "src/c.rs", "use crate::a;").is_empty());
    }
}
