//! The EIP-712 domain, which binds a message to an application, chain and contract. An omitted member is unrestricted.

use super::fault::BadTypedData;
use super::hash::{Scalar, scalar};
use super::json::Json;
use super::types::{Atom, MemberType, Types};
use alloy_primitives::{Address, B256, U256, keccak256};
use tally_domain::phrase;

pub(super) const TYPE_NAME: &str = "EIP712Domain";

/// The members that a domain can have, in their order (definition of domainSeparator).
const MEMBERS: [(&str, Atom, &str); 5] = [
    ("string", Atom::Text, "name"),
    ("string", Atom::Text, "version"),
    ("uint256", Atom::Uint(256), "chainId"),
    ("address", Atom::Address, "verifyingContract"),
    ("bytes32", Atom::FixedBytes(32), "salt"),
];

/// Maximum bit length of a chain id. Wallets accept none larger (EIP-2294).
const CHAIN_ID_BITS: usize = 63;

pub(super) struct Domain {
    pub(super) name: Option<String>,
    pub(super) version: Option<String>,
    pub(super) chain_id: Option<U256>,
    pub(super) contract: Option<Address>,
    pub(super) salt: Option<Scalar>,
    separator: B256,
}

impl Domain {
    /// Reads the domain by `types.EIP712Domain`, in that order, because viem and MetaMask hash that type. If the
    /// document does not declare the type, it is inferred from the members present, as ethers does.
    pub(super) fn parse(json: Json, types: &Types) -> Result<Self, BadTypedData> {
        let mut given = json.into_map("domain")?;
        if let Some((unknown, _)) = given.iter().find(|(key, _)| MEMBERS.iter().all(|(_, _, member)| member != key)) {
            return Err(BadTypedData::Unsigned { path: format!("domain.{unknown}") });
        }
        let members = match types.domain_members() {
            Some(declared) => declared
                .iter()
                .map(|m| check_declared_member(&m.name, &m.type_name, &m.kind))
                .collect::<Result<_, _>>()?,
            None => {
                // For ethers and viem, a member that is null is not there.
                let is_present = |member| given.iter().any(|(key, value)| key == member && *value != Json::Null);
                MEMBERS.into_iter().filter(|(_, _, member)| is_present(*member)).collect::<Vec<_>>()
            }
        };
        let mut name = None;
        let mut version = None;
        let mut chain_id = None;
        let mut contract = None;
        let mut salt = None;
        let mut words = Vec::new();
        for (_, atom, member) in &members {
            let path = format!("domain.{member}");
            let Some(index) = given.iter().position(|(key, _)| key == member) else {
                return Err(BadTypedData::Missing { path });
            };
            let value = scalar(*atom, &given.swap_remove(index).1, &path)?;
            words.extend(value.word());
            match (*member, value) {
                ("name", Scalar::Text(text)) => name = Some(text),
                ("version", Scalar::Text(text)) => version = Some(text),
                ("chainId", Scalar::Uint(id)) => chain_id = Some(id),
                ("verifyingContract", Scalar::Address(address)) => contract = Some(address),
                ("salt", bytes) => salt = Some(bytes),
                _ => {}
            }
        }
        if let Some((undeclared, _)) = given.iter().find(|(_, value)| *value != Json::Null) {
            return Err(BadTypedData::Undeclared { path: format!("domain.{undeclared}") });
        }
        let members: Vec<_> = members.iter().map(|(type_name, _, member)| format!("{type_name} {member}")).collect();
        let type_hash = keccak256(format!("{TYPE_NAME}({})", members.join(",")));
        let separator = keccak256([type_hash.as_slice(), &words].concat());
        Ok(Self { name, version, chain_id, contract, salt, separator })
    }

    /// "The domainSeparator is hashStruct(eip712Domain)".
    pub(super) fn separator(&self) -> B256 {
        self.separator
    }

    /// Returns the chain ID stored in `salt`, if the domain has a contract but no `chainId`. Tokens that were bridged
    /// to Polygon have it there (pos-portal, `EIP712Base`), because their message signing was made for wallets that are
    /// on another chain.
    pub(super) fn chain_in_salt(&self) -> Option<U256> {
        let (None, Some(_), Some(Scalar::FixedBytes(salt))) = (self.chain_id, self.contract, &self.salt) else {
            return None;
        };
        U256::try_from_be_slice(salt).filter(|id| !id.is_zero() && id.bit_len() <= CHAIN_ID_BITS)
    }
}

/// A member as the document declares it. A chain id may have any width; all else has the type that EIP-712 gives it.
fn check_declared_member<'a>(
    name: &str,
    given: &'a str,
    kind: &MemberType,
) -> Result<(&'a str, Atom, &'static str), BadTypedData> {
    let path = || format!("domain.{name}");
    let known = MEMBERS.into_iter().find(|(_, _, member)| *member == name);
    let (want, atom, member) = known.ok_or_else(|| BadTypedData::Type {
        name: format!("types.{TYPE_NAME}.{name}"),
        why: phrase!(
            "typed.domain_member",
            "a domain may have only name, version, chainId, verifyingContract and salt"
        ),
    })?;
    match kind {
        MemberType::Atom(Atom::Uint(bits)) if member == "chainId" => Ok((given, Atom::Uint(*bits), member)),
        MemberType::Atom(_) if given == want => Ok((given, atom, member)),
        _ => Err(BadTypedData::Declared { path: path(), given: given.to_owned(), want }),
    }
}
