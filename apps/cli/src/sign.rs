//! `tally sign`: asks for a signature and shows it only after verifying it.

pub mod bip137;
mod content;
mod digests;
mod encoded;
pub mod jwt;
mod payment;
mod tron;
pub mod wallet;

pub use content::Content;

use crate::intents::IntentStore;
use crate::risk_provider::RiskProviderArgs;
use alloy_primitives::keccak256;
use anyhow::Context as _;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use tally_chains::bitcoin::AddressType;
use tally_cli_support::crosscheck::{self, Verification};
use tally_cli_support::input;
use tally_cli_support::output::{CommandOutput, Progress, field};
use tally_cli_support::profile::ProfileArg;
use tally_cli_support::proof::{ProofFiles, ProofWait};
use tally_cli_support::{disk, output::UsageError};
use tally_client::{Client, RequestParams, Signed, SignedIntent};
use tally_domain::text::strip_bom;
use tally_domain::{DerivationPath, Intent, KeyName, PayloadKind, RequestId, WalletFormat};
use tokio::{runtime::Handle, task::block_in_place};
use wallet::{Form, SignInput, WalletOptions};

/// `tally sign`
#[derive(Debug, clap::Args)]
pub struct Sign {
    /// The name of the signing key.
    key: KeyName,
    #[command(flatten)]
    content: Content,
    #[command(flatten)]
    hints: WalletOptions,
    #[command(flatten)]
    jwt_options: jwt::JwtOptions,
    /// The type of the address that a BIP-137 message proves: p2wpkh (the default), p2sh-p2wpkh or p2pkh.
    #[arg(long = "type", value_name = "TYPE", value_parser = bip137::address_type)]
    address_type: Option<AddressType>,
    #[command(flatten)]
    sources: RiskProviderArgs,
    /// Write the signed PSBT, Solana transaction or Tron transaction to this new file, in the same form as the input.
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// The derivation path of a child key, such as m/0/7. The path m is the key itself.
    ///
    /// For a PSBT that spends the coins of an account below the key, pass the path of that account.
    #[arg(long, value_parser = input::path, default_value = "m")]
    path: DerivationPath,
    /// The request ID (idempotency key), as 32 hex digits or a UUID. Defaults to a new ID.
    ///
    /// A retry with the same ID resends the same signed intent. The profile's intents/ directory stores each intent
    /// until one day after it expires. Reusing an ID with different content is an error.
    #[arg(long, value_parser = input::request_id, value_name = "HEX32")]
    request_id: Option<RequestId>,
    /// The validity period of the request, such as 30m or 8h. Defaults to 5m.
    ///
    /// Any approvals must arrive within this period. The maximum is 10m for a request that needs no approval. Otherwise
    /// it is 24h, or up to 7d if the rule has an `@approval_window`. With --risk-provider, a request that turns out to
    /// need no approval gets the default instead of a period that is too long.
    #[arg(long, value_parser = input::span, value_name = "DURATION")]
    valid_for: Option<u64>,
    /// Ask for approval, even if a rule would permit the request without it.
    ///
    /// A permit with `@approvals` must match. Limits with `unless_approval_asked` do not count the request. Give the
    /// approvers time with --valid-for.
    #[arg(long)]
    ask_approval: bool,
    /// A free-text note to record with the request in the audit logs.
    #[arg(long, default_value = "")]
    note: String,
    /// Write the proof that the signature is in a node's audit log to this new file, and the intent to FILE.intent.
    ///
    /// If the request is signed but its proof cannot be fetched, the command prints the signature, says how to fetch
    /// the proof later, and exits with code 0. Verify the proof with `tally audit proof`.
    #[arg(long, value_name = "FILE")]
    proof: Option<PathBuf>,
    #[command(flatten)]
    proof_wait: ProofWait,
}

impl Sign {
    pub async fn run(self, profile: &ProfileArg) -> anyhow::Result<CommandOutput> {
        let client = profile.client()?;
        let store = IntentStore::for_profile(profile.path()?);
        anyhow::ensure!(
            self.proof.is_some() || self.proof_wait == ProofWait::default(),
            UsageError("--cosignatures, --witness-policy and --proof-wait are for --proof".into())
        );
        let is_bip137 = self.content.bip137_message.is_some();
        anyhow::ensure!(is_bip137 || self.address_type.is_none(), UsageError("--type is for --bip137-message".into()));
        let proof = self.proof.map(|path| ProofFiles::prepare(path, self.proof_wait, self.request_id)).transpose()?;
        if let Some(out) = &self.out {
            let is_distinct = proof.as_ref().is_none_or(|proof| !proof.uses(out));
            anyhow::ensure!(is_distinct, UsageError("--out and --proof must name different files".into()));
            let has_file =
                [&self.content.psbt, &self.content.solana_tx, &self.content.tron_tx].iter().any(|file| file.is_some());
            anyhow::ensure!(has_file, UsageError("--out is for --psbt, --solana-tx and --tron-tx".into()));
            disk::must_be_new(out)?;
        }
        let id = self.request_id.map_or_else(|| client.new_request_id(), Ok)?;
        let unsigned = self.jwt_options.read(&client, &self.key, self.content.jwt.as_deref(), (id, &store)).await?;
        let SignInput { params, form, mut notes } =
            self.content.to_params(&client, self.key, self.path, &self.hints, unsigned.as_ref()).await?;
        let params = self.valid_for.into_iter().fold(params, RequestParams::valid_for);
        let params = if self.ask_approval { params.ask_approval() } else { params };
        let prepared =
            store.prepare_with(&client, params.note(&self.note).request_id(id), self.request_id, |params| {
                block_in_place(|| Handle::current().block_on(self.sources.sign_for_any_verdict(&client, params)))
            })?;
        if let Some(unsigned) = &unsigned {
            let token = store.finish(&prepared, client.sign_jwt(&prepared.intent, unsigned).await)?;
            let output = jwt::render(id, unsigned, &token);
            return Ok(with_proof(output, proof, &client, &prepared.intent, token.signed()).await);
        }
        let progress = Progress::start("signing", None);
        let signed = store.finish(&prepared, client.sign(&prepared.intent).await)?;
        drop(progress);
        let intent = prepared.intent;
        let verified = crosscheck::verify(intent.intent(), &signed)?;
        self.out.iter().try_for_each(|out| save(out, &form, &signed, id))?;
        notes.extend(content_notes(&client, intent.intent(), &signed).await?);
        let mut output = render(&intent, &signed, &verified, &notes, self.out.as_deref())?;
        if let Form::Tron(file) = &form {
            output = output.with_members(json!({ "transaction": file.signed_json(&signed.final_transaction)? }));
        }
        if is_bip137 {
            let address_type = self.address_type.unwrap_or(AddressType::P2wpkh);
            output = output.with_part("bip137", bip137::render(intent.intent(), &signed, address_type)?);
        }
        Ok(with_proof(output, proof, &client, &intent, &signed).await)
    }
}

fn save(out: &Path, form: &Form, signed: &Signed, id: RequestId) -> anyhow::Result<()> {
    form.write(&signed.signed_payload).and_then(|content| disk::create(out, content, disk::Mode::Public)).with_context(|| {
        format!("cannot save the payload, but it is signed; to retrieve it, run the command again with --request-id {id}")
    })
}

/// Returns what the user should know about the signed content.
async fn content_notes(client: &Client, intent: &Intent, signed: &Signed) -> anyhow::Result<Vec<String>> {
    let kind = intent.payload_kind()?;
    let mut notes: Vec<_> = invisible_byte_notes(kind, intent.payload()).into_iter().map(String::from).collect();
    let is_address_proof =
        matches!(kind, PayloadKind::Bip137Message | PayloadKind::Wallet(WalletFormat::BitcoinMessage));
    if is_address_proof && intent.path.is_root() && signed.home.is_none() {
        notes.push(
            "wallets do not use the root key's address; to prove control of a receiving address, pass --path m/0/0"
                .into(),
        );
    }
    // The PSBT is signed by now, so a failure to fetch the key must not hide it.
    if kind == PayloadKind::Wallet(WalletFormat::Psbt)
        && let Ok(details) = client.exact_key(&intent.key).await
    {
        notes.extend(tally_cli_support::wallet::psbt_hints(&details.key, intent));
    }
    Ok(notes)
}

async fn with_proof(
    output: CommandOutput,
    proof: Option<ProofFiles>,
    client: &Client,
    intent: &SignedIntent,
    signed: &Signed,
) -> CommandOutput {
    match proof {
        Some(proof) => output.with_part("proof", proof.save_after_signing(client, intent, signed).await),
        None => output,
    }
}

fn render(
    intent: &SignedIntent,
    signed: &Signed,
    verified: &Verification,
    notes: &[String],
    out_path: Option<&Path>,
) -> anyhow::Result<CommandOutput> {
    let mut lines = vec![
        format!("PERMITTED by rule {}", signed.rule),
        field("request", intent.request_id()),
        match &signed.home {
            Some(home) => field("signer", format!("HSM of {home}")),
            None => field("signers", signed.certificate.votes.len()),
        },
    ];
    let proven_address = wallet::proven_address(intent.intent(), signed)?;
    if let Some(kind) = wallet::format_of(signed) {
        lines.extend(proven_address.iter().map(|address| field("address", address)));
        lines.extend(out_path.map(|file| field("saved", file.display())));
        lines.extend(wallet::lines(kind, signed, out_path.is_some()));
    } else {
        lines.extend(signed.signatures.is_empty().then(|| field("public key", hex::encode(&signed.public_key))));
        lines.extend(signature_lines(signed));
    }
    let mut document = to_json(signed);
    if let Value::Object(members) = &mut document {
        members.insert("notes".into(), json!(notes));
        members.insert("verdict".into(), "permitted".into());
        members.insert("request_id".into(), intent.request_id().to_string().into());
        members.insert("signer_address".into(), json!(verified.sender.clone().or(proven_address)));
    }
    if let Some(sender) = &verified.sender {
        lines.extend(ethereum_signature_hex(signed).map(|signature_with_v| field("ethereum", signature_with_v)));
        lines.push(field("sender", sender));
    }
    lines.extend(notes.iter().map(|message| field("note", message)));
    if is_evm_transaction(signed) {
        lines.push(field("tx hash", keccak256(&signed.signed_payload)));
        lines.push(field("raw transaction", format!("0x{}", hex::encode(&signed.signed_payload))));
    }
    Ok(CommandOutput::success(lines.join("\n"), document))
}

fn is_evm_transaction(signed: &Signed) -> bool {
    signed.exact_format().is_none() && !signed.signed_payload.is_empty()
}

/// Returns warnings about invisible bytes in a message, such as a trailing newline. These bytes are signed too, so the
/// signature does not verify against the visible text alone.
fn invisible_byte_notes(kind: PayloadKind, content: &[u8]) -> Vec<&'static str> {
    if !kind.is_message() {
        return Vec::new();
    }
    let is_utf16 = content.starts_with(&[0xff, 0xfe]) || content.starts_with(&[0xfe, 0xff]);
    let all = [
        (
            strip_bom(content).len() < content.len(),
            "the message begins with a byte-order mark, which is signed with it",
        ),
        (is_utf16, "the message is UTF-16, and is signed as it is: the signature is not valid for its UTF-8 form"),
        (content.ends_with(b"\n"), "the message ends with a newline, which is signed with it"),
        (
            content.windows(2).any(|pair| pair == b"\r\n"),
            "lines of the message end with CR LF, as on Windows: the signature is not valid for the same text with \
             LF endings",
        ),
    ];
    all.into_iter().filter(|(applies, _)| *applies).map(|(_, message)| message).collect()
}

/// Formats the signature. For a list, formats each signature with its number, path and public key.
pub fn signature_lines(signed: &Signed) -> Vec<String> {
    if signed.signatures.is_empty() {
        return vec![field("signature", hex::encode(&signed.signature))];
    }
    let each = signed.signatures.iter().zip(1..).flat_map(|(entry, number)| {
        let key = field("  public key", format!("{} ({})", hex::encode(&entry.public_key), entry.path));
        [field(&format!("signature {number}"), hex::encode(&entry.signature)), key]
    });
    each.collect()
}

/// Returns the signature in the format that `ecrecover` and wallet libraries expect.
pub fn ethereum_signature_hex(signed: &Signed) -> Option<String> {
    signed.ethereum_signature().map(|signature_with_v| format!("0x{}", hex::encode(signature_with_v)))
}

/// A signature as a JSON object.
pub fn to_json(signed: &Signed) -> Value {
    let raw = is_evm_transaction(signed).then(|| format!("0x{}", hex::encode(&signed.signed_payload)));
    let mut document = json!({
        "rule": signed.rule,
        "signer_count": if signed.home.is_some() { 1 } else { signed.certificate.votes.len() },
        "home": signed.home.as_ref().map(|home| home.as_str()),
        "public_key": hex::encode(&signed.public_key),
        "signature": hex::encode(&signed.signature),
        "recovery_id": signed.recovery_id,
        "ethereum_signature": ethereum_signature_hex(signed),
        "signed_bytes": hex::encode(&signed.signed_bytes),
        "transaction_hash": raw.is_some().then(|| keccak256(&signed.signed_payload).to_string()),
        "raw_transaction": raw,
        "signatures": signed.signatures,
    });
    if let (Value::Object(members), Some(kind)) = (&mut document, wallet::format_of(signed)) {
        members.extend(wallet::json_members(kind, signed));
    }
    document
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn trailing_newline_bom_and_utf16_in_a_message_are_reported() {
        let notes = |content: &[u8]| invisible_byte_notes(PayloadKind::PersonalMessage, content).join("; ");
        assert_eq!(notes(b"hello"), "");
        assert!(notes(b"hello\r\n").contains("ends with a newline"));
        let both = notes(b"\xef\xbb\xbfhello\n");
        assert!(both.contains("byte-order mark") && both.contains("newline"), "{both}");
        assert!(notes(b"\xff\xfeh\0i\0").contains("UTF-16"));
        assert!(
            invisible_byte_notes(PayloadKind::Iso20022, b"<Document/>\n").is_empty(),
            "a file is verified as a file"
        );
    }
}
