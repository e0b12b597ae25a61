//! `tally wrap generate|wrap|unwrap|rewrap`: encrypts and decrypts data keys and other small secrets with a KEK.
//!
//! The encryption context is a set of key-value pairs that is authenticated but not encrypted. A blob is the wrapped
//! data.

use super::{show, text};
use crate::intents::IntentStore;
use anyhow::Context as _;
use std::path::{Path, PathBuf};
use tally_cli_support::input;
use tally_cli_support::output::{CommandOutput, Printer, UsageError};
use tally_client::{BoundPlaintext, Client, RequestParams};
use tally_domain::{EncryptionContext, KekNumber, KeyName, RequestId, SecretBytes};

/// The arguments that `generate`, `wrap`, `unwrap` and `rewrap` share.
#[derive(Debug, clap::Args)]
struct Common {
    /// The name of the key-encryption key (KEK).
    name: KeyName,
    /// An entry of the encryption context that the data is bound to. May be repeated.
    ///
    /// Unwrapping requires the same context. Do not put secrets in it, because it is recorded in the audit logs.
    #[arg(long = "context", value_parser = parse_context_entry, value_name = "KEY=VALUE")]
    context: Vec<(String, String)>,
    /// The request ID (idempotency key), as 32 hex digits or a UUID. Defaults to a new ID.
    ///
    /// Retries work as described in `tally sign --help`. Once a `tally wrap wrap` has an outcome or has expired, a
    /// retry runs as a new request.
    #[arg(long, value_parser = input::request_id, value_name = "HEX32")]
    request_id: Option<RequestId>,
    /// A free-text note to record with the request in the audit logs.
    #[arg(long, default_value = "")]
    note: String,
}

impl Common {
    fn context(&self) -> Result<EncryptionContext, UsageError> {
        EncryptionContext::from_pairs(self.context.iter().cloned()).map_err(|e| UsageError(e.to_string()))
    }
}

/// `tally wrap generate`
#[derive(Debug, clap::Args)]
pub struct Generate {
    #[command(flatten)]
    common: Common,
    /// The length of the data key, in bytes.
    #[arg(long, default_value_t = 32, value_name = "N")]
    bytes: usize,
    /// The file to write the wrapped key to, as one line of text. Use `-` for standard output.
    ///
    /// By default, the wrapped key is printed with the rest of the result.
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// A new file to write the raw bytes of the data key to. Use `-` for standard output.
    ///
    /// The file is readable only by you. By default, the plaintext key is not shown.
    #[arg(long, value_name = "FILE")]
    plaintext_out: Option<PathBuf>,
}

/// `tally wrap wrap`
#[derive(Debug, clap::Args)]
pub struct Seal {
    #[command(flatten)]
    common: Common,
    /// The file whose exact bytes are wrapped. Use `-` for standard input.
    #[arg(long = "in", value_name = "FILE")]
    input: PathBuf,
    /// The file to write the newly wrapped data to, as one line of text. Use `-` for standard output.
    ///
    /// By default, the wrapped data is printed with the rest of the result.
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
}

/// `tally wrap unwrap`
#[derive(Debug, clap::Args)]
pub struct Unwrap {
    #[command(flatten)]
    common: Common,
    /// The file with the wrapped data. Use `-` for standard input.
    #[arg(long = "in", value_name = "FILE")]
    input: PathBuf,
    /// A new file to write the raw plaintext to, readable only by you. Use `-` for standard output.
    #[arg(long, value_name = "FILE")]
    plaintext_out: PathBuf,
}

/// `tally wrap rewrap`
#[derive(Debug, clap::Args)]
pub struct Rewrap {
    #[command(flatten)]
    common: Common,
    /// The file with the wrapped data. Use `-` for standard input.
    #[arg(long = "in", value_name = "FILE")]
    input: PathBuf,
    /// The file to write the newly wrapped data to, as one line of text. Use `-` for standard output.
    ///
    /// By default, the wrapped data is printed with the rest of the result.
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// The KEK version to wrap with. Defaults to the newest enabled version.
    #[arg(long, value_name = "N", value_parser = super::lifecycle::number)]
    version: Option<KekNumber>,
}

impl Generate {
    pub async fn run(self, client: &Client, store: &IntentStore, printer: Printer) -> anyhow::Result<CommandOutput> {
        let Self { common, bytes, out, plaintext_out } = self;
        if let Some(path) = &plaintext_out {
            text::check_plaintext_path(path, printer)?;
            if text::is_stdout(path) && out.as_deref().is_none_or(text::is_stdout) {
                return Err(
                    UsageError("with the key on standard output, the wrapped key needs --out FILE".into()).into()
                );
            }
        }
        text::check_new(out.as_deref())?;
        if out.is_some() && out == plaintext_out {
            return Err(UsageError("the key and the wrapped key must be written to different files".into()).into());
        }
        let with_plaintext = plaintext_out.is_some();
        let params = RequestParams::generate_data_key(common.name.clone(), common.context()?, bytes, with_plaintext)
            .note(&common.note);
        let prepared = store.prepare(client, params, common.request_id)?;
        let key = store.finish(&prepared, client.generate_data_key(&prepared.intent).await)?;
        // Write the wrapped key first, because the plaintext key is useless without it.
        write_if_file(out.as_deref(), &key.wrapped.blob)?;
        if let Some(path) = &plaintext_out {
            text::write_plaintext(path, key.plaintext.as_ref().context("the node did not return the data key")?)?;
        }
        Ok(show::wrap_result(&common.name, &prepared.intent, &key.wrapped, out.as_deref(), plaintext_out.as_deref()))
    }
}

impl Seal {
    pub async fn run(self, client: &Client, store: &IntentStore) -> anyhow::Result<CommandOutput> {
        let Self { common, input, out } = self;
        text::check_new(out.as_deref())?;
        let plaintext: SecretBytes = text::plaintext(&input)?;
        let (prepared, plain) = store.prepare_salted(client, common.request_id, |salt| {
            let plain = BoundPlaintext::with_random_salt(plaintext)?.with_salt(*salt);
            Ok((RequestParams::wrap(common.name.clone(), common.context()?, &plain).note(&common.note), plain))
        })?;
        let wrapped = store.finish(&prepared, client.wrap(&prepared.intent, &plain).await)?;
        write_if_file(out.as_deref(), &wrapped.blob)?;
        Ok(show::wrap_result(&common.name, &prepared.intent, &wrapped, out.as_deref(), None))
    }
}

impl Unwrap {
    pub async fn run(self, client: &Client, store: &IntentStore, printer: Printer) -> anyhow::Result<CommandOutput> {
        let Self { common, input, plaintext_out } = self;
        text::check_plaintext_path(&plaintext_out, printer)?;
        let blob = text::blob(&input)?;
        let params = RequestParams::unwrap(common.name.clone(), common.context()?, &blob).note(&common.note);
        let prepared = store.prepare(client, params, common.request_id)?;
        let unwrapped = store.finish(&prepared, client.unwrap(&prepared.intent, &blob).await)?;
        text::write_plaintext(&plaintext_out, &unwrapped.plaintext)?;
        Ok(show::unwrap_result(&common.name, &prepared.intent, &unwrapped, &plaintext_out))
    }
}

impl Rewrap {
    pub async fn run(self, client: &Client, store: &IntentStore) -> anyhow::Result<CommandOutput> {
        let Self { common, input, out, version } = self;
        text::check_new(out.as_deref())?;
        let blob = text::blob(&input)?;
        let params = RequestParams::rewrap(common.name.clone(), common.context()?, &blob, version).note(&common.note);
        let prepared = store.prepare(client, params, common.request_id)?;
        let wrapped = store.finish(&prepared, client.rewrap(&prepared.intent, &blob).await)?;
        write_if_file(out.as_deref(), &wrapped.blob)?;
        Ok(show::wrap_result(&common.name, &prepared.intent, &wrapped, out.as_deref(), None))
    }
}

fn write_if_file(out: Option<&Path>, blob: &[u8]) -> anyhow::Result<()> {
    out.filter(|path| !text::is_stdout(path)).map_or(Ok(()), |path| text::write_blob(path, blob))
}

fn parse_context_entry(text: &str) -> Result<(String, String), String> {
    let (key, value) = text.split_once('=').ok_or("an encryption context entry must be KEY=VALUE")?;
    Ok((key.into(), value.into()))
}
