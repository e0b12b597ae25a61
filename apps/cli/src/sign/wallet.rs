//! Builds Bitcoin, Solana and Tron signing requests, and formats their results.

use super::encoded::{self, Encoding};
use super::tron::TronFile;
use anyhow::Context as _;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::{Value, json};
use std::path::Path;
use std::time::Duration;
use tally_chains::bitcoin::{AddressType, address, replacing};
use tally_chains::solana;
use tally_cli_support::input;
use tally_cli_support::output::{UsageError, field};
use tally_cli_support::wallet::{self, BLOCKHASH_LIFETIME_MS, sdk_network};
use tally_client::{Client, RequestParams, RequestState, Signed};
use tally_domain::solana::SolanaTransaction;
use tally_domain::{DerivationPath, ExactNetwork, Intent, KeyName, RequestId, WalletFormat, WalletKind};
use tally_policy::Bundle;

/// The options that supplement the input file of a transaction.
#[derive(Debug, clap::Args)]
pub struct WalletOptions {
    /// The derivation path of one of the key's own addresses that the transaction pays, such as m or m/0/7.
    ///
    /// The nodes derive the address, and decide the payment as a consolidation or as funding a deposit address. For up
    /// to 500 paths, repeat the option or separate them with commas. Each is a full path, regardless of --path. Requires
    /// bundle edition 3.
    #[arg(long, value_parser = input::path, value_name = "PATH", value_delimiter = ',')]
    to_path: Vec<DerivationPath>,
    /// The Bitcoin, Solana or Tron network, such as bitcoin-signet, solana-devnet or tron-nile.
    ///
    /// Defaults to the key's network. The nodes refuse any other network.
    #[arg(long, value_parser = input::network)]
    network: Option<ExactNetwork>,
    /// The ID of the request whose transaction this PSBT replaces with a higher fee.
    ///
    /// Velocity limits then count only the additional amount spent.
    #[arg(long, value_parser = input::request_id, value_name = "HEX32", requires = "psbt")]
    replaces: Option<RequestId>,
    /// The derivation path of a child key that signs the Solana transaction. Defaults to --path.
    ///
    /// Repeat the option if several child keys sign.
    #[arg(long, value_parser = input::path, value_name = "PATH", requires = "solana_tx")]
    signer: Vec<DerivationPath>,
    /// The Solana wallet that owns a receiving token account. May be repeated.
    ///
    /// Pass it if the transaction does not create that token account.
    #[arg(long, value_parser = solana_address, value_name = "ADDRESS", requires = "solana_tx")]
    payee: Vec<String>,
    /// The mint of a Solana token transfer that does not name its mint. May be repeated.
    #[arg(long, value_parser = solana_address, value_name = "ADDRESS", requires = "solana_tx")]
    mint: Vec<String>,
    /// The key's chain in a draft bundle. `None` if no draft is used, and `Some(None)` if the draft does not name the
    /// key.
    #[arg(skip)]
    #[allow(clippy::option_option, reason = "a draft may not name the key")]
    of_draft: Option<Option<String>>,
}

fn solana_address(text: &str) -> Result<String, String> {
    solana::parse_address(text).map(|_| text.to_owned()).map_err(|e| e.to_string())
}

/// The request parameters, and details about the input file.
pub struct SignInput {
    pub params: RequestParams,
    pub form: Form,
    /// Notes to show to the user.
    pub notes: Vec<String>,
}

/// The form of the input file, which is also used for the output.
pub enum Form {
    Encoded(Encoding),
    Tron(Box<TronFile>),
}

impl Form {
    /// Encodes a signed payload as file content.
    pub fn write(&self, payload: &[u8]) -> anyhow::Result<Vec<u8>> {
        match self {
            Self::Encoded(encoding) => Ok(encoding.write(payload)),
            Self::Tron(file) => file.write(payload),
        }
    }
}

impl From<RequestParams> for SignInput {
    fn from(params: RequestParams) -> Self {
        Self { params, form: Form::Encoded(Encoding::Base64), notes: Vec::new() }
    }
}

impl WalletOptions {
    /// Takes the key's network from a draft bundle. The nodes would report the network in the active bundle.
    pub fn with_draft(self, draft: &Bundle, key: &KeyName) -> Self {
        Self { of_draft: Some(draft.key_chain(key).map(String::from)), ..self }
    }

    /// Rejects `--network` for content of any other chain than Bitcoin, Solana and Tron.
    pub(super) fn check_unused(&self) -> Result<(), UsageError> {
        let message = "--network applies only to Bitcoin, Solana and Tron; omit it";
        self.network.map_or(Ok(()), |_| Err(UsageError(message.into())))
    }

    /// The paths of `--to-path`, which only a transaction can have.
    pub(super) fn receiving_paths(&self, is_transaction: bool) -> Result<Vec<DerivationPath>, UsageError> {
        if is_transaction || self.to_path.is_empty() {
            return Ok(self.to_path.clone());
        }
        Err(UsageError("--to-path is for --evm-tx, --typed-data, --psbt, --solana-tx and --tron-tx".into()))
    }

    /// The network of a request for the chain whose main network is `main`.
    pub(super) async fn network(
        &self,
        client: &Client,
        key: &KeyName,
        main: ExactNetwork,
    ) -> anyhow::Result<ExactNetwork> {
        let key_chain = match (self.network, &self.of_draft) {
            (Some(_), _) => None,
            (None, Some(draft_chain)) => draft_chain.clone(),
            (None, None) => client.exact_key(key).await?.key.network,
        };
        let network = wallet::network(self.network, key_chain.as_deref(), main);
        Ok(network.map_err(|why| UsageError(format!("--network: {why}")))?)
    }

    pub(super) async fn to_params(
        &self,
        client: &Client,
        key: KeyName,
        format: WalletFormat,
        file: &Path,
    ) -> anyhow::Result<SignInput> {
        let in_form = |(bytes, encoding)| (bytes, Form::Encoded(encoding));
        let (bytes, form) = match format {
            WalletFormat::Psbt => in_form(encoded::psbt(file)?),
            WalletFormat::SolanaTransaction => in_form(encoded::solana(file)?),
            WalletFormat::TronTransaction => {
                let unsigned = TronFile::read(file)?;
                (unsigned.raw_data().to_vec(), Form::Tron(Box::new(unsigned)))
            }
            WalletFormat::BitcoinMessage | WalletFormat::SolanaMessage => {
                in_form((input::read(file)?, Encoding::Base64))
            }
        };
        let network = self.network(client, &key, format.spec().family.spec().main).await?;
        let mut notes = Vec::new();
        let params = match format {
            WalletFormat::Psbt => {
                RequestParams::sign_psbt(key, sdk_network(network), self.mark_replacement(client, bytes).await?)
            }
            WalletFormat::BitcoinMessage => RequestParams::sign_bitcoin_message(key, sdk_network(network), bytes),
            WalletFormat::SolanaMessage => RequestParams::sign_solana_message(key, sdk_network(network), bytes),
            WalletFormat::SolanaTransaction => {
                let signers = self.signer.clone();
                let payees = self.payee.clone();
                let mints = self.mint.clone();
                let content = SolanaTransaction { transaction: bytes, signers, payees, mints };
                let params = RequestParams::sign_solana(key, sdk_network(network), &content);
                let expires = solana::expires(&content.to_bytes());
                notes.extend(expires.then(|| blockhash_note(file)));
                if expires { params.valid_for(BLOCKHASH_LIFETIME_MS) } else { params }
            }
            WalletFormat::TronTransaction => RequestParams::sign_tron(key, network.chain(), bytes)?,
        };
        Ok(SignInput { params, form, notes })
    }

    /// Returns the PSBT, marked as a replacement if `--replaces` was given.
    async fn mark_replacement(&self, client: &Client, psbt: Vec<u8>) -> anyhow::Result<Vec<u8>> {
        let Some(id) = self.replaces else { return Ok(psbt) };
        match client.find_request(id).await?.state {
            RequestState::Completed(Some(earlier)) if earlier.format == Some(WalletKind::Psbt) => {
                Ok(replacing(&psbt, &earlier.signed_payload).map_err(|e| UsageError(format!("PSBT: {e}")))?)
            }
            _ => Err(UsageError(format!("request {id} has no signed PSBT that this one could replace")).into()),
        }
    }
}

/// Warns about blockhash expiry. Nodes cannot see the chain, but a blockhash is at least as old as its file.
fn blockhash_note(file: &Path) -> String {
    match file.metadata().and_then(|file| file.modified()).ok().and_then(|modified_at| modified_at.elapsed().ok()) {
        Some(age) if age > Duration::from_millis(BLOCKHASH_LIFETIME_MS) => {
            format!(
                "ITS BLOCKHASH HAS EXPIRED: the file is {} seconds old; rebuild the transaction only if the chain \
                 has not executed it",
                age.as_secs()
            )
        }
        _ => "submit the transaction immediately: its blockhash expires about 40 seconds after it was fetched".into(),
    }
}

/// The format of a result's signed payload, unless it is an EVM transaction.
pub fn format_of(signed: &Signed) -> Option<WalletFormat> {
    signed.exact_format().and_then(WalletFormat::parse)
}

/// Returns the parts of a result that wallets and scripts consume, each with its JSON member name.
fn parts(kind: WalletFormat, signed: &Signed) -> Vec<(&'static str, String)> {
    let payload = BASE64_STANDARD.encode(&signed.signed_payload);
    let mut parts = match kind {
        WalletFormat::TronTransaction => {
            signed.tron_signature().map(|signature| ("tron_signature", hex::encode(signature))).into_iter().collect()
        }
        // Nodes omit the signed payload when they list requests.
        _ if signed.signed_payload.is_empty() => Vec::new(),
        WalletFormat::Psbt => vec![("psbt", payload)],
        WalletFormat::SolanaTransaction => vec![("transaction", payload)],
        WalletFormat::BitcoinMessage => vec![("bip322", format!("smp{payload}")), ("bip322_without_prefix", payload)],
        WalletFormat::SolanaMessage => {
            vec![("signature_base58", solana::address(&signed.signature)), ("envelope", payload)]
        }
    };
    parts.extend(signed.transaction_id.clone().map(|id| ("transaction_id", id)));
    if matches!(kind, WalletFormat::Psbt | WalletFormat::TronTransaction) && !signed.final_transaction.is_empty() {
        parts.push(("raw_transaction", hex::encode(&signed.final_transaction)));
    }
    parts
}

/// Formats the result as text. The payload is omitted if `is_saved` is set.
pub fn lines(kind: WalletFormat, signed: &Signed, is_saved: bool) -> Vec<String> {
    let count = signed.signatures.len().max(1);
    let state = if signed.transaction_id.is_some() { "ready to send" } else { "others have yet to sign" };
    let mut lines: Vec<_> =
        (!kind.is_message()).then(|| field("signatures", format!("{count}; {state}"))).into_iter().collect();
    let visible =
        parts(kind, signed).into_iter().filter(|(name, _)| !is_saved || !["psbt", "transaction"].contains(name));
    lines.extend(visible.map(|(name, value)| field(&name.replace("bip322_", "").replace('_', " "), value)));
    lines
}

/// Returns the additional members for JSON output.
pub fn json_members(kind: WalletFormat, signed: &Signed) -> impl Iterator<Item = (String, Value)> {
    let complete = (!kind.is_message()).then(|| ("complete", json!(signed.transaction_id.is_some())));
    let parts = parts(kind, signed).into_iter().map(|(name, value)| (name, Value::from(value)));
    parts.chain(complete).chain([("format", kind.spec().name.into())]).map(|(name, value)| (name.to_owned(), value))
}

/// Returns the address whose control a signed message proves.
pub(super) fn proven_address(intent: &Intent, signed: &Signed) -> anyhow::Result<Option<String>> {
    let Some(kind) = signed.format.filter(|kind| kind.is_message()) else { return Ok(None) };
    let network = ExactNetwork::of_chain(&intent.chain).context("the request does not name a network")?;
    let key = tally_cli_support::crosscheck::all_signatures(signed)
        .first()
        .map(|signature| signature.chain_public_key())
        .unwrap_or_default();
    Ok(Some(match kind {
        WalletKind::SolanaMessage => solana::address(&key),
        _ => tally_chains::bitcoin::output_address(&key, network)
            .or_else(|_| address(&key, AddressType::P2wpkh, network))?,
    }))
}
