//! Why the event of a deposit is held back.

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Wait {
    /// Our own addresses are still being derived.
    Addresses,
    /// The logs of a key are incomplete, so a payer may be our own.
    Logs,
    /// Too few endpoints confirm the last final block, or one contradicts it.
    Endpoints,
    /// The token's `decimals()` differs from the bundle, or could not be read.
    Decimals,
    /// No later balance has confirmed it yet.
    Balance,
    /// Its address or asset is new, and the earlier blocks are still being scanned.
    Rescan,
    /// Only a balance shows it, and that balance's block is not final.
    Increase,
}

impl Wait {
    /// The stable name in reports and metrics.
    pub(crate) fn code(self) -> &'static str {
        match self {
            Self::Addresses => "addresses",
            Self::Logs => "logs",
            Self::Endpoints => "endpoints",
            Self::Decimals => "decimals",
            Self::Balance => "balance",
            Self::Rescan => "rescan",
            Self::Increase => "increase",
        }
    }

    pub(crate) fn advice(self) -> &'static str {
        match self {
            Self::Addresses => "the keys' addresses are still being derived; keep the reconciler running",
            Self::Logs => "a key's audit logs are incomplete; if this lasts, run `tally node status`",
            Self::Endpoints => "too few endpoints confirm the block, or one contradicts it; if this lasts, check `rpc`",
            Self::Decimals => "the token has not confirmed its decimals; compare assets.toml with its `decimals()`",
            Self::Increase => "a balance rose without a transaction; its review follows when that block is final",
            Self::Balance => "no later balance confirms them yet; if this lasts, check the endpoints and the token",
            Self::Rescan => "earlier blocks are scanned for a new address, asset or endpoint; see the other doubts",
        }
    }
}
