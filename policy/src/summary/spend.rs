//! Summaries of Bitcoin, Solana and Tron transactions. Totals come first, because the audit log stores only the start
//! of a long summary.
//!
//! Approvers sign this text, so its wording can change only with a new bundle edition.

use super::{Layout, amount_text, own_address_suffix, payee_suffix, sanitize, wording::wording};
use crate::bundle::{Bundle, Payer};
use crate::transfers::{Flow, Transfer, Transfers, path_text};
use tally_domain::EditionRule;
use tally_domain::facts::{
    Amount, AssetRef, CANCEL_NONCE, CLOSE_ACCOUNT, Delegation, Payee, SpendFacts, SpendTerms, TRANSFER,
};

/// Lock times below this are block heights, and the rest are Unix times.
const LOCKTIME_THRESHOLD: u32 = 500_000_000;

pub(super) fn spend(bundle: &Bundle, layout: Layout, payer: Payer<'_>, spend: &SpendFacts) -> String {
    let transfers = Transfers::of_spend(bundle, payer.key.as_str(), spend);
    let words = wording(bundle);
    let headline = match (transfers.decided().count(), spend.method_without_payee()) {
        (0, CANCEL_NONCE) => format!("cancels {} its nonce, and pays nobody", words.other_transaction),
        (0, _) => "pays nobody".into(),
        _ if !transfers.has(Flow::Payout) && !transfers.has(Flow::Funding) => "consolidation".into(),
        (1, _) => "1 payment".into(),
        (count, _) => format!("{count} payments"),
    };
    let mut parts = vec![format!("{headline} on {}", spend.network)];
    parts.extend(terms(bundle, spend, &transfers));
    parts.extend(transfers.decided().map(|(_, one)| payment(bundle, payer, transfers.chain, one)));
    let change = transfers.list.iter().filter(|one| one.flow == Flow::Change);
    parts.extend(
        change.map(|one| {
            format!("{} {}, at {}", moved(bundle, transfers.chain, one), words.change, path_text(one.to_path))
        }),
    );
    parts.extend(spend.memos.iter().map(|memo| format!("memo: {}", layout.client_words(memo))));
    if bundle.edition().has(EditionRule::PlainApprovalText) {
        parts.extend(spend.hints.iter().map(|hint| format!("hint: {}", sanitize(hint))));
    }
    parts.join("; ")
}

/// The fee, and what else is specific to the chain.
fn terms(bundle: &Bundle, spend: &SpendFacts, transfers: &Transfers<'_>) -> Vec<String> {
    let coins = |amount: Amount| amount_text(bundle, transfers.chain, &AssetRef::Native, amount);
    let fee = coins(transfers.fee);
    let words = wording(bundle);
    let mut parts = Vec::new();
    match &spend.terms {
        SpendTerms::Bitcoin { inputs, lock_time, .. } => {
            let paid = transfers.coins(|flow| matches!(flow, Flow::Payout | Flow::Funding));
            let total = coins(paid.saturating_add(transfers.fee));
            let count = inputs.len();
            let plural = if count == 1 { "" } else { "s" };
            parts.push(format!("{total} {}, from {count} {}{plural}", words.total_spent, words.input));
            parts.push(format!("fee {fee}, {} sat/vB", spend.fee_rate));
            parts.extend(match *lock_time {
                0 => None,
                height @ ..LOCKTIME_THRESHOLD => Some(format!("valid after block {height}")),
                seconds => Some(format!("valid after Unix time {seconds}")),
            });
        }
        SpendTerms::Solana { fee_payer, sponsored, nonce, .. } => {
            let rent = transfers.rent;
            let with_rent = (rent > 0).then(|| format!(", with {} of rent for token accounts", coins(rent.into())));
            parts.push(format!("fee at most {fee}{}", with_rent.unwrap_or_default()));
            parts.extend(fee_payer.iter().map(|payer| format!("the network's fee is paid by {payer}")));
            parts.extend(sponsored.iter().map(|party| format!("this key pays the fee for instructions of {party}")));
            parts.extend(nonce.iter().map(|nonce| {
                let authority = nonce.authority.as_deref().unwrap_or("this key");
                format!("DOES NOT EXPIRE once signed, until {authority} advances the nonce account {}", nonce.account)
            }));
        }
        SpendTerms::Tron { expires_at, fee_limit, delegation } => {
            let staked = |one: &Delegation| coins(u128::from(one.amount).into());
            parts.extend(delegation.iter().map(|one| delegated(one, &staked(one))));
            let limit =
                (*fee_limit > 0).then(|| format!(", with a fee limit of {}", coins(u128::from(*fee_limit).into())));
            parts.push(format!("fee at most {fee}{}", limit.unwrap_or_default()));
            parts.push(format!("expires at {expires_at}"));
        }
    }
    parts
}

fn delegated(delegation: &Delegation, staked: &str) -> String {
    let Delegation { method, resource, to, paths, lock_blocks, .. } = delegation;
    let lock = if *lock_blocks == 0 { String::new() } else { format!(", locked for {lock_blocks} blocks") };
    let path = path_text(paths.to.as_ref());
    format!("{method} the {resource} of {staked} staked, for {to}, this key's own address {path}{lock}")
}

fn moved(bundle: &Bundle, chain: &str, one: &Transfer<'_>) -> String {
    match one.method {
        CLOSE_ACCOUNT => "all SOL of a closed token account".into(),
        _ => amount_text(bundle, chain, one.asset, one.amount),
    }
}

fn payment(bundle: &Bundle, payer: Payer<'_>, chain: &str, one: &Transfer<'_>) -> String {
    let Transfer { method, to, payee, .. } = one;
    let payee_kind = match payee {
        Payee::Wallet | Payee::Unscanned => "",
        Payee::ProgramAddress => "the program's address ",
        Payee::TokenAccount => "the token account ",
    };
    let method_note = if *method == TRANSFER { String::new() } else { format!(" ({method})") };
    let amount = moved(bundle, chain, one);
    let name = payee_suffix(bundle, payer, to);
    let own = own_address_suffix(one);
    format!("{amount} to {payee_kind}{to}{name}{own}{method_note}")
}
