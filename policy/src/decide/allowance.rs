//! Evaluates the policy for allowances, which let others move value, and for EIP-712 typed data.

use super::exact::ExactFields;
use super::value::Quantity;
use super::{Decision, Denial, Evaluator, Fields, asset_decimal, deny_with_error, pending, text};
use crate::amount::DECIMAL_MAX;
use crate::context::Term;
use crate::transfers::Transfers;
use tally_domain::facts::{Allowance, AllowanceCap, Amount, AssetRef, Authorization, TransactionFacts, TypedDataFacts};
use tally_domain::{EditionRule, UnixMillis};

/// The transaction or typed data that grants an allowance.
struct Grant<'a> {
    chain: &'a str,
    method: &'a str,
    contract: &'a str,
    domain: &'a str,
    fee: Term,
}

impl Evaluator<'_> {
    pub(super) fn transaction_allowance(&self, tx: &TransactionFacts, allowance: &Allowance) -> Decision {
        let contract = allowance.registry.as_str();
        let grant = |fee| Grant { chain: &tx.chain, method: &tx.method, contract, domain: "", fee };
        let Some(native) = self.native_asset(&tx.chain) else {
            return self.unknown_asset_allowance(grant(decimal_max()), allowance, &AssetRef::Native);
        };
        match asset_decimal("fee", &tx.fee_max, native) {
            Ok(fee) => self.allowance(grant(fee), allowance),
            Err(too_large) => deny_with_error(too_large),
        }
    }

    /// Decides typed data. If it moves value, it is decided as a movement without a fee, because the submitter pays the
    /// fee. Each allowance is decided separately, and all must be permitted. Any other typed data, including the
    /// cancellation of an authorization, is decided under the action `sign_typed_data`.
    pub(super) fn typed_data(&self, typed: &TypedDataFacts) -> Decision {
        if let Some(Authorization::Transfer { movement, .. }) = typed.authorization.as_deref() {
            let transfers = Transfers::of_authorization(self.bundle, self.key, &typed.chain, movement);
            let exact = ExactFields::for_authorization(&transfers);
            let no_fee = Term::decimal("0.0");
            let decide = |(action, one)| self.movement_with_fee(action, &typed.chain, Ok(no_fee.clone()), one, &exact);
            let decision = pending::combine(transfers.decided().map(decide));
            return decision.unwrap_or_else(|| deny_with_error("the authorization moves nothing".into()));
        }
        let decisions = typed.allowances.iter().map(|allowance| {
            let grant = Grant {
                chain: &typed.chain,
                method: &typed.primary_type,
                contract: &typed.contract,
                domain: &typed.name,
                fee: Term::decimal("0.0"),
            };
            self.allowance(grant, allowance)
        });
        pending::combine(decisions).unwrap_or_else(|| self.unknown_typed_data(typed))
    }

    fn unknown_typed_data(&self, typed: &TypedDataFacts) -> Decision {
        let fields = typed.fields.iter().map(|(path, value)| text(&format!("{path}={value}")));
        let record = vec![
            ("chain".into(), text(&typed.chain)),
            ("domain".into(), text(&typed.name)),
            ("version".into(), text(&typed.version)),
            ("contract".into(), self.address(&typed.contract)),
            ("salt".into(), text(&typed.salt)),
            ("primary".into(), text(&typed.primary_type)),
            ("fields".into(), Term::set(fields)),
        ];
        self.evaluate("sign_typed_data", record)
    }

    fn allowance(&self, grant: Grant<'_>, allowance: &Allowance) -> Decision {
        let Some(resolved) = self.bundle.allowance_amount(grant.chain, allowance) else {
            return self.unknown_asset_allowance(grant, allowance, &allowance.asset);
        };
        let (amount, unlimited) = match allowance.cap {
            AllowanceCap::Unlimited => (decimal_max(), true),
            AllowanceCap::UpTo(_) => match asset_decimal("amount", &resolved.amount, resolved.asset) {
                Ok(amount) => (amount, false),
                Err(too_large) => return deny_with_error(too_large),
            },
        };
        self.evaluate_valued(
            "sign_allowance",
            self.record(grant, allowance, (&resolved.asset.symbol, &resolved.item), amount, unlimited),
            Quantity::of_asset(resolved.asset, if unlimited { Amount::MAX } else { resolved.amount }),
        )
    }

    /// Decides about an allowance for an asset that `assets.toml` does not name. It is opaque, so it needs a
    /// `sign_opaque` permit, but a forbid for `sign_allowance` also applies. Its amount counts as unlimited, unless it
    /// is zero.
    fn unknown_asset_allowance(&self, grant: Grant<'_>, allowance: &Allowance, unknown: &AssetRef) -> Decision {
        let chain = grant.chain;
        let opaque = || self.unknown_asset(chain, unknown, &allowance.spender);
        if self.bundle.edition().lacks(EditionRule::ForbidsCoverOpaqueAllowances) {
            return opaque();
        }
        let (amount, quantity) = match allowance.cap {
            AllowanceCap::UpTo(zero) if zero == Amount::from(0) => (Term::decimal("0.0"), Quantity::Zero),
            AllowanceCap::UpTo(_) | AllowanceCap::Unlimited => (decimal_max(), Quantity::Unknown),
        };
        let unlimited = allowance.cap == AllowanceCap::Unlimited;
        let record = self.record(grant, allowance, ("", ""), amount, unlimited);
        let is_binding = |denial: &Denial| {
            if self.bundle.edition().has(EditionRule::FailingRulesDenyAllowances) {
                denial.overrides_permits()
            } else {
                !denial.forbidden_by.is_empty()
            }
        };
        match self.evaluate_valued("sign_allowance", record, quantity) {
            Decision::Deny(denial) if is_binding(&denial) => Decision::Deny(denial),
            _ => opaque(),
        }
    }

    fn record(
        &self,
        grant: Grant<'_>,
        allowance: &Allowance,
        (asset, item): (&str, &str),
        amount: Term,
        unlimited: bool,
    ) -> Fields {
        let minutes = |timestamp| Term::long(minutes_until(self.now, timestamp));
        vec![
            ("chain".into(), text(grant.chain)),
            ("method".into(), text(grant.method)),
            ("contract".into(), self.address(grant.contract)),
            ("domain".into(), text(grant.domain)),
            ("asset".into(), text(asset)),
            ("item".into(), text(item)),
            ("amount".into(), amount),
            ("unlimited".into(), Term::bool(unlimited)),
            ("owner".into(), self.address(&allowance.owner)),
            ("spender".into(), self.address(&allowance.spender)),
            ("deadline_minutes".into(), minutes(allowance.submit_by)),
            ("expires_minutes".into(), minutes(allowance.expires_at)),
            ("fee".into(), grant.fee),
        ]
    }
}

fn decimal_max() -> Term {
    Term::decimal(DECIMAL_MAX)
}

/// Returns the minutes until a Unix time in seconds, rounded up. Returns 0 if that time has passed, and `i64::MAX` if
/// there is none.
fn minutes_until(now: UnixMillis, timestamp: Option<u64>) -> i64 {
    let Some(seconds) = timestamp else { return i64::MAX };
    let ms = seconds.saturating_mul(1_000).saturating_sub(now.0);
    i64::try_from(ms.div_ceil(60_000)).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn minutes_are_rounded_up_and_never_negative() {
        let now = UnixMillis(100_000);
        for (timestamp, minutes) in [(Some(100), 0), (Some(99), 0), (Some(101), 1), (Some(160), 1), (Some(161), 2)] {
            assert_eq!(minutes_until(now, timestamp), minutes);
        }
        assert_eq!(minutes_until(now, None), i64::MAX);
        assert!(minutes_until(now, Some(u64::MAX)) > 1 << 40);
    }
}
