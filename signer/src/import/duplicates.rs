//! Finds out whether the cluster already has the key that a client wants to import. Limits, freezes and retirement apply
//! to a name, so a second name for one key would bypass them.
//!
//! This protects against mistakes. Whoever can import a private key can also sign with it outside the cluster.

use tally_domain::key::KeyRecord;
use tally_domain::key::import::ImportParams;
use tally_domain::spki::Parts;
use tally_domain::{DerivationPath, Digest, ExactReason, HsmKeyRecord, HsmPublicKey, KeyName, Refusal, Scheme, Tenant};

/// The number of children that are searched in each branch: the gap limit of BIP-44.
const CHILDREN_PER_BRANCH: u32 = 20;

/// Maximum number of imported keys whose children are searched. Each takes about 5 ms.
const PARENTS_MAX: usize = 100;

/// Checks an import against all other keys that this node knows, of any tenant and in any state.
///
/// # Errors
/// `KEY_ALREADY_HELD`. The error names the existing key only to its own tenant.
pub fn check_not_held<'a>(
    params: &ImportParams,
    threshold_keys: &[&'a KeyRecord],
    hsm_keys: impl Iterator<Item = &'a HsmKeyRecord>,
) -> Result<(), Refusal> {
    let scheme = params.target.spec.scheme;
    let new_children = children(scheme, &params.public_key, &params.chain_code);
    check(&params.target.tenant, BareKey::new(scheme, &params.public_key), &new_children, threshold_keys, hsm_keys)
}

/// Like [`check_not_held`], for an HSM key that `importer` wants to import.
///
/// # Errors
/// `KEY_ALREADY_HELD`.
pub fn check_hsm_key_not_held<'a>(
    importer: &Tenant,
    public_key: &HsmPublicKey,
    threshold_keys: &[&'a KeyRecord],
    hsm_keys: impl Iterator<Item = &'a HsmKeyRecord>,
) -> Result<(), Refusal> {
    check(importer, BareKey::of_hsm_key(public_key), &[], threshold_keys, hsm_keys)
}

fn check<'a>(
    importer: &Tenant,
    new_key: BareKey,
    new_children: &[BareKey],
    threshold_keys: &[&'a KeyRecord],
    hsm_keys: impl Iterator<Item = &'a HsmKeyRecord>,
) -> Result<(), Refusal> {
    let refuse = |relation: &str, name: &KeyName, tenant: &Tenant| {
        let other = if tenant == importer { format!("key {name}") } else { "another tenant's key".into() };
        Err(Refusal::from(ExactReason::KEY_ALREADY_HELD).with("detail", format!("it is {relation} {other}")))
    };
    let threshold =
        threshold_keys.iter().map(|key| (BareKey::new(key.scheme, &key.public_key), &key.name, &key.tenant));
    let in_hsms = hsm_keys.filter_map(|key| Some((BareKey::of_hsm_key(key.public_key()?), &key.name, &key.tenant)));
    for (key, name, tenant) in threshold.chain(in_hsms) {
        if key == new_key {
            return refuse("the same as", name, tenant);
        }
        if new_children.contains(&key) {
            return refuse("a parent of", name, tenant);
        }
    }
    if !matches!(new_key, BareKey::Secp256k1 { .. }) {
        return Ok(());
    }
    // Nobody has the private key of a generated key's child, unless custodians have exported it.
    let parents = threshold_keys.iter().filter(|key| key.imported && key.scheme != Scheme::Ed25519);
    let is_parent = |key: &&&KeyRecord| children(key.scheme, &key.public_key, &key.chain_code).contains(&new_key);
    match parents.take(PARENTS_MAX).find(is_parent) {
        Some(key) => refuse("a child of", &key.name, &key.tenant),
        None => Ok(()),
    }
}

/// A public key without its sign or padding. Whoever can sign for a point can also sign for its negation, and Taproot
/// gives both the same address. ECDSA and Taproot keys are on one curve.
#[derive(PartialEq, Eq)]
enum BareKey {
    Secp256k1 { x: Vec<u8> },
    Ed25519 { y: Vec<u8> },
    NistCurve { x: Vec<u8> },
    Rsa { modulus: Vec<u8> },
}

impl BareKey {
    fn of_hsm_key(key: &HsmPublicKey) -> Self {
        match key.parts() {
            Parts::Point { x, .. } if key.secp256k1_compressed().is_some() => Self::Secp256k1 { x },
            Parts::Point { x, .. } => Self::NistCurve { x },
            Parts::Ed25519(bytes) => Self::new(Scheme::Ed25519, &bytes),
            Parts::Rsa { n, .. } => Self::Rsa { modulus: n },
        }
    }

    fn new(scheme: Scheme, public_key: &[u8]) -> Self {
        match scheme {
            Scheme::EcdsaSecp256k1 | Scheme::Taproot => {
                Self::Secp256k1 { x: public_key.iter().skip(1).copied().collect() }
            }
            Scheme::Ed25519 => {
                let mut y = public_key.to_vec();
                if let Some(last) = y.last_mut() {
                    *last &= 0x7f;
                }
                Self::Ed25519 { y }
            }
        }
    }
}

/// The children at `i`, `0/i` and `1/i`, where wallets have their first addresses. Ed25519 wallets have only hardened
/// children, which no public key reveals.
fn children(scheme: Scheme, public_key: &[u8], chain_code: &Digest) -> Vec<BareKey> {
    if scheme == Scheme::Ed25519 {
        return Vec::new();
    }
    // A Taproot key's children are derived as for ECDSA, before the tweak.
    let branch = |public_key: &[u8], chain_code: &Digest| -> Vec<_> {
        let paths = (0..CHILDREN_PER_BRANCH).filter_map(|index| DerivationPath::new(vec![index]).ok());
        paths.filter_map(|path| tally_mpc::derive(Scheme::EcdsaSecp256k1, public_key, chain_code, &path).ok()).collect()
    };
    let direct = branch(public_key, chain_code);
    let below: Vec<_> = direct.iter().take(2).flat_map(|key| branch(&key.public_key, &key.chain_code)).collect();
    direct.iter().chain(&below).map(|key| BareKey::new(scheme, &key.public_key)).collect()
}
