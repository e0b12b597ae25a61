//! Decides bank payment files.
//!
//! An *alias* is another identifier in the bundle that may denote the same bank account, such as the same account
//! number with a BIC instead of a clearing number.

mod record;

use super::value::Quantity;
use super::{Decision, Evaluator, deny_with_error, pending};
use crate::bundle::{GroupBy, Limit};
use crate::charges::scope_covers_payee;
use record::{Terms, TransferRecord};
use std::collections::BTreeMap;
use std::iter::once;
use tally_domain::facts::{CreditTransfer, PaymentBlock, PaymentFacts};
use tally_domain::{Account, Currency, EditionRule, Text};

/// The maximum number of combinations of account aliases and service levels that are evaluated for one transfer. A
/// bundle with more aliases for an account must be fixed first.
const COMBINATIONS_MAX: usize = 16;

impl Evaluator<'_> {
    /// Each transfer is decided alone, and all must be permitted.
    pub(super) fn payment(&self, payment: &PaymentFacts) -> Decision {
        let count = payment.count();
        let mut cache = BTreeMap::new();
        let mut decide = |record| {
            let class = TransferRecord::class(&record, self.bundle, payment);
            let quantity = Quantity::of_currency(payment.currency, *record.amount);
            let evaluate = || match record.fields(self.bundle, payment, count) {
                Ok(fields) => self.evaluate_valued("sign_payment", fields, quantity),
                Err(too_large) => deny_with_error(too_large),
            };
            cache.entry(class).or_insert_with(evaluate).clone()
        };
        let transfers = payment.blocks.iter().flat_map(|block| block.transfers.iter().map(move |t| (block, t)));
        let decisions = transfers.map(|(block, transfer)| self.transfer(payment, block, transfer, &mut decide));
        pending::combine(decisions).unwrap_or_else(|| deny_with_error("the file has no transfers".into()))
    }

    /// Decides one transfer. The rules are evaluated for every possible alias of its accounts in the bundle, and for
    /// every service level. Otherwise a forbid could miss its target.
    fn transfer<'a>(
        &'a self,
        payment: &PaymentFacts,
        block: &'a PaymentBlock,
        transfer: &'a CreditTransfer,
        decide: impl FnMut(TransferRecord<'a>) -> Decision,
    ) -> Decision {
        let names = |account| once(account).chain(self.bundle.accounts.aliases(account)).collect::<Vec<_>>();
        let creditors = names(&transfer.creditor);
        let services = once(&transfer.terms.service).chain(&transfer.terms.other_services);
        if let Some(limit) = self.bundle.limits.iter().find(|limit| self.is_ambiguous(limit, payment, &creditors)) {
            let advice = transfer.creditor.naming_hint().unwrap_or("use the same identifier as the policy");
            let id = &limit.id;
            let account = &transfer.creditor;
            return deny_with_error(format!(
                "limit `{id}` depends on the account, and `{account}` may have another identifier: {advice}"
            ));
        }
        let accounts = &self.bundle.accounts;
        let debtors = accounts.identifiers(&block.debtor);
        let creditors = accounts.identifiers(&transfer.creditor);
        let records = services.flat_map(|service| {
            let pairs = debtors.iter().flat_map(|debtor| creditors.iter().map(move |creditor| (*debtor, *creditor)));
            pairs.map(move |(debtor, creditor)| TransferRecord {
                terms: Terms {
                    debtor,
                    debtor_currency: block.debtor_currency.map_or("", Currency::code),
                    service,
                    instrument: &transfer.terms.instrument,
                    charges: &transfer.terms.charge_bearer,
                    urgent: transfer.terms.urgent,
                },
                creditor,
                creditor_in_file: &transfer.creditor,
                bank: transfer.bank.as_ref(),
                amount: &transfer.amount,
            })
        });
        let records: Vec<_> = records.take(COMBINATIONS_MAX + 1).collect();
        if records.len() > COMBINATIONS_MAX {
            return deny_with_error(format!("the policy has too many names for the account `{}`", transfer.creditor));
        }
        let decision = pending::combine(records.into_iter().map(decide));
        match decision.unwrap_or_else(|| deny_with_error("the transfer has no accounts".into())) {
            Decision::Deny(mut denied) => {
                denied
                    .errors
                    .extend([&debtors, &creditors].into_iter().filter_map(|names| alias_advice(names).map(Text::from)));
                Decision::Deny(denied)
            }
            decision => decision,
        }
    }

    /// Whether a limit would count one account separately under two aliases, or miss one of the aliases.
    fn is_ambiguous(&self, limit: &Limit, payment: &PaymentFacts, creditors: &[&Account]) -> bool {
        let scope = &limit.scope;
        let field_matches = |named: &Option<String>, value: &str| named.as_ref().is_none_or(|name| name == value);
        let in_scope = scope.domain.is_none()
            && scope.route.is_none()
            && field_matches(&scope.key, self.key)
            && field_matches(&scope.client, self.client.as_str())
            && field_matches(&scope.action, "sign_payment")
            && field_matches(&scope.asset, payment.currency.code());
        let matching_aliases =
            || creditors.iter().filter(|account| scope_covers_payee(self.bundle, scope, account.as_str())).count();
        // Refusing the uncertain identifier itself is enough. If its aliases were refused too, removing it from a list
        // would permit them.
        let checked = creditors.iter().take(if self.bundle.edition().lacks(EditionRule::RestrictionsLiftNoDenial) {
            usize::MAX
        } else {
            1
        });
        let may_split_bucket =
            || limit.by.contains(&GroupBy::To) && checked.clone().any(|account| account.naming_hint().is_some());
        in_scope
            && matches!(matching_aliases(), matching_aliases if matching_aliases > 0 && (matching_aliases < creditors.len() || may_split_bucket()))
    }
}

/// Returns advice for when the file and the policy may identify the same account differently.
fn alias_advice(names: &[&Account]) -> Option<String> {
    let [given, known, ..] = names else { return None };
    let advice = match (given.naming_hint(), known.naming_hint()) {
        (Some(advice), _) => advice.to_owned(),
        (None, Some(advice)) => format!("in the policy, {advice}"),
        (None, None) => "use the same identifier in the file and in the policy".to_owned(),
    };
    Some(format!("`{given}` may be the account `{known}` that the policy names: {advice}"))
}
