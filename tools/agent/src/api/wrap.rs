//! The calls on key-encryption keys (KEKs).

use super::Outcome;
use super::body::{Body, invalid_member, must_be, required};
use super::call::Call;
use crate::problem::Problem;
use crate::verify;
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD, Engine as _};
use serde_json::json;
use tally_client::{BoundPlaintext, RequestParams};
use tally_domain::wrap::{DATA_KEY_BYTES, PLAINTEXT_MAX_BYTES};
use tally_domain::{EncryptionContext, SecretBytes, WrappedKey};

/// The prefix of wrapped data in text form, as `tally wrap` and the SDKs write it.
const PREFIX: &str = "tally-wrap:v1:";

/// A key for AES-256.
const DATA_KEY_DEFAULT_BYTES: usize = 32;

pub(super) async fn wrap(call: &mut Call<'_>, mut body: Body) -> Outcome {
    let plaintext = SecretBytes::new(required(body.base64("plaintext")?, "plaintext")?);
    let context = context(body)?;
    if !(1..=PLAINTEXT_MAX_BYTES).contains(&plaintext.len()) {
        return Err(must_be("plaintext", "1 to 4096 bytes; encrypt larger data with a data key"));
    }
    match wrap_once(call, &context, &plaintext).await {
        // Wrapping twice is harmless, so a call that cannot be repeated becomes a new request.
        Err(problem) if call.has_lost_salt(&problem) => {
            call.id = call.agent.client.new_request_id()?;
            wrap_once(call, &context, &plaintext).await
        }
        outcome => outcome,
    }
}

async fn wrap_once(call: &Call<'_>, context: &EncryptionContext, plaintext: &SecretBytes) -> Outcome {
    call.run(
        |stamp| {
            let bound = BoundPlaintext::with_random_salt(SecretBytes::new(plaintext.expose().to_vec()))?;
            let bound = bound.with_salt(*stamp.salt);
            Ok((RequestParams::wrap(call.name.clone(), context.clone(), &bound), bound))
        },
        async |client, intent, bound| client.wrap(intent, bound).await,
        |_, wrapped| {
            verify::wrapped(&call.name, &wrapped.blob, plaintext.len())?;
            Ok(json!({ "rule": wrapped.by.rule, "wrapped": encode(&wrapped.blob) }))
        },
    )
    .await
}

pub(super) async fn unwrap(call: &Call<'_>, mut body: Body) -> Outcome {
    let blob = required(body.parsed("wrapped", decode)?, "wrapped")?;
    let context = context(body)?;
    let label = WrappedKey::from_bytes(&blob).map_err(|cause| invalid_member("wrapped", cause))?.label;
    if label.kek != call.name {
        return Err(invalid_member("wrapped", format!("the data was wrapped by another KEK, {}", label.kek)));
    }
    call.run(
        |_| Ok((RequestParams::unwrap(call.name.clone(), context.clone(), &blob), ())),
        async |client, intent, ()| client.unwrap(intent, &blob).await,
        |_, unwrapped| {
            verify::wrapped(&call.name, &blob, unwrapped.plaintext.len())?;
            Ok(json!({ "rule": unwrapped.by.rule, "plaintext": BASE64_STANDARD.encode(unwrapped.plaintext.expose()) }))
        },
    )
    .await
}

pub(super) async fn data_key(call: &Call<'_>, mut body: Body) -> Outcome {
    let bytes = body.integer("bytes", *DATA_KEY_BYTES.start() as u64..=*DATA_KEY_BYTES.end() as u64)?;
    let bytes = bytes.and_then(|bytes| usize::try_from(bytes).ok()).unwrap_or(DATA_KEY_DEFAULT_BYTES);
    let with_plaintext = body.boolean("with_plaintext")?.unwrap_or(true);
    let context = context(body)?;
    call.run(
        |_| Ok((RequestParams::generate_data_key(call.name.clone(), context.clone(), bytes, with_plaintext), ())),
        async |client, intent, ()| client.generate_data_key(intent).await,
        |_, key| {
            verify::wrapped(&call.name, &key.wrapped.blob, bytes)?;
            if key.plaintext.as_ref().map(SecretBytes::len) != with_plaintext.then_some(bytes) {
                return Err(Problem::wrong_answer("the data key does not have the requested length"));
            }
            let plaintext = key.plaintext.map(|plaintext| BASE64_STANDARD.encode(plaintext.expose()));
            Ok(json!({ "rule": key.wrapped.by.rule, "wrapped": encode(&key.wrapped.blob), "plaintext": plaintext }))
        },
    )
    .await
}

/// Reads the encryption context, which is the last member of each body.
fn context(mut body: Body) -> Result<EncryptionContext, Problem> {
    let pairs = body.pairs("context")?;
    body.finish()?;
    EncryptionContext::from_pairs(pairs).map_err(|cause| invalid_member("context", cause))
}

fn encode(blob: &[u8]) -> String {
    format!("{PREFIX}{}", BASE64_URL_SAFE_NO_PAD.encode(blob))
}

fn decode(text: &str) -> Result<Vec<u8>, String> {
    let blob = text.trim().strip_prefix(PREFIX).and_then(|text| BASE64_URL_SAFE_NO_PAD.decode(text).ok());
    blob.ok_or_else(|| format!("expected wrapped data, which begins with `{PREFIX}`"))
}
