//! Checks that every new public type of the Rust SDK can get more fields or variants without breaking programs.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use super::Finding;
use super::lexer::{Token, lex};
use super::tree::SourceFile;

/// A compatibility test that imports every released type of the SDK. Those types are exempt from this check, because
/// adding `#[non_exhaustive]` would break existing programs.
const RELEASED_TYPES_FILE: &str = "tests/compat/sdk/types.rs";

/// Re-exports renamed types under their released names.
const ALIASES_FILE: &str = "clients/rust/src/renamed.rs";

/// The fuzz targets' access to the decoders, behind a feature. It is not part of the SDK.
const TESTING_FILE: &str = "src/testing.rs";

/// The names of the released types; none if there is no released program, so that every type counts as new.
pub fn released(root: &Path) -> BTreeSet<String> {
    let read = |path| lex(&fs::read_to_string(root.join(path)).unwrap_or_default()).tokens;
    let program = read(RELEASED_TYPES_FILE);
    let aliases = read(ALIASES_FILE);
    let program = words(&program);
    let imports = program.split(|word| *word == ";").filter_map(|item| item.strip_prefix(&["use", "tally_client"]));
    let mut names: BTreeSet<_> = imports.flatten().map(|word| (*word).to_owned()).collect();
    for alias in words(&aliases).windows(3) {
        if let [new, "as", old] = alias
            && names.contains(*old)
        {
            names.insert((*new).to_owned());
        }
    }
    names
}

/// Checks one file of `clients/rust/src`.
pub fn check(released: &BTreeSet<String>, file: &SourceFile) -> Vec<Finding> {
    if file.short_name != "client"
        || !file.path_in_crate.starts_with("src")
        || file.path_in_crate == Path::new(TESTING_FILE)
    {
        return Vec::new();
    }
    let words = words(&file.lexed.tokens);
    let mut findings = Vec::new();
    for (index, token) in file.lexed.tokens.iter().enumerate() {
        let (before, item) = words.split_at(index);
        let (names, advice) = match item {
            ["pub", kind @ ("struct" | "enum"), name, rest @ ..]
                if !is_non_exhaustive(before) && (*kind == "enum" || !has_private_field(rest)) =>
            {
                (vec![*name], "mark it `#[non_exhaustive]`")
            }
            ["pub", "use", "v1" | "tally_proto", rest @ ..] => {
                let path = rest.iter().copied().take_while(|word| *word != ";");
                (path.filter(|word| word.starts_with(char::is_uppercase)).collect(), "convert it to a type of the SDK")
            }
            _ => continue,
        };
        findings.extend(names.into_iter().filter(|name| !released.contains(*name)).map(|name| Finding {
            path: file.path.clone(),
            line: token.line,
            rule: "sdk",
            advice: format!(
                "`{name}` could not be extended after its release: {advice} (docs/reference/sdk-compatibility.md)"
            ),
        }));
    }
    findings
}

fn words(tokens: &[Token]) -> Vec<&str> {
    tokens.iter().map(|token| token.text.as_str()).collect()
}

/// Whether the attributes at the end of `before`, which follow the previous item, include `#[non_exhaustive]`.
fn is_non_exhaustive(before: &[&str]) -> bool {
    let attributes = before.rsplit(|word| [";", "{", "}"].contains(word)).next().unwrap_or_default();
    attributes.windows(3).any(|three| three == ["[", "non_exhaustive", "]"])
}

/// Whether a struct has a field that is not plainly `pub`. `rest` begins after the struct's name.
fn has_private_field(rest: &[&str]) -> bool {
    let mut body = rest.iter().copied().skip_while(|word| !["{", "(", ";"].contains(word));
    if body.next() == Some(";") {
        return false;
    }
    // Each field as its words outside of brackets, so that `pub(crate) a: Map<K, V>` is one field.
    let mut outer = Vec::new();
    let mut depth = 0_usize;
    let mut previous = "";
    for word in body {
        match word {
            "crate" | "super" | "in" if depth == 1 && outer.last() == Some(&"pub") => return true,
            "{" | "(" | "[" | "<" => depth += 1,
            ">" if previous == "-" => {}
            "}" | ")" if depth == 0 => break,
            "}" | ")" | "]" | ">" => depth = depth.saturating_sub(1),
            _ if depth == 0 => outer.push(word),
            _ => {}
        }
        previous = word;
    }
    outer.split(|word| *word == ",").any(|field| !field.is_empty() && !field.contains(&"pub"))
}
