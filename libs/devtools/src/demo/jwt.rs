//! Demo step: signing with an HSM key.

use super::tour::{StepReport, Tour};
use anyhow::{Context as _, bail, ensure};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use jsonwebtoken::jwk::Jwk;
use jsonwebtoken::{Algorithm, DecodingKey, Validation};
use serde_json::{Value, json};
use std::time::{SystemTime, UNIX_EPOCH};
use tally_cli_support::public_key;
use tally_client::{KeyBacking, KeyInfo, RequestParams};
use tally_domain::{HsmKeySpec, HsmScheme, KeyName, Purpose};

/// The lifetime of the JWT.
const VALID_SECONDS: u64 = 300;

/// Signs a JWT with an HSM key, sending the request to a node other than the key's home node.
pub async fn run(tour: &Tour) -> StepReport {
    let client = tour.client()?;
    let home = client.node().await?.node;
    let spec = HsmKeySpec { scheme: HsmScheme::EcdsaP256, purpose: Purpose::Message, home };
    let intent = client.sign_intent(RequestParams::create_hsm_key(KeyName::parse("jwt")?, &spec).note("demo"))?;
    let created = client.create_key(&intent).await?;
    let key = created.key;
    let KeyBacking::Hsm { home, .. } = &key.backing else {
        bail!("this demo step needs the HSM key from an earlier step, but none was created")
    };
    ensure!(key.state == "active" && *home == spec.home, "the key is {} at {home}", key.state);

    let header = json!({ "alg": "ES256", "typ": "JWT", "kid": "jwt" });
    let now = SystemTime::now().duration_since(UNIX_EPOCH).context("the clock is before 1970")?.as_secs();
    let claims = json!({ "iss": "tally-demo", "sub": "invoice-7", "iat": now, "exp": now + VALID_SECONDS });
    let input = format!("{}.{}", encode_segment(&header), encode_segment(&claims));
    // The other node redirects the client to the home node.
    let intent = client.sign_intent(RequestParams::sign_message(key.name.clone(), input.clone().into_bytes()))?;
    let signed = client.rotated(1).sign(&intent).await?;
    let token = format!("{input}.{}", BASE64_URL_SAFE_NO_PAD.encode(&signed.signature));
    ensure!(verify_jwt(&key, &token)? == claims, "the JWT's claims differ from the signed claims");
    let modified_claims = json!({ "iss": "tally-demo", "sub": "invoice-8", "iat": now, "exp": now + VALID_SECONDS });
    ensure!(
        verify_jwt(&key, &token.replace(&encode_segment(&claims), &encode_segment(&modified_claims))).is_err(),
        "a modified JWT passed verification"
    );
    Ok(vec![
        format!("jwt: {} in the HSM of {home} by rule {}", key.backing.scheme(), created.rule),
        format!(
            "PERMITTED by rule {}, requested through another node; the jsonwebtoken crate verifies it",
            signed.rule
        ),
        token,
    ])
}

/// Builds a request to sign a message with the key `jwt`.
pub fn sign_params(message: &[u8]) -> anyhow::Result<RequestParams> {
    Ok(RequestParams::sign_message(KeyName::parse("jwt")?, message.to_vec()))
}

/// Returns the JWT's claims if the `jsonwebtoken` crate verifies it with the exported key.
fn verify_jwt(key: &KeyInfo, token: &str) -> anyhow::Result<Value> {
    let public = key.to_public_key().context("cannot parse the public key")?;
    let jwk: Jwk = serde_json::from_value(public_key::jwk(key, &public.into()))?;
    let read = jsonwebtoken::decode::<Value>(token, &DecodingKey::from_jwk(&jwk)?, &Validation::new(Algorithm::ES256));
    Ok(read.context("the jsonwebtoken crate rejects the JWT")?.claims)
}

fn encode_segment(json: &Value) -> String {
    BASE64_URL_SAFE_NO_PAD.encode(json.to_string())
}
