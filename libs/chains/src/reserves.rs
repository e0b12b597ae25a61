//! Proofs of reserves. For each address, the key signs a *statement* that names the address, the chain, an auditor's
//! challenge and optionally a block hash. The statement is typed data (EIP-712) on EVM chains, and one line of text on
//! Bitcoin and Solana.
//!
//! Nodes recognise a statement by its content, whichever call brings it, and decide it as `prove_reserves`.
//! `docs/integrate/proof-of-reserves.md` explains why no statement can move funds.

use crate::bitcoin::{bip137, parse_address, verify_taproot};
use crate::{Decoded, evm_address, parse_evm_address, solana, typed_data};
use alloy_primitives::{Address, hex};
use serde_json::{Value, json};
use std::fmt;
use tally_domain::facts::{Facts, ReservesFacts};
use tally_domain::{ChainFamily, Digest, Edition, EditionRule, ExactHsmScheme, ExactNetwork, HsmPublicKey, PublicKey};

/// The longest challenge. It leaves room for a sentence and a nonce, and keeps a Solana message within one packet.
pub const CHALLENGE_MAX_BYTES: usize = 256;

/// The largest EVM chain ID that is exact as a JSON number in JavaScript.
const CHAIN_ID_MAX: u64 = (1 << 53) - 1;

const PRIMARY_TYPE: &str = "ProofOfReserves";

/// Stands for a missing block hash in the text of a statement.
const NO_BLOCK: &str = "none";

/// A chain on which reserves can be proven.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Chain {
    Evm(u64),
    /// A network of Bitcoin or Solana.
    Wallet(ExactNetwork),
}

impl Chain {
    /// Parses a CAIP-2 chain, or the name of a Bitcoin or Solana network.
    pub fn parse(text: &str) -> Option<Self> {
        let id = text.strip_prefix("eip155:").and_then(|id| id.parse().ok());
        let evm = id.filter(|id| (1..=CHAIN_ID_MAX).contains(id)).map(Self::Evm);
        evm.filter(|chain| chain.caip2() == text).or_else(|| ExactNetwork::parse(text).map(Self::Wallet))
    }

    /// The CAIP-2 chain.
    pub fn caip2(self) -> String {
        match self {
            Self::Evm(id) => format!("eip155:{id}"),
            Self::Wallet(network) => network.chain().into(),
        }
    }

    /// Returns a block hash in the form that the chain's explorers show.
    fn block(self, text: &str) -> Option<String> {
        let digits = || hex::decode_to_array::<_, 32>(text).ok().map(hex::encode);
        match self {
            Self::Evm(_) => Some(format!("0x{}", digits()?)),
            Self::Wallet(network) => match network.family() {
                ChainFamily::Bitcoin => digits(),
                ChainFamily::Solana => solana::parse_address(text).ok().map(|hash| solana::address(&hash)),
                ChainFamily::Tron => None,
            },
        }
    }
}

impl fmt::Display for Chain {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Evm(_) => f.write_str(&self.caip2()),
            Self::Wallet(network) => network.fmt(f),
        }
    }
}

/// The reason that a challenge cannot be signed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum BadChallenge {
    /// The text is empty or too long.
    #[error("the challenge has {0} bytes, but must have 1 to {CHALLENGE_MAX_BYTES}")]
    Length(usize),
    /// The text has a character that tools may hide or change.
    #[error("the challenge has the character U+{:04X}, but must be one line of printable ASCII", u32::from(*.0))]
    Character(char),
    /// The text begins or ends with a space.
    #[error("the challenge begins or ends with a space")]
    Space,
    /// The block hash is not one of the chain.
    #[error("a block hash is 64 hex digits, or on Solana 32 bytes in Base58")]
    Block,
    /// The chain has no form for statements.
    #[error(
        "proofs of reserves are not available on Tron, because nodes sign no Tron messages; show control of an \
         address with a small transfer whose memo is the challenge"
    )]
    Tron,
}

/// An auditor's challenge with its chain and block hash. The statements of all addresses share these.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Challenge {
    chain: Chain,
    text: String,
    block: Option<String>,
}

impl Challenge {
    /// Checks a challenge.
    ///
    /// # Errors
    /// [`BadChallenge`].
    pub fn new(chain: Chain, text: &str, block: Option<&str>) -> Result<Self, BadChallenge> {
        if matches!(chain, Chain::Wallet(network) if network.family() == ChainFamily::Tron) {
            return Err(BadChallenge::Tron);
        }
        if !(1..=CHALLENGE_MAX_BYTES).contains(&text.len()) {
            return Err(BadChallenge::Length(text.len()));
        }
        if let Some(character) = text.chars().find(|c| !matches!(c, ' '..='~')) {
            return Err(BadChallenge::Character(character));
        }
        if text.trim() != text {
            return Err(BadChallenge::Space);
        }
        let block = block.map(|block| chain.block(block).ok_or(BadChallenge::Block)).transpose()?;
        Ok(Self { chain, text: text.into(), block })
    }

    pub fn chain(&self) -> Chain {
        self.chain
    }

    pub fn text(&self) -> &str {
        &self.text
    }

    /// The block hash, if there is one.
    pub fn block(&self) -> Option<&str> {
        self.block.as_deref()
    }

    /// The statement for an address: an EIP-712 document on an EVM chain, and otherwise a string.
    pub fn message(&self, address: &str) -> Value {
        let challenge = &self.text;
        let block = self.block().unwrap_or_default();
        let Chain::Evm(chain_id) = self.chain else {
            // The challenge comes last, so that it cannot imitate another field.
            return format!(
                "{}{}. Challenge: {challenge}",
                prefix(self.chain, address),
                self.block().unwrap_or(NO_BLOCK)
            )
            .into();
        };
        let member = |name, kind| json!({ "name": name, "type": kind });
        json!({
            "types": {
                "EIP712Domain": [member("name", "string"), member("version", "string"), member("chainId", "uint256")],
                PRIMARY_TYPE: [member("account", "address"), member("block", "string"), member("challenge", "string")],
            },
            "primaryType": PRIMARY_TYPE,
            "domain": { "name": "Tigertally proof of reserves", "version": "1", "chainId": chain_id },
            "message": { "account": address, "block": block, "challenge": challenge },
        })
    }

    /// The content of the request that signs the statement for an address.
    pub fn content(&self, address: &str) -> Vec<u8> {
        match self.message(address) {
            Value::String(text) => text.into_bytes(),
            document => document.to_string().into_bytes(),
        }
    }

    /// The EIP-712 digest of the statement for an EVM address.
    fn digest(&self, address: &str) -> Option<Digest> {
        let decoded =
            typed_data::decode(EditionRule::ProofOfReserves.since(), &self.chain.caip2(), &self.content(address))
                .ok()?;
        Some(decoded.jobs.digest())
    }

    /// The form in which an address of this chain signs. `None` unless the address is written as wallets write it.
    pub fn format(&self, address: &str) -> Option<Format> {
        let Chain::Wallet(network) = self.chain else {
            return checksummed(address).filter(|checksummed| checksummed == address).map(|_| Format::Eip712);
        };
        match network.family() {
            ChainFamily::Bitcoin => {
                let is_taproot = parse_address(address, network)?.script_pubkey().is_p2tr();
                Some(if is_taproot { Format::Bip322 } else { Format::Bip137 })
            }
            ChainFamily::Solana => solana::parse_address(address).ok().map(|_| Format::SolanaOffchain),
            ChainFamily::Tron => None,
        }
    }

    /// Returns `Some` if the signature is the address's own, over the statement for that address.
    pub fn verify(&self, address: &str, signature: &[u8]) -> Option<()> {
        let content = self.content(address);
        let is_valid = match (self.format(address)?, self.chain) {
            (Format::Eip712, _) => {
                let digest = self.digest(address)?;
                let (v, signature) = signature.split_last()?;
                let key = bip137::recover(&digest, signature, v.checked_sub(27).filter(|id| *id < 2)?)?;
                // This refuses a high s, as Ethereum's libraries do.
                PublicKey::from_threshold(&key).ok()?.verify(&digest.0, signature).ok()?;
                evm_address(&key).ok()? == address
            }
            (Format::Bip137, _) => bip137::verify(address, &content, signature).is_ok(),
            (Format::Bip322, Chain::Wallet(network)) => {
                verify_taproot(parse_address(address, network)?.script_pubkey(), &content, signature)
            }
            (Format::Bip322, Chain::Evm(_)) => false,
            (Format::SolanaOffchain, _) => {
                let key = solana::parse_address(address).ok()?;
                let signed = solana::with_preamble(&key, &content).ok()?;
                HsmPublicKey::from_key(ExactHsmScheme::Ed25519, &key).ok()?.verify(&signed, signature).is_ok()
            }
        };
        is_valid.then_some(())
    }

    fn into_facts(self, address: String) -> ReservesFacts {
        ReservesFacts {
            chain: self.chain.caip2(),
            address,
            challenge: self.text,
            block: self.block.unwrap_or_default(),
        }
    }
}

/// The standard under which a statement is signed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Format {
    /// Typed data. The signature is r, s and v.
    Eip712,
    /// A message of an ECDSA address. The signature is the header byte, r and s.
    Bip137,
    /// A message of a Taproot address. The signature is the witness of the simple form.
    Bip322,
    /// A Solana off-chain message of version 0.
    SolanaOffchain,
}

/// The text of a statement up to its block hash.
fn prefix(chain: Chain, address: &str) -> String {
    format!("Proof of reserves. This message authorises nothing. Network: {chain}. Address: {address}. Block: ")
}

fn checksummed(address: &str) -> Option<String> {
    Some(Address::from(parse_evm_address(address).ok()?).to_checksum(None))
}

/// Returns the facts of a message that is exactly a statement for this address.
pub(crate) fn recognise_text(
    edition: Edition,
    network: ExactNetwork,
    address: &str,
    content: &[u8],
) -> Option<ReservesFacts> {
    let chain = Chain::Wallet(network);
    let text = std::str::from_utf8(content).ok()?;
    let (block, text) = text.strip_prefix(&prefix(chain, address))?.split_once(". Challenge: ")?;
    let challenge = Challenge::new(chain, text, Some(block).filter(|block| *block != NO_BLOCK)).ok()?;
    (edition.has(EditionRule::ProofOfReserves) && challenge.content(address) == content)
        .then(|| challenge.into_facts(address.into()))
}

/// Returns the facts of typed data that has the digest of a statement. Comparing digests leaves no room for another
/// domain, type or member.
pub(crate) fn recognise_typed_data(edition: Edition, decoded: &Decoded) -> Option<ReservesFacts> {
    let Facts::TypedData(typed) = &decoded.facts else { return None };
    let [(_, account), (_, block), (_, text)] = typed.fields.as_slice() else { return None };
    if edition.lacks(EditionRule::ProofOfReserves) || typed.primary_type != PRIMARY_TYPE {
        return None;
    }
    let block = Some(block.as_str()).filter(|block| !block.is_empty());
    let challenge = Challenge::new(Chain::parse(&typed.chain)?, text, block).ok()?;
    let address = checksummed(account)?;
    (challenge.digest(&address)? == decoded.jobs.digest()).then(|| challenge.into_facts(address))
}
