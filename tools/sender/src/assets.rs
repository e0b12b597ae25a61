//! The assets of the active bundle, which give an order's symbol and amount their meaning.

use crate::cluster::agreed;
use crate::payment::{Rejection, Terms, Transfer, parse_amount};
use crate::text::Text;
use alloy_primitives::Address;
use anyhow::Context as _;
use serde::Deserialize;
use tally_client::{Client, ClientError};
use tally_domain::{Digest, text};
use tally_policy::SignedBundle;

/// The rows of `assets.toml`. The nodes have validated them.
#[derive(Deserialize)]
pub(crate) struct Assets {
    #[serde(default)]
    asset: Vec<Asset>,
}

#[derive(Deserialize)]
struct Asset {
    symbol: String,
    chain: String,
    contract: Option<String>,
    decimals: u8,
    #[serde(default)]
    items: bool,
}

/// The digest of the active bundle. One node alone could report other decimals, and so multiply a payment.
pub(crate) async fn active_bundle(client: &Client) -> Result<Digest, ClientError> {
    agreed(client, "the active bundle", async |node: Client| Ok(node.policy().await?.digest)).await
}

impl Assets {
    /// Fetches the bundle with this digest from the first node that has it.
    pub(crate) async fn fetch(client: &Client, digest: Digest) -> anyhow::Result<Self> {
        let mut failure = None;
        for node in (0..).map_while(|index| client.pinned(index)) {
            let bundle = node.signed_policy().await.map_err(|error| failure = Some(error)).ok().flatten();
            let bundle = bundle.and_then(|bytes| SignedBundle::from_bytes(&bytes).ok());
            if let Some(bundle) = bundle.filter(|bundle| bundle.digest() == digest) {
                let file = bundle.files()?.remove("assets.toml").unwrap_or_default();
                return toml::from_str(&text::read(&file)?).context("cannot read assets.toml in the active bundle");
            }
        }
        let advice = "no node has returned the active bundle; try again, and check that the nodes have a signed bundle";
        Err(failure.map_or_else(|| anyhow::anyhow!(advice), |error| anyhow::Error::new(error).context(advice)))
    }

    pub(crate) fn transfer(&self, chain: &str, terms: &Terms) -> Result<Transfer, Rejection> {
        let sendable = || self.asset.iter().filter(|asset| asset.chain == chain && !asset.items);
        let Some(asset) = sendable().find(|asset| asset.symbol == terms.asset) else {
            let symbols: Vec<_> = sendable().map(|asset| asset.symbol.as_str()).collect();
            let known = if symbols.is_empty() { "none".into() } else { symbols.join(", ") };
            let detail =
                format!("`asset` must be a coin or token on {chain} in the bundle's assets.toml; it has {known}");
            return Err(Rejection::Invalid(detail));
        };
        let units = parse_amount(&terms.amount, asset.decimals);
        let units = units.map_err(|cause| Rejection::Invalid(format!("`amount` {cause}")))?;
        let token = asset.contract.as_deref().map(str::parse::<Address>).transpose();
        let token = token.map_err(|_| Rejection::Invalid("the asset's contract is not an EVM address".into()))?;
        if token == Some(terms.to.0) {
            return Err(Rejection::Invalid("`to` is the token's own contract; give the payee's address".into()));
        }
        Ok(Transfer { token: token.map(Text), units, to: terms.to })
    }
}
