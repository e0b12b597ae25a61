//! Demo step: approvers approve one request and reject another.

use super::sign;
use super::tour::{StepReport, Tour};
use anyhow::{Context as _, bail, ensure};
use std::path::PathBuf;
use std::time::{Duration, Instant};
use tally_cli_support::approve::decide;
use tally_client::{Client, ClientError, Refused, RequestParams, RequestState, Signed, SignedIntent};
use tally_domain::approval::Verdict;
use tally_domain::{Reason, RequestId};

/// How long approvers have to decide in the demo.
pub const VALID_MS: u64 = 60 * 60 * 1_000;

/// Timeout for the nodes to sign an approved request on their own. They sign immediately, or within seconds on a busy
/// machine.
const SIGN_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Sends a 2500 USDC transfer that needs two approvals, which come from alice and bob. The approval by carol is
/// refused, because she operates the client. A 2600 USDC transfer is then rejected.
pub async fn run(tour: &Tour) -> StepReport {
    let client = tour.client()?;
    let hot = tour.hot_key()?;
    let params = |nonce, usdc_amount| -> anyhow::Result<RequestParams> {
        let payload = sign::usdc_transfer(nonce, usdc_amount)?;
        Ok(RequestParams::sign_evm(hot.name.clone(), "eip155:1", payload).valid_for(VALID_MS).note("demo"))
    };
    let approved_intent = client.sign_intent(params(20, 2_500)?)?;
    let id = approved_intent.request_id();
    let mut lines = vec![format!("2500 USDC: NEEDS APPROVAL, {}", expect_pending(client, &approved_intent).await?)];
    let agreed = decide(client, id, &approver_key(tour, "alice"), Verdict::Approve).await?;
    ensure!(agreed.text().contains("2500 USDC"), "the summary is {:?}", agreed.text());
    lines.push(format!(
        "alice approves the summary that {} nodes agree on: {}",
        agreed.count(),
        agreed.text().replace('\n', " ")
    ));
    lines.push(format!("still {}", expect_pending(client, &approved_intent).await?));
    match decide(client, id, &approver_key(tour, "carol"), Verdict::Approve).await {
        Err(error) => lines.push(format!("carol operates the client: {error}")),
        Ok(_) => bail!("the initiator's approval was accepted"),
    }
    decide(client, id, &approver_key(tour, "bob"), Verdict::Approve).await?;
    let signed = wait_for_signature(client, id).await?;
    lines.extend(sign::verify_permitted(
        tour,
        "bob approves, and the nodes sign without the client",
        &approved_intent,
        &signed,
    )?);
    ensure!(client.sign(&approved_intent).await? == signed, "the client is given another signature");

    let rejected_intent = client.sign_intent(params(21, 2_600)?)?;
    expect_pending(client, &rejected_intent).await?;
    decide(client, rejected_intent.request_id(), &approver_key(tour, "bob"), Verdict::Reject).await?;
    for node in (0..client.endpoints().count()).filter_map(|i| client.only(i)) {
        let node = node.once();
        let refused = expect_refusal(&node, &rejected_intent).await?;
        // A witness signs nothing anyway.
        let is_final = [Reason::Rejected, Reason::NotASigner].contains(&refused.reason);
        ensure!(is_final, "the request was refused for an unexpected reason: {}", refused.reason.as_str());
    }
    lines.push("2600 USDC: bob rejects; DENIED REJECTED at every signer, regardless of later approvals".into());
    Ok(lines)
}

pub fn approver_key(tour: &Tour, approver: &str) -> PathBuf {
    tour.dir.join("client/people").join(format!("{approver}.key"))
}

/// Checks that the request is pending approval, and returns which approvals are missing.
pub async fn expect_pending(client: &Client, intent: &SignedIntent) -> anyhow::Result<String> {
    let refused = expect_refusal(client, intent).await?;
    ensure!(
        refused.reason == Reason::ApprovalsRequired,
        "the request was refused for an unexpected reason: {}",
        refused.reason.as_str()
    );
    refused.metadata.get("missing_1").cloned().context("the answer does not say what is missing")
}

pub async fn expect_refusal(client: &Client, intent: &SignedIntent) -> anyhow::Result<Refused> {
    match client.sign(intent).await {
        Err(ClientError::Refused(refused)) => Ok(*refused),
        Err(other) => Err(other).context("expected a refusal"),
        Ok(_) => bail!("the request should have been refused, but it was signed"),
    }
}

pub async fn wait_for_signature(client: &Client, id: RequestId) -> anyhow::Result<Signed> {
    let deadline = Instant::now() + SIGN_TIMEOUT;
    loop {
        match client.request(id).await?.state {
            RequestState::Completed(Some(signed)) => return Ok(*signed),
            state if Instant::now() > deadline => bail!("the request was not signed in time; its state is {state:?}"),
            _ => tokio::time::sleep(POLL_INTERVAL).await,
        }
    }
}
