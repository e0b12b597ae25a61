//! Decides the movements of a transaction. A *movement* is one transfer of one asset to one payee. Each is decided
//! alone, and all must be permitted.

mod class;

use super::exact::ExactFields;
use super::value::Quantity;
use super::{Decision, Denial, Evaluator, asset_decimal, builtin_denial, deny_with_error, pending, text};
use crate::bundle::AssetAmount;
use crate::bundle::rules::{Rule, reads_field};
use crate::context::Term;
use crate::transfers::{Transfer, Transfers, path_text};
use std::collections::BTreeSet;
use tally_domain::facts::{Amount, AssetRef, CLOSE_ACCOUNT, OpaqueFacts, Payee, TransactionFacts};
use tally_domain::{EditionRule, Reason, coded, phrase};

impl Evaluator<'_> {
    pub(super) fn transaction(&self, tx: &TransactionFacts) -> Decision {
        self.calls(std::slice::from_ref(tx), |_, _, decision| decision)
    }

    /// Decides the calls of a batch. A denial names the payment.
    pub(super) fn batch(&self, calls: &[TransactionFacts]) -> Decision {
        self.calls(calls, name_payment)
    }

    fn calls(&self, calls: &[TransactionFacts], explain: fn(usize, &Transfer<'_>, Decision) -> Decision) -> Decision {
        let transfers = Transfers::of_calls(self.bundle, self.key, calls);
        let exact = ExactFields::for_calls(self.bundle, &transfers);
        let movements = self
            .distinct(&transfers)
            .map(|(number, action, one)| explain(number, one, self.movement(action, &transfers, one, &exact)));
        let allowances =
            calls.iter().flat_map(|tx| tx.allowances.iter().map(|one| self.transaction_allowance(tx, one)));
        pending::combine(movements.chain(allowances))
            .unwrap_or_else(|| deny_with_error("the transaction does nothing".into()))
    }

    /// The movements to evaluate, each with its number and action. A movement that no rule can distinguish from an
    /// earlier one would get the same decision, and is left out.
    pub(super) fn distinct<'t>(
        &'t self,
        transfers: &'t Transfers<'t>,
    ) -> impl Iterator<Item = (usize, &'static str, &'t Transfer<'t>)> {
        let evaluator: &'t Evaluator<'t> = self;
        let mut seen = BTreeSet::new();
        let numbered = transfers.decided().zip(1..).map(|((action, one), number)| (number, action, one));
        numbered.filter(move |(_, _, one)| evaluator.class(transfers.chain, one).is_none_or(|class| seen.insert(class)))
    }

    /// Decides one movement of a transaction, whose fee is in the chain's native coin.
    pub(super) fn movement(
        &self,
        action: &str,
        transfers: &Transfers<'_>,
        one: &Transfer<'_>,
        exact: &ExactFields<'_>,
    ) -> Decision {
        let Some(native) = self.native_asset(transfers.chain) else {
            let is_evm = tally_domain::ExactNetwork::of_chain(transfers.chain).is_none();
            let asset = if is_evm { one.asset } else { &AssetRef::Native };
            return self.unknown_asset(transfers.chain, asset, one.to);
        };
        self.movement_with_fee(action, transfers.chain, asset_decimal("fee", &transfers.fee, native), one, exact)
    }

    /// Decides one movement, of a transaction or of typed data.
    pub(super) fn movement_with_fee(
        &self,
        action: &str,
        chain: &str,
        fee: Result<Term, String>,
        one: &Transfer<'_>,
        exact: &ExactFields<'_>,
    ) -> Decision {
        let Some(resolved) = self.bundle.assets.resolve(chain, one.asset, one.amount) else {
            return self.unknown_asset(chain, one.asset, one.to);
        };
        if one.moves_unknown_amount() {
            let why = coded!(
                "denial.closed_account",
                "closing a token account sends all of its SOL to {to}, and the amount is unknown: send it to the \
                 account's owner, or from a deposit path to a treasury path",
                to = one.to
            );
            return self.undecoded(&OpaqueFacts::new(chain, "", why.to_string()), why);
        }
        let (amount, fee) = match (asset_decimal("amount", &resolved.amount, resolved.asset), fee) {
            (Ok(amount), Ok(fee)) => (amount, fee),
            (Err(too_large), _) | (_, Err(too_large)) => return deny_with_error(too_large),
        };
        let mut record = vec![
            ("chain".into(), text(chain)),
            ("method".into(), text(one.method)),
            ("asset".into(), text(&resolved.asset.symbol)),
            ("item".into(), text(&resolved.item)),
            ("amount".into(), amount),
            ("from".into(), self.address(one.from)),
            ("to".into(), self.address(one.to)),
            ("fee".into(), fee),
            ("from_path".into(), text(&one.from_path)),
            ("to_path".into(), text(&path_text(one.to_path))),
            ("to_program".into(), Term::bool(one.payee == Payee::ProgramAddress)),
        ];
        record.extend(exact.fields(one, &resolved.amount));
        let quantity = quantity(one, &resolved);
        match self.is_unlisted_program(one) {
            true => self.evaluate_with(action, record, quantity, |permits| self.choose_program_permit(one.to, permits)),
            false => self.evaluate_valued(action, record, quantity),
        }
    }

    /// Whether the payee has no private key, and `networks.toml` does not vouch for it.
    pub(super) fn is_unlisted_program(&self, one: &Transfer<'_>) -> bool {
        let is_listed = || self.bundle.networks.get(self.key).is_some_and(|key| key.program_owners.contains(one.to));
        one.payee == Payee::ProgramAddress && !is_listed()
    }

    /// Such a payee is often a token account given by mistake, and the funds are then lost. A rule for ordinary
    /// withdrawals must therefore not permit it: the rule has to consider the case itself. Under edition 3 it may ask
    /// approvers instead, although adding that requirement is a restrictive change.
    fn choose_program_permit(&self, to: &str, permits: &[&Rule]) -> Decision {
        let approvals_suffice = self.bundle.edition().lacks(EditionRule::ExplicitSolanaPayees);
        let is_aware = |rule: &&Rule| {
            approvals_suffice && !rule.approvals.is_empty() || reads_field(&rule.ast, "tx", "to_program")
        };
        let aware: Vec<_> = permits.iter().copied().filter(is_aware).collect();
        if !aware.is_empty() {
            return self.choose_permit(&aware);
        }
        let rule = if approvals_suffice {
            phrase!("denial.approves_program", "has @approvals or reads `context.tx.to_program`")
        } else {
            phrase!("denial.reads_program", "reads `context.tx.to_program`")
        };
        let why = coded!(
            "denial.program_payee",
            "the payee {to} has no private key: if it is a token account, the funds would be lost; if it is a \
             program's address, permit the payment with a rule that {rule}, or name the address under \
             `program_owners` in networks.toml"
        );
        Decision::Deny(*builtin_denial(Reason::TxUnsafe, why))
    }
}

/// A closed account may hold any amount of SOL.
fn quantity<'a>(one: &Transfer<'_>, resolved: &AssetAmount<'a>) -> Quantity<'a> {
    Quantity::of_asset(resolved.asset, if one.method == CLOSE_ACCOUNT { Amount::MAX } else { resolved.amount })
}

/// Adds a payment's number and payee to its denial.
pub(super) fn name_payment(number: usize, one: &Transfer<'_>, decision: Decision) -> Decision {
    match decision {
        Decision::Deny(denied) => Decision::Deny(Denial {
            payment: Some(coded!("denial.numbered_payee", "{number}, to {payee}", payee = one.to)),
            ..denied
        }),
        decision => decision,
    }
}
