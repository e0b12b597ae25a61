//! Reads the JSON form of a transaction. It can state the transaction three times: as `raw_data`, as `raw_data_hex` and
//! as `txID`. People read the first and the key signs the second, so they must agree.

use alloy_primitives::hex;
use prost::Message as _;
use serde_json::{Map, Value};
use tally_chains::internals::{
    Any, Contract, Delegate, Parsed, RawData, Stake, Transfer, Trigger, excerpt, types, with_prefix,
};
use tally_chains::read_json;
use tally_chains::tron::{BadTron, parse_address};
use tally_domain::{Digest, Phrase, phrase};

/// Returns the protobuf `raw_data`, and the members that the signed JSON repeats.
pub(super) fn read(text: &str) -> Result<(Vec<u8>, Map<String, Value>), BadTron> {
    let mut document: Value = read_json(text, 0).map_err(|e| BadTron::File(e.to_string()))?;
    // `triggersmartcontract` wraps the transaction once, and `getsignweight` twice.
    while let Some(inner) = document.get_mut("transaction") {
        document = inner.take();
    }
    let mut members = Members::of("transaction", Some(document))?;
    if members.take("signature").is_some_and(|signatures| signatures != Value::Array(Vec::new())) {
        return Err(BadTron::AlreadySigned);
    }
    let stated = members.bytes("raw_data_hex")?;
    let id = members.bytes("txID")?;
    let (raw_data, is_compared) = match members.0.get("raw_data").filter(|raw_data| !raw_data.is_null()) {
        Some(described) => reconcile(described.clone(), stated)?,
        None if stated.is_empty() => return Err(BadTron::File("the JSON has no `raw_data` or `raw_data_hex`".into())),
        None => (stated, false),
    };
    Parsed::new(&raw_data)?;
    let actual_id = Digest::of(&raw_data).0;
    if !id.is_empty() && id != actual_id {
        return Err(BadTron::IdMismatch { id: hex::encode(actual_id) });
    }
    // tronpy's `from_json` requires `permission`.
    members.0.retain(|name, _| name == "visible" || name == "permission" || (name == "raw_data" && is_compared));
    Ok((raw_data, members.0))
}

/// Encodes the JSON `raw_data`, and compares it with `raw_data_hex` unless that is empty. Also returns whether the
/// contract's own fields were part of the comparison.
fn reconcile(described: Value, stated: Vec<u8>) -> Result<(Vec<u8>, bool), BadTron> {
    let mut raw = Members::of("raw_data", Some(described))?;
    let contract = match raw.take("contract") {
        Some(Value::Array(all)) if all.len() != 1 => return Err(BadTron::ContractCount { count: all.len() }),
        Some(Value::Array(mut all)) => all.pop(),
        _ => {
            return Err(BadTron::Field {
                field: "contract",
                want: phrase!("tron.one_contract", "a list with one contract"),
            });
        }
    };
    let mut contract = Members::of("contract", contract)?;
    let mut parameter = Members::of("parameter", contract.take("parameter"))?;
    let name = contract.text("type")?;
    let type_url = parameter.text("type_url")?;
    let mut fields = Members::of("value", parameter.take("value"))?;
    let owner_address = fields.address("owner_address")?;
    let kind = types::number(&name);
    let encoded = encode_value(&name, owner_address.clone(), fields)?;
    let is_compared = encoded.is_some();
    let (kind, value) = match kind.zip(encoded) {
        Some(both) => both,
        None => from_stated(&name, &owner_address, &stated)?,
    };
    let permission_id = contract.number("Permission_id")?;
    let raw_data = RawData {
        ref_block_bytes: raw.bytes("ref_block_bytes")?,
        ref_block_num: raw.number("ref_block_num")?,
        ref_block_hash: raw.bytes("ref_block_hash")?,
        expiration: raw.number("expiration")?,
        data: raw.bytes("data")?,
        contract: vec![Contract { kind, parameter: Some(Any { type_url, value }), permission_id }],
        timestamp: raw.number("timestamp")?,
        fee_limit: raw.number("fee_limit")?,
    };
    [raw, contract, parameter].into_iter().try_for_each(Members::finish)?;
    let raw_data = raw_data.encode_to_vec();
    if stated.is_empty() || stated == raw_data { Ok((raw_data, is_compared)) } else { Err(BadTron::HexMismatch) }
}

/// Takes the type's number and the encoded contract from `raw_data_hex`, for a type that cannot be encoded here.
fn from_stated(name: &str, owner_address: &[u8], stated: &[u8]) -> Result<(i32, Vec<u8>), BadTron> {
    if stated.is_empty() {
        return Err(BadTron::File(format!(
            "the JSON of a `{}` needs `raw_data_hex`; a Tron node returns it from /wallet/getsignweight",
            excerpt(name)
        )));
    }
    let tx = Parsed::new(stated)?;
    let agrees = tx.name == name && tx.owner()?.is_none_or(|owner| with_prefix(&owner) == owner_address);
    let kind = tx.raw.contract.first().filter(|_| agrees).ok_or(BadTron::HexMismatch)?.kind;
    Ok((kind, tx.value))
}

/// Encodes a contract's fields. Returns `None` for a type whose fields are not known here.
fn encode_value(name: &str, owner_address: Vec<u8>, mut fields: Members) -> Result<Option<Vec<u8>>, BadTron> {
    let encoded = match name {
        types::TRANSFER => {
            let to_address = fields.address("to_address")?;
            let amount = fields.number("amount")?;
            Transfer { owner_address, to_address, amount }.encode_to_vec()
        }
        types::TRIGGER => Trigger {
            owner_address,
            contract_address: fields.address("contract_address")?,
            call_value: fields.number("call_value")?,
            data: fields.bytes("data")?,
            call_token_value: fields.number("call_token_value")?,
            token_id: fields.number("token_id")?,
        }
        .encode_to_vec(),
        types::DELEGATE | types::UNDELEGATE => Delegate {
            owner_address,
            resource: fields.resource()?,
            balance: fields.number("balance")?,
            receiver_address: fields.address("receiver_address")?,
            lock: fields.read("lock", phrase!("tron.bool", "true or false"), Value::as_bool)?,
            lock_period: fields.number("lock_period")?,
        }
        .encode_to_vec(),
        types::FREEZE | types::UNFREEZE => {
            let balance = fields.number(if name == types::FREEZE { "frozen_balance" } else { "unfreeze_balance" })?;
            Stake { owner_address, balance, resource: fields.resource()? }.encode_to_vec()
        }
        _ => return Ok(None),
    };
    fields.finish().map(|()| Some(encoded))
}

/// The members of an object that have not been read yet. A missing or null member has its type's default value.
struct Members(Map<String, Value>);

impl Members {
    fn of(field: &'static str, value: Option<Value>) -> Result<Self, BadTron> {
        match value {
            Some(Value::Object(members)) => Ok(Self(members)),
            _ => Err(BadTron::Field { field, want: phrase!("tron.object", "a JSON object") }),
        }
    }

    fn take(&mut self, field: &str) -> Option<Value> {
        self.0.remove(field).filter(|value| !value.is_null())
    }

    fn read<T: Default>(
        &mut self,
        field: &'static str,
        want: Phrase,
        convert: impl FnOnce(&Value) -> Option<T>,
    ) -> Result<T, BadTron> {
        self.take(field).map_or(Ok(T::default()), |value| convert(&value).ok_or(BadTron::Field { field, want }))
    }

    fn text(&mut self, field: &'static str) -> Result<String, BadTron> {
        self.read(field, phrase!("tron.text", "text"), |value| value.as_str().map(str::to_owned))
    }

    fn bytes(&mut self, field: &'static str) -> Result<Vec<u8>, BadTron> {
        self.read(field, phrase!("tron.hex", "two hex digits for each byte"), |value| hex::decode(value.as_str()?).ok())
    }

    fn number<T: Default + TryFrom<i64>>(&mut self, field: &'static str) -> Result<T, BadTron> {
        self.read(field, phrase!("tron.number", "a whole number within its type's range"), |value| {
            value.as_i64().or_else(|| value.as_str()?.parse().ok())?.try_into().ok()
        })
    }

    /// Addresses are in Base58 if the transaction has `"visible": true`, and in hex otherwise.
    fn address(&mut self, field: &'static str) -> Result<Vec<u8>, BadTron> {
        self.read(
            field,
            phrase!("tron.any_address", "an address in hex, or in Base58 with a valid checksum"),
            |value| {
                let text = value.as_str()?;
                parse_address(text).map(|account| with_prefix(&account)).ok().or_else(|| hex::decode(text).ok())
            },
        )
    }

    fn resource(&mut self) -> Result<i32, BadTron> {
        self.read("resource", phrase!("tron.any_resource", "BANDWIDTH, ENERGY or TRON_POWER"), |value| {
            let mut names = (0..).zip(["BANDWIDTH", "ENERGY", "TRON_POWER"]);
            names.find(|(number, name)| value == name || value == number).map(|(number, _)| number)
        })
    }

    /// Refuses a member that was not read. It would be in the JSON, but not in what is signed.
    fn finish(self) -> Result<(), BadTron> {
        match self.0.iter().find(|(_, value)| !value.is_null()) {
            Some((name, _)) => {
                Err(BadTron::File(format!("`raw_data` has the member `{}`, which is not supported", excerpt(name))))
            }
            None => Ok(()),
        }
    }
}
