//! Decides about allowances, which let others move value, and about typed data.

use super::exact::Exact;
use super::{Case, Decision, Denied, Fields, in_units, inexpressible, text, unknown_asset, waiting};
use crate::amount::MORE_THAN_ANY;
use cedar_policy::RestrictedExpression;
use tally_domain::facts::{
    Allowance, Amount, AssetRef, Authorization, Most, OpaqueFacts, TransactionFacts, TypedDataFacts,
};
use tally_domain::{Edition, UnixMillis};

/// The method that rules see for an EIP-3009 payment authorization. The key pays, as with an ERC-20 `transfer`.
const TRANSFER: &str = "transfer";

/// The transaction or typed data that grants an allowance.
struct Given<'a> {
    chain: &'a str,
    method: &'a str,
    contract: &'a str,
    domain: &'a str,
    fee: RestrictedExpression,
}

impl Case<'_> {
    pub(super) fn allowance_of_transaction(&self, tx: &TransactionFacts, allowance: &Allowance) -> Decision {
        let contract = allowance.keeper.as_str();
        let given = |fee| Given { chain: &tx.chain, method: &tx.method, contract, domain: "", fee };
        let Some(native) = self.native(&tx.chain) else {
            let unknown = unknown_asset(&tx.chain, &AssetRef::Native, &allowance.spender);
            return self.uncounted(given(more_than_any()), allowance, &unknown);
        };
        match in_units("fee", &tx.fee_max, native) {
            Ok(fee) => self.allowance(given(fee), allowance),
            Err(too_large) => inexpressible(too_large),
        }
    }

    /// Decides typed data. If it moves value, it is decided as a movement without a fee, because the submitter pays the
    /// fee. Each allowance is decided separately, and all must be permitted. Any other typed data, including the
    /// cancellation of an authorization, is decided by its domain.
    pub(super) fn typed_data(&self, typed: &TypedDataFacts) -> Decision {
        if let Some(Authorization::Transfer { movement, .. }) = typed.authorization.as_deref() {
            let exact = Exact::of_evm([movement.amount].into_iter(), 1, 0.into());
            return self.moved(&typed.chain, TRANSFER, Ok(RestrictedExpression::new_decimal("0.0")), movement, &exact);
        }
        let decisions = typed.allowances.iter().map(|allowance| {
            let given = Given {
                chain: &typed.chain,
                method: &typed.primary_type,
                contract: &typed.contract,
                domain: &typed.name,
                fee: RestrictedExpression::new_decimal("0.0"),
            };
            self.allowance(given, allowance)
        });
        waiting::all(decisions).unwrap_or_else(|| self.unknown_typed_data(typed))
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
            ("fields".into(), RestrictedExpression::new_set(fields)),
        ];
        self.ask("sign_typed_data", "typed", record)
    }

    fn allowance(&self, given: Given<'_>, allowance: &Allowance) -> Decision {
        let Some(counted) = self.bundle.allowed(given.chain, allowance) else {
            let unknown = unknown_asset(given.chain, &allowance.asset, &allowance.spender);
            return self.uncounted(given, allowance, &unknown);
        };
        let (amount, unlimited) = match allowance.most {
            Most::Unlimited => (more_than_any(), true),
            Most::UpTo(_) => match in_units("amount", &counted.amount, counted.asset) {
                Ok(amount) => (amount, false),
                Err(too_large) => return inexpressible(too_large),
            },
        };
        self.ask(
            "sign_allowance",
            "allowance",
            self.record(given, allowance, (&counted.asset.symbol, &counted.item), amount, unlimited),
        )
    }

    /// Decides about an allowance for an asset that `assets.toml` does not name. It is opaque, but a forbid of
    /// allowances applies to it too. Its amount counts as unlimited, unless it is zero.
    fn uncounted(&self, given: Given<'_>, allowance: &Allowance, unknown: &OpaqueFacts) -> Decision {
        if self.bundle.edition() == Edition::One {
            return self.opaque(unknown);
        }
        let amount = match allowance.most {
            Most::UpTo(none) if none == Amount::from(0) => RestrictedExpression::new_decimal("0.0"),
            Most::UpTo(_) | Most::Unlimited => more_than_any(),
        };
        let unlimited = allowance.most == Most::Unlimited;
        let record = self.record(given, allowance, ("", ""), amount, unlimited);
        match self.ask("sign_allowance", "allowance", record) {
            Decision::Deny(Denied { forbidden_by, .. }) if forbidden_by.is_empty() => self.opaque(unknown),
            Decision::Permit { .. } | Decision::NeedsApproval(_) => self.opaque(unknown),
            forbidden => forbidden,
        }
    }

    fn record(
        &self,
        given: Given<'_>,
        allowance: &Allowance,
        (asset, item): (&str, &str),
        amount: RestrictedExpression,
        unlimited: bool,
    ) -> Fields {
        let minutes = |moment| RestrictedExpression::new_long(minutes_until(self.now, moment));
        vec![
            ("chain".into(), text(given.chain)),
            ("method".into(), text(given.method)),
            ("contract".into(), self.address(given.contract)),
            ("domain".into(), text(given.domain)),
            ("asset".into(), text(asset)),
            ("item".into(), text(item)),
            ("amount".into(), amount),
            ("unlimited".into(), RestrictedExpression::new_bool(unlimited)),
            ("owner".into(), self.address(&allowance.owner)),
            ("spender".into(), self.address(&allowance.spender)),
            ("deadline_minutes".into(), minutes(allowance.use_by)),
            ("expires_minutes".into(), minutes(allowance.ends)),
            ("fee".into(), given.fee),
        ]
    }
}

fn more_than_any() -> RestrictedExpression {
    RestrictedExpression::new_decimal(MORE_THAN_ANY)
}

/// Returns the minutes until a Unix time in seconds, rounded up. Returns 0 if that time has passed, and `i64::MAX` if
/// there is none.
fn minutes_until(now: UnixMillis, moment: Option<u64>) -> i64 {
    let Some(seconds) = moment else { return i64::MAX };
    let ms = seconds.saturating_mul(1_000).saturating_sub(now.0);
    i64::try_from(ms.div_ceil(60_000)).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn minutes_are_rounded_up_and_never_negative() {
        let now = UnixMillis(100_000);
        for (moment, minutes) in [(Some(100), 0), (Some(99), 0), (Some(101), 1), (Some(160), 1), (Some(161), 2)] {
            assert_eq!(minutes_until(now, moment), minutes);
        }
        assert_eq!(minutes_until(now, None), i64::MAX);
        assert!(minutes_until(now, Some(u64::MAX)) > 1 << 40);
    }
}
