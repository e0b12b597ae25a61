//! Builds the Cedar requests for token domains.

use super::value::Quantity;
use super::{Decision, Evaluator, Fields, decimal, deny_with_error, text};
use crate::bundle::actions::{EXPORT, FORWARD, LIST_TOKENS, UPDATE_CARD};
use crate::context::Term;
use tally_domain::token::{DomainFacts, ExportFacts, ForwardFacts, TokenFacts};

impl Evaluator<'_> {
    pub(super) fn token(&self, facts: &TokenFacts<'_>) -> Decision {
        self.evaluate(facts.rule_action(), token_record(facts.purpose, facts.form, facts.rows))
    }

    pub(super) fn update_card(&self) -> Decision {
        self.evaluate(UPDATE_CARD, token_record("", "", 1))
    }

    pub(super) fn list_tokens(&self) -> Decision {
        self.evaluate(LIST_TOKENS, token_record("", "", 1))
    }

    pub(super) fn forward(&self, facts: &ForwardFacts<'_>) -> Decision {
        let Some(route) = self.bundle.route(facts.route).filter(|route| route.domain() == self.key) else {
            return deny_with_error(format!("token domain {} has no route `{}`", self.key, facts.route));
        };
        if let Err(bad) = route.check_amount(facts.amount) {
            return deny_with_error(bad.to_string());
        }
        let (units, code, decimals) = facts
            .amount
            .map_or((0, "", 0), |amount| (amount.minor_units, amount.currency.code(), amount.currency.decimals()));
        let amount = match decimal("amount", &u128::from(units).into(), code, decimals) {
            Ok(amount) => amount,
            Err(too_large) => return deny_with_error(too_large),
        };
        let record = vec![
            ("route".into(), text(facts.route.as_str())),
            ("amount".into(), amount),
            ("currency".into(), text(code)),
        ];
        let quantity = facts.amount.map(|amount| Quantity::of_currency(amount.currency, u128::from(units).into()));
        self.evaluate_valued(FORWARD, record, quantity.unwrap_or(Quantity::Unknown))
    }

    pub(super) fn export(&self, facts: &ExportFacts<'_>) -> Decision {
        let name = facts.recipient;
        let Some(recipient) = self.bundle.recipient(name).filter(|recipient| recipient.domain == self.key) else {
            return deny_with_error(format!("token domain {} has no recipient `{name}`", self.key));
        };
        if recipient.expires.is_some_and(|expires| expires <= self.now) {
            return deny_with_error(format!("the key of recipient `{name}` has expired"));
        }
        let rows = Term::long(facts.rows.into());
        let has_approvals = |id: &str| self.bundle.full_rules().iter().any(|r| r.id == id && !r.approvals.is_empty());
        match self.evaluate(EXPORT, vec![("recipient".into(), text(name.as_str())), ("rows".into(), rows)]) {
            // Loading refuses such a permit. An export discloses every card, so it does not rely on that check alone.
            Decision::Permit { rule } if !has_approvals(&rule) => deny_with_error("an export needs approvals".into()),
            decision => decision,
        }
    }

    pub(super) fn manage_domain(&self, facts: &DomainFacts<'_>) -> Decision {
        let record = vec![
            ("change".into(), text(facts.change)),
            ("key".into(), text(facts.key)),
            ("mode".into(), text(facts.mode)),
            ("format".into(), text(facts.format)),
        ];
        self.evaluate("manage_domain", record)
    }
}

fn token_record(purpose: &str, form: &str, rows: u32) -> Fields {
    let rows = Term::long(rows.into());
    vec![("purpose".into(), text(purpose)), ("form".into(), text(form)), ("rows".into(), rows)]
}
