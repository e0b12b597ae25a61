//! `encrypt`, `decrypt`, `rewrap` and `datakey`, which are the four calls on a key-encryption key (KEK).

use super::params::{Params, invalid, missing, split_version};
use super::{Reply, keys};
use crate::problem::Problem;
use crate::{Agent, verify};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::{Value, json};
use tally_client::{BoundPlaintext, RequestParams, Wrapped};
use tally_domain::wrap::PLAINTEXT_MAX_BYTES;
use tally_domain::{Digest, EncryptionContext, KekNumber, KeyName, RequestId, SecretBytes, WrapCall, WrappedKey};

/// Vault's name for the type of every KEK.
pub(super) const KEY_TYPE: &str = "aes256-gcm96";

/// The parameters to which a ciphertext is bound, and the names under which the encryption context holds their SHA-256.
/// Stored ciphertexts depend on these names.
const BINDINGS: [(&str, &str); 2] =
    [("context", "transit_context_sha256"), ("associated_data", "transit_associated_data_sha256")];

/// Nodes wrap at least one byte, so this one stands in for an empty plaintext.
const EMPTY_STAND_IN: [u8; 1] = [0];

/// Precedes the wrapped data in the ciphertext of an empty plaintext. No wrapped data begins like this.
const EMPTY_MARK: &[u8] = b"empty:";

/// The name in the encryption context that authenticates the mark, so that nobody can add or remove it.
const EMPTY_NAME: &str = "transit_empty";

pub(super) struct KekCall {
    context: EncryptionContext,
    content: Content,
    operation: Operation,
}

/// What the KEK wraps.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Content {
    Plaintext,
    EmptyStandIn,
}

/// `version` is the KEK version that wraps, by default the newest.
enum Operation {
    Encrypt { plaintext: SecretBytes, version: Option<KekNumber> },
    Decrypt { wrapped: WrappedKey },
    Rewrap { wrapped: WrappedKey, version: Option<KekNumber> },
    DataKey { bytes: usize, plaintext: bool, version: Option<KekNumber> },
}

impl KekCall {
    pub(super) fn encrypt(params: &mut Params) -> Result<Self, Problem> {
        let plaintext = SecretBytes::new(params.required_bytes("plaintext")?);
        let (plaintext, content) = match plaintext.len() {
            0 => (SecretBytes::new(EMPTY_STAND_IN.to_vec()), Content::EmptyStandIn),
            1..=PLAINTEXT_MAX_BYTES => (plaintext, Content::Plaintext),
            _ => {
                let wanted =
                    format!("at most {PLAINTEXT_MAX_BYTES} bytes long. Encrypt larger data with a key from `datakey`");
                return Err(invalid("plaintext", &wanted));
            }
        };
        Self::new(Operation::Encrypt { plaintext, version: version(params)? }, content, params)
    }

    pub(super) fn decrypt(params: &mut Params) -> Result<Self, Problem> {
        let (wrapped, content) = ciphertext(params)?;
        Self::new(Operation::Decrypt { wrapped }, content, params)
    }

    pub(super) fn rewrap(params: &mut Params) -> Result<Self, Problem> {
        let (wrapped, content) = ciphertext(params)?;
        Self::new(Operation::Rewrap { wrapped, version: version(params)? }, content, params)
    }

    pub(super) fn data_key(plaintext: bool, params: &mut Params) -> Result<Self, Problem> {
        // Vault ignores it here, so its callers decrypt without it.
        if params.text("associated_data")?.is_some() {
            return Err(Problem::invalid("`datakey` has no `associated_data`. Use `context`."));
        }
        let bytes = match params.number("bits")? {
            Some(128) => 16,
            Some(256) | None => 32,
            Some(512) => 64,
            Some(_) => return Err(invalid("bits", "128, 256 or 512")),
        };
        Self::new(Operation::DataKey { bytes, plaintext, version: version(params)? }, Content::Plaintext, params)
    }

    fn new(operation: Operation, content: Content, params: &mut Params) -> Result<Self, Problem> {
        let mut pairs = Vec::new();
        for (parameter, name) in BINDINGS {
            // Nodes log the encryption context. Vault does not, so its callers may put personal data there.
            let bytes = params.bytes(parameter)?;
            pairs.extend((!bytes.is_empty()).then(|| (name.to_owned(), Digest::of(&bytes).to_string())));
        }
        if content == Content::EmptyStandIn {
            pairs.push((EMPTY_NAME.into(), "true".into()));
        }
        let context = EncryptionContext::from_pairs(pairs).map_err(|error| Problem::invalid(error.to_string()))?;
        Ok(Self { context, content, operation })
    }
}

fn version(params: &mut Params) -> Result<Option<KekNumber>, Problem> {
    Ok(params.key_version()?.map(KekNumber))
}

fn ciphertext(params: &mut Params) -> Result<(WrappedKey, Content), Problem> {
    let text = params.text("ciphertext")?.ok_or_else(|| missing("ciphertext"))?;
    let wrapped = split_version(&text).and_then(|(version, encoded)| {
        let bytes = BASE64_STANDARD.decode(encoded).ok()?;
        let (blob, content) = match bytes.strip_prefix(EMPTY_MARK) {
            Some(blob) => (blob, Content::EmptyStandIn),
            None => (bytes.as_slice(), Content::Plaintext),
        };
        let wrapped = WrappedKey::from_bytes(blob).ok()?;
        (wrapped.label.number.0 == version).then_some((wrapped, content))
    });
    wrapped.ok_or_else(|| invalid("ciphertext", "an unchanged result of this API. Only Vault can decrypt Vault's own"))
}

pub(super) async fn run(agent: &Agent, kek: &KeyName, call: KekCall) -> Result<Reply, Problem> {
    keys::check_kek(agent, kek).await?;
    if let Operation::Decrypt { wrapped } | Operation::Rewrap { wrapped, .. } = &call.operation
        && wrapped.label.kek != *kek
    {
        return Err(Problem::invalid(format!("The ciphertext belongs to the key {}, not {kek}.", wrapped.label.kek)));
    }
    let id = agent.client.new_request_id()?;
    let data = send(agent, kek, id, call).await.map_err(|problem| problem.for_request(id))?;
    Ok(Reply { request_id: Some(id), data })
}

async fn send(agent: &Agent, kek: &KeyName, id: RequestId, call: KekCall) -> Result<Value, Problem> {
    let client = &agent.client;
    let KekCall { context, content, operation } = call;
    let intent = |call| client.sign_intent(RequestParams::wrapping(kek.clone(), context, call).request_id(id));
    match operation {
        Operation::Encrypt { plaintext, version } => {
            let bytes = plaintext.len();
            let plaintext = BoundPlaintext::with_random_salt(plaintext)?;
            let intent = intent(WrapCall::Wrap { commitment: plaintext.commitment(), version })?;
            ciphertext_data(kek, content, &client.wrap(&intent, &plaintext).await?, bytes)
        }
        Operation::Decrypt { wrapped } => {
            let blob = wrapped.to_bytes();
            let unwrapped = client.unwrap(&intent(WrapCall::Unwrap { blob: Digest::of(&blob) })?, &blob).await?;
            match content {
                Content::Plaintext => with_plaintext(json!({}), Some(unwrapped.plaintext), wrapped.label.bytes.into()),
                Content::EmptyStandIn => Ok(json!({ "plaintext": "" })),
            }
        }
        Operation::Rewrap { wrapped, version } => {
            let blob = wrapped.to_bytes();
            let intent = intent(WrapCall::Rewrap { blob: Digest::of(&blob), version })?;
            ciphertext_data(kek, content, &client.rewrap(&intent, &blob).await?, wrapped.label.bytes.into())
        }
        Operation::DataKey { bytes, plaintext, version } => {
            let key =
                client.generate_data_key(&intent(WrapCall::GenerateDataKey { bytes, plaintext, version })?).await?;
            let data = ciphertext_data(kek, content, &key.wrapped, bytes)?;
            if plaintext { with_plaintext(data, key.plaintext, bytes) } else { Ok(data) }
        }
    }
}

/// Checks that the wrapped data is what [`ciphertext`] accepts, because the caller may now discard its plaintext.
fn ciphertext_data(
    kek: &KeyName,
    content: Content,
    wrapped: &Wrapped,
    plaintext_bytes: usize,
) -> Result<Value, Problem> {
    verify::wrapped(kek, &wrapped.blob, plaintext_bytes)?;
    let KekNumber(version) = WrappedKey::from_bytes(&wrapped.blob).map_err(Problem::wrong_answer)?.label.number;
    let mark = if content == Content::EmptyStandIn { EMPTY_MARK } else { &[] };
    let ciphertext = format!("vault:v{version}:{}", BASE64_STANDARD.encode([mark, &wrapped.blob].concat()));
    Ok(json!({ "ciphertext": ciphertext, "key_version": version }))
}

fn with_plaintext(mut data: Value, plaintext: Option<SecretBytes>, bytes: usize) -> Result<Value, Problem> {
    let plaintext = plaintext.filter(|plaintext| plaintext.len() == bytes);
    let plaintext = plaintext.ok_or_else(|| Problem::wrong_answer("the plaintext has the wrong length"))?;
    if let Value::Object(members) = &mut data {
        members.insert("plaintext".into(), BASE64_STANDARD.encode(plaintext.expose()).into());
    }
    Ok(data)
}
