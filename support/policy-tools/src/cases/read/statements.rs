//! Parses policy test cases that sign a BIP-137 message, a statement of reserves or a trial message.

use super::{BundleError, CaseToml, Reader};
use alloy_primitives::hex;
use tally_domain::facts::{AddressProof, Facts, MessageFacts, ReservesFacts};
use tally_domain::{Digest, ExactNetwork, KeyName};
use tally_policy::internals::{canonical, network_in};
use toml::Spanned;

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Bip137Toml {
    bytes: u64,
    text: bool,
}

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ReservesToml {
    chain: Spanned<String>,
    challenge: String,
    #[serde(default)]
    block: String,
}

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct TrialToml {
    run: Option<Spanned<String>>,
}

impl Reader<'_> {
    pub(super) fn statements(&self, row: &CaseToml) -> Result<Vec<Facts>, BundleError> {
        let mut all = Vec::new();
        if let Some(ReservesToml { chain, challenge, block }) = &row.prove_reserves {
            let read = |text: &str| {
                let network = network_in(self.bundle.edition(), text).map(|network| network.chain().to_owned());
                network.or_else(|| canonical::chain(text).filter(|chain| !chain.is_empty()))
            };
            let chain = self.source.value(chain, "chain", "a network such as `bitcoin` or `eip155:1`", read)?;
            // Rules do not see the address.
            let address = String::new();
            let challenge = challenge.clone();
            let block = block.clone();
            all.push(Facts::Reserves(ReservesFacts { chain, address, challenge, block }));
        }
        if let Some(Bip137Toml { bytes, text }) = row.sign_bip137 {
            let chain = KeyName::parse(row.key.get_ref()).ok().and_then(|key| self.bundle.key_chain(&key));
            let network = chain.and_then(ExactNetwork::of_chain).unwrap_or(ExactNetwork::Bitcoin);
            let message = MessageFacts { bytes, text, on_behalf: None };
            all.push(Facts::AddressProof(AddressProof { network, address: String::new(), message, is_bip137: true }));
        }
        if let Some(TrialToml { run }) = &row.sign_trial {
            let read = |text: &str| hex::decode_to_array::<_, 32>(text).ok();
            let run = run.as_ref().map(|run| self.source.value(run, "run ID", "64 hex digits", read)).transpose()?;
            all.push(Facts::Trial(Digest(run.unwrap_or_default())));
        }
        Ok(all)
    }
}
