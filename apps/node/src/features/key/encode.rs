//! Converts keys and KEKs to the wire types that clients see.

use crate::net::wire::signed_message_to_proto;
use crate::state::hsm_keys::HsmKeyEntry;
use crate::state::keys::KeyEntry;
use tally_chains::{Wallet, WalletAddress};
use tally_domain::key::KeyCertificate;
use tally_domain::{
    Backing, DerivationPath, ExactPurpose, HsmKeyRecord, HsmPublicKey, KekState, KeyName, Material, Purpose, Scheme,
};
use tally_policy::Bundle;
use tally_ports::store::KekVersionRow;
use tally_proto::v1;

/// A threshold key as clients see it.
pub fn key_to_proto(entry: &KeyEntry, certificate: Option<&KeyCertificate>) -> v1::Key {
    let record = &entry.record;
    let scheme = record.scheme;
    let root = &record.public_key;
    let chain_code = &record.chain_code;
    let (xpub, evm_address) = match scheme {
        Scheme::EcdsaSecp256k1 => (tally_mpc::xpub(root, chain_code), tally_chains::evm_address(root)),
        Scheme::Taproot => (tally_mpc::xpub(root, chain_code), Ok(String::new())),
        Scheme::Ed25519 => (Ok(String::new()), Ok(String::new())),
    };
    let derived_root = tally_mpc::derive(scheme, root, chain_code, &DerivationPath::default());
    v1::Key {
        name: record.name.to_string(),
        scheme: record.scheme.as_str().into(),
        exact_scheme: String::new(),
        purpose: record.purpose.as_str().into(),
        exact_purpose: String::new(),
        t: record.threshold.t().into(),
        n: record.threshold.n().into(),
        epoch: record.epoch.0,
        state: entry.state.as_str().into(),
        participants: record.participants.iter().map(ToString::to_string).collect(),
        public_key: derived_root.map(|derived_root| derived_root.public_key).unwrap_or_default(),
        xpub: xpub.unwrap_or_default(),
        evm_address: evm_address.unwrap_or_default(),
        certificate: certificate
            .map(|c| c.signed_records.iter().map(signed_message_to_proto).collect())
            .unwrap_or_default(),
        backing: Backing::Threshold.as_str().into(),
        home: String::new(),
        pem: String::new(),
        check_value: String::new(),
        chain_code: chain_code.0.to_vec(),
        backup: String::new(),
        not_backed_up_at: Vec::new(),
        network: String::new(),
        ceremony: String::new(),
        imported: record.imported,
    }
}

/// A key in an HSM as clients see it.
pub fn hsm_key_to_proto(entry: &HsmKeyEntry) -> v1::Key {
    let record = &entry.record;
    let (public_key, pem, check_value) = match &record.material {
        Material::Signing(key) => (key.to_spki(), key.to_pem(), String::new()),
        Material::Kek { check_value, .. } => (Vec::new(), String::new(), check_value.to_string()),
        Material::Tokens { .. } => (Vec::new(), String::new(), String::new()),
    };
    let fitting_scheme = record.public_key().map(HsmPublicKey::scheme).filter(|scheme| scheme.fits_category());
    let scheme = fitting_scheme.map_or(record.algorithm(), |scheme| scheme.category().as_str());
    let purpose = record.purpose.category().as_str();
    let unless_same = |exact: &str, category: &str| if exact == category { String::new() } else { exact.to_owned() };
    v1::Key {
        name: record.name.to_string(),
        scheme: scheme.into(),
        exact_scheme: unless_same(record.algorithm(), scheme),
        purpose: purpose.into(),
        exact_purpose: unless_same(record.purpose.as_str(), purpose),
        t: 1,
        n: 1,
        epoch: 0,
        state: entry.state().as_str().into(),
        participants: vec![record.home.to_string()],
        public_key,
        xpub: String::new(),
        evm_address: evm_address(record),
        certificate: signed_records_to_proto(entry),
        backing: Backing::Hsm.as_str().into(),
        home: record.home.to_string(),
        pem,
        check_value,
        chain_code: Vec::new(),
        backup: String::new(),
        not_backed_up_at: Vec::new(),
        network: String::new(),
        ceremony: String::new(),
        imported: record.imported,
    }
}

/// Whether a client that names these schemes can read the key and its signatures. One that cannot would refuse a whole
/// list.
pub fn is_readable(record: &HsmKeyRecord, known_schemes: &[String]) -> bool {
    let Some(scheme) = record.public_key().map(HsmPublicKey::scheme) else { return true };
    scheme.fits_category() || known_schemes.iter().any(|known| known == scheme.as_str())
}

/// A KEK as clients see it. Only its home node knows the versions.
pub fn kek_to_proto(entry: &HsmKeyEntry, versions: &[KekVersionRow]) -> v1::Kek {
    v1::Kek {
        name: entry.record.name.to_string(),
        home: entry.record.home.to_string(),
        state: entry.state().as_str().into(),
        versions: versions.iter().map(kek_version_to_proto).collect(),
        certificate: signed_records_to_proto(entry),
    }
}

fn kek_version_to_proto(row: &KekVersionRow) -> v1::KekVersion {
    let version = &row.version;
    v1::KekVersion {
        number: version.number.0,
        state: version.state.as_str().into(),
        id: version.id.0.to_vec(),
        check_value: version.check_value.to_string(),
        made_at_ms: version.created_at.0,
        destroy_at_ms: match version.state {
            KekState::PendingDestruction { at } => at.0,
            _ => 0,
        },
        wraps: row.wraps,
        replicable: row.wrapped_for_standby.is_some(),
    }
}

fn signed_records_to_proto(entry: &HsmKeyEntry) -> Vec<v1::Statement> {
    entry.certificate.iter().flat_map(|c| &c.signed_records).map(signed_message_to_proto).collect()
}

/// The Ethereum address of a key that signs transactions. Other keys have none: nobody should pay to them.
pub fn evm_address(record: &HsmKeyRecord) -> String {
    match (record.purpose, record.public_key().and_then(HsmPublicKey::secp256k1_compressed)) {
        (ExactPurpose::Transaction, Some(point)) => tally_chains::evm_address(&point).unwrap_or_default(),
        _ => String::new(),
    }
}

/// The addresses of a wallet's account on the key's network, if it is a key for transactions of Bitcoin or Solana.
pub fn addresses(bundle: &Bundle, key: &KeyName, purpose: Purpose, wallet: Option<Wallet>) -> Vec<v1::ChainAddress> {
    let wallet = wallet.filter(|_| purpose == Purpose::Transaction);
    let all = wallet.and_then(|wallet| wallet.addresses(bundle.key_chain(key))).unwrap_or_default();
    let encode = |one: WalletAddress| v1::ChainAddress {
        chain: one.network.chain().into(),
        r#type: one.kind.into(),
        address: one.address,
    };
    all.into_iter().map(encode).collect()
}
