//! Demo step: signing a JWT with an HSM key.

use super::tour::{StepReport, Tour};
use anyhow::{Context as _, ensure};
use jsonwebtoken::jwk::Jwk;
use jsonwebtoken::{Algorithm, DecodingKey, Validation};
use serde_json::{Value, json};
use tally_client::{Client, ClientError, Jwt, RequestParams, UnsignedJwt};
use tally_domain::{ExactHsmKeySpec, ExactHsmScheme, ExactPublicKey, ExactPurpose, KeyName, Reason};

/// The key, and the audience that the development policy permits for it.
pub const KEY: &str = "service-tokens";
pub const AUDIENCE: &str = "ledger";

/// Within the 15 minutes that the development policy permits.
const LIFETIME_SECONDS: u64 = 300;

/// Signs a JWT, sending the request to a node other than the key's home node. A rule then denies another audience.
pub async fn run(tour: &Tour) -> StepReport {
    let client = tour.client()?;
    let home = client.node().await?.node;
    let spec = ExactHsmKeySpec::new(ExactHsmScheme::EcdsaP256, ExactPurpose::Jwt, home.clone())?;
    let intent = client.sign_intent(RequestParams::create_exact_hsm_key(KeyName::parse(KEY)?, &spec).note("demo"))?;
    let created = client.create_key(&intent).await?;
    ensure!(created.key.state == "active", "the key is {}", created.key.state);

    let issuer = Issuer::of(client).await?;
    // The other node redirects the client to the home node.
    let jwt = issuer.sign(&client.rotated(1), AUDIENCE).await?;
    let claims = issuer.verify(jwt.expose())?;
    ensure!(claims.get("sub") == Some(&json!("svc-demo")), "the JWT's claims differ from the signed claims");
    let denial = issuer.sign(client, "elsewhere").await.err();
    let reason = denial.as_ref().and_then(ClientError::refused).map(|refused| refused.reason);
    ensure!(reason == Some(Reason::PolicyDenied), "the policy did not deny a JWT for another audience");
    Ok(vec![
        format!("{KEY}: {} in the HSM of {home} by rule {}", spec.scheme, created.rule),
        format!("PERMITTED by rule {}, requested through another node; the jsonwebtoken crate verifies it", jwt.rule()),
        claims.to_string(),
        "DENIED POLICY_DENIED for another audience".into(),
    ])
}

/// The key that this step has created.
pub struct Issuer {
    name: KeyName,
    public_key: ExactPublicKey,
}

impl Issuer {
    pub async fn of(client: &Client) -> anyhow::Result<Self> {
        let name = KeyName::parse(KEY)?;
        let public_key = client.key_details(&name).await?.hsm_public_key().context("the key is not in an HSM")?;
        Ok(Self { name, public_key })
    }

    pub async fn sign(&self, client: &Client, audience: &str) -> Result<Jwt, ClientError> {
        let claims = json!({ "iss": "https://auth.example.com", "aud": audience, "sub": "svc-demo" });
        let unsigned = UnsignedJwt::new(&self.public_key, &claims.to_string(), LIFETIME_SECONDS)?;
        let intent = client.sign_intent(RequestParams::sign_jwt(self.name.clone(), &unsigned))?;
        client.sign_jwt(&intent, &unsigned).await
    }

    /// Returns the token's claims if the `jsonwebtoken` crate verifies it with the key's JWK.
    fn verify(&self, token: &str) -> anyhow::Result<Value> {
        let jwk: Jwk = serde_json::from_value(self.public_key.jwk())?;
        let mut validation = Validation::new(Algorithm::ES256);
        validation.set_audience(&[AUDIENCE]);
        let read = jsonwebtoken::decode::<Value>(token, &DecodingKey::from_jwk(&jwk)?, &validation);
        Ok(read.context("the jsonwebtoken crate rejects the JWT")?.claims)
    }
}
