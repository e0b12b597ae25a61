//! Tells approvers why a request waits. They do not sign this, and no decision depends on it.

use super::DecodedRequest;
use crate::clock::now;
use crate::pipeline::state::Pipeline;
use tally_domain::Charge;
use tally_domain::facts::Amount;
use tally_domain::reservation::Claimant;
use tally_policy::{ApprovalPath, Bundle, RiskVerdict, Worth, avoided_charges, worth};
use tally_proto::v1;
use tally_signer::reservations::bucket_usage;
use tally_signer::reservations::buckets::LimitBuckets as _;

pub(super) fn of(ctx: &Pipeline, decoded: &DecodedRequest) -> v1::ApprovalReasons {
    let bundle = ctx.bundle();
    let query = decoded.policy_query();
    let intent = decoded.verified().intent();

    let requirements = query.requirements(&bundle, now());
    // A requirement's paths are alternatives. Naming all of them would read as if each were needed.
    let persons = |path: &&ApprovalPath| path.needed.iter().map(|quorum| quorum.needed).sum::<usize>();
    let easiest: Vec<_> = requirements.iter().filter_map(|need| need.paths.iter().min_by_key(persons)).collect();
    let is_needed = |id: &str| easiest.iter().any(|path| path.rule == id);
    let rules = bundle.full_rules().iter().filter(|rule| is_needed(&rule.id)).map(|rule| v1::ApprovalRule {
        id: rule.id.clone(),
        description: rule.description.clone(),
        needed: rule.approvals.iter().map(super::view::quorum).collect(),
    });

    let risk = |RiskVerdict { provider, verdict, score, built_in, flagged }| v1::RiskVerdict {
        provider,
        verdict,
        score,
        built_in,
        flagged,
    };
    let value = |Worth { amount, currency, as_of, is_partial }| v1::RequestValue {
        amount,
        currency: currency.code().into(),
        as_of_ms: as_of.0,
        partial: is_partial,
    };
    v1::ApprovalReasons {
        rules: rules.collect(),
        asked: intent.asks_for_approval(),
        limits: passed_limits(ctx, &bundle, decoded),
        risks: bundle.risk_verdicts(intent).into_iter().map(risk).collect(),
        value: worth(&bundle, &query.request()).map(value),
    }
}

/// One bucket of each limit that the request would exceed if it did not ask for approval.
fn passed_limits(ctx: &Pipeline, bundle: &Bundle, decoded: &DecodedRequest) -> Vec<v1::PassedLimit> {
    let mut charges = avoided_charges(bundle, &decoded.policy_query().request());
    // The use of a shared limit would reveal another tenant's payments.
    charges.retain(|charge| !bundle.is_shared_limit(charge.limit.as_str()));

    let intent = decoded.verified().intent();
    let claimant = Claimant::of_intent(&intent.tenant, intent.request_id, &decoded.verified().digest());
    let usage = |charge: &Charge| {
        ctx.with_ledger(charge.bucket, |ledger| bucket_usage(charge, &claimant, ledger, &[], now())).ok()
    };
    let mut passed: Vec<_> = charges.iter().filter_map(usage).collect();
    passed.retain(|bucket| bucket.used.saturating_add(bucket.amount) > bucket.max);

    let describe = |limit: tally_policy::LimitSummary| {
        let bucket = passed.iter().find(|bucket| bucket.limit == limit.id)?;
        let whole_units = |units: u128| Amount::from(units).format(limit.decimals.unwrap_or(0));
        Some(v1::PassedLimit {
            limit: limit.id.to_string(),
            max: whole_units(bucket.max),
            used: whole_units(bucket.used),
            unit: limit.decimals.and(limit.unit()).unwrap_or_default().into(),
            window_ms: bucket.window_ms,
        })
    };
    bundle.limit_summaries().into_iter().filter_map(describe).collect()
}
