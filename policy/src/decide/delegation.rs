//! Decides a delegation of Tron's energy or bandwidth.

use super::{Decision, Evaluator, asset_decimal, deny_with_error, text};
use crate::bundle::actions::DELEGATE_RESOURCE;
use crate::context::Term;
use crate::transfers::path_text;
use tally_domain::facts::{AssetRef, Delegation};

impl Evaluator<'_> {
    pub(super) fn delegation(&self, chain: &str, delegation: &Delegation) -> Decision {
        let Delegation { method, resource, amount, to, paths, lock_blocks } = delegation;
        let Some(native) = self.native_asset(chain) else {
            return self.unknown_asset(chain, &AssetRef::Native, to);
        };
        let amount = match asset_decimal("amount", &u128::from(*amount).into(), native) {
            Ok(amount) => amount,
            Err(too_large) => return deny_with_error(too_large),
        };
        let record = vec![
            ("chain".into(), text(chain)),
            ("method".into(), text(method)),
            ("resource".into(), text(resource)),
            ("amount".into(), amount),
            ("to".into(), self.address(to)),
            ("from_path".into(), text(&path_text(paths.from.as_ref()))),
            ("to_path".into(), text(&path_text(paths.to.as_ref()))),
            ("lock_blocks".into(), Term::long(i64::try_from(*lock_blocks).unwrap_or(i64::MAX))),
        ];
        self.evaluate(DELEGATE_RESOURCE, record)
    }
}
