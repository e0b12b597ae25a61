//! Typed data (EIP-712): the JSON that wallets receive for `eth_signTypedData_v4`. The signed digest is `keccak256(0x19
//! 0x01 || hashStruct(domain) || hashStruct(message))`.
//!
//! Documents that viem, ethers and MetaMask would hash differently are rejected, apart from the domain's type (see
//! `domain`) and large numbers in edition 1 (see `json`). A document must have no duplicate or missing members, and
//! numbers must fit their types. If it does not define `EIP712Domain`, that type is inferred from the domain's members,
//! as in ethers and viem. (MetaMask, when called without either library, hashes an empty domain.) The facts and the
//! digest come from one walk over the parsed value.

mod authorizations;
mod batch;
mod domain;
mod fault;
mod hash;
mod json;
mod permits;
mod safe;
mod types;
mod values;

pub use fault::BadTypedData;

use crate::evm::limits::SIGNED_MAX_BYTES;
use crate::{ChainError, Decoded, OtherDocument, ToSign};
use alloy_primitives::{U256, keccak256};
use domain::Domain;
use hash::{Scalar, StructHasher};
use json::Json;
use tally_domain::facts::{Facts, TypedDataFacts};
use tally_domain::{Digest, Edition, EditionRule, text};
use types::Types;
use values::Values;

/// Maximum number of values in a message, because approvers must read them all.
pub const VALUES_MAX: usize = 512;

/// Maximum total size of all values and their paths, as displayed and logged. It is also the maximum size of the
/// document, so names repeated in paths cannot inflate the output. From edition 3, neither includes the call data of a
/// Safe transaction or a user operation.
pub const DISPLAY_MAX_BYTES: usize = 64 * 1024;

/// Maximum length of that call data in hex. It must fit into a transaction, and 500 token transfers take 128,068 bytes
/// in the longest encoding.
const CALL_DATA_MAX_CHARS: usize = "0x".len() + 2 * SIGNED_MAX_BYTES;

/// Maximum size of a document with such call data.
pub const TYPED_DATA_MAX_BYTES: usize = DISPLAY_MAX_BYTES + CALL_DATA_MAX_CHARS;

pub(crate) fn decode(edition: Edition, chain: &str, content: &[u8]) -> Result<Decoded, ChainError> {
    read(edition, chain, content).map_err(|e| match e {
        ChainError::TypedData(bad) => ChainError::TypedData(bad.shortened()),
        other => other,
    })
}

fn read(edition: Edition, chain: &str, content: &[u8]) -> Result<Decoded, ChainError> {
    let too_large = || ChainError::TypedDataTooLarge { bytes: content.len() };
    if content.len() > TYPED_DATA_MAX_BYTES {
        return Err(too_large());
    }
    let data = TypedData::parse(edition, content)?;
    let caip2 = |id: Option<U256>| id.map_or_else(String::new, |id| format!("eip155:{id}"));
    let by_id = caip2(data.domain.chain_id);
    let by_salt = caip2(data.domain.chain_in_salt());
    // If the chain id is in the domain's salt, the intent may name that chain or none. Clients of version 0.1
    // name none.
    let chain_matches = by_id == chain || (!by_salt.is_empty() && by_salt == chain);
    if !chain_matches || data.domain.chain_id.is_some_and(|id| id.is_zero()) {
        let chain_id = data.domain.chain_id.map_or_else(|| "none".to_owned(), |id| id.to_string());
        return Err(ChainError::ChainMismatch { chain_id, intent: chain.into() });
    }
    let encode_type = data.types.encode_type(&data.primary_type)?;
    let call_data = batch::call_data(&encode_type, &data.message).filter(|_| edition.has(EditionRule::BatchPayouts));
    let call_data_chars = call_data.map_or(0, |(_, chars)| chars);
    if call_data_chars > CALL_DATA_MAX_CHARS || content.len() > DISPLAY_MAX_BYTES + call_data_chars {
        return Err(too_large());
    }
    let mut hasher = StructHasher::new(&data.types, call_data.map(|(path, _)| path));
    let message = hasher.hash_struct(&data.primary_type, &data.message)?;
    let fields = hasher.into_fields();
    let digest = keccak256([&[0x19, 0x01], data.domain.separator().as_slice(), message.as_slice()].concat());
    let values = Values(&fields);
    let (chain, authorization, safe) = if edition.has(EditionRule::MoreTypedData) {
        let chain = if by_id.is_empty() { by_salt } else { by_id };
        let authorization = authorizations::authorization(&data.domain, &encode_type, values).map(Box::new);
        let safe = safe::transaction(edition, &chain, data.domain.contract, &encode_type, values).map(Box::new);
        (chain, authorization, safe)
    } else {
        (by_id, None, None)
    };
    let batch =
        edition.has(EditionRule::BatchPayouts).then(|| batch::batch(&chain, &data.domain, &encode_type, values));
    let facts = TypedDataFacts {
        chain,
        allowances: permits::allowances(edition, &data.domain, &data.primary_type, &encode_type, values),
        authorization,
        safe,
        batch: batch.flatten().map(Box::new),
        on_behalf: None,
        name: data.domain.name.unwrap_or_default(),
        version: data.domain.version.unwrap_or_default(),
        contract: data.domain.contract.map(crate::evm::lower_hex).unwrap_or_default(),
        salt: data.domain.salt.map(|salt| salt.to_string()).unwrap_or_default(),
        primary_type: data.primary_type,
        fields: fields.into_iter().map(|(path, scalar)| (path, scalar.to_string())).collect(),
    };
    Ok(Decoded { facts: Facts::TypedData(facts), jobs: ToSign::Digest(Digest(digest.0)).into(), account_nonce: None })
}

/// A parsed EIP-712 document whose message has not been validated or hashed yet.
struct TypedData {
    types: Types,
    primary_type: String,
    domain: Domain,
    message: Json,
}

impl TypedData {
    fn parse(edition: Edition, content: &[u8]) -> Result<Self, ChainError> {
        if content.is_empty() {
            return Err(ChainError::Empty);
        }
        let mut types = None;
        let mut primary_type = None;
        let mut domain = None;
        let mut message = None;
        let content = text::strip_bom(content);
        if content.starts_with(X402_HEADER) {
            return Err(BadTypedData::Other(OtherDocument::X402).into());
        }
        let document = match json::parse(edition, content)? {
            // `eth_signTypedData_v4` passes the document as a JSON string that contains JSON.
            Json::Text(inner) => json::parse(edition, inner.as_bytes())?,
            document => document,
        };
        let members = document.into_map("")?;
        let names: Vec<_> = members.iter().map(|(name, _)| name.clone()).collect();
        for (key, value) in members {
            match key.as_str() {
                "types" => types = Some(value),
                "primaryType" => primary_type = Some(value.into_text("primaryType")?),
                "domain" => domain = Some(value),
                // `value` is what ethers calls it.
                "message" | "value" if message.is_some() => return Err(BadTypedData::TwoMessages.into()),
                "message" | "value" => message = Some(value),
                _ => return Err(unknown_member_error(&key, &names).into()),
            }
        }
        let missing = |path: &str| BadTypedData::Missing { path: path.into() };
        let types = Types::parse(types.ok_or_else(|| missing("types"))?)?;
        let domain = Domain::parse(domain.ok_or_else(|| missing("domain"))?, &types)?;
        let primary_type = primary_type.map_or_else(|| types.infer_primary_type(), Ok)?;
        if primary_type == domain::TYPE_NAME {
            return Err(BadTypedData::PrimaryType.into());
        }
        Ok(Self { types, primary_type, domain, message: message.ok_or_else(|| missing("message"))? })
    }
}

/// The beginning of x402's headers: `{"x402` in base64.
const X402_HEADER: &[u8] = b"eyJ4NDAy";

/// Alternative names for the parts of a document, used by hand or by eth_account's `encode_typed_data`.
const ALTERNATIVE_NAMES: [(&str, &str); 6] = [
    ("values", "message"),
    ("data", "message"),
    ("message_data", "message"),
    ("message_types", "types"),
    ("domain_data", "domain"),
    ("primary_type", "primaryType"),
];

/// Returns the error for an unknown top-level member. The other member names are used to guess what was meant.
fn unknown_member_error(name: &str, all: &[String]) -> BadTypedData {
    let names: Vec<_> = all.iter().map(String::as_str).collect();
    let has = |part: &str| names.contains(&part) || part == "message" && names.contains(&"value");
    let other = OtherDocument::from_member_names(&names).filter(|kind| *kind != OtherDocument::TypedData);
    let intended = ALTERNATIVE_NAMES.iter().find(|(known, part)| *known == name && !has(part));
    match (other, intended) {
        (Some(other), _) => BadTypedData::Other(other),
        (None, Some((_, part))) => BadTypedData::Misnamed { name: name.to_owned(), part },
        (None, None) if !["types", "domain"].iter().any(|part| has(part)) => BadTypedData::NoDocument,
        (None, None) => BadTypedData::Unsigned { path: name.to_owned() },
    }
}

/// The values of the message by their paths, in the order of their types.
type Fields = Vec<(String, Scalar)>;
