//! The values that follow from a record's content.

use super::{HexBytes, HexDigest, KeySummary, Outcome};
use crate::script::describe_spec;
use std::collections::BTreeMap;
use tally_chains::bitcoin::{self, AddressType};
use tally_domain::key::KeyRecord;
use tally_domain::{ExactNetwork, KeySpec, NodeName, Scheme};

impl KeySummary {
    pub fn of(key: &KeyRecord) -> Self {
        let on_bitcoin = |kind| ("bitcoin", bitcoin::address(&key.public_key, kind, ExactNetwork::Bitcoin).ok());
        let addresses = match key.scheme {
            Scheme::EcdsaSecp256k1 => {
                vec![("evm", tally_chains::evm_address(&key.public_key).ok()), on_bitcoin(AddressType::P2wpkh)]
            }
            Scheme::Taproot => vec![on_bitcoin(AddressType::P2tr)],
            Scheme::Ed25519 => vec![("solana", Some(tally_chains::solana::address(&key.public_key)))],
        };
        Self {
            name: key.name.clone(),
            identity: HexDigest(key.identity()),
            public_key: HexBytes(key.public_key.clone()),
            imported: key.imported,
            addresses: addresses.into_iter().filter_map(|(chain, address)| Some((chain.into(), address?))).collect(),
        }
    }
}

impl Outcome {
    pub fn recovery_key(&self) -> Option<HexDigest> {
        match self {
            Self::RecoveryKey { id: recovery_key, .. }
            | Self::RecoveryShare { recovery_key, .. }
            | Self::Drill { recovery_key, .. } => Some(*recovery_key),
            _ => None,
        }
    }

    /// The outcome's values with their labels, for display.
    pub fn facts(&self) -> Vec<(&'static str, String)> {
        let keys = |ids: &BTreeMap<NodeName, HexDigest>| -> Vec<_> {
            ids.iter().map(|(node, id)| ("one-time key", format!("{node}: {id}"))).collect()
        };
        match self {
            Self::Started { .. } => vec![("request", "saved before it was sent".into())],
            Self::Failed { reason } => vec![("failed", reason.clone())],
            Self::Attested | Self::BackedUp => Vec::new(),
            Self::Program { sha256 } => vec![("tallyd", sha256.to_string())],
            Self::Hsm { serial, report } => vec![("HSM serial", serial.clone()), ("report", report.to_string())],
            Self::RecoveryKey { id, shares_needed } => {
                let custody = match shares_needed {
                    None => "an HSM".into(),
                    Some(1) => "1 recovery share".into(),
                    Some(count) => format!("{count} recovery shares"),
                };
                vec![("recovery key", id.to_string()), ("unlocked by", custody)]
            }
            Self::RecoveryShare { recovery_key, number } => {
                vec![("recovery key", recovery_key.to_string()), ("share number", number.to_string())]
            }
            Self::ImportRequest { one_time_keys } => keys(one_time_keys),
            Self::OneTimeKey { id } => vec![("one-time key", id.to_string())],
            Self::Split { public_key, one_time_keys, .. } => {
                [vec![("public key", public_key.to_string())], keys(one_time_keys)].concat()
            }
            Self::Key { record } => key_facts(&record.0),
            Self::Drill { recovery_key, report, files } => {
                let heading = [("recovery key", recovery_key.to_string()), ("report", report.to_string())];
                heading.into_iter().chain(files.iter().map(|file| ("backup file", file.to_string()))).collect()
            }
            Self::Trial { signature } => vec![("signature", signature.to_string())],
        }
    }
}

fn key_facts(key: &KeyRecord) -> Vec<(&'static str, String)> {
    let spec = describe_spec(KeySpec { scheme: key.scheme, threshold: key.threshold, purpose: key.purpose });
    let holders: Vec<_> = key.participants.iter().map(NodeName::as_str).collect();
    vec![
        ("key", format!("{}: {spec}{}", key.name, if key.imported { ", imported" } else { "" })),
        ("holders", holders.join(", ")),
        ("public key", hex::encode(&key.public_key)),
        ("identity", key.identity().to_string()),
        ("request", key.request_id.to_string()),
    ]
}
