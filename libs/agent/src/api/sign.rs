//! The signing calls.

use super::Outcome;
use super::body::{Body, invalid_member, must_be, required};
use super::call::Call;
use crate::problem::Problem;
use crate::{keys, verify};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::{Map, Value, json};
use tally_chains::{declared_chain, evm_transaction_hash, solana};
use tally_cli_support::{evm_tx, input};
use tally_client::{KeyInfo, RequestParams, Signed, UnsignedJwt};
use tally_domain::solana::SolanaTransaction;
use tally_domain::{ContentKind, DerivationPath, Intent, KeyName, Network, PayloadKind};

/// Up to the largest integer that a verifier in JavaScript reads exactly. Rules set the real limit.
const JWT_LIFETIME_SECONDS: std::ops::RangeInclusive<u64> = 1..=(1 << 53) - 1;

/// The same as in the command line and the SDKs.
const JWT_LIFETIME_DEFAULT_SECONDS: u64 = 5 * 60;

/// The age at which a Solana blockhash has certainly expired. Its 150 blocks take 60 to 90 seconds.
const BLOCKHASH_LIFETIME_MS: u64 = 120_000;

/// The kinds of content, other than JWTs.
#[derive(Clone, Copy)]
pub(super) enum Content {
    Message,
    PersonalMessage,
    Digest,
    EvmTransaction,
    TypedData,
    Psbt,
    SolanaTransaction,
}

impl Content {
    pub(super) fn named(name: &str) -> Option<Self> {
        Some(match name {
            "message" => Self::Message,
            "personal-message" => Self::PersonalMessage,
            "digest" => Self::Digest,
            "evm-transaction" => Self::EvmTransaction,
            "typed-data" => Self::TypedData,
            "psbt" => Self::Psbt,
            "solana-transaction" => Self::SolanaTransaction,
            _ => return None,
        })
    }
}

pub(super) async fn sign(call: &Call<'_>, content: Content, mut body: Body) -> Outcome {
    let path = body.parsed("path", DerivationPath::parse)?.unwrap_or_default();
    // The body is read before anything is awaited, because its parsed form can be many times its size.
    let draft = Draft::read(call.name.clone(), content, &mut body)?;
    body.finish()?;
    let key = call.agent.key(&call.name).await?;
    let params = draft.complete(&key.key, &path)?.path(path);
    call.run(
        |_| Ok((params.clone(), ())),
        async |client, intent, ()| client.sign(intent).await,
        |intent, signed| {
            verify::signature(&key, intent.intent(), &signed)?;
            Ok(result(intent.intent(), &signed))
        },
    )
    .await
}

/// A request that may still depend on its key.
pub(super) enum Draft {
    Ready(RequestParams),
    Evm(evm_tx::Payload),
    Psbt(Option<Network>, Vec<u8>),
    Solana(Option<Network>, SolanaTransaction),
}

impl Draft {
    pub(super) fn read(key: KeyName, content: Content, body: &mut Body) -> Result<Self, Problem> {
        Ok(match content {
            Content::Message => Self::Ready(RequestParams::sign_message(key, message(body)?)),
            Content::PersonalMessage => Self::Ready(RequestParams::sign_personal_message(key, message(body)?)),
            Content::Digest => {
                let digest = required(body.parsed("digest", digest)?, "digest")?;
                Self::Ready(RequestParams::sign_digest(key, &digest))
            }
            Content::EvmTransaction => {
                let transaction = required(body.value("transaction"), "transaction")?.to_string();
                Self::Evm(evm_tx::parse(transaction.as_bytes()).map_err(|cause| invalid_member("transaction", cause))?)
            }
            Content::TypedData => {
                let json = required(body.value("typed_data"), "typed_data")?.to_string().into_bytes();
                let chain = declared_chain(PayloadKind::TypedData, &json);
                let chain = chain.map_err(|cause| invalid_member("typed_data", cause))?;
                Self::Ready(RequestParams::sign_typed_data(key, &chain, json))
            }
            Content::Psbt => {
                Self::Psbt(body.parsed("network", input::network)?, required(body.base64("psbt")?, "psbt")?)
            }
            Content::SolanaTransaction => {
                let address = |text: &str| solana::parse_address(text).map(|_| text.to_owned());
                let transaction = SolanaTransaction {
                    transaction: required(body.base64("transaction")?, "transaction")?,
                    signers: body.list("signers", DerivationPath::parse)?,
                    payees: body.list("payees", address)?,
                    mints: body.list("mints", address)?,
                };
                Self::Solana(body.parsed("network", input::network)?, transaction)
            }
        })
    }

    fn complete(self, key: &KeyInfo, path: &DerivationPath) -> Result<RequestParams, Problem> {
        let name = key.name.clone();
        Ok(match self {
            Self::Ready(params) => params,
            Self::Evm(evm_tx::Payload { chain, bytes, from }) => {
                if let Some(from) = from
                    && let Some(own) = keys::addresses(key, path)?.get("evm")
                    && !own.eq_ignore_ascii_case(&prefixed_hex(from))
                {
                    return Err(invalid_member("transaction", format!("`from` is not the key's address, {own}")));
                }
                RequestParams::sign_evm(name, &chain, bytes)
            }
            Self::Psbt(network, psbt) => {
                RequestParams::sign_psbt(name, network.unwrap_or(key.network_of(Network::Bitcoin)), psbt)
            }
            Self::Solana(network, transaction) => {
                let network = network.unwrap_or(key.network_of(Network::Solana));
                let params = RequestParams::sign_solana(name, network, &transaction);
                if solana::expires(&transaction.to_bytes()) { params.valid_for(BLOCKHASH_LIFETIME_MS) } else { params }
            }
        })
    }
}

fn message(body: &mut Body) -> Result<Vec<u8>, Problem> {
    match (body.text("message")?, body.base64("message_base64")?) {
        (Some(text), None) => Ok(text.as_bytes().to_vec()),
        (None, Some(bytes)) => Ok(bytes),
        _ => Err(Problem::invalid("give either `message` or `message_base64`")),
    }
}

fn digest(text: &str) -> Result<Vec<u8>, &'static str> {
    let bytes = hex::decode(text.strip_prefix("0x").unwrap_or(text)).unwrap_or_default();
    if matches!(bytes.len(), 32 | 48 | 64) { Ok(bytes) } else { Err("expected 64, 96 or 128 hex digits") }
}

/// Formats a verified signature. The intent selects the members, because a node could add unverified ones.
pub(super) fn result(intent: &Intent, signed: &Signed) -> Value {
    let mut members = Map::new();
    let mut add = |name: &str, value: String| members.insert(name.into(), value.into());
    add("rule", signed.rule.clone());
    match intent.kind {
        ContentKind::EvmTransaction => {
            add("signed_transaction", prefixed_hex(&signed.signed_payload));
            add("transaction_id", evm_transaction_hash(&signed.signed_payload));
        }
        ContentKind::Psbt | ContentKind::SolanaTransaction => {
            let is_psbt = intent.kind == ContentKind::Psbt;
            add(if is_psbt { "psbt" } else { "signed_transaction" }, BASE64_STANDARD.encode(&signed.signed_payload));
            if let Some(id) = &signed.transaction_id {
                add("transaction_id", id.clone());
            }
            if is_psbt && !signed.final_transaction.is_empty() {
                add("signed_transaction", hex::encode(&signed.final_transaction));
            }
        }
        _ => {
            add("signature", hex::encode(&signed.signature));
            add("public_key", hex::encode(&signed.public_key));
            if let Some(signature) = signed.ethereum_signature() {
                add("ethereum_signature", prefixed_hex(signature));
            }
        }
    }
    Value::Object(members)
}

fn prefixed_hex(bytes: impl AsRef<[u8]>) -> String {
    format!("0x{}", hex::encode(bytes))
}

pub(super) async fn jwt(call: &Call<'_>, mut body: Body) -> Outcome {
    let lifetime = body.integer("lifetime_seconds", JWT_LIFETIME_SECONDS)?.unwrap_or(JWT_LIFETIME_DEFAULT_SECONDS);
    if body.has_large_number {
        return Err(invalid_member("claims", "a number is too large to be read exactly; write it as a string"));
    }
    let (claims, has_own_time) = match required(body.value("claims"), "claims")? {
        claims @ Value::Object(_) => (claims.to_string(), claims.get("iat").is_some()),
        _ => return Err(must_be("claims", "an object")),
    };
    body.finish()?;
    let key = call.agent.key(&call.name).await?.hsm_public_key();
    let key = key.ok_or_else(|| Problem::invalid("a JWT needs an HSM key with the purpose `jwt`"))?;
    call.run(
        |stamp| {
            let claims = if has_own_time { claims.clone() } else { with_time(&claims, stamp.issued_at.0 / 1_000) };
            // The `jti` follows from the request ID and the intent key, so a retry gets the same token.
            let jwt = UnsignedJwt::for_request(&key, &claims, lifetime, call.agent.client.profile(), call.id, None)?;
            Ok((RequestParams::sign_jwt(call.name.clone(), &jwt), jwt))
        },
        async |client, intent, jwt| Ok((client.sign_jwt(intent, jwt).await?, jwt.expires_at())),
        // The SDK has verified the signature.
        |_, (jwt, expires_at)| Ok(json!({ "rule": jwt.rule(), "token": jwt.expose(), "expires_at": expires_at })),
    )
    .await
}

/// Adds `iat` to the compact text of a JSON object.
fn with_time(claims: &str, seconds: u64) -> String {
    let rest = claims.strip_prefix('{').unwrap_or_default();
    format!("{{\"iat\":{seconds}{}{rest}", if rest == "}" { "" } else { "," })
}
