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

/// The name under which the encryption context holds the SHA-256 of Vault's `context`. Stored ciphertexts depend on it.
const CONTEXT_NAME: &str = "transit_context_sha256";

pub(super) struct KekCall {
    context: EncryptionContext,
    operation: Operation,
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
        if !(1..=PLAINTEXT_MAX_BYTES).contains(&plaintext.len()) {
            let wanted =
                format!("1 to {PLAINTEXT_MAX_BYTES} bytes long. Encrypt larger data with a key from `datakey`");
            return Err(invalid("plaintext", &wanted));
        }
        if params.text("type")?.is_some_and(|key_type| key_type != KEY_TYPE) {
            return Err(invalid("type", KEY_TYPE));
        }
        Self::new(Operation::Encrypt { plaintext, version: version(params)? }, params)
    }

    pub(super) fn decrypt(params: &mut Params) -> Result<Self, Problem> {
        Self::new(Operation::Decrypt { wrapped: ciphertext(params)? }, params)
    }

    pub(super) fn rewrap(params: &mut Params) -> Result<Self, Problem> {
        Self::new(Operation::Rewrap { wrapped: ciphertext(params)?, version: version(params)? }, params)
    }

    pub(super) fn data_key(plaintext: bool, params: &mut Params) -> Result<Self, Problem> {
        let bytes = match params.number("bits")? {
            Some(128) => 16,
            Some(256) | None => 32,
            Some(512) => 64,
            Some(_) => return Err(invalid("bits", "128, 256 or 512")),
        };
        Self::new(Operation::DataKey { bytes, plaintext, version: version(params)? }, params)
    }

    fn new(operation: Operation, params: &mut Params) -> Result<Self, Problem> {
        // Nodes log the encryption context. Vault does not, so its callers may put personal data there.
        let context = params.bytes("context")?;
        let pair = (!context.is_empty()).then(|| (CONTEXT_NAME.to_owned(), Digest::of(&context).to_string()));
        let context = EncryptionContext::from_pairs(pair).map_err(|error| Problem::invalid(error.to_string()))?;
        Ok(Self { context, operation })
    }
}

fn version(params: &mut Params) -> Result<Option<KekNumber>, Problem> {
    Ok(params.number("key_version")?.filter(|version| *version != 0).map(KekNumber))
}

fn ciphertext(params: &mut Params) -> Result<WrappedKey, Problem> {
    let text = params.text("ciphertext")?.ok_or_else(|| missing("ciphertext"))?;
    let wrapped = split_version(&text).and_then(|(version, encoded)| {
        let wrapped = WrappedKey::from_bytes(&BASE64_STANDARD.decode(encoded).ok()?).ok();
        wrapped.filter(|wrapped| wrapped.label.number.0 == version)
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
    let KekCall { context, operation } = call;
    let intent = |call| client.sign_intent(RequestParams::wrapping(kek.clone(), context, call).request_id(id));
    match operation {
        Operation::Encrypt { plaintext, version } => {
            let bytes = plaintext.len();
            let plaintext = BoundPlaintext::with_random_salt(plaintext)?;
            let intent = intent(WrapCall::Wrap { commitment: plaintext.commitment(), version })?;
            ciphertext_data(kek, &client.wrap(&intent, &plaintext).await?, bytes)
        }
        Operation::Decrypt { wrapped } => {
            let blob = wrapped.to_bytes();
            let unwrapped = client.unwrap(&intent(WrapCall::Unwrap { blob: Digest::of(&blob) })?, &blob).await?;
            with_plaintext(json!({}), Some(unwrapped.plaintext), wrapped.label.bytes.into())
        }
        Operation::Rewrap { wrapped, version } => {
            let blob = wrapped.to_bytes();
            let intent = intent(WrapCall::Rewrap { blob: Digest::of(&blob), version })?;
            ciphertext_data(kek, &client.rewrap(&intent, &blob).await?, wrapped.label.bytes.into())
        }
        Operation::DataKey { bytes, plaintext, version } => {
            let key =
                client.generate_data_key(&intent(WrapCall::GenerateDataKey { bytes, plaintext, version })?).await?;
            let data = ciphertext_data(kek, &key.wrapped, bytes)?;
            if plaintext { with_plaintext(data, key.plaintext, bytes) } else { Ok(data) }
        }
    }
}

/// Checks that the wrapped data is what [`ciphertext`] accepts, because the caller may now discard its plaintext.
fn ciphertext_data(kek: &KeyName, wrapped: &Wrapped, plaintext_bytes: usize) -> Result<Value, Problem> {
    verify::wrapped(kek, &wrapped.blob, plaintext_bytes)?;
    let KekNumber(version) = WrappedKey::from_bytes(&wrapped.blob).map_err(Problem::wrong_answer)?.label.number;
    let ciphertext = format!("vault:v{version}:{}", BASE64_STANDARD.encode(&wrapped.blob));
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
