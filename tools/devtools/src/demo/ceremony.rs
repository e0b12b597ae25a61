//! Demo steps: a key ceremony imports an existing wallet, which then pays from its old address.

use super::sign::usdc_transfer;
use super::tour::{StepReport, Tour};
use crate::rehearsal::Stage;
use anyhow::{Context as _, ensure};
use tally_ceremony::Script;
use tally_ceremony::script::SHIPPED;
use tally_cli_support::crosscheck;
use tally_client::RequestParams;
use tally_domain::{DerivationPath, KeyName};

/// The name under which the wallet is imported. The development policy has a rule for it.
const KEY: &str = "imported";

/// The first EVM address of the BIP-39 test phrase that the stand-ins import, and its path below the imported key.
const OLD_ADDRESS: &str = "0x9858EfFD232B4033E47d90003D41EC34EcaEda94";
const OLD_PATH: &str = "m/0/0";

/// Runs the shipped import script with stand-ins for its participants, verifies the transcript, and prints the record.
pub async fn run(tour: &Tour) -> StepReport {
    let (_, text) = SHIPPED.iter().find(|(name, _)| *name == "import").context("no import script is shipped")?;
    let script = Script::parse(text.as_bytes())?;
    let stage = Stage::create(&tour.dir, &script)?;
    let folder = stage.open(KEY).await?;
    stage.play(&folder, &mut |_| Ok(())).await?;
    stage.verify(&folder).await?;

    let record = folder.with_extension("html");
    let html = std::fs::read_to_string(&record).with_context(|| format!("cannot read {}", record.display()))?;
    ensure!(html.contains("Closed and verified"), "the printed record does not say that the run was verified");
    ensure!(html.contains(OLD_ADDRESS), "the printed record lacks the wallet's address");
    let steps: Vec<_> = script.steps.iter().map(|step| step.id.as_str()).collect();
    Ok(vec![
        format!("steps: {}", steps.join(", ")),
        "the BIP-39 words were split offline into one encrypted share for each signer; no node saw the whole key"
            .into(),
        format!("the transcript has {} signed files, and agrees with the audit logs", folder.read_dir()?.count()),
        format!("the printed record is {}", record.display()),
    ])
}

/// Signs a transfer with the imported key, and recovers the wallet's old address from the signature.
pub async fn pay_from_old_address(tour: &Tour) -> StepReport {
    let client = tour.client()?;
    let name = KeyName::parse(KEY)?;
    ensure!(client.key_details(&name).await?.imported, "the key is not shown as imported");
    let params = RequestParams::sign_evm(name, "eip155:1", usdc_transfer(0, 250)?);
    let intent = client.sign_intent(params.path(DerivationPath::parse(OLD_PATH)?))?;
    let signed = client.sign(&intent).await?;
    let sender = crosscheck::verify(intent.intent(), &signed)?.sender;
    ensure!(sender.as_deref() == Some(OLD_ADDRESS), "libsecp256k1 recovers {sender:?}, and not {OLD_ADDRESS}");
    Ok(vec![
        format!(
            "250 USDC to a vendor: PERMITTED by rule {}, sender {OLD_ADDRESS} recovered by libsecp256k1",
            signed.rule
        ),
        format!("raw transaction 0x{}", hex::encode(&signed.signed_payload)),
    ])
}
