//! Demo steps: permitted and denied signing requests.
//!
//! `hot` is the demo's ECDSA threshold key for EVM transactions, and `fast` is its Ed25519 threshold key for messages.

use super::tour::{SignedTransfer, StepReport, Tour};
use crate::dev::files::{USDC, USDC_UNIT, VENDOR};
use crate::dev::init::SIGNERS;
use anyhow::{bail, ensure};
use tally_chains::{Eip1559, eip1559_unsigned, erc20_transfer_input, parse_evm_address};
use tally_cli_support::crosscheck;
use tally_client::{Client, ClientError, Refused, RequestParams, Signed, SignedIntent};
use tally_domain::facts::Amount;
use tally_domain::{KeyName, Reason, RequestId};

/// A tenth of an ether in wei.
const TENTH_OF_ETHER: u128 = 100_000_000_000_000_000;

/// Two transfers that policy permits.
pub async fn transfers(tour: &mut Tour) -> StepReport {
    let client = tour.client()?;
    let hot = tour.hot_key()?;
    let mut lines = Vec::new();
    let usdc = client.sign_intent(RequestParams::sign_evm(hot.name.clone(), "eip155:1", usdc_transfer(0, 250)?))?;
    let signed = client.sign(&usdc).await?;
    lines.extend(verify_permitted(tour, "250 USDC to a vendor", &usdc, &signed)?);
    let ether = client.sign_intent(RequestParams::sign_evm(hot.name.clone(), "eip155:1", ether_transfer(1)?))?;
    let ether_signed = client.sign(&ether).await?;
    lines.extend(verify_permitted(tour, "0.1 ETH to a vendor", &ether, &ether_signed)?);
    tour.transfer = Some(SignedTransfer { intent: usdc, signed });
    Ok(lines)
}

/// Signs a message with the key `fast`.
pub async fn message(tour: &Tour) -> StepReport {
    let client = tour.client()?;
    let text = b"two halves of a tiger".to_vec();
    let intent = client.sign_intent(RequestParams::sign_message(KeyName::parse("fast")?, text))?;
    let signed = client.sign(&intent).await?;
    let key = client.key(&KeyName::parse("fast")?).await?;
    ensure!(signed.public_key == key.public_key, "the response has the wrong public key");
    crosscheck::verify(intent.intent(), &signed)?;
    Ok(vec![
        format!("PERMITTED by rule {}, verified by AWS-LC", signed.rule),
        format!("signature {}", hex::encode(&signed.signature)),
    ])
}

/// Checks that a transfer above the rule's amount is denied.
pub async fn over_amount(tour: &Tour) -> StepReport {
    let refused = refusal(tour, usdc_transfer(2, 5_000)?).await?;
    ensure!(
        refused.reason == Reason::PolicyDenied,
        "the request was denied for an unexpected reason: {}",
        refused.reason.as_str()
    );
    let rule = metadata_value(&refused, "rule");
    let condition = metadata_value(&refused, "condition");
    ensure!(rule.contains("payouts-small"), "the answer does not name the rule payouts-small: {:?}", refused.metadata);
    ensure!(condition.contains("1000"), "the answer does not show the amount's condition: {:?}", refused.metadata);
    Ok(vec![format!("DENIED {}: rule {rule} needs {condition}", refused.reason.as_str())])
}

/// Checks that call data that the nodes cannot decode is denied.
pub async fn opaque_call(tour: &Tour) -> StepReport {
    let refused = refusal(tour, usdc_contract_call(3, hex::decode("deadbeef")?)?).await?;
    ensure!(
        refused.reason == Reason::TxOpaque,
        "the request was denied for an unexpected reason: {}",
        refused.reason.as_str()
    );
    let metadata: Vec<_> = refused.metadata.iter().map(|(name, value)| format!("{name}: {value}")).collect();
    Ok(vec![format!("DENIED {}", refused.reason.as_str()), metadata.join(", ")])
}

/// Repeats a request at every signer, then reuses its request ID with different content.
pub async fn retry(tour: &Tour) -> StepReport {
    let client = tour.client()?;
    let Some(earlier_transfer) = &tour.transfer else {
        bail!("this demo step needs the transfer that an earlier step signs, but none was signed")
    };
    for index in 0..usize::from(SIGNERS) {
        let Some(node_client) = client.only(index) else { continue };
        expect_same_result(&node_client, earlier_transfer).await?;
    }
    let id = earlier_transfer.intent.request_id();
    let conflict = expect_refusal(
        client,
        RequestParams::sign_evm(tour.hot_key()?.name.clone(), "eip155:1", usdc_transfer(0, 251)?),
        Some(id),
    );
    let conflict = conflict.await?;
    ensure!(
        conflict.reason == Reason::RequestIdConflict,
        "expected REQUEST_ID_CONFLICT, but the request was refused with {}",
        conflict.reason.as_str()
    );
    Ok(vec![
        format!("request {id}: the same signature, transaction and quorum certificate from every node"),
        format!("with 251 instead of 250: REFUSED {}", conflict.reason.as_str()),
    ])
}

/// Asks for a signed transfer again, and expects the very same answer.
pub async fn expect_same_result(client: &Client, earlier_transfer: &SignedTransfer) -> anyhow::Result<()> {
    let retry = client.sign(&earlier_transfer.intent).await?;
    ensure!(retry == earlier_transfer.signed, "the same request gave a different answer");
    Ok(())
}

/// Signs a transfer that policy permits, and checks it.
pub async fn one_transfer(tour: &Tour, nonce: u64) -> anyhow::Result<Vec<String>> {
    let client = tour.client()?;
    let payload = usdc_transfer(nonce, 10)?;
    let intent = client.sign_intent(RequestParams::sign_evm(tour.hot_key()?.name.clone(), "eip155:1", payload))?;
    let signed = client.sign(&intent).await?;
    verify_permitted(tour, "10 USDC to a vendor", &intent, &signed)
}

/// Verifies a permitted transfer with libsecp256k1, and returns its report lines.
pub fn verify_permitted(
    tour: &Tour,
    label: &str,
    intent: &SignedIntent,
    signed: &Signed,
) -> anyhow::Result<Vec<String>> {
    let sender = crosscheck::verify(intent.intent(), signed)?.sender;
    ensure!(sender == tour.hot_key()?.evm_address, "libsecp256k1 recovers {sender:?}, which is not the key's address");
    ensure!(signed.certificate.votes.len() == 2, "the quorum certificate has {} votes", signed.certificate.votes.len());
    Ok(vec![
        format!(
            "{label}: PERMITTED by rule {}, sender {} recovered by libsecp256k1",
            signed.rule,
            sender.unwrap_or_default()
        ),
        format!("raw transaction 0x{}", hex::encode(&signed.signed_payload)),
    ])
}

/// A USDC transfer to the vendor.
pub fn usdc_transfer(nonce: u64, usdc_amount: u128) -> anyhow::Result<Vec<u8>> {
    usdc_transfer_to(VENDOR, nonce, usdc_amount)
}

pub fn usdc_transfer_to(to: &str, nonce: u64, usdc_amount: u128) -> anyhow::Result<Vec<u8>> {
    usdc_contract_call(nonce, erc20_transfer_input(parse_evm_address(to)?, amount(usdc_amount * u128::from(USDC_UNIT))))
}

fn usdc_contract_call(nonce: u64, input: Vec<u8>) -> anyhow::Result<Vec<u8>> {
    transaction(nonce, USDC, amount(0), input)
}

fn ether_transfer(nonce: u64) -> anyhow::Result<Vec<u8>> {
    transaction(nonce, VENDOR, amount(TENTH_OF_ETHER), Vec::new())
}

fn transaction(nonce: u64, to: &str, value: Amount, input: Vec<u8>) -> anyhow::Result<Vec<u8>> {
    Ok(eip1559_unsigned(&Eip1559 {
        chain_id: 1,
        nonce,
        max_priority_fee_per_gas: 1_000_000_000,
        max_fee_per_gas: 20_000_000_000,
        gas_limit: 100_000,
        to: Some(parse_evm_address(to)?),
        value,
        input,
    }))
}

fn amount(n: u128) -> Amount {
    Amount(alloy_primitives::U256::from(n).to_be_bytes())
}

async fn refusal(tour: &Tour, payload: Vec<u8>) -> anyhow::Result<Refused> {
    expect_refusal(tour.client()?, RequestParams::sign_evm(tour.hot_key()?.name.clone(), "eip155:1", payload), None)
        .await
}

/// Sends a request that must be refused, and returns the error.
async fn expect_refusal(client: &Client, params: RequestParams, id: Option<RequestId>) -> anyhow::Result<Refused> {
    let intent = client.sign_intent(match id {
        Some(id) => params.request_id(id),
        None => params,
    })?;
    match client.sign(&intent).await {
        Err(ClientError::Refused(refused)) => Ok(*refused),
        Err(other) => Err(other.into()),
        Ok(signed) => {
            bail!("the request should have been refused, but it was signed, permitted by rule {}", signed.rule)
        }
    }
}

fn metadata_value<'a>(refused: &'a Refused, name: &str) -> &'a str {
    refused.metadata.get(name).map_or("", String::as_str)
}
