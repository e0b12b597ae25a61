//! Describes for approvers the calls that a Safe (a multisig wallet contract) makes once enough of its owners have
//! signed.

use super::{Layout, call, details, effects, payee_suffix, sanitize, summary_in};
use crate::bundle::{Bundle, Payer};
use std::fmt::Write as _;
use tally_domain::facts::{Facts, SafeCall, SafeTransaction};

/// Each call of the transaction of the Safe at the address `safe_address`.
pub(super) fn transaction(
    bundle: &Bundle,
    layout: Layout,
    payer: Payer<'_>,
    safe_address: &str,
    safe: &SafeTransaction,
) -> String {
    let mut text = String::new();
    if !safe.multisend_address.is_empty() {
        let count = safe.calls.len();
        let batch_contract = sanitize(&safe.multisend_address);
        // Writing to a string does not fail.
        let _ = write!(text, "; a batch of {count}, by delegatecall to Safe's own MultiSend {batch_contract}");
    }
    safe.calls.iter().for_each(|one| text.push_str(&one_call(bundle, layout, payer, safe_address, one)));
    text
}

fn one_call(bundle: &Bundle, layout: Layout, payer: Payer<'_>, safe_address: &str, call: &SafeCall) -> String {
    let to = format!("{}{}", sanitize(&call.to), payee_suffix(bundle, payer, &call.to));
    let head = match call.is_delegatecall {
        true => format!(
            "; DELEGATECALL: the code of {to} runs as the Safe itself. It may take all that the Safe has, and change \
             its owners"
        ),
        false => format!("; the Safe calls {to}"),
    };
    match &call.effect {
        Facts::Transaction(tx) => format!("{head}: {}{}", sanitize(&tx.method), effects(bundle, payer, tx)),
        Facts::Opaque(opaque) => {
            let why = match bundle.contracts.decode_call(opaque) {
                Some(Ok(decoded)) => return format!("{head}{}", call::nested_call(bundle, layout, &decoded)),
                Some(Err(why)) => why,
                None => opaque.description.clone(),
            };
            let self_call_note = if call.to == safe_address {
                ". It is the Safe itself, whose owners and modules may change"
            } else {
                ""
            };
            let mut parts = vec![head, format!("what this does is not known: {}{self_call_note}", sanitize(&why))];
            if layout == Layout::Complete {
                parts.extend(details::of_inner_call(bundle, opaque));
            }
            parts.join("; ")
        }
        other => format!("{head}: {}", summary_in(bundle, layout, payer, other)),
    }
}
