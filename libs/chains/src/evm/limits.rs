//! Limits of the chains themselves. A transaction beyond them would count against velocity limits, and never be mined.

use super::unsigned::UnsignedTransaction;
use crate::ChainError;
use tally_domain::{Edition, EditionRule, PayloadKind};

/// The largest signed transaction that nodes of the chain relay (geth's `txMaxSize`).
pub(crate) const SIGNED_MAX_BYTES: usize = 128 * 1024;

/// The largest unsigned transaction. A signature adds up to 67 bytes: the parity, and `r` and `s` with their lengths.
pub const EVM_TRANSACTION_MAX_BYTES: usize = SIGNED_MAX_BYTES - 67;

/// The cap of EIP-7825 on a transaction's gas limit.
pub(crate) const GAS_LIMIT_MAX: u64 = alloy_eips::eip7825::MAX_TX_GAS_LIMIT_OSAKA;

/// The chains that enforce that cap: Ethereum, OP Mainnet, BNB Smart Chain, Base, Base Sepolia and OP Sepolia. Arbitrum
/// and Polygon have higher caps. A chain must leave this list when it adopts EIP-8037, which exempts the gas for new
/// state from the cap. That is why Sepolia is absent.
const CAPPED_CHAINS: [u64; 6] = [1, 10, 56, 8453, 84_532, 11_155_420];

/// Refuses an EVM transaction whose gas limit its chain does not accept.
pub(crate) fn check_gas_limit(edition: Edition, kind: PayloadKind, content: &[u8]) -> Result<(), ChainError> {
    if edition.lacks(EditionRule::GasLimitCaps) || kind != PayloadKind::EvmTransaction {
        return Ok(());
    }
    let tx = UnsignedTransaction::parse(content)?;
    let chain_id = tx.chain_id()?;
    let gas_limit = tx.common_fields().gas_limit;
    if gas_limit > GAS_LIMIT_MAX && CAPPED_CHAINS.contains(&chain_id) {
        return Err(ChainError::GasLimit { gas_limit, chain_id });
    }
    Ok(())
}
