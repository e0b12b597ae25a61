//! The protobuf messages of a transaction, with the field numbers of Tron's `.proto` files.
//!
//! A message is accepted only if encoding it again gives the same bytes. That refuses unknown, repeated and reordered
//! fields, which another parser could read differently. The fields `auths`, `scripts`, `provider` and `ContractName` are
//! left out on purpose: they have no use today, and could get one.

use super::address::{self, Account};
use super::{BadTron, types};
use prost::Message;
use tally_domain::phrase;

/// The largest `raw_data`. It has room for the code of a smart contract, and a transfer needs about 200 bytes.
pub const RAW_DATA_MAX_BYTES: usize = 60 * 1024;

/// The longest memo. Approvers read it in full.
pub const MEMO_MAX_BYTES: usize = 1024;

/// The first bytes of every valid `raw_data`: the tag and the length of `ref_block_bytes`.
pub const RAW_DATA_START: [u8; 2] = [0x0a, 0x02];

#[derive(Clone, PartialEq, Message)]
pub struct Transaction {
    /// The encoded [`RawData`].
    #[prost(bytes = "vec", tag = "1")]
    pub raw_data: Vec<u8>,
    #[prost(bytes = "vec", repeated, tag = "2")]
    pub signature: Vec<Vec<u8>>,
}

#[derive(Clone, PartialEq, Message)]
pub struct RawData {
    #[prost(bytes = "vec", tag = "1")]
    pub ref_block_bytes: Vec<u8>,
    /// Some libraries set it, and the chain ignores it.
    #[prost(int64, tag = "3")]
    pub ref_block_num: i64,
    #[prost(bytes = "vec", tag = "4")]
    pub ref_block_hash: Vec<u8>,
    #[prost(int64, tag = "8")]
    pub expiration: i64,
    /// The memo.
    #[prost(bytes = "vec", tag = "10")]
    pub data: Vec<u8>,
    #[prost(message, repeated, tag = "11")]
    pub contract: Vec<Contract>,
    #[prost(int64, tag = "14")]
    pub timestamp: i64,
    #[prost(int64, tag = "18")]
    pub fee_limit: i64,
}

#[derive(Clone, PartialEq, Message)]
pub struct Contract {
    #[prost(int32, tag = "1")]
    pub kind: i32,
    #[prost(message, optional, tag = "2")]
    pub parameter: Option<Any>,
    #[prost(int32, tag = "5")]
    pub permission_id: i32,
}

#[derive(Clone, PartialEq, Message)]
pub struct Any {
    #[prost(string, tag = "1")]
    pub type_url: String,
    #[prost(bytes = "vec", tag = "2")]
    pub value: Vec<u8>,
}

#[derive(Clone, PartialEq, Message)]
pub struct Transfer {
    #[prost(bytes = "vec", tag = "1")]
    pub owner_address: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    pub to_address: Vec<u8>,
    #[prost(int64, tag = "3")]
    pub amount: i64,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct TransferAsset {
    #[prost(bytes = "vec", tag = "1")]
    pub(super) asset_name: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    pub(super) owner_address: Vec<u8>,
    #[prost(bytes = "vec", tag = "3")]
    pub(super) to_address: Vec<u8>,
    #[prost(int64, tag = "4")]
    pub(super) amount: i64,
}

#[derive(Clone, PartialEq, Message)]
pub struct Trigger {
    #[prost(bytes = "vec", tag = "1")]
    pub owner_address: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    pub contract_address: Vec<u8>,
    #[prost(int64, tag = "3")]
    pub call_value: i64,
    #[prost(bytes = "vec", tag = "4")]
    pub data: Vec<u8>,
    #[prost(int64, tag = "5")]
    pub call_token_value: i64,
    #[prost(int64, tag = "6")]
    pub token_id: i64,
}

/// `DelegateResourceContract`. `UnDelegateResourceContract` has its first four fields.
#[derive(Clone, PartialEq, Message)]
pub struct Delegate {
    #[prost(bytes = "vec", tag = "1")]
    pub owner_address: Vec<u8>,
    #[prost(int32, tag = "2")]
    pub resource: i32,
    #[prost(int64, tag = "3")]
    pub balance: i64,
    #[prost(bytes = "vec", tag = "4")]
    pub receiver_address: Vec<u8>,
    #[prost(bool, tag = "5")]
    pub lock: bool,
    #[prost(int64, tag = "6")]
    pub lock_period: i64,
}

/// `FreezeBalanceV2Contract` or `UnfreezeBalanceV2Contract`.
#[derive(Clone, PartialEq, Message)]
pub struct Stake {
    #[prost(bytes = "vec", tag = "1")]
    pub owner_address: Vec<u8>,
    #[prost(int64, tag = "2")]
    pub balance: i64,
    #[prost(int32, tag = "3")]
    pub resource: i32,
}

#[derive(Clone, PartialEq, Message)]
struct FirstField {
    #[prost(bytes = "vec", tag = "1")]
    bytes: Vec<u8>,
}

#[derive(Clone, PartialEq, Message)]
struct SecondField {
    #[prost(bytes = "vec", tag = "2")]
    bytes: Vec<u8>,
}

/// A `raw_data` whose common fields are valid.
pub struct Parsed {
    pub raw: RawData,
    /// The name of its contract's type.
    pub name: String,
    /// The contract's encoded message.
    pub value: Vec<u8>,
    pub permission_id: i32,
    pub expiration: u64,
    pub fee_limit: u64,
}

impl Parsed {
    pub fn new(content: &[u8]) -> Result<Self, BadTron> {
        if content.len() > RAW_DATA_MAX_BYTES {
            return Err(BadTron::TooLarge {
                what: phrase!("tron.raw_data", "`raw_data`"),
                bytes: content.len(),
                max: RAW_DATA_MAX_BYTES,
            });
        }
        let raw = RawData::decode(content).ok().filter(|raw| raw.ref_block_bytes.len() <= 2);
        let raw = raw.ok_or(BadTron::Unreadable)?;
        let [Contract { kind, parameter, permission_id }] = raw.contract.as_slice() else {
            return Err(BadTron::ContractCount { count: raw.contract.len() });
        };
        if raw.encode_to_vec() != content {
            return Err(BadTron::NotCanonical { message: "raw_data".into() });
        }
        if (raw.ref_block_bytes.len(), raw.ref_block_hash.len()) != (2, 8) {
            return Err(BadTron::ReferenceBlock);
        }
        if raw.data.len() > MEMO_MAX_BYTES {
            return Err(BadTron::TooLarge {
                what: phrase!("tron.memo", "the memo"),
                bytes: raw.data.len(),
                max: MEMO_MAX_BYTES,
            });
        }
        let Any { type_url, value } = parameter.clone().unwrap_or_default();
        Ok(Self {
            name: types::name(*kind, &type_url)?.into(),
            value,
            permission_id: *permission_id,
            expiration: positive("expiration", raw.expiration)?,
            fee_limit: not_negative("fee_limit", raw.fee_limit)?,
            raw,
        })
    }

    /// Decodes the contract's message.
    pub(super) fn parameter<M: Message + Default>(&self) -> Result<M, BadTron> {
        let message = M::decode(self.value.as_slice()).ok().filter(|message| message.encode_to_vec() == self.value);
        message.ok_or_else(|| BadTron::NotCanonical { message: self.name.clone() })
    }

    /// The account that the contract acts for, or `None` if the type is unknown.
    pub fn owner(&self) -> Result<Option<Account>, BadTron> {
        let owner = match self.name.as_str() {
            name if types::number(name).is_none() => return Ok(None),
            name if types::has_owner_second(name) => SecondField::decode(self.value.as_slice()).map(|one| one.bytes),
            _ => FirstField::decode(self.value.as_slice()).map(|one| one.bytes),
        };
        address::read("owner_address", &owner.unwrap_or_default()).map(Some)
    }
}

pub(super) fn positive(field: &'static str, number: i64) -> Result<u64, BadTron> {
    u64::try_from(number)
        .ok()
        .filter(|number| *number > 0)
        .ok_or(BadTron::Field { field, want: phrase!("tron.positive", "greater than 0") })
}

pub(super) fn not_negative(field: &'static str, number: i64) -> Result<u64, BadTron> {
    u64::try_from(number).map_err(|_| BadTron::Field { field, want: phrase!("tron.not_negative", "0 or more") })
}
