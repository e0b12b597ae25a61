//! Says what the wallet or the bundle may lack, for a request that was denied.

use super::Denial;
use crate::bundle::{BatchReading, Bundle, KeyPaths, PathRole};
use crate::transfers::{Flow, Transfer, Transfers};
use tally_domain::facts::{CANCEL_NONCE, CLOSE_ACCOUNT, Facts, Payee, SpendFacts, SpendTerms};
use tally_domain::{DerivationPath, Phrase, Text, coded, phrase};

/// The maximum number of hints in a denial. They go into the error's metadata, which gRPC limits to 8 KiB.
const HINTS_MAX: usize = 3;

const CLOSED_ACCOUNT: Phrase = phrase!(
    "hint.closed_account",
    "a closed token account may hold any amount of SOL, so it exceeds every limit on consolidations of SOL: send its \
     SOL to the account's owner instead"
);

pub(super) fn hints(bundle: &Bundle, key: &str, facts: &Facts, denial: &Denial) -> Vec<Text> {
    let batches = &bundle.contracts.batches;
    let (transfers, from_decoder) = match (facts, batches.read(facts)) {
        (_, Some(BatchReading::Decoded { calls, .. })) => (Transfers::of_calls(bundle, key, calls), &[][..]),
        // A denial by a limit does not say why the amount is unknown.
        (_, Some(BatchReading::Opaque(opaque))) => {
            return denial.why_opaque.is_none().then_some(opaque.description).into_iter().map(Text::from).collect();
        }
        (Facts::Transaction(tx), None) => (Transfers::of_calls(bundle, key, std::slice::from_ref(tx)), &[][..]),
        (Facts::Spend(spend), None) => (Transfers::of_spend(bundle, key, spend), spend.hints.as_slice()),
        (_, None) => return batches.unlisted(facts).into_iter().map(Text::from).collect(),
    };
    let paths = bundle.wallets.get(key);
    // The built-in check of an unscanned address gives the same explanation itself.
    let own_payouts = transfers.list.iter().filter(|one| one.flow == Flow::Payout && one.payee != Payee::Unscanned);
    let about_paths = own_payouts.filter(|one| one.method != CANCEL_NONCE).filter_map(|one| explain(paths, one));
    // A Bitcoin wallet pays from deposits all the time, and its decoder finds unmarked outputs by itself.
    let is_bitcoin = matches!(facts, Facts::Spend(SpendFacts { terms: SpendTerms::Bitcoin { .. }, .. }));
    let about_sweep = transfers.list.iter().filter(|_| !is_bitcoin).find_map(|one| unnamed_treasury(paths, one));
    let closes = || transfers.list.iter().any(|one| one.flow == Flow::Consolidation && one.method == CLOSE_ACCOUNT);
    let about_closing = (denial.limit.is_some() && closes()).then(|| CLOSED_ACCOUNT.clone());
    let from_decoder = from_decoder.iter().cloned().map(Text::from);
    from_decoder.chain(about_closing).chain(about_paths).chain(about_sweep).take(HINTS_MAX).collect()
}

/// Says why a payment to one of the key's own addresses is an ordinary payment.
fn explain(paths: &KeyPaths, one: &Transfer<'_>) -> Option<Text> {
    let to = one.to_path?;
    match (paths.role(to), DerivationPath::parse(&one.from_path)) {
        (PathRole::Treasury, Ok(from)) if paths.is_beyond_deposits(&from) => Some(paths.why_undeclared(&from)),
        (PathRole::Treasury, _) => Some(coded!(
            "hint.not_a_sweep",
            "the payment to this key's treasury address {to} is an ordinary payment, because it does not come from a \
             deposit path in wallets.toml"
        )),
        (PathRole::Undeclared, _) => Some(paths.why_undeclared(to)),
        (PathRole::Deposit, _) => None,
    }
}

/// A payment from a deposit address to an unknown one is usually a sweep whose request lacks the receiving path.
fn unnamed_treasury(paths: &KeyPaths, one: &Transfer<'_>) -> Option<Text> {
    let from = DerivationPath::parse(&one.from_path).ok().filter(|from| paths.role(from) == PathRole::Deposit)?;
    (one.to_path.is_none() && paths.has_treasury()).then(|| {
        coded!(
            "hint.unnamed_treasury",
            "if this is a sweep of the deposit address {from}, name the treasury's path as a receiving path (--to-path)"
        )
    })
}

/// Prefixes the cause of an opaque transaction with the names of its instructions, which a rule for it would list.
pub(super) fn with_names(why: Text, instructions: &[String]) -> Text {
    /// The text goes into the error's metadata, which gRPC limits to 8 KiB.
    const NAMES_MAX: usize = 12;
    if instructions.iter().all(|name| why.contains(name)) {
        return why;
    }
    let names = Text::list(instructions.iter().take(NAMES_MAX).map(String::as_str));
    let more = if instructions.len() > NAMES_MAX { coded!("denial.more", ", and more") } else { Text::default() };
    coded!("denial.instructions", "the transaction has {names}{more}: {why}")
}
