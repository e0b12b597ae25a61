//! Parses the `types` member of an EIP-712 document, and implements `encodeType`.

use super::domain;
use super::fault::BadTypedData;
use super::json::Json;
use std::collections::{BTreeMap, BTreeSet};
use tally_domain::{Phrase, phrase};

/// Maximum number of types in a document, well above what a message needs. A dependency closure is computed for each
/// type.
const TYPES_MAX: usize = 64;

/// Maximum number of array dimensions of one member.
const DIMENSIONS_MAX: usize = 8;

/// Maximum length of a type or member name, above anything in real contracts. Paths repeat a name for each value.
const NAME_MAX_BYTES: usize = 128;

/// Definitions by name.
pub(super) struct Types(BTreeMap<String, Vec<Member>>);

pub(super) struct Member {
    pub(super) name: String,
    /// The member's type as written in the document, such as `uint256[]`.
    pub(super) type_name: String,
    pub(super) kind: MemberType,
}

pub(super) enum MemberType {
    Atom(Atom),
    /// A struct, by name.
    Struct(String),
    /// An array of fixed or dynamic length.
    List(Box<MemberType>, Option<usize>),
}

/// A scalar type.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Atom {
    Bool,
    Address,
    Text,
    Bytes,
    /// A fixed length of 1 to 32 bytes.
    FixedBytes(usize),
    /// An integer with this bit width.
    Uint(usize),
    Int(usize),
}

impl Types {
    pub(super) fn parse(json: Json) -> Result<Self, BadTypedData> {
        let mut types = BTreeMap::new();
        for (name, members) in json.into_map("types")? {
            if !matches!(kind(&name), Some(MemberType::Struct(_))) {
                return Err(BadTypedData::Type {
                    name,
                    why: phrase!("typed.struct_name", "it is not a valid struct name"),
                });
            }
            let members = self::members(&name, members)?;
            types.insert(name, members);
        }
        if types.len() > TYPES_MAX {
            return Err(BadTypedData::TooLarge { what: phrase!("typed.types", "types"), limit: TYPES_MAX });
        }
        Ok(Self(types))
    }

    pub(super) fn members(&self, name: &str) -> Result<&[Member], BadTypedData> {
        let found = self.0.get(name).map(Vec::as_slice);
        found.ok_or_else(|| BadTypedData::UnknownType { name: name.into() })
    }

    /// The members of the domain, where the document has its type.
    pub(super) fn domain_members(&self) -> Option<&[Member]> {
        self.0.get(domain::TYPE_NAME).map(Vec::as_slice)
    }

    /// Infers a missing primary type as ethers does: it is the only type that no other type refers to.
    pub(super) fn infer_primary_type(&self) -> Result<String, BadTypedData> {
        let refers_to = |(parent, members): (&String, &Vec<Member>), name: &str| {
            parent != name && members.iter().any(|m| m.kind.referenced_struct() == Some(name))
        };
        let message_types = self.0.keys().filter(|name| *name != domain::TYPE_NAME);
        let roots: Vec<_> = message_types.filter(|name| !self.0.iter().any(|parent| refers_to(parent, name))).collect();
        match roots.as_slice() {
            [only] => Ok((*only).clone()),
            [] => Err(BadTypedData::Missing { path: "primaryType".into() }),
            several => {
                let names: Vec<_> = several.iter().map(|name| name.as_str()).collect();
                Err(BadTypedData::AmbiguousPrimaryType { candidates: names.join(", ") })
            }
        }
    }

    /// "The type of a struct is encoded as `name(member1,member2,..)`. If it references other struct types, then the
    /// set of referenced struct types is collected, sorted by name and appended to the encoding" (definition of
    /// encodeType).
    pub(super) fn encode_type(&self, name: &str) -> Result<String, BadTypedData> {
        let mut found = BTreeSet::new();
        let mut to_visit = vec![name];
        while let Some(next) = to_visit.pop() {
            if found.insert(next) {
                to_visit.extend(self.members(next)?.iter().filter_map(|m| m.kind.referenced_struct()));
            }
        }
        found.remove(name);
        self.check_colon_names(name, &found)?;
        let all = std::iter::once(name).chain(found);
        all.map(|name| self.encode_one(name)).collect()
    }

    /// Rejects names with a colon where wallets would compute different hashes. viem and MetaMask look up a struct by
    /// the part before the first colon, and ethers by the whole name.
    fn check_colon_names(&self, name: &str, others: &BTreeSet<&str>) -> Result<(), BadTypedData> {
        let split = |name: &str| name.split_once(':').map(|(before, _)| before.to_owned());
        let is_unambiguous = others.is_empty() && split(name).is_none_or(|before| !self.0.contains_key(&before));
        match std::iter::once(&name).chain(others).find(|name| name.contains(':')) {
            Some(colon_name) if !is_unambiguous => {
                let why = phrase!(
                    "typed.colon",
                    "wallets hash a name with a colon inconsistently when other types are present; choose another name"
                );
                Err(BadTypedData::Type { name: (*colon_name).to_owned(), why })
            }
            _ => Ok(()),
        }
    }

    fn encode_one(&self, name: &str) -> Result<String, BadTypedData> {
        let members: Vec<_> = self.members(name)?.iter().map(|m| format!("{} {}", m.type_name, m.name)).collect();
        Ok(format!("{name}({})", members.join(",")))
    }
}

impl MemberType {
    /// Returns the struct's name if this type is a struct, or an array of structs.
    fn referenced_struct(&self) -> Option<&str> {
        match self {
            Self::Atom(_) => None,
            Self::Struct(name) => Some(name),
            Self::List(element, _) => element.referenced_struct(),
        }
    }
}

fn members(parent_name: &str, json: Json) -> Result<Vec<Member>, BadTypedData> {
    let mut names = BTreeSet::new();
    let mut members = Vec::new();
    for member in json.into_list(&format!("types.{parent_name}"))? {
        let path = format!("types.{parent_name}.{}", members.len());
        let mut name = None;
        let mut type_name = None;
        for (key, value) in member.into_map(&path)? {
            match key.as_str() {
                "name" => name = Some(value.into_text(&path)?),
                "type" => type_name = Some(value.into_text(&path)?),
                _ => return Err(BadTypedData::Unsigned { path: format!("{path}.{key}") }),
            }
        }
        let missing = |what: &str| BadTypedData::Missing { path: format!("{path}.{what}") };
        let name = name.ok_or_else(|| missing("name"))?;
        let type_name = type_name.ok_or_else(|| missing("type"))?;
        if !is_identifier(&name) || !names.insert(name.clone()) {
            return Err(BadTypedData::Type {
                name,
                why: phrase!("typed.member_name", "the member name is invalid or duplicated"),
            });
        }
        let Some(kind) = kind(&type_name) else {
            return Err(BadTypedData::Type { why: not_a_type(&type_name), name: type_name });
        };
        members.push(Member { name, type_name, kind });
    }
    Ok(members)
}

/// Explains why `name` is not a valid type.
fn not_a_type(name: &str) -> Phrase {
    match name.split_once('[').map_or(name, |(base, _)| base) {
        "uint" | "int" => {
            phrase!("typed.no_width", "wallets interpret it inconsistently; specify the bit width, as in uint256")
        }
        _ => phrase!("typed.unknown_type", "it is not an EIP-712 type"),
    }
}

/// Whether this is a valid struct name. Solidity allows no colon, but wallets accept it, and `encodeType` does not use
/// it as a delimiter.
fn is_struct_name(name: &str) -> bool {
    name.len() <= NAME_MAX_BYTES && name.split(':').all(is_identifier)
}

fn is_identifier(name: &str) -> bool {
    let plain = |c: char| c.is_ascii_alphanumeric() || c == '_' || c == '$';
    (1..=NAME_MAX_BYTES).contains(&name.len())
        && name.chars().all(plain)
        && !name.starts_with(|c: char| c.is_ascii_digit())
}

/// Reads a type. `uint` and `int` without their bits are aliases that EIP-712 does not know.
fn kind(text: &str) -> Option<MemberType> {
    let (base, brackets) = text.split_at_checked(text.find('[').unwrap_or(text.len()))?;
    let mut kind = match atom(base) {
        Some(atom) => MemberType::Atom(atom),
        None if is_struct_name(base) && !is_reserved(base) => MemberType::Struct(base.into()),
        None => return None,
    };
    let mut rest = brackets;
    for _ in 0..DIMENSIONS_MAX {
        let Some((length, after)) = rest.strip_prefix('[').and_then(|r| r.split_once(']')) else { break };
        let length = match length {
            "" => None,
            digits => Some(number(digits)?),
        };
        kind = MemberType::List(Box::new(kind), length);
        rest = after;
    }
    rest.is_empty().then_some(kind)
}

fn atom(text: &str) -> Option<Atom> {
    let bits = |digits: &str| number(digits).filter(|bits| (8..=256).contains(bits) && bits % 8 == 0);
    match text {
        "bool" => Some(Atom::Bool),
        "address" => Some(Atom::Address),
        "string" => Some(Atom::Text),
        "bytes" => Some(Atom::Bytes),
        _ => {
            let uint = || text.strip_prefix("uint").and_then(bits).map(Atom::Uint);
            let int = || text.strip_prefix("int").and_then(bits).map(Atom::Int);
            let fixed = || text.strip_prefix("bytes").and_then(number).filter(|n| *n <= 32).map(Atom::FixedBytes);
            uint().or_else(int).or_else(fixed)
        }
    }
}

/// Whether the name only resembles a built-in type: `uint`, `int7`, `bytes33`. A struct with such a name could be
/// mistaken for one.
fn is_reserved(name: &str) -> bool {
    let digits = |rest: &str| rest.bytes().all(|b| b.is_ascii_digit());
    ["uint", "int", "bytes"].iter().any(|atom| name.strip_prefix(atom).is_some_and(digits))
}

/// Parses a positive decimal number without leading zeros.
fn number(digits: &str) -> Option<usize> {
    let plain = digits.bytes().all(|b| b.is_ascii_digit()) && !digits.starts_with('0');
    plain.then(|| digits.parse().ok()).flatten()
}
