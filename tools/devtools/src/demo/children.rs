//! Demo step: derived keys, for Ed25519 and for Taproot outputs.
//!
//! `fast` and `tap` are the names of the demo's Ed25519 and Taproot threshold keys.

use super::tour::{StepReport, Tour, create_threshold_key};
use anyhow::{Context as _, ensure};
use tally_chains::{BitcoinNetwork, taproot_address};
use tally_cli_support::crosscheck;
use tally_client::{Client, KeyBacking, RequestParams};
use tally_domain::{DerivationPath, KeyName, Purpose, Scheme};

/// Signs a message with a child of each key. Independent libraries derive the same child from the root.
pub async fn run(tour: &Tour) -> StepReport {
    let client = tour.client()?;
    let path = DerivationPath::parse("m/0/7")?;
    let fast = client.key(&KeyName::parse("fast")?).await?;
    let KeyBacking::Threshold { chain_code, .. } = &fast.backing else {
        anyhow::bail!("the demo key `fast` is not a threshold key")
    };
    let chain_code = chain_code.context("fast has no chain code")?;
    let child = crosscheck::ed25519_child(&fast.public_key, chain_code.0, path.steps())?;
    let fast_rule = sign_with_child(client, &fast.name, &path, &child).await?;

    let (tap, tap_line) = create_threshold_key(client, "tap", Scheme::Taproot, Purpose::Message).await?;
    let xpub = tap.xpub().context("tap has no extended public key")?;
    let output = crosscheck::taproot_child(xpub, path.steps())?;
    let tap_rule = sign_with_child(client, &tap.name, &path, &output).await?;
    Ok(vec![
        format!("fast {path}: {}, which curve25519-dalek computes too", hex::encode(&child)),
        format!("PERMITTED by rule {fast_rule}, verified by AWS-LC under that child"),
        tap_line,
        format!(
            "tap {path}: {}, the output that libsecp256k1 computes too",
            taproot_address(&output, BitcoinNetwork::Main)?
        ),
        format!("PERMITTED by rule {tap_rule}, verified by libsecp256k1 as BIP-340 under that output's key"),
    ])
}

/// Signs with the child key, and returns the rule that permitted it.
async fn sign_with_child(
    client: &Client,
    key: &KeyName,
    path: &DerivationPath,
    child: &[u8],
) -> anyhow::Result<String> {
    ensure!(client.derive(key, path).await?.public_key == child, "the node derives another key at {path}");
    let params = RequestParams::sign_message(key.clone(), b"two halves of a tiger".to_vec()).path(path.clone());
    let intent = client.sign_intent(params)?;
    let signed = client.sign(&intent).await?;
    ensure!(signed.public_key == child, "the public key in the response is not the child key");
    crosscheck::verify(intent.intent(), &signed)?;
    Ok(signed.rule)
}
