//! Summaries of the calls that a Safe makes once enough of its owners have signed.

use super::{call, called, effects, plain, summary};
use crate::bundle::Bundle;
use std::fmt::Write as _;
use tally_domain::facts::{Facts, SafeCall, SafeTransaction};

/// Each call of the transaction of the Safe at the address `own`.
pub(super) fn transaction(bundle: &Bundle, own: &str, safe: &SafeTransaction) -> String {
    let mut text = String::new();
    if !safe.batch.is_empty() {
        let (count, by) = (safe.calls.len(), plain(&safe.batch));
        // Writing to a string does not fail.
        let _ = write!(text, "; a batch of {count}, by delegatecall to Safe's own MultiSend {by}");
    }
    safe.calls.iter().for_each(|one| text.push_str(&one_call(bundle, own, one)));
    text
}

fn one_call(bundle: &Bundle, own: &str, call: &SafeCall) -> String {
    let to = format!("{}{}", plain(&call.to), called(bundle, &call.to));
    let head = match call.delegated {
        true => format!(
            "; DELEGATECALL: the code of {to} runs as the Safe itself. It may take all that the Safe has, and change its owners"
        ),
        false => format!("; the Safe calls {to}"),
    };
    match &call.effect {
        Facts::Transaction(tx) => format!("{head}: {}{}", plain(&tx.method), effects(bundle, tx)),
        Facts::Opaque(opaque) => {
            let why = match bundle.contracts.read(opaque) {
                Some(Ok(read)) => return format!("{head}{}", call::within(bundle, &read)),
                Some(Err(why)) => why,
                None => opaque.why.clone(),
            };
            let itself =
                if call.to == own { ". It is the Safe itself, whose owners and modules may change" } else { "" };
            format!("{head}; what this does is not known: {}{itself}", plain(&why))
        }
        other => format!("{head}: {}", summary(bundle, other)),
    }
}
