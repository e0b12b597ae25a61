//! `sign` and `verify`: converts between Vault's parameters and encodings and those of the nodes.

use super::params::{Params, invalid, missing, split_version};
use super::{Reply, approval, keys};
use crate::Agent;
use crate::config::VersionNumber;
use crate::problem::Problem;
use base64::engine::GeneralPurpose;
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD, Engine as _};
use serde_json::json;
use sha2::{Digest as _, Sha256, Sha384, Sha512};
use std::time::Duration;
use tally_cli_support::ecdsa_der;
use tally_client::RequestParams;
use tally_domain::algorithm::{Algorithm, Padding};
use tally_domain::{ExactHsmScheme, KeyName, digest_info};

/// The parameters of `sign` and `verify` that apply to all items of a batch.
#[derive(Clone, Copy)]
pub(super) struct SigningOptions {
    form: InputForm,
    padding: Option<Padding>,
    /// Whether `salt_length` permits the salt of the HSM's PSS signatures, which is as long as a SHA-256 digest.
    permits_own_salt: bool,
    encoding: Encoding,
}

type Hash = fn(&[u8]) -> Vec<u8>;

#[derive(Clone, Copy)]
enum InputForm {
    Message(Hash),
    Digest(Hash),
    /// The hash `none`.
    DigestInfo,
}

pub(super) struct SigningInput {
    options: SigningOptions,
    digest: Vec<u8>,
    /// `None` if the caller sent only the digest.
    message: Option<Vec<u8>>,
}

/// Vault's `marshaling_algorithm`.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Encoding {
    /// Base64. An ECDSA signature is in DER.
    Asn1,
    /// Base64url. An ECDSA signature is r and s.
    Jws,
}

/// The signature of a `verify` call.
pub(super) struct Signature {
    version: VersionNumber,
    bytes: Vec<u8>,
}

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

impl InputForm {
    fn parse(hash_name: Option<&str>, is_prehashed: bool, padding: Option<Padding>) -> Result<Self, Problem> {
        let hash: Hash = match hash_name {
            None | Some("sha2-256") => |input| Sha256::digest(input).to_vec(),
            Some("sha2-384") => |input| Sha384::digest(input).to_vec(),
            Some("sha2-512") => |input| Sha512::digest(input).to_vec(),
            Some("none") if is_prehashed && padding == Some(Padding::Pkcs1) => return Ok(Self::DigestInfo),
            Some(_) => {
                let wanted = "sha2-256, sha2-384 or sha2-512, or none with `prehashed` and the padding pkcs1v15";
                return Err(invalid("hash_algorithm", wanted));
            }
        };
        Ok(if is_prehashed { Self::Digest(hash) } else { Self::Message(hash) })
    }
}

impl SigningOptions {
    pub(super) fn parse(hash_in_path: Option<&str>, params: &mut Params) -> Result<Self, Problem> {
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
        let permits_own_salt = match params.scalar("salt_length").map(|text| text.to_ascii_lowercase()).as_deref() {
            // Go writes auto as 0, and hash as -1.
            None | Some("auto" | "0" | "hash" | "-1" | "32") => true,
            Some(other) if other.parse::<u32>().is_ok() => false,
            Some(_) => return Err(invalid("salt_length", "auto, hash or a number of bytes")),
        };
        // The former name of `hash_algorithm`.
        params.allow_default("algorithm", "sha2-256")?;
        let hash_in_body = params.text("hash_algorithm")?;
        let form = InputForm::parse(hash_in_path.or(hash_in_body.as_deref()), params.flag("prehashed")?, padding)?;
        Ok(Self { form, padding, permits_own_salt, encoding })
    }
}

impl SigningInput {
    pub(super) fn parse(options: SigningOptions, params: &mut Params) -> Result<Self, Problem> {
        let input = params.required_bytes("input")?;
        let digest = match options.form {
            InputForm::Message(hash) => return Ok(Self { options, digest: hash(&input), message: Some(input) }),
            InputForm::Digest(hash) => match hash(&[]).len() {
                bytes if bytes == input.len() => input,
                bytes => return Err(invalid("input", &format!("a digest of {bytes} bytes for this hash"))),
            },
            InputForm::DigestInfo => digest_in(&input)?.to_vec(),
        };
        Ok(Self { options, digest, message: None })
    }

    /// Returns the bytes that the key signs. Only RSA keys heed `padding`: cosign names one for every key.
    fn bytes_for(&self, scheme: ExactHsmScheme, padding: Option<Padding>) -> Result<&[u8], Problem> {
        match scheme.algorithm() {
            // In Vault, this hash belongs to Ed25519ph.
            Algorithm::Ed25519 if self.digest.len() == Sha512::output_size() => {
                Err(invalid("hash_algorithm", "omitted for Ed25519"))
            }
            Algorithm::Ed25519 => self.message.as_deref().ok_or_else(|| invalid("prehashed", "false for Ed25519")),
            Algorithm::Ecdsa(_) if matches!(self.options.form, InputForm::DigestInfo) => {
                Err(invalid("hash_algorithm", "sha2-256, sha2-384 or sha2-512 for ECDSA"))
            }
            // ECDSA uses only as many leading bytes of a digest as the curve's order has.
            Algorithm::Ecdsa(curve) => Ok(self.digest.get(..curve.bytes()).unwrap_or(&self.digest)),
            Algorithm::Rsa(size, own) if padding.is_some_and(|asked| asked != own) => Err(Problem::invalid(format!(
                "This key signs only with the padding {0}. Set `signature_algorithm` to {0}, or use another key: the \
                 scheme rsa-{1} has pss, and rsa-{1}-pkcs1 has pkcs1v15.",
                padding_name(own),
                size.bits()
            ))),
            Algorithm::Rsa(_, Padding::Pss) if !scheme.signs_digest_of(self.digest.len()) => {
                Err(invalid("hash_algorithm", "sha2-256 for the padding pss"))
            }
            Algorithm::Rsa(_, Padding::Pss) if !self.options.permits_own_salt => {
                Err(invalid("salt_length", "auto, hash or 32"))
            }
            Algorithm::Rsa(..) => Ok(&self.digest),
        }
    }
}

/// Returns the digest from which the home node builds exactly this DigestInfo. A key never pads any other bytes.
fn digest_in(info: &[u8]) -> Result<&[u8], Problem> {
    let lengths = [Sha256::output_size(), Sha384::output_size(), Sha512::output_size()];
    let mut endings = lengths.into_iter().filter_map(|bytes| info.rchunks_exact(bytes).next());
    let digest = endings.find(|digest| digest_info(digest).as_deref() == Some(info));
    digest.ok_or_else(|| invalid("input", "a DigestInfo of SHA-256, SHA-384 or SHA-512 for the hash none"))
}

impl Signature {
    pub(super) fn parse(options: SigningOptions, params: &mut Params) -> Result<Self, Problem> {
        let text = params.text("signature")?.ok_or_else(|| missing("signature"))?;
        let signature = split_version(&text).and_then(|(version, encoded)| {
            Some(Self { version: VersionNumber(version), bytes: options.encoding.base64().decode(encoded).ok()? })
        });
        signature.ok_or_else(|| invalid("signature", "`vault:vN:` and Base64, or Base64url for the encoding jws"))
    }
}

pub(super) async fn sign(
    agent: &Agent,
    name: &KeyName,
    version: Option<VersionNumber>,
    input: &SigningInput,
    wait: Duration,
) -> Result<Reply, Problem> {
    let key = keys::signing_key(agent, name, version).await?;
    let scheme = key.public_key.scheme();
    // A caller that names no padding expects Vault's default.
    let to_sign = input.bytes_for(scheme, input.options.padding.or(Some(Padding::Pss)))?;
    let params = match &input.message {
        _ if key.signs_digests => RequestParams::sign_digest(key.name_in_cluster, to_sign),
        Some(message) if message.is_empty() => {
            return Err(invalid("input", "at least one byte long for a key with the purpose message"));
        }
        Some(message) if scheme.signing_input(message) == to_sign => {
            RequestParams::sign_message(key.name_in_cluster, message.clone())
        }
        _ => {
            return Err(Problem::invalid(format!(
                "{name} has the purpose message, so it signs only whole messages, with sha2-{}. A tool that sets \
                 `prehashed` or uses another hash needs a key with the purpose raw.",
                scheme.signing_input(&[]).len() * 8
            )));
        }
    };
    let (request_id, signature) = approval::sign(agent, name, params, wait).await?;
    let verified = key.public_key.verify(to_sign, &signature).ok();
    let encoded = verified.and_then(|()| encode(scheme, input.options.encoding, signature));
    let encoded = encoded.ok_or_else(|| Problem::wrong_answer("the signature is invalid").for_request(request_id))?;
    let VersionNumber(version) = key.version;
    let data = json!({ "signature": format!("vault:v{version}:{encoded}"), "key_version": version });
    Ok(Reply { request_id: Some(request_id), data })
}

fn encode(scheme: ExactHsmScheme, encoding: Encoding, signature: Vec<u8>) -> Option<String> {
    let bytes = match (scheme.algorithm(), encoding) {
        (Algorithm::Ecdsa(_), Encoding::Asn1) => ecdsa_der::encode(&signature)?,
        _ => signature,
    };
    Some(encoding.base64().encode(bytes))
}

/// Verifies with the public key alone. The call is not a request, so no rule or freeze applies to it.
pub(super) async fn verify(
    agent: &Agent,
    name: &KeyName,
    input: &SigningInput,
    signature: &Signature,
) -> Result<bool, Problem> {
    let key = keys::signing_key(agent, name, Some(signature.version)).await?.public_key;
    // No default applies here: cosign signs with pkcs1v15, and names no padding when it verifies.
    let signed = input.bytes_for(key.scheme(), input.options.padding)?;
    let decoded = match (key.scheme().algorithm(), input.options.encoding) {
        (Algorithm::Ecdsa(curve), Encoding::Asn1) => ecdsa_der::decode(curve, &signature.bytes),
        _ => Some(signature.bytes.clone()),
    };
    // Like Vault and other verifiers of ECDSA, accept both values of s.
    let normalized = decoded.and_then(|bytes| key.scheme().normalize(&bytes).ok());
    Ok(normalized.is_some_and(|bytes| key.verify(signed, &bytes).is_ok()))
}
