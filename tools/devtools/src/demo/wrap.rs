//! Demo step: key wrapping with a KEK.

use super::tour::{StepReport, Tour};
use anyhow::{bail, ensure};
use tally_client::{Client, ClientError, RequestParams, Wrapped};
use tally_domain::{EncryptionContext, KekChange, KekNumber, KeyName, NodeName, Reason};

/// The destruction delay for the first version, in seconds. It is the minimum that nodes accept.
const DAY_SECONDS: u32 = 24 * 3_600;

/// Wraps a data key, rewraps it after a rotation, and unwraps it. Unwrapping with the wrong context must fail.
pub async fn run(tour: &Tour) -> StepReport {
    let client = tour.client()?;
    let vault = KeyName::parse("vault")?;
    let home = client.node().await?.node;
    let created = client
        .create_kek(&client.sign_intent(RequestParams::create_kek(vault.clone(), home.clone()).note("demo"))?)
        .await?;
    ensure!(
        created.kek.state == "active" && created.kek.home == home,
        "the KEK is {} at {}",
        created.kek.state,
        created.kek.home
    );

    let params = RequestParams::generate_data_key(vault.clone(), context("7")?, 32, true);
    // The other node redirects the client to the home node.
    let key = client.rotated(1).generate_data_key(&client.sign_intent(params)?).await?;
    let Some(plaintext) = &key.plaintext else { bail!("the data key was not shown") };
    let rotated = change_kek(client, &vault, KekChange::Rotate).await?;
    ensure!(rotated == "enabled", "the new version is {rotated}");
    let params = RequestParams::rewrap(vault.clone(), context("7")?, &key.wrapped.blob, None);
    let rewrapped = client.rewrap(&client.sign_intent(params)?, &key.wrapped.blob).await?;
    ensure!(rewrapped.by.version == KekNumber(2), "version {} rewrapped it", rewrapped.by.version);
    let params = RequestParams::unwrap(vault.clone(), context("7")?, &rewrapped.blob);
    let unwrapped = client.unwrap(&client.sign_intent(params)?, &rewrapped.blob).await?;
    ensure!(unwrapped.plaintext.expose() == plaintext.expose(), "the unwrapped key differs from the original");

    let params = RequestParams::unwrap(vault.clone(), context("8")?, &rewrapped.blob);
    let wrong_context_reason = match client.unwrap(&client.sign_intent(params)?, &rewrapped.blob).await {
        Err(ClientError::Refused(refused)) => refused.reason,
        Err(other) => return Err(other.into()),
        Ok(_) => bail!("the data key was unwrapped with the wrong context"),
    };
    ensure!(
        wrong_context_reason == Reason::BlobTampered,
        "expected BLOB_TAMPERED, but the request was refused with {}",
        wrong_context_reason.as_str()
    );
    let first = KekNumber(1);
    let pending = change_kek(client, &vault, KekChange::Destroy(first, DAY_SECONDS)).await?;
    let cancelled = change_kek(client, &vault, KekChange::Cancel(first)).await?;
    ensure!((pending.as_str(), cancelled.as_str()) == ("pending-destruction", "disabled"), "{pending}, {cancelled}");
    Ok(report(&home, &created.rule, &key.wrapped, &rewrapped, wrong_context_reason))
}

fn report(
    home: &NodeName,
    rule: &str,
    first: &Wrapped,
    rewrapped: &Wrapped,
    wrong_context_reason: Reason,
) -> Vec<String> {
    vec![
        format!("vault: AES-256 in the HSM of {home} by rule {rule}"),
        format!("a data key of 32 bytes: PERMITTED by rule {}, {} bytes wrapped", first.by.rule, first.blob.len()),
        format!("rotated and rewrapped by version {}: it unwraps to the same key", rewrapped.by.version),
        format!("with invoice=8 instead of invoice=7: INVALID_ARGUMENT {}", wrong_context_reason.as_str()),
        "version 1 was to be destroyed in a day; that was cancelled, and it is disabled".into(),
    ]
}

fn context(invoice: &str) -> anyhow::Result<EncryptionContext> {
    let pairs = [("app", "demo"), ("invoice", invoice)].map(|(key, value)| (key.to_owned(), value.to_owned()));
    Ok(EncryptionContext::from_pairs(pairs)?)
}

async fn change_kek(client: &Client, kek: &KeyName, change: KekChange) -> anyhow::Result<String> {
    let intent = client.sign_intent(RequestParams::change_kek(kek.clone(), change).note("demo"))?;
    Ok(client.change_kek(&intent).await?.version.state)
}
