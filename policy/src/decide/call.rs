//! Evaluates the policy for calls to EVM contracts whose ABI is in the bundle.

use super::{Decision, Evaluator, Fields, asset_decimal, deny_with_error, pending, text};
use crate::amount::DECIMAL_MAX;
use crate::bundle::{Call, Value};
use crate::context::Term;
use crate::decide::decimal;
use tally_domain::facts::{Amount, AssetRef, Movement, Paths, TransactionFacts};

impl Evaluator<'_> {
    /// Decides a contract call. The call is one action, and any native coin sent with it is evaluated as a transfer to
    /// the contract. Both must be permitted.
    pub(super) fn call(&self, call: &Call<'_>) -> Decision {
        let Some(native) = self.native_asset(call.chain) else {
            return self.unknown_asset(call.chain, &AssetRef::Native, call.to);
        };
        let mut args = Fields::new();
        for (name, value) in &call.args {
            match self.value(value) {
                Ok(term) => args.push(((*name).into(), term)),
                Err(too_large) => return deny_with_error(format!("argument {name}: {too_large}")),
            }
        }
        let expressed = (asset_decimal("amount", &call.value, native), asset_decimal("fee", &call.fee_max, native));
        let (value, fee) = match expressed {
            (Ok(value), Ok(fee)) => (value, fee),
            (Err(too_large), _) | (_, Err(too_large)) => return deny_with_error(too_large),
        };
        let Some(args) = Term::record(args) else {
            return deny_with_error(format!("two arguments of {} have the same name", call.action()));
        };
        let record = vec![
            ("chain".into(), text(call.chain)),
            ("contract".into(), self.address(call.to)),
            ("method".into(), text(&call.function.name)),
            ("args".into(), args),
            ("value".into(), value),
            ("fee".into(), fee),
        ];
        let call_decision = self.evaluate(&call.action(), record);
        let sent = attached_value(call).map(|tx| self.transaction(&tx));
        pending::combine(std::iter::once(call_decision).chain(sent))
            .unwrap_or_else(|| deny_with_error("the transaction contains no call".into()))
    }

    fn value(&self, value: &Value) -> Result<Term, String> {
        Ok(match value {
            Value::Address(address) => self.address(address),
            Value::Bool(b) => Term::bool(*b),
            Value::Long(n) => Term::long(*n),
            Value::Units { amount, symbol, decimals } => match decimal("amount", amount, symbol, *decimals) {
                // Some contracts interpret the maximum `uint256` as "the whole balance" (Aave's `withdraw`, for one).
                // Rules see it as an unlimited amount, so that a rule that bounds the argument does not permit it.
                Err(_) if *amount == Amount::MAX => Term::decimal(DECIMAL_MAX),
                other => other?,
            },
            Value::Text(string) => text(string),
            Value::Set(all) => {
                let all = all.iter().map(|one| self.value(one)).collect::<Result<Vec<_>, _>>()?;
                Term::set(all)
            }
            Value::Record(fields) => {
                let fields = fields.iter().map(|(name, value)| Ok((name.into(), self.value(value)?)));
                let fields = fields.collect::<Result<Fields, String>>()?;
                Term::record(fields).ok_or("two of its values have the same name")?
            }
        })
    }
}

/// The movement of the coins that are sent along with the call. They stay with the contract.
pub(crate) fn attached_value(call: &Call<'_>) -> Option<TransactionFacts> {
    let movement = Movement {
        asset: AssetRef::Native,
        amount: call.value,
        from: String::new(),
        to: call.to.to_owned(),
        paths: Paths::default(),
    };
    (call.value != Amount::from(0)).then(|| TransactionFacts {
        chain: call.chain.to_owned(),
        method: call.function.name.clone(),
        movements: vec![movement],
        allowances: Vec::new(),
        fee_max: call.fee_max,
        nonce: call.nonce,
        attribution: String::new(),
    })
}
