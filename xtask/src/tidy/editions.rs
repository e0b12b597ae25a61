//! Checks that code asks for an edition's rules by name, so that one table says what each edition changes.

use super::Finding;
use super::lexer::Token;
use super::purity::{is_test_file, without_tests};
use super::tree::SourceFile;

/// The module that defines the editions and the table.
const MODULE: &str = "libs/domain/src/base/edition";

/// The default edition, which has no rule to stand for it.
const FIRST: &str = "One";

/// Nobody may compare with a numbered edition. Tests may select one, but the product may not even name it, because
/// it could then compare through a variable.
pub fn check(file: &SourceFile) -> Vec<Finding> {
    if file.path.with_extension("").starts_with(MODULE) {
        return Vec::new();
    }

    let tokens = &file.lexed.tokens;
    let mut lines: Vec<_> = numbered_editions(tokens).filter(Mention::is_compared).map(|it| it.name.line).collect();
    if file.path_in_crate.starts_with("src") && !file.path.starts_with("tests") && !is_test_file(file) {
        let product = without_tests(tokens);
        lines.extend(numbered_editions(&product).filter(|it| it.name.text != FIRST).map(|it| it.name.line));
        lines.extend(compared_numbers(&product));
    }
    lines.sort_unstable();
    lines.dedup();

    let advice = format!("name the change in {MODULE}/rules.rs, and write `edition.has(EditionRule::…)`");
    let finding = |line| Finding { path: file.path.clone(), line, rule: "editions", advice: advice.clone() };
    lines.into_iter().map(finding).collect()
}

/// A place such as `Edition::Four`, with the code around it.
struct Mention<'a> {
    before: String,
    name: &'a Token,
    after: String,
}

impl Mention<'_> {
    fn is_compared(&self) -> bool {
        let before = self.before.trim_end_matches("tally_domain::").trim_end_matches("Some(");
        let after = self.after.trim_start_matches(".number()");
        let follows_operator = OPERATORS.iter().any(|operator| before.ends_with(operator)) && !before.ends_with("=>");
        let is_pattern = after.starts_with('|') || after.trim_start_matches(')').starts_with("=>");
        follows_operator || is_pattern || OPERATORS.iter().any(|operator| after.starts_with(operator))
    }
}

const OPERATORS: [&str; 6] = ["<", "<=", ">", ">=", "==", "!="];

/// The number of tokens on each side that a check reads. `>= Some(tally_domain::` has seven.
const CONTEXT_TOKENS: usize = 8;

fn text(tokens: &[Token], start: usize, end: usize) -> String {
    tokens.iter().take(end).skip(start).map(|token| token.text.as_str()).collect()
}

fn numbered_editions(tokens: &[Token]) -> impl Iterator<Item = Mention<'_>> {
    tokens.windows(4).enumerate().filter_map(|(start, window)| {
        let [edition, first_colon, second_colon, name] = window else { return None };
        let is_member = edition.text == "Edition" && first_colon.text == ":" && second_colon.text == ":";
        let is_variant = name.text.starts_with(char::is_uppercase) && name.text.ends_with(char::is_lowercase);
        let end = start + window.len();
        (is_member && is_variant).then(|| Mention {
            before: text(tokens, start.saturating_sub(CONTEXT_TOKENS), start),
            name,
            after: text(tokens, end, end + CONTEXT_TOKENS),
        })
    })
}

/// The lines with a comparison such as `edition.number() >= 4`. The lexer writes each literal as `""`.
fn compared_numbers(tokens: &[Token]) -> impl Iterator<Item = usize> {
    tokens.iter().enumerate().filter(|(_, token)| token.text == "edition").filter_map(|(index, token)| {
        let after = text(tokens, index + 1, index + 2 * CONTEXT_TOKENS);
        let rest = after.trim_start_matches("()").strip_prefix(".number()")?;
        OPERATORS.iter().any(|operator| rest.starts_with(&format!("{operator}\"\""))).then_some(token.line)
    })
}
