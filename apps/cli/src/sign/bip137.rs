//! Formats the signature of a BIP-137 message, and `tally verify-message`.

use anyhow::Context as _;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::json;
use std::path::PathBuf;
use tally_chains::bitcoin::{AddressType, address, bip137};
use tally_cli_support::output::{CommandOutput, UsageError, field};
use tally_cli_support::{crosscheck, input};
use tally_client::{Bip137Address, Signed};
use tally_domain::{ExactNetwork, Intent, PayloadKind};

pub(super) fn address_type(text: &str) -> Result<AddressType, &'static str> {
    match AddressType::parse(text) {
        Some(AddressType::P2tr) => Err("BIP-137 has no form for Taproot addresses; use --bitcoin-message (BIP-322)"),
        other => other.ok_or("expected p2wpkh, p2sh-p2wpkh or p2pkh"),
    }
}

/// Returns the signature with the header byte of an address type.
pub fn encode(signed: &Signed, kind: AddressType) -> Option<[u8; 65]> {
    signed.bip137_signature(match kind {
        AddressType::P2pkh => Bip137Address::P2pkh,
        AddressType::P2shP2wpkh => Bip137Address::P2shP2wpkh,
        AddressType::P2wpkh => Bip137Address::P2wpkh,
        AddressType::P2tr => return None,
    })
}

/// Formats the address and the signature as a wallet takes them, after verifying them as it would.
pub(super) fn render(intent: &Intent, signed: &Signed, kind: AddressType) -> anyhow::Result<CommandOutput> {
    let network = ExactNetwork::of_chain(&intent.chain).context("the request does not name a network")?;
    let key = crosscheck::all_signatures(signed).first().map(|one| one.chain_public_key()).unwrap_or_default();
    let address = address(&key, kind, network)?;
    let signature = encode(signed, kind).context("the node's answer is not an ECDSA signature")?;
    bip137::verify(&address, intent.payload(), &signature)?;
    let signature = BASE64_STANDARD.encode(signature);
    let text = [field("address", &address), field("bip137", &signature)].join("\n");
    Ok(CommandOutput::success(text, json!({ "address": address, "type": kind.as_str(), "signature": signature })))
}

/// `tally verify-message`
#[derive(Debug, clap::Args)]
pub struct VerifyMessage {
    /// The file with the message, byte for byte. Use `-` for standard input.
    file: PathBuf,
    /// The Bitcoin address that is said to have signed.
    #[arg(long)]
    address: String,
    /// The signature, in Base64.
    #[arg(long, value_name = "BASE64")]
    signature: String,
}

impl VerifyMessage {
    pub fn run(self) -> anyhow::Result<CommandOutput> {
        let signature = BASE64_STANDARD.decode(self.signature.trim());
        let signature = signature.map_err(|_| UsageError("the signature is not Base64".into()))?;
        let address = self.address.trim();
        let message = input::read(&self.file)?;
        if let Err(error) = bip137::verify(address, &message, &signature) {
            let mut reasons = super::invisible_byte_notes(PayloadKind::Bip137Message, &message);
            reasons.retain(|_| error == bip137::BadSignature::Mismatch);
            anyhow::bail!("{error}{}", reasons.iter().flat_map(|reason| ["; ", reason]).collect::<String>());
        }
        let text = format!("VALID: the key of {address} has signed the message");
        Ok(CommandOutput::success(text, json!({ "valid": true, "address": address })))
    }
}
