//! Why a request waits, as the page reads it. The members are those of gRPC's `ApprovalReasons`.

use super::Quorum;
use serde::Serialize;
use tally_policy::RiskVerdict;
use tally_proto::v1;

#[derive(Serialize)]
pub(super) struct Reasons {
    rules: Vec<Rule>,
    asked: bool,
    limits: Vec<PassedLimit>,
    risks: Vec<RiskVerdict>,
    value: Option<Value>,
}

#[derive(Serialize)]
struct Rule {
    id: String,
    description: String,
    needed: Vec<Quorum>,
}

#[derive(Serialize)]
struct PassedLimit {
    limit: String,
    max: String,
    used: String,
    unit: String,
    window_ms: u64,
}

#[derive(Serialize)]
struct Value {
    amount: String,
    currency: String,
    as_of_ms: u64,
    partial: bool,
}

impl From<v1::ApprovalReasons> for Reasons {
    fn from(v1::ApprovalReasons { rules, asked, limits, risks, value }: v1::ApprovalReasons) -> Self {
        let rule = |v1::ApprovalRule { id, description, needed }| Rule {
            id,
            description,
            needed: needed.iter().map(Quorum::from).collect(),
        };
        let limit =
            |v1::PassedLimit { limit, max, used, unit, window_ms }| PassedLimit { limit, max, used, unit, window_ms };
        let risk = |v1::RiskVerdict { provider, verdict, score, built_in, flagged }| RiskVerdict {
            provider,
            verdict,
            score,
            built_in,
            flagged,
        };
        Self {
            rules: rules.into_iter().map(rule).collect(),
            asked,
            limits: limits.into_iter().map(limit).collect(),
            risks: risks.into_iter().map(risk).collect(),
            value: value.map(|v1::RequestValue { amount, currency, as_of_ms, partial }| Value {
                amount,
                currency,
                as_of_ms,
                partial,
            }),
        }
    }
}
