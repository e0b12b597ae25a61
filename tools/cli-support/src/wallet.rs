//! What the command line and the agent both need to request a Bitcoin, Solana or Tron signature.

use crate::public_key;
use tally_client::ExactKeyInfo;
use tally_domain::facts::Facts;
use tally_domain::{Edition, ExactNetwork, Intent, Network, WalletFormat};

/// The age at which a Solana blockhash has certainly expired: its 150 slots of 250 ms take 38 seconds. A request is
/// valid for no longer, because a later signature is worthless and would still count against limits.
pub const BLOCKHASH_LIFETIME_MS: u64 = 45_000;

/// Selects the network of a request for the chain whose main network is `main`: the given one, or else the key's own if
/// it belongs to that chain, or else `main`.
///
/// # Errors
/// If the given network belongs to another chain.
pub fn network(
    given: Option<ExactNetwork>,
    key_chain: Option<&str>,
    main: ExactNetwork,
) -> Result<ExactNetwork, String> {
    let is_of_chain = |network: &ExactNetwork| network.main() == main;
    match given {
        Some(other) if !is_of_chain(&other) => {
            Err(format!("this content is for {main} or one of its test networks, not for {other}"))
        }
        _ => Ok(given.or(key_chain.and_then(ExactNetwork::of_chain).filter(is_of_chain)).unwrap_or(main)),
    }
}

/// Converts a Bitcoin or Solana network that [`network`] has selected to the SDK's type.
pub fn sdk_network(network: ExactNetwork) -> Network {
    Network::of_chain(network.chain()).unwrap_or(Network::Bitcoin)
}

/// Returns the hints that approvers see for a PSBT, such as why an output was not recognised as change. A permitted
/// request's response does not carry them, so the PSBT is decoded again. Other content has none.
pub fn psbt_hints(key: &ExactKeyInfo, intent: &Intent) -> Vec<String> {
    let decode = |format| {
        let paths = intent.transaction().map(|content| content.receiving_paths().to_vec()).unwrap_or_default();
        let wallet = public_key::wallet(key, &intent.path).ok()?;
        wallet.decode_with_receivers(Edition::NEWEST, format, &intent.chain, intent.payload(), &paths).ok()
    };
    match intent.wallet_format().filter(|format| *format == WalletFormat::Psbt).and_then(decode).map(|read| read.facts)
    {
        Some(Facts::Spend(spend)) => spend.hints,
        _ => Vec::new(),
    }
}
