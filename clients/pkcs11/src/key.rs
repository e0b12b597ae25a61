//! A key and its certificates, decoded from the agent's description.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde::Deserialize;
use x509_cert::der::asn1::{AnyRef, OctetStringRef, UintRef};
use x509_cert::der::{Decode, Encode, Tag, Tagged};
use x509_cert::spki::SubjectPublicKeyInfoRef;

/// The DER encoding of the object identifier of P-256.
const P256: [u8; 10] = [0x06, 0x08, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x03, 0x01, 0x07];

/// How a key signs. An RSA key has exactly one padding.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Scheme {
    EcdsaP256,
    RsaPkcs1,
    RsaPss,
}

impl Scheme {
    pub fn bits(self) -> usize {
        if self == Self::EcdsaP256 { 256 } else { 3072 }
    }

    pub fn signature_length(self) -> usize {
        if self == Self::EcdsaP256 { 64 } else { 384 }
    }

    /// The name that `tally key create --scheme` takes.
    pub fn name(self) -> &'static str {
        match self {
            Self::EcdsaP256 => "ecdsa-p256",
            Self::RsaPkcs1 => "rsa-3072-pkcs1",
            Self::RsaPss => "rsa-3072",
        }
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
    /// Whether its purpose is `raw`.
    pub signs_digests: bool,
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
        let scheme = match (description.kind.as_str(), description.tally_padding.as_deref()) {
            ("ecdsa-p256", _) => Scheme::EcdsaP256,
            ("rsa-3072", Some("pkcs1v15")) => Scheme::RsaPkcs1,
            ("rsa-3072", Some("pss")) => Scheme::RsaPss,
            _ => return Ok(None),
        };
        let version = description.latest_version;
        let members = description.keys.get(version.to_string()).ok_or("the latest version is missing")?;
        let text = |member: &str| members.get(member).and_then(|value| value.as_str()).unwrap_or_default();
        let info = pem(text("public_key"), "PUBLIC KEY").and_then(|mut blocks| blocks.pop());
        let info = info.ok_or("the public key is not PEM")?;
        let public = public(scheme, &info).ok_or("the public key does not match its type")?;
        let chain = pem(text("certificate_chain"), "CERTIFICATE");
        let chain = chain.and_then(|blocks| blocks.into_iter().map(certificate).collect());
        let chain = chain.ok_or("a certificate is invalid")?;
        let signs_digests = description.tally_purpose == "raw";
        Ok(Some(Self { name: name.to_owned(), version, scheme, signs_digests, info, public, chain }))
    }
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

fn public(scheme: Scheme, info: &[u8]) -> Option<Public> {
    let info = SubjectPublicKeyInfoRef::from_der(info).ok()?;
    let bytes = info.subject_public_key.as_bytes()?;
    if scheme == Scheme::EcdsaP256 {
        let parameters = info.algorithm.parameters?.to_der().ok()?;
        let point = OctetStringRef::new(bytes).ok()?.to_der().ok()?;
        return (parameters == P256 && bytes.len() == 65).then_some(Public::Ec { parameters, point });
    }
    let [modulus, exponent] = Vec::<UintRef>::from_der(bytes).ok()?[..] else { return None };
    let modulus = modulus.as_bytes().to_vec();
    let exponent = exponent.as_bytes().to_vec();
    (modulus.len() == scheme.signature_length()).then_some(Public::Rsa { modulus, exponent })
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
