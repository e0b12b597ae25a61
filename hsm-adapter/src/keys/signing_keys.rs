//! Clients' HSM signing keys: their templates, their signing mechanisms, and reading their public keys. Callers must
//! hold the exclusive object lock (see `gate`), except when signing.

use crate::doctor::scope;
use crate::fault::{Fault, config_error, unless_refused};
use crate::keys::Key;
use crate::templates::Templates;
use cryptoki::mechanism::eddsa::{EddsaParams, EddsaSignatureScheme};
use cryptoki::mechanism::rsa::{PkcsMgfType, PkcsPssParams};
use cryptoki::mechanism::{Mechanism, MechanismType};
use cryptoki::object::{Attribute, AttributeType, KeyType, ObjectClass, ObjectHandle};
use cryptoki::session::Session;
use tally_domain::algorithm::{Algorithm, Curve, Padding};
use tally_domain::{ExactHsmScheme, HsmPublicKey, digest_info};
use tally_ports::hsm::{HsmError, ObjectId};

const LABEL: &str = "tally-signing";

/// The label of an RSA key for PKCS#1 v1.5. It binds the key to its padding even in an HSM that has no
/// `CKA_ALLOWED_MECHANISMS`, because the label is checked before a key is used.
const PKCS1_LABEL: &str = "tally-signing-pkcs1";

/// `CKA_ID` of a key pair that is generated only to probe the HSM.
const TRIAL_ID: ObjectId = ObjectId(*b"tally-trial-pair");

/// Curves as DER object identifiers: 1.2.840.10045.3.1.7, 1.3.132.0.34, 1.3.132.0.10, 1.3.101.112.
const P256_PARAMS: [u8; 10] = [0x06, 0x08, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x03, 0x01, 0x07];
const P384_PARAMS: [u8; 7] = [0x06, 0x05, 0x2b, 0x81, 0x04, 0x00, 0x22];
const SECP256K1_PARAMS: [u8; 7] = [0x06, 0x05, 0x2b, 0x81, 0x04, 0x00, 0x0a];
const ED25519_PARAMS: [u8; 5] = [0x06, 0x03, 0x2b, 0x65, 0x70];

pub const RSA_EXPONENT: [u8; 3] = [1, 0, 1];

/// DER headers of octet strings of 97, 65 and 32 bytes. Some HSMs put one before a point, as PKCS#11 specifies for
/// Weierstrass curves, and some do not.
const POINT_HEADERS: [[u8; 2]; 3] = [[0x04, 0x61], [0x04, 0x41], [0x04, 0x20]];

/// The label, type, mechanism and usage of a private key.
pub fn private_key_spec(scheme: ExactHsmScheme) -> (&'static str, KeyType, MechanismType, Vec<Attribute>) {
    let (key_type, mechanism) = match scheme.algorithm() {
        Algorithm::Ecdsa(_) => (KeyType::EC, MechanismType::ECDSA),
        Algorithm::Ed25519 => (KeyType::EC_EDWARDS, MechanismType::EDDSA),
        Algorithm::Rsa(_, Padding::Pkcs1) => (KeyType::RSA, MechanismType::RSA_PKCS),
        Algorithm::Rsa(_, Padding::Pss) => (KeyType::RSA, MechanismType::RSA_PKCS_PSS),
    };
    let usage = vec![Attribute::Sign(true), Attribute::SignRecover(false), Attribute::Decrypt(false)];
    (label(scheme), key_type, mechanism, usage)
}

fn label(scheme: ExactHsmScheme) -> &'static str {
    match scheme.algorithm().padding() {
        Some(Padding::Pkcs1) => PKCS1_LABEL,
        Some(Padding::Pss) | None => LABEL,
    }
}

/// Identifies one of our signing keys by its label, ID and type. All ECDSA curves count as P-256 here, and all RSA
/// sizes as 3072 bits, because their private keys have the same template.
pub fn recognize(attributes: &[Attribute]) -> Option<Key> {
    let has_label = |label: &str| attributes.contains(&Attribute::Label(label.into()));
    let id = attributes.iter().find_map(|a| if let Attribute::Id(id) = a { Some(id.as_slice()) } else { None })?;
    let scheme = attributes.iter().find_map(|a| match a {
        Attribute::KeyType(KeyType::EC) => Some(ExactHsmScheme::EcdsaP256),
        Attribute::KeyType(KeyType::EC_EDWARDS) => Some(ExactHsmScheme::Ed25519),
        Attribute::KeyType(KeyType::RSA) if has_label(PKCS1_LABEL) => Some(ExactHsmScheme::Rsa3072Pkcs1),
        Attribute::KeyType(KeyType::RSA) => Some(ExactHsmScheme::Rsa3072),
        _ => None,
    })?;
    let id = id.try_into().ok().filter(|_| has_label(label(scheme)))?;
    Some(Key::Signing(ObjectId(id), scheme))
}

/// Generates the key pair, and returns the private key's handle.
pub fn generate(
    session: &Session,
    id: ObjectId,
    scheme: ExactHsmScheme,
    supported: Templates,
) -> Result<ObjectHandle, Fault> {
    let (mechanism, public, private) = templates(id, scheme, supported);
    Ok(session.generate_key_pair(&mechanism, &public, &private).map(|(_, private)| private)?)
}

/// Returns the generation mechanism, the public key template and the private key template.
pub fn templates(
    id: ObjectId,
    scheme: ExactHsmScheme,
    supported: Templates,
) -> (Mechanism<'static>, Vec<Attribute>, Vec<Attribute>) {
    let (mechanism, public) = public_template(label(scheme), id, scheme);
    (mechanism, supported.adapt(public), supported.adapt(Key::Signing(id, scheme).attributes()))
}

/// Returns the generation mechanism and all attributes of the public key.
pub fn public_template(label: &str, id: ObjectId, scheme: ExactHsmScheme) -> (Mechanism<'static>, Vec<Attribute>) {
    let (mechanism, key_params) = key_params(scheme);
    let mut public = vec![
        scope::stored(),
        Attribute::Private(false),
        Attribute::Modifiable(false),
        Attribute::Verify(true),
        Attribute::Encrypt(false),
        Attribute::Wrap(false),
        scope::label(label),
        scope::id(&id.0),
    ];
    public.extend(key_params);
    (mechanism, public)
}

/// Generates a key pair like [`generate`], but as session objects. Runs `work` with the private key, and then destroys
/// the pair.
pub fn with_trial_key_pair(
    session: &Session,
    scheme: ExactHsmScheme,
    supported: Templates,
    work: impl FnOnce(ObjectHandle) -> Result<(), Fault>,
) -> Result<(), Fault> {
    let (mechanism, mut public, mut private) = templates(TRIAL_ID, scheme, supported);
    for token_attribute in public.iter_mut().chain(&mut private).filter(|a| matches!(a, Attribute::Token(_))) {
        *token_attribute = Attribute::Token(false);
    }
    let (public, private) = session.generate_key_pair(&mechanism, &public, &private)?;
    let outcome = work(private);
    session.destroy_object(public)?;
    session.destroy_object(private)?;
    outcome
}

/// Fails unless the HSM can generate such a key pair and sign with it.
pub fn try_signing(session: &Session, scheme: ExactHsmScheme, supported: Templates) -> Result<(), Fault> {
    with_trial_key_pair(session, scheme, supported, |key| sign(session, key, scheme, &[1; 32]).map(drop))
}

/// The mechanism that makes a pair, and the attributes that choose its curve or size.
fn key_params(scheme: ExactHsmScheme) -> (Mechanism<'static>, Vec<Attribute>) {
    match scheme.algorithm() {
        Algorithm::Ecdsa(curve) => (Mechanism::EccKeyPairGen, vec![Attribute::EcParams(curve_params(curve).into())]),
        Algorithm::Ed25519 => (Mechanism::EccEdwardsKeyPairGen, vec![Attribute::EcParams(ED25519_PARAMS.into())]),
        Algorithm::Rsa(size, _) => {
            let size = [Attribute::ModulusBits(size.bits().into()), Attribute::PublicExponent(RSA_EXPONENT.to_vec())];
            (Mechanism::RsaPkcsKeyPairGen, size.to_vec())
        }
    }
}

fn curve_params(curve: Curve) -> &'static [u8] {
    match curve {
        Curve::P256 => &P256_PARAMS,
        Curve::P384 => &P384_PARAMS,
        Curve::Secp256k1 => &SECP256K1_PARAMS,
    }
}

pub fn read_public_key(session: &Session, id: ObjectId, scheme: ExactHsmScheme) -> Result<HsmPublicKey, Fault> {
    let name = || Key::Signing(id, scheme).name();
    let found = find_public_keys(session, id)?;
    let [handle] = found.as_slice() else {
        return Err(config_error(format!(
            "the HSM has {} public key objects for {}, instead of one",
            found.len(),
            name()
        ))
        .into());
    };
    let types = match scheme.algorithm() {
        Algorithm::Rsa(..) => vec![AttributeType::Modulus, AttributeType::PublicExponent],
        Algorithm::Ecdsa(_) | Algorithm::Ed25519 => vec![AttributeType::EcPoint, AttributeType::EcParams],
    };
    let attributes = session.get_attributes(*handle, &types)?;
    let bytes = match (scheme.algorithm(), attributes.as_slice()) {
        (Algorithm::Rsa(..), [Attribute::Modulus(n), Attribute::PublicExponent(e)]) if *e == RSA_EXPONENT => {
            Some(n.clone())
        }
        (Algorithm::Ecdsa(curve), [Attribute::EcPoint(p), Attribute::EcParams(c)]) if c == curve_params(curve) => {
            Some(raw_point(p))
        }
        // HSMs identify the Edwards curve either by OID or by name, so only the point is checked.
        (Algorithm::Ed25519, [Attribute::EcPoint(p), _]) => Some(raw_point(p)),
        _ => None,
    };
    let key = bytes.and_then(|bytes| HsmPublicKey::from_key(scheme, &bytes).ok());
    key.ok_or_else(|| config_error(format!("{} in the HSM is not a valid {scheme} key", name())).into())
}

/// Finds the HSM's public keys with this ID.
pub fn find_public_keys(session: &Session, id: ObjectId) -> Result<Vec<ObjectHandle>, Fault> {
    Ok(session.find_objects(&[Attribute::Class(ObjectClass::PUBLIC_KEY), scope::id(&id.0)])?)
}

/// Signs a digest or, for Ed25519, the message itself.
pub fn sign(session: &Session, key: ObjectHandle, scheme: ExactHsmScheme, to_sign: &[u8]) -> Result<Vec<u8>, Fault> {
    let mechanism = match scheme.algorithm() {
        Algorithm::Ecdsa(_) => Mechanism::Ecdsa,
        Algorithm::Ed25519 => Mechanism::Eddsa(EddsaParams::new(EddsaSignatureScheme::Pure)),
        // This mechanism pads any bytes, so the name of the hash function is added here.
        Algorithm::Rsa(_, Padding::Pkcs1) => {
            let unsupported = || HsmError::Unsupported { detail: format!("digests of {} bytes", to_sign.len()) };
            return Ok(session.sign(&Mechanism::RsaPkcs, key, &digest_info(to_sign).ok_or_else(unsupported)?)?);
        }
        Algorithm::Rsa(_, Padding::Pss) => Mechanism::RsaPkcsPss(PkcsPssParams {
            hash_alg: MechanismType::SHA256,
            mgf: PkcsMgfType::MGF1_SHA256,
            s_len: 32.into(),
        }),
    };
    Ok(session.sign(&mechanism, key, to_sign)?)
}

/// A point without the octet string around it.
pub fn raw_point(point: &[u8]) -> Vec<u8> {
    let stripped = POINT_HEADERS.iter().find_map(|h| {
        // An uncompressed point begins with 04 as an octet string does; its length tells which of the two it is.
        point.strip_prefix(h).filter(|rest| rest.len() == usize::from(h[1]))
    });
    stripped.unwrap_or(point).to_vec()
}

/// Probes which attributes the HSM accepts, using session key pairs. Returns `None` if it generates no pair at all.
pub fn probe_templates(session: &Session) -> Result<Option<Templates>, Fault> {
    for modifiable_keys in [false, true] {
        let standard = Templates { modifiable_keys, ..Templates::STANDARD };
        let minimal = Templates { modifiable_keys, ..Templates::MINIMAL };
        for scheme in [ExactHsmScheme::EcdsaP256, ExactHsmScheme::Ed25519] {
            let accepts = |templates| {
                unless_refused(with_trial_key_pair(session, scheme, templates, |_| Ok(()))).map(|pair| pair.is_some())
            };
            if accepts(standard)? {
                return Ok(Some(standard));
            }
            if accepts(minimal)? {
                return Ok(Some(Templates {
                    public_objects: accepts(Templates { public_objects: true, ..minimal })?,
                    sign_recover: accepts(Templates { sign_recover: true, ..minimal })?,
                    allowed_mechanisms: accepts(Templates { allowed_mechanisms: true, ..minimal })?,
                    ..minimal
                }));
            }
        }
    }
    Ok(None)
}
