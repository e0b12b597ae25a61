//! The step in which the policy changes.

use super::sign;
use super::tour::{StepReport, Tour};
use crate::dev::files::ADMINS;
use anyhow::{Context as _, bail, ensure};
use std::path::Path;
use tally_cli_support::clock::now;
use tally_client::{Client, ClientError, RequestParams, signing_key};
use tally_domain::{KeyName, Reason};
use tally_policy::{SignedBundle, Trust, VALIDITY_MAX_MS, Validity};
use tally_policy_tools::Edit;

/// A message size that is permitted at first, and forbidden by the rule that this step adds.
const LARGE_MESSAGE_BYTES: usize = 2_000;

const FORBID_LARGE_MESSAGES: &str = r#"
@id("no-large-messages")
forbid (principal, action == Action::"sign_message", resource) when { context.message.bytes > 1024 };
"#;

/// Shows that a restrictive change takes effect immediately, while a permissive change is time-locked and can be
/// vetoed.
pub async fn run(tour: &Tour) -> StepReport {
    let client = tour.client()?;
    let large = || anyhow::Ok(RequestParams::sign_message(KeyName::parse("fast")?, vec![b'x'; LARGE_MESSAGE_BYTES]));
    client.sign(&client.sign_intent(large()?)?).await.context("the first bundle should permit a large message")?;

    let restrictive = next_bundle(tour, client, 2, |policy| policy + FORBID_LARGE_MESSAGES).await?;
    let proposed = client.propose(restrictive).await?.proposal;
    ensure!(proposed.state == "active", "the restrictive change is {}", proposed.state);
    let mut lines =
        vec![format!("version 2 forbids large messages: active immediately with {} votes", proposed.voted_by.len())];
    let denying_rule = expect_denial(&client.rotated(1), large()?).await?;
    lines.push(format!("the same message once more: DENIED {} by {denying_rule}", Reason::PolicyDenied.as_str()));
    sign::message(tour).await?;

    let relax = |policy: String| policy.replace("decimal(\"1000\")", "decimal(\"9000\")");
    let proposed = client.propose(next_bundle(tour, client, 3, relax).await?).await?.proposal;
    ensure!(proposed.state == "waiting", "the permissive change is {}", proposed.state);
    let hot = tour.hot_key()?.name.clone();
    let transfer = RequestParams::sign_evm(hot, "eip155:1", sign::usdc_transfer(21, 5_000)?);
    expect_denial(client, transfer).await?;
    let change = proposed.changes.first().context("no change is shown")?;
    lines.push(format!(
        "version 3 relaxes {}: it is time-locked, and a transfer of 5000 is denied as before",
        change.item
    ));
    let vetoed =
        client.rotated(2).veto(&client.sign_intent(RequestParams::veto_policy(proposed.name)?.note("demo"))?).await?;
    ensure!(vetoed.proposal.state == "vetoed", "the vetoed bundle is {}", vetoed.proposal.state);
    let vetoing_nodes: Vec<_> = vetoed.proposal.vetoed_by.iter().map(|node| node.as_str()).collect();
    lines.push(format!("vetoed by {}, which the others honour", vetoing_nodes.join(", ")));
    Ok(lines)
}

/// Expects a policy denial, and returns the rule that it names.
async fn expect_denial(client: &Client, params: RequestParams) -> anyhow::Result<String> {
    match client.sign(&client.sign_intent(params)?).await {
        Err(ClientError::Refused(refused)) if refused.reason == Reason::PolicyDenied => {
            Ok(refused.metadata.get("rule").cloned().unwrap_or_default())
        }
        Err(other) => Err(other).context("expected POLICY_DENIED"),
        Ok(_) => bail!("the request should have been denied, but it was signed"),
    }
}

/// Builds the next bundle by editing the active bundle's rules, and signs it as two of the admins.
async fn next_bundle(
    tour: &Tour,
    client: &Client,
    version: u64,
    edit: impl FnOnce(String) -> String,
) -> anyhow::Result<Vec<u8>> {
    let active = client.signed_policy().await?.context("the node's policy is not signed")?;
    let signed = SignedBundle::from_bytes(&active)?;
    let previous = signed.verify(Trust::PreviouslyVerified(signed.digest()), now())?;
    let mut files = signed.files()?;
    let policy = files.get("policy.cedar").context("the bundle has no rules")?.clone();
    files.insert("policy.cedar".into(), edit(String::from_utf8(policy)?).into_bytes());
    let files = Edit::Version { version }.apply(files)?;
    let not_before = now();
    let validity = Validity { not_before, not_after: not_before.plus(VALIDITY_MAX_MS) };
    let mut next_bundle = SignedBundle::pack(&files, Some(&previous), validity)?;
    for name in ADMINS.iter().take(2) {
        next_bundle.sign(&signing_key(&admin_key(&tour.dir, name))?);
    }
    Ok(next_bundle.to_bytes())
}

fn admin_key(dir: &Path, name: &str) -> std::path::PathBuf {
    dir.join("client/admins").join(format!("{name}.key"))
}
