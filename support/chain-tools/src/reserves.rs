//! The proof file: a JSON document with one challenge, and a signed statement for each address.

use alloy_primitives::hex;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeSet;
use tally_chains::internals::excerpt;
use tally_chains::reserves::{BadChallenge, Chain, Challenge, Format};
use tally_chains::solana;
use tally_domain::text;

/// The most addresses in one file. Each takes a request, and several kilobytes in every signer's audit log.
pub const ADDRESSES_MAX: usize = 10_000;

/// The largest file. [`ADDRESSES_MAX`] statements of typed data fit, even if they are saved as UTF-16.
pub const FILE_MAX_BYTES: usize = 32 << 20;

const FILE_TYPE: &str = "tally-reserves/1";

/// The longest signature is 0x and 130 hex digits. Decoding Base58 takes quadratic time.
const SIGNATURE_MAX_BYTES: usize = 132;

/// The reason that a file proves nothing.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BadProofFile {
    /// The file cannot be parsed.
    #[error("this is not a proof file of type {FILE_TYPE}: {0}")]
    Form(String),
    /// The file has no addresses, or too many.
    #[error("the file has {0} addresses, but must have 1 to {ADDRESSES_MAX}")]
    Count(usize),
    /// The file's challenge is not one that can be signed.
    #[error(transparent)]
    Challenge(#[from] BadChallenge),
    /// One entry is wrong.
    #[error("proof {number}, for {address}: {why}")]
    Proof {
        /// The entry's position, counted from 1.
        number: usize,
        /// The entry's address, made safe to print.
        address: String,
        why: &'static str,
    },
}

/// The signed statement of one address, in the form that other verifiers take.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Proof {
    address: String,
    format: Format,
    message: Value,
    signature: String,
}

impl Proof {
    /// Builds an entry. Returns `None` unless the signature is valid.
    pub fn new(challenge: &Challenge, address: &str, signature: &[u8]) -> Option<Self> {
        challenge.verify(address, signature)?;
        let format = challenge.format(address)?;
        let signature = match format {
            Format::Eip712 => hex::encode_prefixed(signature),
            Format::Bip137 | Format::Bip322 => BASE64_STANDARD.encode(signature),
            Format::SolanaOffchain => solana::address(signature),
        };
        Some(Self { address: address.into(), format, message: challenge.message(address), signature })
    }

    pub fn address(&self) -> &str {
        &self.address
    }

    /// Checks that this entry answers the challenge.
    ///
    /// # Errors
    /// A description of what is wrong.
    pub fn check(&self, challenge: &Challenge) -> Result<(), &'static str> {
        let format = challenge.format(&self.address).ok_or("this is not how the chain's wallets write an address")?;
        // Other tools verify `message`, so it must be the statement that is verified here.
        if format != self.format || self.message != challenge.message(&self.address) {
            return Err("the message or its format is not the one for this address and challenge");
        }
        let verified = self.signature_bytes().and_then(|signature| challenge.verify(&self.address, &signature));
        verified.ok_or("the signature is not valid")
    }

    fn signature_bytes(&self) -> Option<Vec<u8>> {
        let text = Some(&self.signature).filter(|text| text.len() <= SIGNATURE_MAX_BYTES)?;
        match self.format {
            Format::Eip712 => hex::decode(text).ok(),
            Format::Bip137 | Format::Bip322 => BASE64_STANDARD.decode(text).ok(),
            Format::SolanaOffchain => bs58::decode(text).into_vec().ok(),
        }
    }
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Document {
    r#type: String,
    chain: String,
    challenge: String,
    block: Option<String>,
    proofs: Vec<Proof>,
}

/// A proof file whose signatures are all valid. The caller must still compare its challenge with the auditor's own.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProofFile {
    challenge: Challenge,
    proofs: Vec<Proof>,
}

impl ProofFile {
    /// Verifies the entries.
    ///
    /// # Errors
    /// [`BadProofFile`].
    pub fn new(challenge: Challenge, proofs: Vec<Proof>) -> Result<Self, BadProofFile> {
        if !(1..=ADDRESSES_MAX).contains(&proofs.len()) {
            return Err(BadProofFile::Count(proofs.len()));
        }
        let mut seen = BTreeSet::new();
        for (proof, number) in proofs.iter().zip(1..) {
            let error = |why| BadProofFile::Proof { number, address: excerpt(&proof.address), why };
            proof.check(&challenge).map_err(error)?;
            if !seen.insert(&proof.address) {
                return Err(error("the address is listed twice, so its balance could be counted twice"));
            }
        }
        Ok(Self { challenge, proofs })
    }

    /// Parses and verifies a file.
    ///
    /// # Errors
    /// [`BadProofFile`].
    pub fn read(bytes: &[u8]) -> Result<Self, BadProofFile> {
        if bytes.len() > FILE_MAX_BYTES {
            return Err(BadProofFile::Form(format!("it is larger than {} MiB", FILE_MAX_BYTES >> 20)));
        }
        let text = text::read(bytes).map_err(|e| BadProofFile::Form(e.to_string()))?;
        let document: Document = serde_json::from_str(&text).map_err(|e| {
            // The parser's message repeats parts of the file.
            BadProofFile::Form(format!("line {}: {}", e.line(), excerpt(&e.to_string())))
        })?;
        if document.r#type != FILE_TYPE {
            return Err(BadProofFile::Form(format!("its type is `{}`", excerpt(&document.r#type))));
        }
        let chain = Chain::parse(&document.chain)
            .ok_or_else(|| BadProofFile::Form(format!("the chain `{}` is unknown", excerpt(&document.chain))))?;
        Self::new(Challenge::new(chain, &document.challenge, document.block.as_deref())?, document.proofs)
    }

    pub fn to_json(&self) -> String {
        let document = Document {
            r#type: FILE_TYPE.into(),
            chain: self.challenge.chain().caip2(),
            challenge: self.challenge.text().to_owned(),
            block: self.challenge.block().map(str::to_owned),
            proofs: self.proofs.clone(),
        };
        serde_json::to_string_pretty(&document).unwrap_or_default() + "\n"
    }

    /// The challenge that every entry answers.
    pub fn challenge(&self) -> &Challenge {
        &self.challenge
    }

    /// The proven addresses, in the order of the file.
    pub fn addresses(&self) -> impl ExactSizeIterator<Item = &str> {
        self.proofs.iter().map(Proof::address)
    }
}
