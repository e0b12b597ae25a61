//! The signing calls.

use super::Outcome;
use super::body::{Body, invalid_member, must_be, required};
use super::call::Call;
use crate::problem::Problem;
use crate::{keys, verify};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::{Map, Value, json};
use tally_chain_tools::tron::Unsigned;
use tally_chains::{declared_chain, evm_transaction_hash, solana};
use tally_cli_support::{ecdsa_der, evm_tx, input, wallet};
use tally_client::{ExactKeyInfo, JwtHeader, RequestParams, Signed, UnsignedJwt};
use tally_domain::solana::SolanaTransaction;
use tally_domain::transaction::RECEIVING_PATHS_MAX;
use tally_domain::{DerivationPath, ExactNetwork, Intent, KeyName, PayloadKind, WalletFormat};

/// Up to the largest integer that a verifier in JavaScript reads exactly. Rules set the real limit.
const JWT_LIFETIME_SECONDS: std::ops::RangeInclusive<u64> = 1..=(1 << 53) - 1;

/// The same as in the command line and the SDKs.
const JWT_LIFETIME_DEFAULT_SECONDS: u64 = 5 * 60;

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
    TronTransaction,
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
            "tron-transaction" => Self::TronTransaction,
            _ => return None,
        })
    }
}

pub(super) async fn sign(call: &Call<'_>, content: Content, mut body: Body) -> Outcome {
    let path = body.parsed("path", DerivationPath::parse)?.unwrap_or_default();
    // The body is read before anything is awaited, because its parsed form can be many times its size.
    let draft = Draft::read(call.name.clone(), content, &mut body)?;
    let receiving_paths = receiving_paths(content, &mut body)?;
    body.finish()?;
    let key = call.agent.key(&call.name).await?;
    let params = draft.complete(&key.key, &path)?.path(path).receiving_paths(receiving_paths)?;
    call.run(
        |_| Ok((params.clone(), ())),
        async |client, intent, ()| client.sign(intent).await,
        |intent, signed| {
            verify::signature(&key, intent.intent(), &signed)?;
            Ok(result(&key.key, intent.intent(), &signed))
        },
    )
    .await
}

/// Reads the paths of the key's own addresses that a transaction pays. Other content has no such member.
pub(super) fn receiving_paths(content: Content, body: &mut Body) -> Result<Vec<DerivationPath>, Problem> {
    if matches!(content, Content::Message | Content::PersonalMessage | Content::Digest) {
        return Ok(Vec::new());
    }
    body.list_of_at_most(RECEIVING_PATHS_MAX, "receiving_paths", DerivationPath::parse)
}

/// A request that may still depend on its key.
pub(super) enum Draft {
    Ready(RequestParams),
    Evm(evm_tx::Payload),
    Psbt(Option<ExactNetwork>, Vec<u8>),
    Solana(Option<ExactNetwork>, SolanaTransaction),
    Tron(Option<ExactNetwork>, Vec<u8>),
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
            Content::TronTransaction => {
                let text = match required(body.value("transaction"), "transaction")? {
                    Value::String(digits) => digits,
                    object @ Value::Object(_) => object.to_string(),
                    _ => return Err(must_be("transaction", "an object, or a string of hex digits")),
                };
                let unsigned = Unsigned::read(text.as_bytes()).map_err(|cause| invalid_member("transaction", cause))?;
                Self::Tron(body.parsed("network", input::network)?, unsigned.raw_data().into())
            }
        })
    }

    fn complete(self, key: &ExactKeyInfo, path: &DerivationPath) -> Result<RequestParams, Problem> {
        let name = key.name.clone();
        let select = |given, main| {
            wallet::network(given, key.network.as_deref(), main).map_err(|cause| invalid_member("network", cause))
        };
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
                RequestParams::sign_psbt(name, wallet::sdk_network(select(network, ExactNetwork::Bitcoin)?), psbt)
            }
            Self::Solana(network, transaction) => {
                let network = wallet::sdk_network(select(network, ExactNetwork::Solana)?);
                let params = RequestParams::sign_solana(name, network, &transaction);
                if solana::expires(&transaction.to_bytes()) {
                    params.valid_for(wallet::BLOCKHASH_LIFETIME_MS)
                } else {
                    params
                }
            }
            Self::Tron(network, raw_data) => {
                RequestParams::sign_tron(name, select(network, ExactNetwork::Tron)?.chain(), raw_data)?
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
pub(super) fn result(key: &ExactKeyInfo, intent: &Intent, signed: &Signed) -> Value {
    let mut members = Map::new();
    let mut add = |name: &str, value: String| members.insert(name.into(), value.into());
    add("rule", signed.rule.clone());
    match intent.payload_kind() {
        Ok(PayloadKind::EvmTransaction) => {
            add("signed_transaction", prefixed_hex(&signed.signed_payload));
            add("transaction_id", evm_transaction_hash(&signed.signed_payload));
        }
        Ok(PayloadKind::Wallet(WalletFormat::TronTransaction)) => {
            add("signed_transaction", hex::encode(&signed.final_transaction));
            add("transaction_id", hex::encode(&signed.signed_bytes));
            add("signature", signed.tron_signature().map(hex::encode).unwrap_or_default());
        }
        Ok(PayloadKind::Wallet(format @ (WalletFormat::Psbt | WalletFormat::SolanaTransaction))) => {
            let is_psbt = format == WalletFormat::Psbt;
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
            if key.backing.scheme().starts_with("ecdsa-")
                && let Some(der) = ecdsa_der::encode(&signed.signature)
            {
                add("signature_der", hex::encode(der));
            }
            add("public_key", hex::encode(&signed.public_key));
            if let Some(signature) = signed.ethereum_signature() {
                add("ethereum_signature", prefixed_hex(signature));
            }
        }
    }
    let hints = wallet::psbt_hints(key, intent);
    members.extend((!hints.is_empty()).then(|| ("hints".into(), json!(hints))));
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
    let configured_kid = call.agent.config.kid(&call.name);
    let mut header = JwtHeader::default();
    header.kid = body.text("kid")?.as_deref().cloned().or(configured_kid);
    header.typ = body.text("typ")?.as_deref().cloned();
    header.x5t = body.text("x5t")?.as_deref().cloned();
    body.finish()?;
    let key = call.agent.key(&call.name).await?.key.backing.hsm_public_key().cloned();
    let key = key.ok_or_else(|| Problem::invalid("a JWT needs an HSM key with the purpose `jwt`"))?;
    call.run(
        |stamp| {
            let claims = if has_own_time { claims.clone() } else { with_time(&claims, stamp.issued_at.0 / 1_000) };
            // The `jti` follows from the request ID and the intent key, so a retry gets the same token.
            let jwt = UnsignedJwt::for_request(&key, &claims, lifetime, call.agent.client.profile(), call.id, None)?;
            let jwt = jwt.with_header(&header)?;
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
