//! Summaries of Bitcoin and Solana transactions. Totals come first, because the audit log stores only the start of a
//! long summary.
//!
//! Approvers sign this text, so its wording can change only with a new bundle edition. In it, "change" includes any
//! other payment to the key's own addresses.

use super::{amount_text, payee_suffix, sanitize, wording::wording};
use crate::bundle::Bundle;
use tally_domain::facts::{AssetRef, CANCEL_NONCE, Payee, Payout, SpendFacts, SpendTerms, TRANSFER};

/// Lock times below this are block heights, and the rest are Unix times.
const LOCKTIME_THRESHOLD: u32 = 500_000_000;

pub(super) fn spend(bundle: &Bundle, spend: &SpendFacts) -> String {
    let (network, coin, words) = (spend.network, &AssetRef::Native, wording(bundle));
    let amount = |asset: &AssetRef, units: u128| amount_text(bundle, network.chain(), asset, units.into());
    let headline = match (spend.payouts.len(), spend.method_without_payee()) {
        (0, CANCEL_NONCE) => format!("cancels {} its nonce, and pays nobody", words.other_transaction),
        (0, _) => "pays nobody".into(),
        (1, _) => "1 payment".into(),
        (count, _) => format!("{count} payments"),
    };
    let (fee, total_out) =
        (amount(coin, spend.fee.into()), amount(coin, spend.total_paid(coin) + u128::from(spend.fee)));
    let mut parts = vec![format!("{headline} on {network}")];
    match &spend.terms {
        SpendTerms::Bitcoin { inputs, lock_time, .. } => {
            parts.push(format!(
                "{total_out} {}, from {inputs} {}{}",
                words.total_spent,
                words.input,
                if *inputs == 1 { "" } else { "s" }
            ));
            parts.push(format!("fee {fee}, {} sat/vB", spend.fee_rate));
            parts.extend(match *lock_time {
                0 => None,
                height @ ..LOCKTIME_THRESHOLD => Some(format!("valid after block {height}")),
                seconds => Some(format!("valid after Unix time {seconds}")),
            });
        }
        SpendTerms::Solana { fee_payer, rent, nonce } => {
            let with_rent =
                (*rent > 0).then(|| format!(", with {} of rent for token accounts", amount(coin, (*rent).into())));
            parts.push(format!("fee at most {fee}{}", with_rent.unwrap_or_default()));
            parts.extend(fee_payer.iter().map(|payer| format!("the network's fee is paid by {payer}")));
            parts.extend(nonce.iter().map(|nonce| {
                let authority = nonce.authority.as_deref().unwrap_or("this key");
                format!("DOES NOT EXPIRE once signed, until {authority} advances the nonce account {}", nonce.account)
            }));
        }
    }
    parts.extend(spend.payouts.iter().map(|one| payout(bundle, one, &amount(&one.asset, one.amount.into()))));
    let change = spend.retained.iter().map(|change| (amount(&change.asset, change.amount.into()), &change.path));
    parts.extend(change.map(|(amount, path)| format!("{amount} {}, at {path}", words.change)));
    parts.extend(spend.memos.iter().map(|memo| format!("memo: {}", sanitize(memo))));
    parts.join("; ")
}

fn payout(bundle: &Bundle, payout: &Payout, amount: &str) -> String {
    let Payout { method, to, payee, .. } = payout;
    let payee_kind = match payee {
        Payee::Wallet => "",
        Payee::ProgramAddress => "the program's address ",
        Payee::TokenAccount => "the token account ",
    };
    let method_note = if *method == TRANSFER { String::new() } else { format!(" ({method})") };
    format!("{amount} to {payee_kind}{to}{}{method_note}", payee_suffix(bundle, to))
}
