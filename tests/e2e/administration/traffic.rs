//! The clients that sign throughout a history.

use super::history::SIGNERS;
use super::ledger::Ledger;
use crate::harness::requests::{self, key, message_params, recover_public_key, sign, verify_ed25519};
use std::sync::Arc;
use std::time::Duration;
use tally_client::{Client, ClientError};

pub const PAYMENT_USDC: u128 = 10;

/// The velocity limit, in payments. A history with few outages reaches it.
pub const PAYMENTS_MAX: usize = 12;

/// The pause between two requests of a client, which leaves the processors to the commands. `storm` tests load.
const PACE: Duration = Duration::from_secs(1);

/// Pays with each signer as the leader in turn, until it is aborted.
pub async fn keep_paying(client: Client, ledger: Arc<Ledger>) {
    for leader in (0..SIGNERS).cycle() {
        // Faults, freezes and the limit all refuse payments.
        let _ = pay(&client.pinned(leader).unwrap(), &ledger).await;
        tokio::time::sleep(PACE).await;
    }
}

/// The same with messages. They are under no limit, so they are signed even without a quorum.
pub async fn keep_signing(client: Client, ledger: Arc<Ledger>) {
    for leader in (0..SIGNERS).cycle() {
        if let Ok(signed) = sign(&client.pinned(leader).unwrap(), message_params("traffic")).await {
            verify_ed25519(&ledger.entries().public_keys[&key("fast")], b"traffic", &signed.signature);
        }
        tokio::time::sleep(PACE).await;
    }
}

pub async fn pay(client: &Client, ledger: &Ledger) -> Result<(), ClientError> {
    let intent = client.sign_intent(requests::pay(ledger.unique_number(), PAYMENT_USDC))?;
    ledger.entries().payments_requested.insert(intent.request_id());
    let signed = client.sign(&intent).await?;
    assert_eq!(recover_public_key(&signed), ledger.entries().public_keys[&key("hot")]);
    ledger.entries().payments_signed.insert(intent.request_id());
    Ok(())
}
