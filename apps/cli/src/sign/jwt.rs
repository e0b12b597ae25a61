//! `tally sign --jwt`: signs a JSON Web Token with the claims in a file.

use crate::intents::IntentStore;
use serde::de::IgnoredAny;
use serde_json::json;
use std::path::Path;
use tally_cli_support::input;
use tally_cli_support::output::{CommandOutput, UsageError, field};
use tally_client::{Client, Jwt, JwtHeader, UnsignedJwt};
use tally_domain::{ExactPurpose, KeyName, RequestId, UnixMillis, text};

/// Short, because a JWT cannot be revoked.
const DEFAULT_LIFETIME_MS: u64 = 5 * 60 * 1_000;

/// The options of `--jwt`.
#[derive(Debug, clap::Args)]
pub struct JwtOptions {
    /// The lifetime of the JWT, such as 90s or 1h. Defaults to 5m.
    ///
    /// It starts when the command first runs, so it must also cover any wait for approvals.
    #[arg(long, value_parser = input::span, value_name = "DURATION")]
    lifetime: Option<u64>,
    /// The JWT's key ID, if the verifier has assigned one. Defaults to the key's thumbprint (RFC 7638).
    #[arg(long, value_name = "TEXT", allow_hyphen_values = true)]
    kid: Option<String>,
    /// The JWT's type, such as at+jwt. Defaults to JWT.
    #[arg(long, value_name = "TEXT")]
    typ: Option<String>,
    /// The SHA-1 hash of the key's certificate in Base64url, for the JWT's header.
    #[arg(long, value_name = "HASH", allow_hyphen_values = true)]
    x5t: Option<String>,
}

impl JwtOptions {
    /// Builds the token for a request from the claims in `file`, if there is a file. A request whose intent is in the
    /// store gets the same token as before.
    pub async fn read(
        &self,
        client: &Client,
        key: &KeyName,
        file: Option<&Path>,
        (request, store): (RequestId, &IntentStore),
    ) -> anyhow::Result<Option<UnsignedJwt>> {
        let mut header = JwtHeader::default();
        header.kid = self.kid.clone();
        header.typ = self.typ.clone();
        header.x5t = self.x5t.clone();
        let Some(file) = file else {
            anyhow::ensure!(self.lifetime.is_none(), UsageError("--lifetime is for --jwt".into()));
            anyhow::ensure!(header == JwtHeader::default(), UsageError("--kid, --typ and --x5t are for --jwt".into()));
            return Ok(None);
        };
        let invalid = |why: &dyn std::fmt::Display| UsageError(format!("the claims in {}: {why}", file.display()));
        let bytes = input::read(file)?;
        let claims = text::read(&bytes).map_err(|e| invalid(&e))?;
        // The SDK's error for invalid JSON has no line and column.
        tally_chains::read_json::<IgnoredAny>(&claims, usize::MAX).map_err(|e| invalid(&e))?;
        let details = client.exact_key(key).await?;
        let is_jwt_key = details.exact_purpose == ExactPurpose::Jwt.as_str();
        let public_key = details.key.backing.hsm_public_key().filter(|_| is_jwt_key).ok_or_else(|| {
            UsageError(format!(
                "key {key} does not sign JWTs; create one with `tally key create NAME --backing hsm --scheme \
                 ecdsa-p256 --purpose jwt`"
            ))
        })?;
        let lifetime = self.lifetime.unwrap_or(DEFAULT_LIFETIME_MS) / 1_000;
        let earlier = store.find(client, request)?;
        let jwt = UnsignedJwt::for_request(public_key, &claims, lifetime, client.profile(), request, earlier.as_ref())?;
        Ok(Some(jwt.with_header(&header)?))
    }
}

/// Shows the token, which is what the user asked for.
pub fn render(request: RequestId, unsigned: &UnsignedJwt, jwt: &Jwt) -> CommandOutput {
    let expires_at = UnixMillis(unsigned.expires_at().saturating_mul(1_000));
    let lines = [
        format!("PERMITTED by rule {}", jwt.rule()),
        field("request", request),
        field("expires", expires_at),
        field("token", jwt.expose()),
    ];
    let document = json!({
        "verdict": "permitted",
        "rule": jwt.rule(),
        "request_id": request.to_string(),
        "expires_at": expires_at.to_string(),
        "token": jwt.expose(),
    });
    CommandOutput::success(lines.join("\n"), document)
}
