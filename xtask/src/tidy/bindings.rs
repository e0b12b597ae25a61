//! Checks that no statement packs values into a tuple only to bind them, as in `let (a, b) = (x, y);`.

use super::Finding;
use super::lexer::Token;
use super::purity::group_len;
use super::tree::SourceFile;

/// Checks one file. A pattern that can fail, as in `let … else`, tests its values together and is allowed.
pub fn check(file: &SourceFile) -> Vec<Finding> {
    let tokens = &file.lexed.tokens;
    let finding = |line| Finding {
        path: file.path.clone(),
        line,
        rule: "bindings",
        advice: "give each binding its own `let`".to_owned(),
    };
    (0..tokens.len()).filter_map(|start| packed_binding(tokens.get(start..)?)).map(finding).collect()
}

/// The line of the packed binding with which `tokens` begins.
fn packed_binding(tokens: &[Token]) -> Option<usize> {
    let pattern = after("let", tokens)?;
    let value = after("=", after_parentheses(pattern)?)?;
    after(";", after_parentheses(value)?)?;
    Some(tokens.first()?.line)
}

fn after<'a>(text: &str, tokens: &'a [Token]) -> Option<&'a [Token]> {
    let (first, rest) = tokens.split_first()?;
    (first.text == text).then_some(rest)
}

fn after_parentheses(tokens: &[Token]) -> Option<&[Token]> {
    after("(", tokens)?;
    tokens.get(group_len(tokens)..)
}
