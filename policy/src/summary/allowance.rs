//! Describes allowances and EIP-712 typed data for approvers. They sign this text, so its wording can change only with
//! a new bundle edition.

use super::wording::{Wording, wording};
use super::{Layout, amount_text, contract, gas, movement_text, on_behalf, payee_suffix, safe, sanitize};
use crate::bundle::{Bundle, Payer};
use crate::transfers::Transfers;
use std::fmt::Write as _;
use tally_domain::facts::{Allowance, AllowanceCap, AssetRef, Authorization, TypedDataFacts};
use tally_domain::{EditionRule, UnixMillis};

pub(super) fn typed_data(bundle: &Bundle, layout: Layout, payer: Payer<'_>, typed: &TypedDataFacts) -> String {
    let mut text = heading(layout, typed);
    for allowance in &typed.allowances {
        // Writing to a string does not fail.
        let _ = write!(text, "; {}", self::allowance(bundle, payer, &typed.chain, allowance));
    }
    if let Some(transaction) = typed.safe.as_deref() {
        text.push_str(&safe::transaction(bundle, layout, payer, &typed.contract, transaction));
    }
    match typed.authorization.as_deref() {
        Some(Authorization::Transfer { movement, after, before, .. }) => {
            for movement in &Transfers::of_authorization(bundle, payer.key.as_str(), &typed.chain, movement).list {
                let _ = write!(text, "; {}", movement_text(bundle, payer, &typed.chain, movement));
            }
            text.push_str(&submission_window(wording(bundle), *after, *before));
        }
        Some(Authorization::Cancelled) => {
            text.extend(["; ", wording(bundle).cancels_authorization, ", and moves nothing"])
        }
        None if typed.allowances.is_empty() && typed.safe.is_none() => text.push_str("; what it moves is not known"),
        None => {}
    }
    if bundle.edition().has(EditionRule::GasPaymentsInText) {
        gas::refund(bundle, payer, typed).iter().for_each(|line| text.extend(["; ", line]));
    }
    text.push_str(&on_behalf(typed.on_behalf.as_deref()));
    for (path, value) in &typed.fields {
        let _ = write!(text, "; {} = {}", sanitize(path), layout.client_words(value));
    }
    text
}

/// Describes the type and the domain.
fn heading(layout: Layout, typed: &TypedDataFacts) -> String {
    let text_or = |text: &str, fallback: &str| if text.is_empty() { fallback.to_owned() } else { sanitize(text) };
    let contract = text_or(&typed.contract, "of any address");
    let salt = if typed.salt.is_empty() { String::new() } else { format!(" with salt {}", sanitize(&typed.salt)) };
    let verifier = format!("for contract {contract} on {}{salt}", text_or(&typed.chain, "any chain"));
    match layout {
        Layout::BeforeEditionFour => {
            let domain = text_or(&typed.name, "a domain without a name");
            format!("typed data {} of {domain} {verifier}", sanitize(&typed.primary_type))
        }
        Layout::Complete => {
            let names =
                [("type name", &typed.primary_type), ("domain name", &typed.name), ("domain version", &typed.version)];
            let given = names.into_iter().filter(|(_, name)| !name.is_empty());
            let lines: String =
                given.map(|(label, name)| format!("; {label}: {}", layout.client_words(name))).collect();
            format!("typed data {verifier}{lines}")
        }
    }
}

/// Describes the period in which a payment can be submitted. Both bounds are exclusive.
fn submission_window(words: &Wording, after: Option<u64>, before: Option<u64>) -> String {
    let after = after.map(|timestamp| format!(" after {}", format_timestamp(words, timestamp))).unwrap_or_default();
    let before = before.map_or_else(
        || " at any time".to_owned(),
        |timestamp| format!(" before {}", format_timestamp(words, timestamp)),
    );
    format!(", if {}{after}{before}", words.submitted)
}

pub(super) fn allowance(bundle: &Bundle, payer: Payer<'_>, chain: &str, allowance: &Allowance) -> String {
    let words = wording(bundle);
    let revoked = bundle.revokes_nft_allowance(chain, allowance);
    let what = match (allowance.cap, &allowance.asset) {
        (AllowanceCap::Unlimited, AssetRef::Collection(_)) => {
            format!("all {}s of {}", words.nft, asset_name(bundle, chain, &allowance.asset))
        }
        (AllowanceCap::Unlimited, asset) => format!("any amount of {}", asset_name(bundle, chain, asset)),
        (AllowanceCap::UpTo(_), AssetRef::Collection(_)) => {
            format!("no more {}s of {}", words.nft, asset_name(bundle, chain, &allowance.asset))
        }
        (AllowanceCap::UpTo(amount), asset) if revoked => amount_text(bundle, chain, asset, amount),
        (AllowanceCap::UpTo(amount), asset) => format!("up to {}", amount_text(bundle, chain, asset, amount)),
    };
    if revoked {
        return format!("nobody may move {what} any more");
    }
    let spender = format!("{}{}", sanitize(&allowance.spender), payee_suffix(bundle, payer, &allowance.spender));
    let mut text = format!("{spender} may move {what}");
    // Writing to a string does not fail.
    if !allowance.owner.is_empty() {
        let _ = write!(text, " of {}", sanitize(&allowance.owner));
    }
    match allowance.expires_at {
        // Permit2's `approve` without an expiration.
        Some(0) if allowance.submit_by.is_none() => text.extend([" ", words.same_block]),
        Some(timestamp) => {
            let _ = write!(text, " until {}", format_timestamp(words, timestamp));
        }
        None => text.extend([" ", words.no_expiry]),
    }
    if let Some(timestamp) = allowance.submit_by {
        let _ = write!(text, ", if {} by {}", words.submitted, format_timestamp(words, timestamp));
    }
    text
}

/// The last second of the year 9999.
const MAX_TIMESTAMP_S: u64 = 253_402_300_799;

/// Formats a contract's timestamp in seconds. Contracts accept any number, including those beyond the calendar's range.
fn format_timestamp(words: &Wording, seconds: u64) -> String {
    match seconds {
        ..=MAX_TIMESTAMP_S => UnixMillis(seconds.saturating_mul(1_000)).to_string(),
        _ => format!("the second {seconds} since 1970, {}", words.beyond_calendar),
    }
}

fn asset_name(bundle: &Bundle, chain: &str, asset: &AssetRef) -> String {
    let contract = contract(asset);
    let resolved = bundle.assets.resolve(chain, asset, tally_domain::facts::Amount::from(0));
    resolved.map_or(contract.clone(), |c| format!("{} ({contract})", c.asset.symbol))
}
