//! A key and its certificates, decoded from the agent's description.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde::Deserialize;
use std::ops::RangeInclusive;
use x509_cert::der::asn1::{AnyRef, OctetStringRef, UintRef};
use x509_cert::der::{Decode, Encode, Tag, Tagged};
use x509_cert::spki::SubjectPublicKeyInfoRef;

/// The object identifiers of the curves, in DER.
const P256: &[u8] = &[0x06, 0x08, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x03, 0x01, 0x07];
const P384: &[u8] = &[0x06, 0x05, 0x2b, 0x81, 0x04, 0x00, 0x22];
const ED25519: &[u8] = &[0x06, 0x03, 0x2b, 0x65, 0x70];

/// How a key signs, whatever its size. An RSA key has exactly one padding.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Scheme {
    Ecdsa,
    Ed25519,
    RsaPkcs1,
    RsaPss,
}

impl Scheme {
    /// The sizes of its smallest and largest keys.
    pub fn bits(self) -> RangeInclusive<usize> {
        match self {
            Self::Ecdsa => 256..=384,
            Self::Ed25519 => 255..=255,
            Self::RsaPkcs1 | Self::RsaPss => 2048..=4096,
        }
    }

    /// The name that `tally key create --scheme` takes.
    pub fn name(self, bits: usize) -> String {
        match self {
            Self::Ecdsa => format!("ecdsa-p{bits}"),
            Self::Ed25519 => "ed25519".into(),
            Self::RsaPkcs1 => format!("rsa-{bits}-pkcs1"),
            Self::RsaPss => format!("rsa-{bits}"),
        }
    }

    /// The purpose that a key needs. Ed25519 signs a whole message, and the others sign a digest.
    pub fn purpose(self) -> &'static str {
        if self == Self::Ed25519 { "message" } else { "raw" }
    }
}

/// The parts of a public key, encoded as PKCS#11 attributes.
pub enum Public {
    Ec { parameters: Vec<u8>, point: Vec<u8> },
    Rsa { modulus: Vec<u8>, exponent: Vec<u8> },
}

/// A certificate and the fields by which hosts search for it, all in DER.
pub struct Certificate {
    pub der: Vec<u8>,
    pub serial: Vec<u8>,
    pub issuer: Vec<u8>,
    pub subject: Vec<u8>,
}

pub struct Key {
    pub name: String,
    /// The newest version when the key was read. The host has its public key, so no later version may sign.
    pub version: u32,
    pub scheme: Scheme,
    pub bits: usize,
    /// Whether it has the purpose that its scheme needs.
    pub can_sign: bool,
    /// The SubjectPublicKeyInfo.
    pub info: Vec<u8>,
    pub public: Public,
    /// The key's own certificate, followed by those of its issuers. May be empty.
    pub chain: Vec<Certificate>,
}

/// The response to `GET keys/NAME`.
#[derive(Deserialize)]
pub struct Description {
    #[serde(rename = "type")]
    kind: String,
    tally_purpose: String,
    tally_padding: Option<String>,
    latest_version: u32,
    /// The key's versions, whose form depends on its type.
    keys: serde_json::Value,
}

impl Key {
    /// Returns `None` for a type of key that the module does not offer.
    pub fn new(name: &str, description: &Description) -> Result<Option<Self>, &'static str> {
        let rsa = match description.tally_padding.as_deref() {
            Some("pkcs1v15") => Some(Scheme::RsaPkcs1),
            Some("pss") => Some(Scheme::RsaPss),
            _ => None,
        };
        let (scheme, bits) = match (description.kind.as_str(), rsa) {
            ("ecdsa-p256", _) => (Scheme::Ecdsa, 256),
            ("ecdsa-p384", _) => (Scheme::Ecdsa, 384),
            ("ed25519", _) => (Scheme::Ed25519, 255),
            ("rsa-2048", Some(scheme)) => (scheme, 2048),
            ("rsa-3072", Some(scheme)) => (scheme, 3072),
            ("rsa-4096", Some(scheme)) => (scheme, 4096),
            _ => return Ok(None),
        };
        let version = description.latest_version;
        let members = description.keys.get(version.to_string()).ok_or("the latest version is missing")?;
        let text = |member: &str| members.get(member).and_then(|value| value.as_str()).unwrap_or_default();
        let info = public_key_info(scheme, text("public_key")).ok_or("the public key has the wrong encoding")?;
        let public = public(scheme, bits, &info).ok_or("the public key does not match its type")?;
        let chain = pem(text("certificate_chain"), "CERTIFICATE");
        let chain = chain.and_then(|blocks| blocks.into_iter().map(certificate).collect());
        let chain = chain.ok_or("a certificate is invalid")?;
        let can_sign = description.tally_purpose == scheme.purpose();
        Ok(Some(Self { name: name.to_owned(), version, scheme, bits, can_sign, info, public, chain }))
    }

    pub fn signature_length(&self) -> usize {
        match self.scheme {
            Scheme::Ecdsa | Scheme::Ed25519 => 2 * self.bits.div_ceil(8),
            Scheme::RsaPkcs1 | Scheme::RsaPss => self.bits / 8,
        }
    }
}

/// Like Vault, the agent gives an Ed25519 key as its 32 bytes in Base64, and any other key as PEM.
fn public_key_info(scheme: Scheme, text: &str) -> Option<Vec<u8>> {
    if scheme != Scheme::Ed25519 {
        return pem(text, "PUBLIC KEY")?.pop();
    }
    let point = BASE64_STANDARD.decode(text).ok()?;
    Some([&[0x30, 42, 0x30, 5], ED25519, &[0x03, 33, 0], &point].concat())
}

/// Decodes all blocks that have the label, whatever the length of their lines.
fn pem(text: &str, label: &str) -> Option<Vec<Vec<u8>>> {
    let begin = format!("-----BEGIN {label}-----");
    let end = format!("-----END {label}-----");
    let decode = |block: &str| {
        let (lines, _) = block.split_once(&end)?;
        BASE64_STANDARD.decode(lines.split_whitespace().collect::<String>()).ok()
    };
    text.split(&begin).skip(1).map(decode).collect()
}

fn public(scheme: Scheme, bits: usize, info: &[u8]) -> Option<Public> {
    let info = SubjectPublicKeyInfoRef::from_der(info).ok()?;
    let bytes = info.subject_public_key.as_bytes()?;
    // Versions of the standard disagree on an Ed25519 point. Hosts read SoftHSM's form, an octet string as for ECDSA.
    let point = OctetStringRef::new(bytes).ok()?.to_der().ok()?;
    if scheme == Scheme::Ed25519 {
        return Some(Public::Ec { parameters: ED25519.into(), point });
    }
    if scheme == Scheme::Ecdsa {
        let parameters = info.algorithm.parameters?.to_der().ok()?;
        let fits = matches!((bits, parameters.as_slice(), bytes.len()), (256, P256, 65) | (384, P384, 97));
        return fits.then_some(Public::Ec { parameters, point });
    }
    let [modulus, exponent] = Vec::<UintRef>::from_der(bytes).ok()?[..] else { return None };
    let modulus = modulus.as_bytes().to_vec();
    let exponent = exponent.as_bytes().to_vec();
    (modulus.len() == bits / 8).then_some(Public::Rsa { modulus, exponent })
}

/// Copies the fields without interpreting them, because hosts compare them byte for byte.
fn certificate(der: Vec<u8>) -> Option<Certificate> {
    let [signed, _algorithm, _signature] = Vec::<AnyRef>::from_der(&der).ok()?[..] else { return None };
    let fields: Vec<AnyRef> = signed.decode_as().ok()?;
    // An optional version precedes the serial number.
    let start = fields.iter().position(|field| field.tag() == Tag::Integer)?;
    let [serial, _algorithm, issuer, _validity, subject, ..] = fields.get(start..)? else { return None };
    let serial = serial.to_der().ok()?;
    let issuer = issuer.to_der().ok()?;
    let subject = subject.to_der().ok()?;
    Some(Certificate { der, serial, issuer, subject })
}

#[cfg(test)]
pub mod tests {
    use super::*;
    use proptest::prelude::*;
    use serde_json::json;

    const PUBLIC_KEY: &str = include_str!("../testdata/public.pem");
    const CHAIN: &str = include_str!("../testdata/chain.pem");

    pub fn description(kind: &str, padding: Option<&str>) -> serde_json::Value {
        let keys = json!({"2": {}, "10": {"public_key": PUBLIC_KEY, "certificate_chain": CHAIN}});
        json!({"type": kind, "tally_purpose": "raw", "tally_padding": padding, "latest_version": 10, "keys": keys})
    }

    fn decode(description: serde_json::Value) -> Result<Option<Key>, &'static str> {
        Key::new("ca", &serde_json::from_value(description).unwrap())
    }

    pub fn example() -> Key {
        decode(description("ecdsa-p256", None)).unwrap().unwrap()
    }

    #[test]
    fn a_point_is_wrapped_and_certificate_fields_match_those_of_a_full_decoder() {
        let key = example();
        let Public::Ec { point, .. } = &key.public else { panic!("not an EC key") };
        assert_eq!(*point, [&[0x04, 65], &key.info[26..]].concat());
        assert_eq!(key.chain.len(), 2);
        for ours in &key.chain {
            let theirs = x509_cert::Certificate::from_der(&ours.der).unwrap();
            assert_eq!(ours.serial, theirs.tbs_certificate().serial_number().to_der().unwrap());
            assert_eq!(ours.issuer, theirs.tbs_certificate().issuer().to_der().unwrap());
            assert_eq!(ours.subject, theirs.tbs_certificate().subject().to_der().unwrap());
        }
    }

    #[test]
    fn other_types_are_skipped_and_a_key_must_match_its_type() {
        let kek = json!({"type": "aes256-gcm96", "tally_purpose": "wrap", "latest_version": 1, "keys": {"1": 1}});
        assert!(decode(kek).unwrap().is_none());
        assert!(decode(description("rsa-3072", Some("future"))).unwrap().is_none());
        assert!(decode(description("ecdsa-p384", None)).is_err());
        assert_eq!(decode(description("rsa-3072", Some("pss"))).err(), Some("the public key does not match its type"));
    }

    proptest! {
        #[test]
        fn the_fields_of_a_damaged_certificate_are_parts_of_it(index in 0..200_usize, byte: u8) {
            let mut der = example().chain.remove(0).der;
            der[index] = byte;
            if let Some(Certificate { der, serial, issuer, subject }) = certificate(der) {
                for field in [serial, issuer, subject] {
                    prop_assert!(der.windows(field.len()).any(|window| window == field));
                }
            }
        }
    }
}
