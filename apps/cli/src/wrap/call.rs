//! `tally wrap generate|wrap|unwrap|rewrap`

use super::{show, text};
use crate::input;
use crate::intents::Kept;
use crate::output::{Out, Shown, Usage};
use anyhow::Context as _;
use std::path::{Path, PathBuf};
use tally_client::{Client, Order, Plain};
use tally_domain::{EncryptionContext, KekNumber, KeyName, RequestId, SecretBytes};

/// What all four have.
#[derive(Debug, clap::Args)]
struct Common {
    /// The name of the key-encryption key (KEK).
    name: KeyName,
    /// An entry of the encryption context that the data is bound to. May be repeated.
    ///
    /// Unwrapping requires the same context. Do not put secrets in it, because it is recorded in the audit logs.
    #[arg(long = "context", value_parser = pair, value_name = "KEY=VALUE")]
    context: Vec<(String, String)>,
    /// The request ID (idempotency key), as 32 hex digits. Defaults to a new ID.
    ///
    /// Retries work as described in `tally sign --help`.
    #[arg(long, value_parser = input::request_id, value_name = "HEX32")]
    request_id: Option<RequestId>,
    /// A free-text note to record with the request in the audit logs.
    #[arg(long, default_value = "")]
    note: String,
}

impl Common {
    fn context(&self) -> Result<EncryptionContext, Usage> {
        EncryptionContext::from_pairs(self.context.iter().cloned()).map_err(|e| Usage(e.to_string()))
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
    #[arg(long, value_name = "N", value_parser = super::life::number)]
    version: Option<KekNumber>,
}

impl Generate {
    /// Runs the command.
    pub async fn run(self, client: &Client, kept: &Kept, printed: Out) -> anyhow::Result<Shown> {
        let Self { common, bytes, out, plaintext_out } = self;
        if let Some(path) = &plaintext_out {
            text::check_place(path, printed)?;
            if text::is_stdout(path) && out.as_deref().is_none_or(text::is_stdout) {
                return Err(Usage("with the key on standard output, the wrapped key needs --out FILE".into()).into());
            }
        }
        text::check_new(out.as_deref())?;
        if out.is_some() && out == plaintext_out {
            return Err(Usage("the key and the wrapped key must be written to different files".into()).into());
        }
        let shown = plaintext_out.is_some();
        let order = Order::generate_data_key(common.name.clone(), common.context()?, bytes, shown).note(&common.note);
        let asked = kept.seal(client, order, common.request_id)?;
        let key = kept.settle(&asked, client.generate_data_key(&asked.intent).await)?;
        // Write the wrapped key first, because the plaintext key is useless without it.
        written(out.as_deref(), &key.wrapped.blob)?;
        if let Some(path) = &plaintext_out {
            text::write_plaintext(path, key.plaintext.as_ref().context("the node did not return the data key")?)?;
        }
        Ok(show::sealed(&common.name, &asked.intent, &key.wrapped, out.as_deref(), plaintext_out.as_deref()))
    }
}

impl Seal {
    /// Runs the command.
    pub async fn run(self, client: &Client, kept: &Kept) -> anyhow::Result<Shown> {
        let Self { common, input, out } = self;
        text::check_new(out.as_deref())?;
        let plaintext: SecretBytes = text::plaintext(&input)?;
        let id = match common.request_id {
            Some(id) => id,
            None => client.draw_request_id()?,
        };
        let plain = Plain::new(client.profile(), id, plaintext)?;
        let order = Order::wrap(common.name.clone(), common.context()?, &plain).note(&common.note).request_id(id);
        let asked = kept.seal(client, order, common.request_id)?;
        let wrapped = kept.settle(&asked, client.wrap(&asked.intent, &plain).await)?;
        written(out.as_deref(), &wrapped.blob)?;
        Ok(show::sealed(&common.name, &asked.intent, &wrapped, out.as_deref(), None))
    }
}

impl Unwrap {
    /// Runs the command.
    pub async fn run(self, client: &Client, kept: &Kept, printed: Out) -> anyhow::Result<Shown> {
        let Self { common, input, plaintext_out } = self;
        text::check_place(&plaintext_out, printed)?;
        let blob = text::blob(&input)?;
        let order = Order::unwrap(common.name.clone(), common.context()?, &blob).note(&common.note);
        let asked = kept.seal(client, order, common.request_id)?;
        let opened = kept.settle(&asked, client.unwrap(&asked.intent, &blob).await)?;
        text::write_plaintext(&plaintext_out, &opened.plaintext)?;
        Ok(show::opened(&common.name, &asked.intent, &opened, &plaintext_out))
    }
}

impl Rewrap {
    /// Runs the command.
    pub async fn run(self, client: &Client, kept: &Kept) -> anyhow::Result<Shown> {
        let Self { common, input, out, version } = self;
        text::check_new(out.as_deref())?;
        let blob = text::blob(&input)?;
        let order = Order::rewrap(common.name.clone(), common.context()?, &blob, version).note(&common.note);
        let asked = kept.seal(client, order, common.request_id)?;
        let wrapped = kept.settle(&asked, client.rewrap(&asked.intent, &blob).await)?;
        written(out.as_deref(), &wrapped.blob)?;
        Ok(show::sealed(&common.name, &asked.intent, &wrapped, out.as_deref(), None))
    }
}

fn written(out: Option<&Path>, blob: &[u8]) -> anyhow::Result<()> {
    out.filter(|path| !text::is_stdout(path)).map_or(Ok(()), |path| text::write_blob(path, blob))
}

fn pair(text: &str) -> Result<(String, String), String> {
    let (key, value) = text.split_once('=').ok_or("an encryption context entry must be KEY=VALUE")?;
    Ok((key.into(), value.into()))
}
