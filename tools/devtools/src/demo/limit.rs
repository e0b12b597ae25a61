//! Demo step: reaching a velocity limit.

use super::sign;
use super::tour::{StepReport, Tour};
use crate::dev::files::{SECOND_VENDOR, VENDOR_DAILY_LIMIT};
use crate::dev::init::SIGNERS;
use anyhow::{Context as _, bail, ensure};
use futures_util::future::join_all;
use std::collections::BTreeMap;
use tally_cli_support::crosscheck;
use tally_cli_support::formatting::units;
use tally_client::{BucketInfo, Client, ClientError, RequestParams, together};
use tally_domain::Reason;
use tokio::task::JoinSet;

/// The amount of one transfer. The limit is a multiple of it.
const TRANSFER_AMOUNT: u64 = 250;

/// The number of transfers requested: 50% more than the limit allows.
const TRANSFER_COUNT: u64 = VENDOR_DAILY_LIMIT / TRANSFER_AMOUNT * 3 / 2;

/// Maximum attempts for a request that conflicts with concurrent ones.
const TRIES_MAX: usize = 20;

/// Sends concurrent requests through all leaders. The signed ones must add up to exactly the limit.
pub async fn run(tour: &Tour) -> StepReport {
    let client = tour.client()?;
    let hot = tour.hot_key()?;
    let mut callers = JoinSet::new();
    for number in 0..TRANSFER_COUNT {
        let payload = sign::usdc_transfer_to(SECOND_VENDOR, 100 + number, TRANSFER_AMOUNT.into())?;
        let leader = client.rotated(usize::try_from(number % u64::from(SIGNERS))?);
        let params = RequestParams::sign_evm(hot.name.clone(), "eip155:1", payload);
        callers.spawn(async move { sign_or_hit_limit(&leader, params).await });
    }
    let mut signed = 0;
    let mut refused = BTreeMap::<String, u64>::new();
    for outcome in callers.join_all().await {
        match outcome? {
            None => signed += TRANSFER_AMOUNT,
            Some(limit) => *refused.entry(limit).or_default() += 1,
        }
    }
    ensure!(signed == VENDOR_DAILY_LIMIT, "{signed} USDC were signed, the limit is {VENDOR_DAILY_LIMIT}");
    let (limit, times) = refused.first_key_value().context("nothing was refused")?;
    ensure!(
        limit == "vendor-usdc-day" && refused.len() == 1,
        "expected only vendor-usdc-day to be exceeded: {refused:?}"
    );
    let mut lines = vec![
        format!(
            "{TRANSFER_COUNT} transfers of {TRANSFER_AMOUNT} USDC through {SIGNERS} leaders concurrently: {signed} \
             USDC signed"
        ),
        format!("{times} refused: RESOURCE_EXHAUSTED {}, limit {limit}", Reason::VelocityLimit.as_str()),
    ];
    let remaining = remaining_budget(client, limit, &SECOND_VENDOR.to_lowercase()).await?;
    ensure!(remaining == "0", "{remaining} USDC are shown to be left");
    lines.push(
        "`tally policy limits` shows no budget left for this vendor, and the remaining budget for the other".into(),
    );
    Ok(lines)
}

/// Returns `None` once the request is signed, or the name of the limit that has too little budget left.
async fn sign_or_hit_limit(client: &Client, params: RequestParams) -> anyhow::Result<Option<String>> {
    let intent = client.sign_intent(params)?;
    for _ in 0..TRIES_MAX {
        match client.sign(&intent).await {
            Ok(signed) => {
                crosscheck::verify(intent.intent(), &signed)?;
                return Ok(None);
            }
            Err(ClientError::Refused(refused)) if refused.reason == Reason::VelocityLimit => {
                return Ok(Some(refused.metadata.get("limit").cloned().unwrap_or_default()));
            }
            // Concurrent requests held the budget that this one needed, but they may not end up using it.
            Err(error) if error.is_transient() => {}
            Err(error) => return Err(error.into()),
        }
    }
    bail!("a transfer was neither signed nor refused in {TRIES_MAX} tries")
}

/// Returns the remaining budget, in the asset's main unit (such as USDC), of the limit bucket for the payee address
/// `payee`.
async fn remaining_budget(client: &Client, id: &str, payee: &str) -> anyhow::Result<String> {
    let clients = (0..client.endpoints().count()).filter_map(|index| client.only(index));
    let responses = join_all(clients.map(async |node_client| node_client.limits().await)).await;
    let limits = together(&responses.into_iter().collect::<Result<Vec<_>, _>>()?);
    let limit = limits.iter().find(|limit| limit.id.as_str() == id).context("there is no such limit")?;
    let is_match =
        |bucket: &&BucketInfo| bucket.by.iter().any(|(_, bucket_value)| bucket_value.eq_ignore_ascii_case(payee));
    let used = limit.lines.iter().find(is_match).map_or(0, BucketInfo::used);
    Ok(units(limit.decimals, limit.max.saturating_sub(used)))
}
