//! Demo steps: node and HSM outages.

use super::jwt::{self, Issuer};
use super::sign;
use super::tour::{StepReport, Tour};
use anyhow::{Context as _, bail, ensure};
use std::time::{Duration, Instant};
use tally_client::{Client, ClientError, RequestParams, RequestState};
use tally_domain::Reason;

/// Timeout for a node to detect that its HSM is back. The PKCS#11 module is restarted on the next attempt.
const HSM_RECOVERY_TIMEOUT: Duration = Duration::from_secs(60);

/// The interval between attempts to use the HSM.
const HSM_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Checks that two of the three signers are enough to sign.
pub async fn one_down(tour: &mut Tour) -> StepReport {
    tour.cluster()?.0.stop(2).await?;
    let mut lines = vec!["node-3 is stopped".to_owned()];
    lines.extend(sign::one_transfer(tour, 10).await?);
    Ok(lines)
}

/// Checks that one signer alone cannot sign. The request stays open and completes when the other nodes return.
pub async fn two_down(tour: &mut Tour) -> StepReport {
    tour.cluster()?.0.stop(1).await?;
    let client = tour.client()?.clone();
    let params = RequestParams::sign_evm(tour.hot_key()?.name.clone(), "eip155:1", sign::usdc_transfer(11, 20)?);
    let intent = client.sign_intent(params)?;
    let start_time = Instant::now();
    let refused = match client.sign(&intent).await {
        Err(ClientError::Refused(refused)) => refused,
        Err(other) => return Err(other).context("expected UNAVAILABLE SIGNERS"),
        Ok(_) => bail!("one node alone signed, although the key's threshold requires more"),
    };
    // The key has a velocity limit, so there are too few signers and too few voters. Either error may come first.
    let too_few = matches!(refused.reason, Reason::Signers | Reason::Voters);
    ensure!(too_few, "expected SIGNERS or VOTERS, but the request was refused with {}", refused.reason.as_str());
    let mut lines = vec![format!(
        "node-2 is stopped too: UNAVAILABLE {} after {:.2} s",
        refused.reason.as_str(),
        start_time.elapsed().as_secs_f64()
    )];

    let node_client = client.only(0).context("the profile has no endpoint")?;
    match node_client.request(intent.request_id()).await {
        Ok(request) => {
            let is_unfinished = !matches!(request.state, RequestState::Completed(_));
            ensure!(is_unfinished, "the request is completed though it was refused");
            lines.push(format!("request {} has no result at node-1", intent.request_id()));
        }
        Err(ClientError::Refused(refused)) if refused.reason == Reason::RequestNotFound => {
            lines.push(format!("request {} is not known at node-1", intent.request_id()));
        }
        Err(other) => return Err(other.into()),
    }

    let (cluster, client) = tour.cluster()?;
    cluster.start_all()?;
    cluster.wait_ready(client).await?;
    let signed = client.sign(&intent).await?;
    let report = sign::verify_permitted(tour, "restarted, the same request", &intent, &signed)?;
    lines.extend(report);
    Ok(lines)
}

/// Temporarily removes an HSM's files. Calls that need the HSM fail immediately with the reason, and others still work.
pub async fn hsm_outage(tour: &mut Tour) -> StepReport {
    let hsm_dir = tour.dir.join("node-1/tokens");
    let moved_dir = tour.dir.join("node-1/tokens.away");
    let client = tour.client()?.clone();
    let issuer = Issuer::of(&client).await?;
    std::fs::rename(&hsm_dir, &moved_dir).context("cannot remove the HSM's files")?;
    let mut lines = vec![format!("the HSM of node-1 is disconnected: {}", jwt_refused(&client, &issuer).await?)];
    lines.extend(sign::message(tour).await?);
    std::fs::rename(&moved_dir, &hsm_dir).context("cannot restore the HSM's files")?;
    let start_time = Instant::now();
    while issuer.sign(&client, jwt::AUDIENCE).await.is_err() {
        ensure!(start_time.elapsed() < HSM_RECOVERY_TIMEOUT, "the HSM is back, and node-1 does not sign with it");
        tokio::time::sleep(HSM_POLL_INTERVAL).await;
    }
    lines.push(format!("the HSM is back: its key signs again, {:.1} s later", start_time.elapsed().as_secs_f64()));
    Ok(lines)
}

/// Returns the error for signing a JWT while the key's HSM is unavailable.
async fn jwt_refused(client: &Client, issuer: &Issuer) -> anyhow::Result<String> {
    let start_time = Instant::now();
    loop {
        match issuer.sign(client, jwt::AUDIENCE).await {
            Err(ClientError::Refused(refused)) if refused.reason == Reason::Hsm => {
                return Ok(format!("UNAVAILABLE {} for the key `{}`", refused.reason.as_str(), jwt::KEY));
            }
            Err(other) => return Err(other).context("expected UNAVAILABLE HSM"),
            // The PKCS#11 module may use its cache for a moment.
            Ok(_) => ensure!(start_time.elapsed() < HSM_RECOVERY_TIMEOUT, "the key signs without its HSM"),
        }
        tokio::time::sleep(HSM_POLL_INTERVAL).await;
    }
}

/// Restarts every node, which discards all in-memory state.
pub async fn restart(tour: &mut Tour) -> StepReport {
    let (cluster, client) = tour.cluster()?;
    cluster.stop_all().await?;
    cluster.start_all()?;
    cluster.wait_ready(client).await?;
    let client = tour.client()?;
    let Some(earlier_transfer) = &tour.transfer else {
        bail!("this demo step needs the transfer that an earlier step signs, but none was signed")
    };
    sign::expect_same_result(client, earlier_transfer).await?;
    let mut lines = sign::one_transfer(tour, 12).await?;
    lines.extend(sign::message(tour).await?);
    lines.push(format!("request {} still gives the same bytes", earlier_transfer.intent.request_id()));
    Ok(lines)
}
