//! The steps with Bitcoin and Solana.

use super::approve::{VALID_MS, approver_key, expect_pending, expect_refusal, wait_for_signature};
use super::tour::{StepReport, Tour, create_threshold_key};
use crate::dev::samples::{self, Change};
use anyhow::{Context as _, ensure};
use tally_cli_support::approve::decide;
use tally_cli_support::crosscheck;
use tally_cli_support::public_key::wallet;
use tally_client::RequestParams;
use tally_domain::approval::Verdict;
use tally_domain::solana::SolanaTransaction;
use tally_domain::{DerivationPath, Network, Purpose, Reason, Scheme};

/// Pays two vendors from two UTXOs. The same transaction with its change sent elsewhere is refused.
pub async fn bitcoin(tour: &Tour) -> StepReport {
    let client = tour.client()?;
    let (btc, _) = create_threshold_key(client, "btc", Scheme::EcdsaSecp256k1, Purpose::Transaction).await?;
    let wallet = wallet(&btc.clone().into(), &DerivationPath::default())?;
    let pay = |change| -> anyhow::Result<_> {
        let psbt = samples::psbt(&wallet, 0, 2, [1_000_000, 6_000_000], change)?;
        Ok(client.sign_intent(RequestParams::sign_psbt(btc.name.clone(), Network::Bitcoin, psbt))?)
    };
    let own_change = pay(Change::Own)?;
    let diverted_change = pay(Change::Elsewhere)?;
    let facts = client.simulate(&own_change, None).await?.facts;
    let expected = ["2 payments", "from 2 inputs", "0.029975 BTC kept as change, at m/1/0"];
    ensure!(expected.iter().all(|part| facts.contains(part)), "the nodes read {facts:?}");
    let signed = client.sign(&own_change).await?;
    crosscheck::verify(own_change.intent(), &signed)?;
    let id = signed.transaction_id.context("the transaction is not complete")?;
    let refused = expect_refusal(client, &diverted_change).await?;
    ensure!(
        refused.reason == Reason::TxUnsafe,
        "expected TX_UNSAFE, but the request was refused with {}",
        refused.reason.as_str()
    );
    Ok(vec![
        facts,
        format!("PERMITTED by rule {}: {} signatures, ready to send as {id}", signed.rule, signed.signatures.len()),
        format!(
            "with the change sent elsewhere: DENIED TX_UNSAFE, {}",
            refused.metadata.get("detail").context("the TX_UNSAFE error has no `detail`")?
        ),
    ])
}

/// Sends a 2500 USDC transfer with a durable nonce. It stays pending until it has two approvals.
pub async fn solana(tour: &Tour) -> StepReport {
    let client = tour.client()?;
    let (sol, _) = create_threshold_key(client, "sol", Scheme::Ed25519, Purpose::Transaction).await?;
    let transaction = samples::usdc_transfer(&wallet(&sol.clone().into(), &DerivationPath::default())?, 2_500)?;
    let content = SolanaTransaction { transaction, ..SolanaTransaction::default() };
    let intent =
        client.sign_intent(RequestParams::sign_solana(sol.name, Network::Solana, &content).valid_for(VALID_MS))?;
    let id = intent.request_id();
    let missing = expect_pending(client, &intent).await?;
    let agreed = decide(client, id, &approver_key(tour, "alice"), Verdict::Approve).await?;
    ensure!(
        ["2500 USDC", "DOES NOT EXPIRE"].iter().all(|part| agreed.text().contains(part)),
        "the summary is {:?}",
        agreed.text()
    );
    expect_pending(client, &intent).await?;
    decide(client, id, &approver_key(tour, "bob"), Verdict::Approve).await?;
    let signed = wait_for_signature(client, id).await?;
    crosscheck::verify(intent.intent(), &signed)?;
    let transaction_id = signed.transaction_id.context("the transaction is not complete")?;
    Ok(vec![
        format!("2500 USDC: NEEDS APPROVAL, {missing}; alice and bob approve:"),
        agreed.text().into(),
        format!("PERMITTED by rule {}, verified by AWS-LC, ready to send as {transaction_id}", signed.rule),
    ])
}
