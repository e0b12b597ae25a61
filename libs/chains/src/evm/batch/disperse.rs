//! Disperse, which pays one asset to a list of recipients. Coins come with the call. Tokens come from the caller,
//! through an allowance.

use super::{Call, Reader, check_list, check_value, sum};
use crate::evm::call::token;
use alloy_primitives::{Address, U256};
use alloy_sol_types::SolCall;
use tally_domain::facts::{AssetRef, BatchKind};

alloy_sol_types::sol! {
    function disperseEther(address[] recipients, uint256[] values);
    function disperseToken(address token, address[] recipients, uint256[] values);
    function disperseTokenSimple(address token, address[] recipients, uint256[] values);
}

impl Reader<'_> {
    /// Returns `None` unless the call has a selector of Disperse.
    pub(super) fn disperse(&mut self, call: Call<'_>) -> Option<Result<(), String>> {
        Some(match *call.input.first_chunk::<4>()? {
            disperseEtherCall::SELECTOR => {
                self.payments(call, 0, |c: disperseEtherCall| (AssetRef::Native, c.recipients, c.values))
            }
            disperseTokenCall::SELECTOR => {
                self.payments(call, 1, |c: disperseTokenCall| (token(c.token), c.recipients, c.values))
            }
            disperseTokenSimpleCall::SELECTOR => {
                self.payments(call, 1, |c: disperseTokenSimpleCall| (token(c.token), c.recipients, c.values))
            }
            _ => return None,
        })
    }

    /// `first_list` is the position of the recipients among the arguments. The amounts follow them.
    fn payments<C: SolCall>(
        &mut self,
        call: Call<'_>,
        first_list: usize,
        arguments: impl FnOnce(C) -> (AssetRef, Vec<Address>, Vec<U256>),
    ) -> Result<(), String> {
        self.require(BatchKind::Disperse, call.to);
        check_list(call.input, first_list, "payments")?;
        check_list(call.input, first_list + 1, "amounts")?;
        let (asset, recipients, amounts) = arguments(self.decode(call.input)?);
        if recipients.len() != amounts.len() || recipients.is_empty() {
            return Err(format!("it has {} recipients and {} amounts", recipients.len(), amounts.len()));
        }
        let total = sum(amounts.iter().copied())?;
        check_value(call.value, if asset == AssetRef::Native { total } else { U256::ZERO })?;
        self.pay(&asset, recipients.into_iter().zip(amounts));
        Ok(())
    }
}
