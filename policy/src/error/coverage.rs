//! The ways in which limits or `wallets.toml` may fail to cover a permit.

use tally_domain::{Coded, LimitId, Phrase, Text};

/// What a permit allows that its author probably does not expect. Each message continues "permit `ID` ".
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Coded)]
#[non_exhaustive]
pub enum CoverageGap {
    /// The permit allows content that can pay without being counted.
    #[error(
        "lets batch payouts past limit `{limit}`, which counts only the action `sign`; {remedy}. Without its `action`, \
         the limit denies such requests"
    )]
    Batches {
        /// The limit that does not count the payments.
        limit: LimitId,
        /// How to have them counted.
        remedy: Phrase,
    },
    /// The permit allows allowances, which a limit on transfers does not count.
    #[error(
        "grants allowances, which limit `{limit}` does not count, so a spender could take more than that limit; add a \
         limit with `action = \"sign_allowance\"`"
    )]
    Allowances {
        /// The limit that counts only the action `sign`.
        limit: LimitId,
    },
    /// No amount limit counts the funding of deposit addresses.
    #[error(
        "funds deposit addresses with {asset}, and no amount limit counts that, so a thief could move the treasury to \
         their own deposit address; add a limit with `action = \"fund_deposit\"`"
    )]
    Funding {
        /// The asset's symbol, or `any asset`.
        asset: Text,
    },
    /// No limit counts the fees of consolidations.
    #[error(
        "allows consolidations, and no limit counts their fees, so endless sweeps could burn the balance; add a limit \
         with `action = \"fee\"`"
    )]
    Fees,
    /// A permit for consolidations, for a key without treasury paths.
    #[error("is for `consolidate`, which needs a treasury path; set `treasury` for the key in wallets.toml")]
    NoTreasury,
    /// A permit for the method `consolidate`, for a key whose sweeps are the action `consolidate`.
    #[error(
        "is for `sign` with the method \"consolidate\", but sweeps from the deposit paths of key {key} to its treasury \
         are the action `consolidate`; add a permit for that action"
    )]
    SweepMethod { key: String },
}
