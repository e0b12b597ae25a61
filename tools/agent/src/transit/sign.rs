//! `sign` and `verify`: converts between Vault's parameters and encodings and those of the nodes.

use super::params::{Params, invalid, missing, split_version};
use super::{Reply, approval, keys};
use crate::Agent;
use crate::problem::Problem;
use base64::engine::GeneralPurpose;
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD, Engine as _};
use p256::ecdsa::Signature as EcdsaSignature;
use serde_json::json;
use sha2::{Digest as _, Sha256, Sha384, Sha512};
use tally_client::RequestParams;
use tally_domain::algorithm::{Algorithm, Curve, Padding};
use tally_domain::{ExactPublicKey, KeyName};

/// ECDSA uses only as many leading bytes of a digest as the curve's order has.
const P256_DIGEST_BYTES: usize = 32;

/// The values of `salt_length` that the HSM's PSS signatures satisfy. Their salt is as long as a SHA-256 digest.
const SALT_LENGTHS: [&str; 3] = ["auto", "hash", "32"];

/// The parameters that `sign` and `verify` share.
pub(super) struct SigningInput {
    digest: Vec<u8>,
    /// `None` if the caller sent only the digest.
    message: Option<Vec<u8>>,
    padding: Option<Padding>,
    encoding: Encoding,
}

/// Vault's `marshaling_algorithm`.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Encoding {
    /// Base64. An ECDSA signature is in DER.
    Asn1,
    /// Base64url. An ECDSA signature is r and s.
    Jws,
}

/// The signature of a `verify` call, without its prefix and Base64.
pub(super) struct Signature(Vec<u8>);

/// Vault's `signature_algorithm`.
pub(super) fn padding_name(padding: Padding) -> &'static str {
    match padding {
        Padding::Pss => "pss",
        Padding::Pkcs1 => "pkcs1v15",
    }
}

impl Encoding {
    fn base64(self) -> GeneralPurpose {
        match self {
            Self::Asn1 => BASE64_STANDARD,
            Self::Jws => BASE64_URL_SAFE_NO_PAD,
        }
    }
}

impl SigningInput {
    pub(super) fn parse(hash_in_path: Option<&str>, params: &mut Params) -> Result<Self, Problem> {
        let hash_in_body = params.text("hash_algorithm")?;
        if hash_in_path.zip(hash_in_body.as_deref()).is_some_and(|(path, body)| path != body) {
            return Err(invalid("hash_algorithm", "the same as the hash in the path"));
        }
        let input = params.required_bytes("input")?;
        let digest = match hash_in_path.or(hash_in_body.as_deref()) {
            None | Some("sha2-256") => Sha256::digest(&input).to_vec(),
            Some("sha2-384") => Sha384::digest(&input).to_vec(),
            Some("sha2-512") => Sha512::digest(&input).to_vec(),
            Some(_) => return Err(invalid("hash_algorithm", "sha2-256, sha2-384 or sha2-512")),
        };
        let (digest, message) = match params.flag("prehashed")? {
            false => (digest, Some(input)),
            true if input.len() == digest.len() => (input, None),
            true => return Err(invalid("input", &format!("a digest of {} bytes for this hash", digest.len()))),
        };
        let padding = match params.text("signature_algorithm")?.as_deref() {
            None => None,
            Some("pss") => Some(Padding::Pss),
            Some("pkcs1v15") => Some(Padding::Pkcs1),
            Some(_) => return Err(invalid("signature_algorithm", "pss or pkcs1v15")),
        };
        let encoding = match params.text("marshaling_algorithm")?.as_deref() {
            None | Some("asn1") => Encoding::Asn1,
            Some("jws") => Encoding::Jws,
            Some(_) => return Err(invalid("marshaling_algorithm", "asn1 or jws")),
        };
        if params.scalar("salt_length").is_some_and(|length| !SALT_LENGTHS.contains(&length.as_str())) {
            return Err(invalid("salt_length", "auto, hash or 32"));
        }
        Ok(Self { digest, message, padding, encoding })
    }

    /// Returns the bytes that the key signs. `padding` is ignored for P-256: cosign names one for every key.
    fn digest_for(&self, key: &ExactPublicKey, padding: Option<Padding>) -> Result<&[u8], Problem> {
        let own = match key.scheme().algorithm() {
            Algorithm::Rsa(_, own) => own,
            Algorithm::Ecdsa(Curve::P256 | Curve::Secp256k1) | Algorithm::Ed25519 => {
                return Ok(self.digest.get(..P256_DIGEST_BYTES).unwrap_or_default());
            }
        };
        if padding.is_some_and(|asked| asked != own) {
            return Err(Problem::invalid(format!(
                "This key signs only with the padding {0}. Set `signature_algorithm` to {0}, or use another key: the \
                 scheme rsa-3072 has pss, and rsa-3072-pkcs1 has pkcs1v15.",
                padding_name(own)
            )));
        }
        if !key.scheme().signs_digest_of(self.digest.len()) {
            return Err(invalid("hash_algorithm", "sha2-256 for the padding pss"));
        }
        Ok(&self.digest)
    }
}

impl Signature {
    pub(super) fn parse(input: &SigningInput, params: &mut Params) -> Result<Self, Problem> {
        let text = params.text("signature")?.ok_or_else(|| missing("signature"))?;
        let encoded = split_version(&text).filter(|(version, _)| *version == 1);
        let bytes = encoded.and_then(|(_, encoded)| input.encoding.base64().decode(encoded).ok());
        bytes.map(Self).ok_or_else(|| invalid("signature", "`vault:v1:` and Base64, or Base64url for the encoding jws"))
    }
}

pub(super) async fn sign(agent: &Agent, name: &KeyName, input: &SigningInput) -> Result<Reply, Problem> {
    let keys::SigningKey { public_key, signs_digests } = keys::signing_key(agent, name).await?;
    // A caller that names no padding expects Vault's default.
    let digest = input.digest_for(&public_key, input.padding.or(Some(Padding::Pss)))?;
    let params = match &input.message {
        _ if signs_digests => RequestParams::sign_digest(name.clone(), digest),
        Some(message) if input.digest.len() == Sha256::output_size() => {
            RequestParams::sign_message(name.clone(), message.clone())
        }
        _ => {
            return Err(Problem::invalid(format!(
                "{name} has the purpose message, so it signs only whole messages, with sha2-256. A tool that sets \
                 `prehashed` or uses another hash needs a key with the purpose raw."
            )));
        }
    };
    let (request_id, signature) = approval::sign(agent, name, params).await?;
    let encoded = public_key.verify(digest, &signature).ok().and_then(|()| encode(&public_key, input, &signature));
    let encoded = encoded.ok_or_else(|| Problem::wrong_answer("the signature is invalid").for_request(request_id))?;
    let data = json!({ "signature": format!("vault:v1:{encoded}"), "key_version": 1 });
    Ok(Reply { request_id: Some(request_id), data })
}

fn encode(key: &ExactPublicKey, input: &SigningInput, signature: &[u8]) -> Option<String> {
    let base64 = input.encoding.base64();
    Some(match (key.scheme().algorithm(), input.encoding) {
        (Algorithm::Ecdsa(Curve::P256), Encoding::Asn1) => {
            base64.encode(EcdsaSignature::from_slice(signature).ok()?.to_der().as_bytes())
        }
        (_, Encoding::Jws) | (Algorithm::Ecdsa(Curve::Secp256k1) | Algorithm::Ed25519 | Algorithm::Rsa(..), _) => {
            base64.encode(signature)
        }
    })
}

/// Verifies with the public key alone. The call is not a request, so no rule or freeze applies to it.
pub(super) async fn verify(
    agent: &Agent,
    name: &KeyName,
    input: &SigningInput,
    Signature(signature): &Signature,
) -> Result<bool, Problem> {
    let key = keys::signing_key(agent, name).await?.public_key;
    // No default applies here: cosign signs with pkcs1v15, and names no padding when it verifies.
    let digest = input.digest_for(&key, input.padding)?;
    let ecdsa = match (key.scheme().algorithm(), input.encoding) {
        (Algorithm::Ecdsa(Curve::P256), Encoding::Asn1) => EcdsaSignature::from_der(signature),
        (Algorithm::Ecdsa(Curve::P256), Encoding::Jws) => EcdsaSignature::from_slice(signature),
        (Algorithm::Ecdsa(Curve::Secp256k1) | Algorithm::Ed25519 | Algorithm::Rsa(..), _) => {
            return Ok(key.verify(digest, signature).is_ok());
        }
    };
    // Like Vault and other verifiers of P-256, accept both values of s.
    Ok(ecdsa.is_ok_and(|ecdsa| key.verify(digest, &ecdsa.normalize_s().to_bytes()).is_ok()))
}
