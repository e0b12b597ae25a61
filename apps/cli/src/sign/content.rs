//! The options that say what to sign, which `tally sign` and `tally policy simulate` share.

use super::wallet::{SignInput, WalletOptions};
use super::{digests, payment};
use std::path::PathBuf;
use tally_chains::declared_chain;
use tally_cli_support::{evm_tx, input, output::UsageError, wallet::sdk_network};
use tally_client::{Client, RequestParams, UnsignedJwt};
use tally_domain::{DerivationPath, Digest, ExactNetwork, KeyName, PayloadKind, WalletFormat, text};

#[derive(Debug, clap::Args)]
#[group(required = true, multiple = false)]
pub struct Content {
    /// An unsigned EVM transaction, as a hex payload or JSON. Use `-` for standard input.
    ///
    /// The supported types are EIP-1559, EIP-2930, and legacy with EIP-155.
    #[arg(long, value_name = "FILE")]
    evm_tx: Option<PathBuf>,
    /// EIP-712 typed data, in the JSON format that wallets accept. Use `-` for standard input.
    ///
    /// Requires a key with the purpose `transaction`.
    #[arg(long, value_name = "FILE")]
    typed_data: Option<PathBuf>,
    /// A Bitcoin PSBT of version 0 or 2, in binary, Base64 or hex. Use `-` for standard input.
    #[arg(long, value_name = "FILE")]
    pub(super) psbt: Option<PathBuf>,
    /// A Solana transaction or its message, in binary, Base64, Base58 or hex. Use `-` for standard input.
    #[arg(long, value_name = "FILE")]
    pub(super) solana_tx: Option<PathBuf>,
    /// An unsigned Tron transaction. Use `-` for standard input.
    ///
    /// The file has the JSON of TronWeb, TronGrid or tronpy, or the transaction's `raw_data` in hex or binary. Requires
    /// bundle edition 3.
    #[arg(long, value_name = "FILE")]
    pub(super) tron_tx: Option<PathBuf>,
    /// A BIP-322 message that proves control of the Bitcoin address at --path. Use `-` for standard input.
    ///
    /// Requires a key with the purpose `transaction`.
    #[arg(long, value_name = "FILE")]
    bitcoin_message: Option<PathBuf>,
    /// A BIP-137 message that proves control of the Bitcoin address at --path. Use `-` for standard input.
    ///
    /// This is the form of Bitcoin Core's `signmessage`, which most exchanges ask for. Requires an ECDSA key with the
    /// purpose `transaction`, and bundle edition 3. For a Taproot address, use --bitcoin-message.
    #[arg(long, value_name = "FILE")]
    pub(super) bip137_message: Option<PathBuf>,
    /// An off-chain text message that proves control of the Solana address at --path. Use `-` for standard input.
    ///
    /// Requires a key with the purpose `transaction`.
    #[arg(long, value_name = "FILE")]
    solana_message: Option<PathBuf>,
    /// A message for EVM wallets. Use `-` for standard input.
    ///
    /// The message is signed with the EIP-191 prefix, even by an HSM key.
    #[arg(long, value_name = "FILE")]
    personal_message: Option<PathBuf>,
    /// A message of arbitrary bytes. Use `-` for standard input.
    ///
    /// A threshold ECDSA key signs it with the EIP-191 prefix. A Taproot key signs its BIP-340 tagged hash, with the
    /// tag `tally/message`. Other keys sign the bytes unchanged.
    #[arg(long, value_name = "FILE")]
    message: Option<PathBuf>,
    /// The claims of a JSON Web Token (JWT), as a JSON object. Use `-` for standard input.
    ///
    /// Requires an HSM key with the purpose `jwt`. The command adds the claims `iat`, `exp` and `jti`. If the request
    /// needs approval, run the command again with the same --request-id after it is approved.
    #[arg(long, value_name = "FILE")]
    pub jwt: Option<PathBuf>,
    /// A raw digest, as 64 hex digits. The nodes cannot inspect the content behind it.
    ///
    /// Requires an HSM key or a Taproot key with the purpose `raw`. For a Taproot output that commits to scripts,
    /// append their Merkle root (BIP-341) as another 64 hex digits. An ecdsa-p384 key also signs a SHA-384 (96
    /// digits). An RSA key with PKCS#1 v1.5 also signs a SHA-384 or a SHA-512 (128 digits).
    #[arg(long, value_parser = digests::parse_single, value_name = "HEX")]
    raw_digest: Option<digests::SingleDigest>,
    /// A file with up to 100 raw digests for one request, one per line. Use `-` for standard input.
    ///
    /// Each digest is 64 hex digits, or 128 with a Merkle root, and may be followed by its own derivation path:
    /// `HEX m/0/7`. Either all digests are signed or none.
    #[arg(long, value_name = "FILE")]
    raw_digests: Option<PathBuf>,
    /// A bank payment file (ISO 20022 pain.001), which is signed byte for byte. Use `-` for standard input.
    #[arg(long, value_name = "FILE")]
    payment: Option<PathBuf>,
    /// The trial message of the key ceremony with this run ID, which is 64 hex digits.
    ///
    /// Any threshold key can sign it, even while its ceremony is open. Requires bundle edition 3.
    #[arg(long, value_parser = run_id, value_name = "RUN_ID")]
    trial: Option<Digest>,
}

fn run_id(text: &str) -> Result<Digest, &'static str> {
    hex::decode(text).ok().and_then(|bytes| Digest::from_slice(&bytes)).ok_or("expected 64 hex digits")
}

impl Content {
    /// Builds the request parameters for signing this content with the child key at `path`. `jwt` is the result
    /// of [`super::jwt::JwtOptions::read`].
    pub async fn to_params(
        &self,
        client: &Client,
        key: KeyName,
        path: DerivationPath,
        wallet_options: &WalletOptions,
        jwt: Option<&UnsignedJwt>,
    ) -> anyhow::Result<SignInput> {
        let transactions = [&self.evm_tx, &self.typed_data, &self.psbt, &self.solana_tx, &self.tron_tx];
        let receiving_paths = wallet_options.receiving_paths(transactions.iter().any(|file| file.is_some()))?;
        let read = self.read(client, key, path, wallet_options, jwt).await?;
        Ok(SignInput { params: read.params.receiving_paths(receiving_paths)?, ..read })
    }

    async fn read(
        &self,
        client: &Client,
        key: KeyName,
        path: DerivationPath,
        wallet_options: &WalletOptions,
        jwt: Option<&UnsignedJwt>,
    ) -> anyhow::Result<SignInput> {
        let wallet_inputs = [
            (WalletFormat::Psbt, &self.psbt),
            (WalletFormat::SolanaTransaction, &self.solana_tx),
            (WalletFormat::TronTransaction, &self.tron_tx),
            (WalletFormat::BitcoinMessage, &self.bitcoin_message),
            (WalletFormat::SolanaMessage, &self.solana_message),
        ];
        if let Some((kind, file)) = wallet_inputs.into_iter().find_map(|(kind, file)| Some((kind, file.as_ref()?))) {
            let read = wallet_options.to_params(client, key, kind, file).await?;
            return Ok(SignInput { params: read.params.path(path), ..read });
        }
        if let Some(file) = &self.bip137_message {
            let network = sdk_network(wallet_options.network(client, &key, ExactNetwork::Bitcoin).await?);
            return Ok(RequestParams::sign_bip137(key, network, input::read(file)?).path(path).into());
        }
        wallet_options.check_unused()?;
        if let Some(jwt) = jwt {
            return Ok(RequestParams::sign_jwt(key, jwt).path(path).into());
        }
        if let Some(file) = &self.evm_tx {
            let payload = evm_tx::parse(&input::read_limited(file, input::EVM_FILE_MAX_BYTES)?)?;
            evm_tx::check_sender(client, &key, &path, payload.from).await?;
            return Ok(RequestParams::sign_evm(key, &payload.chain, payload.bytes).path(path).into());
        }
        Ok(self.other_params(key)?.path(path).into())
    }

    fn other_params(&self, key: KeyName) -> anyhow::Result<RequestParams> {
        if let Some(file) = &self.typed_data {
            let file_bytes = input::read_limited(file, input::EVM_FILE_MAX_BYTES)?;
            let json =
                text::read(&file_bytes).map_err(|e| UsageError(format!("typed data: {e}")))?.into_owned().into_bytes();
            let chain = declared_chain(PayloadKind::TypedData, &json).map_err(|e| UsageError(e.to_string()))?;
            return Ok(RequestParams::sign_typed_data(key, &chain, json));
        }
        if let Some(run) = self.trial {
            return Ok(RequestParams::sign_trial(key, run));
        }
        if let Some(file) = &self.raw_digests {
            return Ok(RequestParams::sign_raw_list(key, &digests::read(file)?));
        }
        Ok(match (&self.personal_message, &self.message, &self.payment, &self.raw_digest) {
            (Some(file), ..) => RequestParams::sign_personal_message(key, input::read(file)?),
            (_, Some(file), ..) => RequestParams::sign_message(key, input::read(file)?),
            (_, _, Some(file), _) => RequestParams::sign_payment(key, payment::read(file)?),
            (_, _, _, Some(digest)) => RequestParams::sign_digest(key, &digest.0),
            (None, None, None, None) => {
                return Err(UsageError("give one thing to sign, for example with --evm-tx or --psbt".into()).into());
            }
        })
    }
}
