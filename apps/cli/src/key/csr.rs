//! `tally key csr`: creates a certificate signing request (RFC 2986). The key signs it as an ordinary message, or as a
//! raw digest.

mod san;

use super::public::unknown_scheme;
use crate::intents::IntentStore;
use anyhow::Context as _;
use serde_json::json;
use tally_cli_support::crosscheck;
use tally_cli_support::ecdsa_der;
use tally_cli_support::input;
use tally_cli_support::output::{CommandOutput, UsageError};
use tally_client::{Client, ClientError, ExactBacking, ExactKeyDetails, RequestParams};
use tally_domain::algorithm::{Algorithm, Curve, Padding};
use tally_domain::{ExactHsmScheme, ExactPurpose, HsmPublicKey, KeyName, Purpose, RequestId};
use x509_cert::attr::Attributes;
use x509_cert::der::asn1::{Any, BitString, ObjectIdentifier};
use x509_cert::der::pem::LineEnding;
use x509_cert::der::{Decode as _, Encode as _, EncodePem as _};
use x509_cert::ext::ToExtension as _;
use x509_cert::ext::pkix::SubjectAltName;
use x509_cert::ext::pkix::name::GeneralName;
use x509_cert::name::Name;
use x509_cert::request::{CertReq, CertReqInfo, ExtensionReq, Version};
use x509_cert::spki::{AlgorithmIdentifier, SubjectPublicKeyInfoOwned};

/// ecdsa-with-SHA256 and -SHA384 (RFC 5758), Ed25519 (RFC 8410), RSASSA-PSS and sha256WithRSAEncryption (RFC 4055).
const ECDSA_SHA256: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.10045.4.3.2");
const ECDSA_SHA384: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.10045.4.3.3");
const ED25519: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.101.112");
const RSA_PSS: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.1.10");
const RSA_PKCS1_SHA256: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.1.11");

/// RSASSA-PSS-params (RFC 4055, 3.1): [0] SHA-256, [1] MGF1 with SHA-256, [2] a salt of 32 bytes.
const PSS_PARAMS: [u8; 54] = [
    0x30, 0x34, 0xa0, 0x0f, 0x30, 0x0d, 0x06, 0x09, 0x60, 0x86, 0x48, 0x01, 0x65, 0x03, 0x04, 0x02, 0x01, 0x05, 0x00,
    0xa1, 0x1c, 0x30, 0x1a, 0x06, 0x09, 0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x01, 0x08, 0x30, 0x0d, 0x06, 0x09,
    0x60, 0x86, 0x48, 0x01, 0x65, 0x03, 0x04, 0x02, 0x01, 0x05, 0x00, 0xa2, 0x03, 0x02, 0x01, 0x20,
];

/// `tally key csr`
#[derive(Debug, clap::Args)]
pub struct Csr {
    /// The name of an HSM key with the purpose `raw` or `message`.
    name: KeyName,
    /// The subject of the certificate, as an RFC 4514 distinguished name, such as "CN=payments,O=Acme".
    #[arg(long)]
    subject: String,
    /// A subject alternative name: DNS:NAME, IP:ADDRESS, email:ADDRESS or URI:URI. May be repeated.
    #[arg(long, value_parser = san::parse, value_name = "TYPE:NAME")]
    san: Vec<GeneralName>,
    /// The request ID (idempotency key), as 32 hex digits or a UUID. Defaults to a new ID.
    ///
    /// Retries work as described in `tally sign --help`.
    #[arg(long, value_parser = input::request_id, value_name = "HEX32")]
    request_id: Option<RequestId>,
}

impl Csr {
    pub async fn run(self, client: &Client, store: &IntentStore) -> anyhow::Result<CommandOutput> {
        let subject: Name = self.subject.parse().map_err(|_| {
            UsageError(format!(
                "`{}` is not a subject: write it as in RFC 4514, such as \"CN=payments,O=Acme\"",
                self.subject
            ))
        })?;
        let details = client.exact_key(&self.name).await?;
        let key = &details.key;
        let public = signing_key(&details)?;
        let info = CertReqInfo {
            version: Version::V1,
            public_key: SubjectPublicKeyInfoOwned::from_der(&public.to_spki())?,
            attributes: attributes(self.san, &subject)?,
            subject,
        };
        let content = info.to_der()?;
        let params = match key.purpose {
            Purpose::Raw => RequestParams::sign_digest(self.name, &public.scheme().signing_input(&content)),
            _ => RequestParams::sign_message(self.name, content.clone()),
        };
        let prepared = store.prepare(client, params.note("certificate request"), self.request_id)?;
        let signed = store.finish(&prepared, client.sign(&prepared.intent).await.map_err(explain_binary))?;
        crosscheck::verify(prepared.intent.intent(), &signed)?;
        let is_by_key = public.verify_message(&content, &signed.signature).is_ok();
        anyhow::ensure!(is_by_key, "the signature was not made by key {}", key.name);
        let pem = request(info, public.scheme(), &signed.signature)?.to_pem(LineEnding::LF)?;
        let json = json!({
            "key": key.name.as_str(), "csr": pem, "rule": signed.rule,
            "request_id": prepared.intent.request_id().to_string(),
        });
        Ok(CommandOutput::success(pem.trim_end(), json))
    }
}

/// Returns the public key, if the key can sign a certificate request.
fn signing_key(details: &ExactKeyDetails) -> Result<HsmPublicKey, UsageError> {
    let why = match (&details.key.backing, ExactPurpose::parse(&details.exact_purpose)) {
        (ExactBacking::Hsm { .. }, Ok(ExactPurpose::Raw | ExactPurpose::Message)) => {
            match details.key.backing.hsm_public_key().cloned().ok_or_else(|| unknown_scheme(details))? {
                public if public.scheme() != ExactHsmScheme::Ed25519 || details.key.purpose == Purpose::Message => {
                    return Ok(public);
                }
                _ => "Ed25519 signs the whole request, not its digest, so such a key needs the purpose `message`",
            }
        }
        _ => "this requires an HSM key with the purpose `raw` or `message`",
    };
    Err(UsageError(format!("{} cannot sign a certificate request: {why}", details.key.name)))
}

/// The attribute that asks for these subject alternative names (RFC 2985, 5.4.2), if there are any.
fn attributes(names: Vec<GeneralName>, subject: &Name) -> anyhow::Result<Attributes> {
    let mut attributes = Attributes::default();
    if !names.is_empty() {
        let extension = (&SubjectAltName(names)).to_extension(subject, &[])?;
        attributes.insert(ExtensionReq(vec![extension]).try_into()?)?;
    }
    Ok(attributes)
}

/// Replaces a node's advice on how to save a message as text, which is of no use for a certificate request.
fn explain_binary(mut error: ClientError) -> ClientError {
    if let ClientError::Refused(refused) = &mut error
        && let Some(detail) = refused.metadata.get_mut("detail")
        && detail.starts_with("the message is not readable text")
    {
        *detail = "a certificate request is binary, and the policy lets this key sign only text: use a key with the \
                   purpose `raw`, or add a rule that permits `sign_message` without `context.message.text`"
            .into();
    }
    error
}

/// Assembles the certificate signing request from its content and the key's signature.
fn request(info: CertReqInfo, scheme: ExactHsmScheme, signature: &[u8]) -> anyhow::Result<CertReq> {
    let der = || ecdsa_der::encode(signature).context("the signature is not r and s");
    let (oid, parameters, signature) = match scheme.algorithm() {
        Algorithm::Ecdsa(Curve::P256 | Curve::Secp256k1) => (ECDSA_SHA256, None, der()?),
        Algorithm::Ecdsa(Curve::P384) => (ECDSA_SHA384, None, der()?),
        Algorithm::Ed25519 => (ED25519, None, signature.to_vec()),
        Algorithm::Rsa(_, Padding::Pss) => (RSA_PSS, Some(Any::from_der(&PSS_PARAMS)?), signature.to_vec()),
        Algorithm::Rsa(_, Padding::Pkcs1) => (RSA_PKCS1_SHA256, Some(Any::null()), signature.to_vec()),
    };
    let algorithm = AlgorithmIdentifier { oid, parameters };
    Ok(CertReq { info, algorithm, signature: BitString::from_bytes(&signature)? })
}
