//! Builds the Cedar record `context.payment` for one bank transfer, and groups transfers into equivalence classes that
//! no rule can distinguish.
//!
//! A payroll file has thousands of transfers that differ in payee and amount. Cedar is evaluated only once for each
//! [`EquivalenceClass`] of them. The results equal those of evaluating every transfer, because rules can do little with
//! these two fields:
//!
//! - An `Account` has no attributes. A rule can test its list membership, and compare it with a literal or the debtor.
//! - A `decimal` has no arithmetic, and strict validation lets a rule make one only from a literal. A rule can compare
//!   the amount with such literals, with the total and with its value.

use crate::amount::ten_thousandths;
use crate::bundle::Bundle;
use crate::bundle::rules::Band;
use crate::context::Term;
use crate::decide::value::{Quantity, ValueClass};
use crate::decide::{Fields, decimal, text};
use cedar_policy::EntityUid;
use std::cmp::Ordering;
use std::collections::BTreeSet;
use tally_domain::facts::{Amount, PaymentFacts};
use tally_domain::{Account, Agent};

/// A transfer, with one identifier chosen for each account and one service level.
pub(super) struct TransferRecord<'a> {
    pub(super) terms: Terms<'a>,
    pub(super) creditor: &'a Account,
    /// The creditor as written in the file, from which its bank is derived.
    pub(super) creditor_in_file: &'a Account,
    pub(super) bank: Option<&'a Agent>,
    pub(super) amount: &'a Amount,
}

/// The fields of a record that go into its class unchanged.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Terms<'a> {
    pub(super) debtor: &'a Account,
    pub(super) debtor_currency: &'a str,
    pub(super) service: &'a str,
    pub(super) instrument: &'a str,
    pub(super) charges: &'a str,
    pub(super) urgent: bool,
}

/// Everything that a bundle's rules can observe about a record, apart from the fields common to the whole file.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct EquivalenceClass<'a> {
    terms: Terms<'a>,
    /// The creditor, if a rule names it or it is the debtor.
    creditor: Option<&'a Account>,
    lists: BTreeSet<&'a EntityUid>,
    /// The bank and its names, if a rule reads them.
    bank: Option<(&'a str, BTreeSet<String>)>,
    /// The amount's position among the rules' literals, and its comparison with the total. `None` if either overflows a
    /// `decimal`.
    amount: Option<(Band, Ordering)>,
    value: ValueClass,
}

impl<'a> TransferRecord<'a> {
    pub(super) fn class(&self, bundle: &'a Bundle, payment: &PaymentFacts) -> EquivalenceClass<'a> {
        let Self { terms, creditor, creditor_in_file, bank, amount } = *self;
        let literals = &bundle.rules.literals;
        let reads_bank = literals.has_field("bank") || literals.has_field("banks");
        let scaled = |amount| ten_thousandths(amount, payment.currency.decimals());
        let entity = bundle.vocabulary.account(creditor.as_str());
        EquivalenceClass {
            terms,
            creditor: (literals.has(creditor.as_str()) || creditor == terms.debtor).then_some(creditor),
            lists: bundle.entities.ancestors(&entity).into_iter().flatten().collect(),
            bank: reads_bank.then(|| {
                (bank.map_or("", Agent::as_str), bundle.accounts.banks(bundle.edition(), creditor_in_file, bank))
            }),
            amount: scaled(amount)
                .zip(scaled(&payment.total))
                .map(|(scaled_amount, total)| (literals.band(scaled_amount), scaled_amount.cmp(&total))),
            value: Quantity::of_currency(payment.currency, *amount).class(bundle),
        }
    }

    /// The record for Cedar, or why it cannot be expressed. `count` is the number of transfers in the file.
    pub(super) fn fields(&self, bundle: &Bundle, payment: &PaymentFacts, count: usize) -> Result<Fields, String> {
        let Terms { debtor, debtor_currency, service, instrument, charges, urgent } = self.terms;
        let code = payment.currency.code();
        let decimals = payment.currency.decimals();
        let account = |a: &Account| Term::entity(bundle.vocabulary.account(a.as_str()));
        let banks = bundle.accounts.banks(bundle.edition(), self.creditor_in_file, self.bank);
        Ok(vec![
            ("debtor".into(), account(debtor)),
            ("debtor_currency".into(), text(debtor_currency)),
            ("creditor".into(), account(self.creditor)),
            ("bank".into(), text(self.bank.map_or("", Agent::as_str))),
            ("banks".into(), Term::set(banks.iter().map(|name| text(name)))),
            ("currency".into(), text(code)),
            ("amount".into(), decimal("amount", self.amount, code, decimals)?),
            ("total".into(), decimal("total", &payment.total, code, decimals)?),
            ("count".into(), Term::long(i64::try_from(count).unwrap_or(i64::MAX))),
            ("service".into(), text(service)),
            ("instrument".into(), text(instrument)),
            ("charges".into(), text(charges)),
            ("urgent".into(), Term::bool(urgent)),
        ])
    }
}
