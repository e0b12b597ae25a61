//! Why a request waits for approval, as one node reports it. Approvers do not sign any of this.

use tally_domain::UnixMillis;
use tally_proto::v1;

/// Why a request waits, and what it is worth.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ApprovalReasons {
    /// The rules that require the approvals.
    pub rules: Vec<ApprovalRule>,
    /// Whether the client has asked for approval.
    pub asked: bool,
    /// The limits that the request would exceed if it did not ask. A limit that tenants share is left out.
    pub limits: Vec<PassedLimit>,
    /// What the risk providers say.
    pub risks: Vec<RiskAnswer>,
    /// `None` if the bundle has no price for anything that the request moves.
    pub value: Option<RequestValue>,
}

/// A rule that requires approvals.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ApprovalRule {
    /// Its ID.
    pub id: String,
    /// Its `@description`, or nothing.
    pub description: String,
    /// The number of approvers required from each group.
    pub needed: Vec<(String, u32)>,
}

/// A limit on requests without approval. Amounts are exact decimal numbers.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct PassedLimit {
    /// Its ID.
    pub limit: String,
    /// Its maximum.
    pub max: String,
    /// What other requests have used within the window.
    pub used: String,
    /// An asset or a currency. Empty if the limit counts operations.
    pub unit: String,
    /// The length of the window.
    pub window_ms: u64,
}

/// A risk provider's answer. Without a verdict and a score, the request has no valid attestation from it.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct RiskAnswer {
    /// The provider's name.
    pub provider: String,
    /// Its verdict.
    pub verdict: Option<String>,
    /// Its score.
    pub score: Option<u32>,
    /// Whether the verdict is one of `tally risk-provider serve`.
    pub built_in: bool,
    /// Whether that provider finds the request unusual, or the answer rules out a permit that needs no approval.
    pub flagged: bool,
}

/// The value of a request's payments and allowances, at the bundle's prices.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct RequestValue {
    /// A decimal number.
    pub amount: String,
    /// The currency of the prices.
    pub currency: String,
    /// When the admins took the prices.
    pub as_of: UnixMillis,
    /// Whether the request moves more, whose amount or price is not known.
    pub partial: bool,
}

pub(super) fn reasons(
    v1::ApprovalReasons { rules, asked, limits, risks, value }: v1::ApprovalReasons,
) -> ApprovalReasons {
    let rule = |v1::ApprovalRule { id, description, needed }| ApprovalRule {
        id,
        description,
        needed: needed.into_iter().map(|quorum| (quorum.group, quorum.persons)).collect(),
    };
    let limit =
        |v1::PassedLimit { limit, max, used, unit, window_ms }| PassedLimit { limit, max, used, unit, window_ms };
    let risk = |v1::RiskVerdict { provider, verdict, score, built_in, flagged }| RiskAnswer {
        provider,
        verdict,
        score,
        built_in,
        flagged,
    };
    let worth = |v1::RequestValue { amount, currency, as_of_ms, partial }| RequestValue {
        amount,
        currency,
        as_of: UnixMillis(as_of_ms),
        partial,
    };
    ApprovalReasons {
        rules: rules.into_iter().map(rule).collect(),
        asked,
        limits: limits.into_iter().map(limit).collect(),
        risks: risks.into_iter().map(risk).collect(),
        value: value.map(worth),
    }
}
