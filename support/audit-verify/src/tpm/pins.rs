//! The auditor's file of pinned attestation keys and allowed measurements.

use super::structures::{Measurement, attestation_key};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde::Deserialize;
use std::collections::BTreeMap;
use tally_domain::dsse::VerifyingKey;
use tally_domain::{Digest, Incarnation, NodeName};

/// The number of PCRs in the TPM of a PC or a server.
const PCR_COUNT: usize = 24;

#[derive(Debug)]
pub struct Pins {
    /// At least one entry, each with another identity key.
    pub nodes: Vec<NodePins>,
}

/// The pins for one audit log.
#[derive(Debug)]
pub struct NodePins {
    pub name: NodeName,
    /// Its identity key. A new machine counts its starts from 1 again, and must not inherit the old one's exemptions.
    pub identity: VerifyingKey,
    pub(super) keys: Vec<p256::ecdsa::VerifyingKey>,
    pub(super) measurements: Vec<Measurement>,
    first_start: u64,
    except_starts: Vec<u64>,
}

/// Why a file of pins is refused.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct BadPins(String);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    node: Vec<NodeTable>,
    measurement: BTreeMap<String, BTreeMap<String, String>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct NodeTable {
    name: NodeName,
    identity: String,
    attestation_keys: Vec<String>,
    measurements: Vec<String>,
    #[serde(default)]
    first_start: u64,
    #[serde(default)]
    except_starts: Vec<u64>,
}

impl Pins {
    /// Reads the file's text.
    ///
    /// # Errors
    /// [`BadPins`].
    pub fn parse(text: &str) -> Result<Self, BadPins> {
        let file: File = toml::from_str(text).map_err(|error| BadPins(error.to_string()))?;
        let mut measurements = BTreeMap::new();
        for (name, table) in file.measurement {
            let read = read_measurement(&table).map_err(|why| BadPins(format!("measurement `{name}`: {why}")))?;
            measurements.insert(name, read);
        }
        let mut nodes: Vec<NodePins> = Vec::new();
        for table in &file.node {
            let name = &table.name;
            let node = read_node(table, &measurements).map_err(|why| BadPins(format!("node `{name}`: {why}")))?;
            if nodes.iter().any(|other| other.identity == node.identity) {
                return Err(BadPins(format!("node `{name}`: an earlier [[node]] has the same `identity`")));
            }
            nodes.push(node);
        }
        if nodes.is_empty() {
            return Err(BadPins("it needs at least one [[node]]".into()));
        }
        Ok(Self { nodes })
    }
}

impl NodePins {
    /// Whether the auditor accepts this start without a check.
    pub fn is_exempt(&self, start: Incarnation) -> bool {
        start.0 < self.first_start || self.except_starts.contains(&start.0)
    }
}

fn read_node(table: &NodeTable, measurements: &BTreeMap<String, Measurement>) -> Result<NodePins, String> {
    if table.attestation_keys.is_empty() || table.measurements.is_empty() {
        return Err("`attestation_keys` and `measurements` each need at least one item".into());
    }
    let find = |name: &String| measurements.get(name).cloned().ok_or(format!("there is no measurement `{name}`"));
    Ok(NodePins {
        name: table.name.clone(),
        identity: VerifyingKey::parse(&table.identity).map_err(|error| format!("`identity`: {error}"))?,
        keys: table.attestation_keys.iter().map(|text| read_key(text)).collect::<Result<_, _>>()?,
        measurements: table.measurements.iter().map(find).collect::<Result<_, _>>()?,
        first_start: table.first_start,
        except_starts: table.except_starts.clone(),
    })
}

fn read_key(text: &str) -> Result<p256::ecdsa::VerifyingKey, &'static str> {
    // The program `base64` wraps its lines.
    let bytes = BASE64_STANDARD.decode(text.split_whitespace().collect::<String>());
    bytes.ok().and_then(|bytes| attestation_key(&bytes)).ok_or(
        "an attestation key must be a restricted ECDSA P-256 key that cannot leave its TPM: use the base64 of the \
         file that `tpm2_createak -G ecc -g sha256 -s ecdsa -u FILE` writes",
    )
}

/// A PCR starts as all ones, or as zeros with the start's locality in the last byte. Firmware closes even an unused PCR
/// with a separator event of four zero bytes.
fn measures_nothing(value: &Digest) -> bool {
    let only_separator = Digest::of(&[[0; 32], Digest::of(&[0; 4]).0].concat());
    value.0 == [0xff; 32] || value.0.starts_with(&[0; 31]) || *value == only_separator
}

fn read_measurement(table: &BTreeMap<String, String>) -> Result<Measurement, String> {
    let mut values = BTreeMap::new();
    for (number, value) in table {
        let pcr = (0..PCR_COUNT).find(|pcr| pcr.to_string() == *number);
        let pcr = pcr.ok_or(format!("`{number}` is not a PCR from 0 to {}", PCR_COUNT - 1))?;
        // `tpm2_pcrread` prints this prefix.
        let bytes = hex::decode(value.strip_prefix("0x").unwrap_or(value));
        let digest = bytes.ok().and_then(|bytes| Digest::from_slice(&bytes));
        values.insert(pcr, digest.ok_or(format!("the value of PCR {pcr} must be 64 hex digits"))?);
    }
    if values.is_empty() {
        return Err("it needs at least one PCR".into());
    }
    if values.values().all(measures_nothing) {
        return Err("it measures nothing, because all its PCRs are unused and would match any software: turn on \
                    measured boot, or choose PCRs that the boot chain extends"
            .into());
    }
    let joined: Vec<u8> = values.values().flat_map(|value| value.0).collect();
    Ok(Measurement { pcrs: values.into_keys().collect(), digest: Digest::of(&joined) })
}
