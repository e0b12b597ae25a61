//! Transactions as clients hold them. Nodes never use this module: they get only `raw_data`.

mod json;

use alloy_primitives::hex;
use prost::Message as _;
use serde_json::{Map, Value, json};
use tally_chains::internals::{Parsed, RAW_DATA_START, Transaction};
use tally_chains::tron::BadTron;
use tally_domain::{Digest, phrase, text};

/// The largest file. It holds the largest `raw_data` twice in hex, in UTF-16.
pub const FILE_MAX_BYTES: usize = 1024 * 1024;

/// r, s and v.
const SIGNATURE_BYTES: usize = 65;

/// An unsigned transaction that was read from a file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Unsigned {
    raw_data: Vec<u8>,
    /// The members of a JSON file that the signed transaction repeats.
    members: Map<String, Value>,
}

impl Unsigned {
    /// Reads the JSON of TronWeb, TronGrid or tronpy, or else a `raw_data` or an unsigned `Transaction` in binary or in
    /// hex.
    ///
    /// # Errors
    /// [`BadTron`], also if the parts of a JSON file disagree.
    pub fn read(file: &[u8]) -> Result<Self, BadTron> {
        if file.len() > FILE_MAX_BYTES {
            return Err(BadTron::TooLarge {
                what: phrase!("tron.file", "the file"),
                bytes: file.len(),
                max: FILE_MAX_BYTES,
            });
        }
        // Both binary forms begin with a line feed, and contain a control character that text does not have.
        if file.starts_with(b"\n") && file.windows(2).any(|pair| pair == RAW_DATA_START) {
            return Self::from_protobuf(file);
        }
        let text = text::read(file).map_err(|e| BadTron::File(e.to_string()))?;
        if text.trim_start().starts_with('{') {
            let (raw_data, members) = json::read(&text)?;
            return Ok(Self { raw_data, members });
        }
        let digits = text.trim().trim_matches('"').split_whitespace().collect::<String>().to_ascii_lowercase();
        match hex::decode(digits) {
            Ok(bytes) if !bytes.is_empty() => Self::from_protobuf(&bytes),
            _ => Err(BadTron::File(
                "the file has no transaction: give its JSON, or its `raw_data_hex` with two hex digits for each byte"
                    .into(),
            )),
        }
    }

    fn from_protobuf(bytes: &[u8]) -> Result<Self, BadTron> {
        let whole = Transaction::decode(bytes).ok().filter(|whole| whole.raw_data.starts_with(&RAW_DATA_START));
        let raw_data = match whole.filter(|_| !bytes.starts_with(&RAW_DATA_START)) {
            Some(whole) if !whole.signature.is_empty() => return Err(BadTron::AlreadySigned),
            Some(whole) => whole.raw_data,
            None => bytes.to_vec(),
        };
        Parsed::new(&raw_data)?;
        Ok(Self { raw_data, members: Map::new() })
    }

    /// The content of the signing request.
    pub fn raw_data(&self) -> &[u8] {
        &self.raw_data
    }

    /// Converts the signed protobuf `Transaction` to the JSON of Tron's libraries. The JSON has `raw_data` only if the
    /// file had it, and all of it could be compared with the signed bytes.
    ///
    /// # Errors
    /// [`BadTron::OtherTransaction`].
    pub fn signed_json(&self, signed_transaction: &[u8]) -> Result<Value, BadTron> {
        let signed = Transaction::decode(signed_transaction).ok().filter(|signed| signed.raw_data == self.raw_data);
        let signature = signed.and(signature_of(signed_transaction)).ok_or(BadTron::OtherTransaction)?;
        let mut members = self.members.clone();
        members.insert("txID".into(), hex::encode(Digest::of(&self.raw_data).0).into());
        members.insert("raw_data_hex".into(), hex::encode(&self.raw_data).into());
        members.insert("signature".into(), json!([hex::encode(signature)]));
        Ok(members.into())
    }
}

/// The 65-byte signature of a signed protobuf `Transaction` that has exactly one, at its end.
pub fn signature_of(signed_transaction: &[u8]) -> Option<&[u8]> {
    let signature = signed_transaction.last_chunk::<SIGNATURE_BYTES>()?.as_slice();
    (Transaction::decode(signed_transaction).ok()?.signature == [signature]).then_some(signature)
}
