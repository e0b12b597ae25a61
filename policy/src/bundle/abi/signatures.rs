//! ABIs as people write them for ethers and viem: a list of texts such as `function transfer(address to, uint256
//! amount)`.
//!
//! alloy's own parser does not support the names of tuple members, which rules need in order to refer to an argument.

use alloy_dyn_abi::DynSolType;
use alloy_json_abi::{Function, JsonAbi, Param, StateMutability};

/// The maximum nesting depth of tuples in this parser. The limit for rules is lower.
const DEPTH_MAX: usize = 8;

/// The maximum number of characters that an error quotes, which is enough to find the signature.
const QUOTE_MAX_CHARS: usize = 100;

/// Keywords that start declarations which a transaction cannot call by name.
const NON_FUNCTION_KEYWORDS: [&str; 5] = ["constructor", "error", "event", "fallback", "receive"];

/// Solidity keywords that can appear between an argument's type and its name.
const PARAM_MODIFIERS: [&str; 4] = ["calldata", "memory", "payable", "storage"];

const FORM: &str = "a function is written as `function transfer(address to, uint256 amount)`";

/// Whether an ABI is in the human-readable format.
pub(super) fn is_human_readable(text: &str) -> bool {
    text.trim_start().strip_prefix('[').is_some_and(|list| list.trim_start().starts_with('"'))
}

/// The functions that the texts declare.
pub(super) fn read(texts: &[String]) -> Result<JsonAbi, String> {
    let mut abi = JsonAbi::new();
    for text in texts {
        let declared = function(text);
        let excerpt = || text.chars().take(QUOTE_MAX_CHARS).collect::<String>();
        if let Some(function) = declared.map_err(|why| format!("`{}`: {why}", excerpt()))? {
            abi.functions.entry(function.name.clone()).or_default().push(function);
        }
    }
    Ok(abi)
}

/// The function that a text declares; `None` if it declares something else.
fn function(text: &str) -> Result<Option<Function>, &'static str> {
    let text = text.trim();
    if text.split(|c: char| !c.is_ascii_alphabetic()).next().is_some_and(|word| NON_FUNCTION_KEYWORDS.contains(&word)) {
        return Ok(None);
    }
    let (name, rest) = text.strip_prefix("function ").and_then(|rest| rest.split_once('(')).ok_or(FORM)?;
    let name = name.trim();
    let is_identifier = name.starts_with(|c: char| !c.is_ascii_digit())
        && name.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'_' | b'$'));
    let (inputs, after) = split_at_closing_paren(rest).filter(|_| is_identifier).ok_or(FORM)?;
    let mut words = after.split_whitespace().take_while(|word| !word.starts_with("returns"));
    let is_read_only = words.any(|word| matches!(word.trim_end_matches(';'), "constant" | "pure" | "view"));
    Ok(Some(Function {
        name: name.to_owned(),
        inputs: params(inputs, DEPTH_MAX)?,
        outputs: Vec::new(),
        state_mutability: if is_read_only { StateMutability::View } else { StateMutability::NonPayable },
    }))
}

/// Splits the text that follows an opening parenthesis at the matching closing parenthesis.
fn split_at_closing_paren(text: &str) -> Option<(&str, &str)> {
    let mut open = 1_usize;
    let end = text.find(|c: char| {
        match c {
            '(' => open += 1,
            ')' => open = open.saturating_sub(1),
            _ => {}
        }
        open == 0
    })?;
    let (inside, after) = text.split_at_checked(end)?;
    Some((inside, after.strip_prefix(')')?))
}

/// Parses a parameter list, splitting it at commas outside parentheses.
fn params(list: &str, depth: usize) -> Result<Vec<Param>, &'static str> {
    if list.trim().is_empty() {
        return Ok(Vec::new());
    }
    let depth = depth.checked_sub(1).ok_or("tuples are nested too deeply")?;
    let mut open = 0_usize;
    let is_separator = |c: char| {
        match c {
            '(' => open += 1,
            ')' => open = open.saturating_sub(1),
            _ => {}
        }
        c == ',' && open == 0
    };
    list.split(is_separator).map(|one| param(one.trim(), depth)).collect()
}

/// An argument: `uint256 amount`, `address[] calldata to`, `tuple(address token, uint256 amount)[] items`.
fn param(text: &str, depth: usize) -> Result<Param, &'static str> {
    let tuple = text.strip_prefix("tuple").unwrap_or(text).trim_start().strip_prefix('(');
    let (kind, components, names) = match tuple {
        Some(inner) => {
            let (inner, rest) = split_at_closing_paren(inner).ok_or(FORM)?;
            let (sizes, names) = rest.split_once(char::is_whitespace).unwrap_or((rest, ""));
            let components = params(inner, depth)?;
            if components.is_empty() {
                return Err("a tuple must have members: `tuple(address token, uint256 amount) item`");
            }
            (format!("tuple{sizes}"), components, names)
        }
        None => {
            let (kind, names) = text.split_once(char::is_whitespace).unwrap_or((text, ""));
            let kind = canonical_type(kind);
            // Selectors are computed from ABI types, so user-defined types cannot be used.
            DynSolType::parse(&kind).map_err(|_| {
                "an argument has a user-defined type: write a struct as `tuple(...)`, a contract as `address`, \
                     an enum as `uint8`"
            })?;
            (kind, Vec::new(), names)
        }
    };
    let mut names = names.split_whitespace().filter(|word| !PARAM_MODIFIERS.contains(word));
    let name = names.next().unwrap_or_default();
    if names.next().is_some() {
        return Err(FORM);
    }
    Param::new(name, &kind, components, None).map_err(|_| FORM)
}

/// `uint` and `int` are short for `uint256` and `int256`, and selectors are made of the long names.
fn canonical_type(kind: &str) -> String {
    let short = ["uint", "int"].into_iter().find_map(|root| {
        let sizes = kind.strip_prefix(root).filter(|rest| rest.is_empty() || rest.starts_with('['))?;
        Some(format!("{root}256{sizes}"))
    });
    short.unwrap_or_else(|| kind.to_owned())
}
