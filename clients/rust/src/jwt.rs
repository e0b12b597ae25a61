//! Signs JSON Web Tokens (JWTs) with an HSM key whose purpose is `jwt`.

use crate::client::Client;
use crate::error::ClientError;
use crate::params::{RequestParams, SignedIntent, now};
use crate::profile::Profile;
use crate::response::{self, BadField, Signed};
use crate::timeouts::SIGN;
use tally_domain::digest::TaggedHash;
use tally_domain::jwt::{self, BadJwt, JwtContent, JwtHeader};
use tally_domain::{ExactAction, HsmPublicKey, KeyName, Purpose, RequestId, SecretBytes};
use tally_proto::v1;
use tally_proto::v1::signing_service_client::SigningServiceClient;
use zeroize::Zeroizing;

/// A JWT without its signature. It is a secret, because anyone who can read the audit log could complete it. Keep it
/// together with the signed intent for as long as the request may have to be sent again.
pub struct UnsignedJwt {
    key: HsmPublicKey,
    signing_input: SecretBytes,
    content: JwtContent,
}

/// A signed JWT whose signature has been verified.
pub struct Jwt {
    token: Zeroizing<String>,
    signed: Signed,
}

impl UnsignedJwt {
    /// Builds a token from `claims`, which is the text of a JSON object. The header has the key's algorithm, and its
    /// thumbprint (RFC 7638) as `kid`. The claim `exp` is added. So are `iat` and a random `jti`, unless the claims
    /// have them. A `jti` that can be guessed lets an auditor rebuild the token.
    ///
    /// # Errors
    /// [`ClientError::Order`] for claims that no node accepts, or a key that cannot sign JWTs;
    /// [`ClientError::Randomness`].
    pub fn new(key: &HsmPublicKey, claims: &str, lifetime_seconds: u64) -> Result<Self, ClientError> {
        let mut id = Zeroizing::new([0; 16]);
        getrandom::fill(&mut *id).map_err(|_| ClientError::Randomness)?;
        Self::build(key, claims, (now().0 / 1_000, lifetime_seconds), &id)
    }

    /// Like [`UnsignedJwt::new`], for a program that stores its intents and resumes them after a restart. `earlier` is
    /// the intent that was already signed for `request`, if any. The same arguments then give the same token.
    ///
    /// The `jti` is derived from the intent key or retry secret, so nobody else can compute it, and it need not be
    /// stored.
    ///
    /// # Errors
    /// [`ClientError::Order`], also when the profile has no intent key.
    pub fn for_request(
        key: &HsmPublicKey,
        claims: &str,
        lifetime_seconds: u64,
        profile: &Profile,
        request: RequestId,
        earlier: Option<&SignedIntent>,
    ) -> Result<Self, ClientError> {
        let id_input = TaggedHash::new("tally/v1/jwt-id-for").field(&request.0).finish();
        let secret = profile.intent_key()?.secret_for(id_input)?;
        let hash = Zeroizing::new(TaggedHash::new("tally/v1/jwt-id").field(secret.expose()).finish().0);
        let earlier = earlier.and_then(|intent| JwtContent::from_bytes(intent.intent().payload()).ok());
        let issued_at = earlier.map_or(now().0 / 1_000, |content| content.facts.issued_at);
        Self::build(key, claims, (issued_at, lifetime_seconds), hash.first_chunk().ok_or(ClientError::Randomness)?)
    }

    fn build(key: &HsmPublicKey, claims: &str, times: (u64, u64), id: &[u8; 16]) -> Result<Self, ClientError> {
        let algorithm = key.scheme().jose_algorithm();
        if !jwt::ALGORITHMS.contains(&algorithm) {
            let want = "a JWT needs a key of the scheme ecdsa-p256 or ecdsa-p384, or an RSA key";
            return Err(ClientError::Order { field: "key", want });
        }
        let invalid = |BadJwt(want)| ClientError::Order { field: "claims", want };
        let signing_input =
            jwt::signing_input((algorithm, &key.jwk_thumbprint()), claims, times, id).map_err(invalid)?;
        let content = JwtContent::of_signing_input(signing_input.expose()).map_err(invalid)?;
        Ok(Self { key: key.clone(), signing_input, content })
    }

    /// Replaces the header. The intent covers it, so a repeated request must have the same header.
    ///
    /// # Errors
    /// [`ClientError::Order`] for a value that no node accepts.
    pub fn with_header(self, header: &JwtHeader) -> Result<Self, ClientError> {
        let signing_input = header.replace_in(&self.signing_input, self.content.algorithm, &self.key.jwk_thumbprint());
        let content = JwtContent::of_signing_input(signing_input.expose());
        let content = content.map_err(|BadJwt(want)| ClientError::Order { field: "header", want })?;
        Ok(Self { key: self.key, signing_input, content })
    }

    /// The claim `exp`, in Unix seconds.
    pub fn expires_at(&self) -> u64 {
        self.content.facts.expires_at
    }
}

impl Jwt {
    /// The token in its compact form, for example for the header `Authorization: Bearer`.
    pub fn expose(&self) -> &str {
        &self.token
    }

    /// The rule that permitted the request.
    pub fn rule(&self) -> &str {
        &self.signed.rule
    }

    /// The node's response, which holds no secret.
    pub fn signed(&self) -> &Signed {
        &self.signed
    }
}

impl RequestParams {
    /// A request to sign a JWT. Send it with [`Client::sign_jwt`].
    pub fn sign_jwt(key: KeyName, jwt: &UnsignedJwt) -> Self {
        Self::exact(ExactAction::SIGN_JWT, key, Purpose::Message, jwt.content.to_bytes())
    }
}

impl Client {
    /// Signs a JWT, and verifies the signature with the public key that it was built for. Repeating the call with the
    /// same arguments returns the same token. Nodes do not sign an approved JWT on their own, so repeat the call after
    /// `APPROVALS_REQUIRED` too.
    ///
    /// # Errors
    /// [`ClientError`], as for [`Client::sign`]; [`ClientError::Answer`] if the signature does not verify.
    ///
    /// # Examples
    /// ```
    /// use tally_client::{RequestParams, UnsignedJwt};
    /// use tally_domain::{HsmPublicKey, KeyName};
    ///
    /// # async fn example(client: tally_client::Client, public_key: HsmPublicKey)
    /// # -> Result<(), Box<dyn std::error::Error>> {
    /// let unsigned = UnsignedJwt::new(&public_key, r#"{"sub": "billing", "aud": "ledger"}"#, 300)?;
    /// let intent = client.sign_intent(RequestParams::sign_jwt(KeyName::parse("tokens")?, &unsigned))?;
    /// let token = client.sign_jwt(&intent, &unsigned).await?;
    /// # Ok(()) }
    /// ```
    pub async fn sign_jwt(&self, intent: &SignedIntent, unsigned: &UnsignedJwt) -> Result<Jwt, ClientError> {
        if intent.intent().payload() != unsigned.content.to_bytes() {
            return Err(ClientError::Order { field: "content", want: "the intent must be the one for this JWT" });
        }
        let jwt_signing_input = unsigned.signing_input.expose().to_vec();
        let request = v1::SignRequest { intent: Some(intent.to_wire()), jwt_signing_input };
        let send = |c, r: v1::SignRequest| async move { SigningServiceClient::new(c).sign(r).await };
        let read = |response| {
            let signed = response::signed(response)?;
            unsigned.key.verify(&unsigned.content.digest, &signed.signature).map_err(|_| BadField("signature"))?;
            Ok(Jwt { token: jwt::token(&unsigned.signing_input, &signed.signature), signed })
        };
        self.signers().call_home(&intent.intent().key, SIGN, request, send, read).await
    }
}
