//! `tally wrap`: manages key-encryption keys (KEKs), and wraps and unwraps data with them.

mod call;
mod lifecycle;
mod show;
mod text;

use crate::intents::IntentStore;
use call::{Generate, Rewrap, Seal, Unwrap};
use lifecycle::{Create, Destroy, KekArgs, VersionArgs};
use tally_cli_support::output::{CommandOutput, Printer};
use tally_cli_support::profile::ProfileArg;
use tally_domain::{KekChange, KeyName};

/// `tally wrap ...`
#[derive(Debug, clap::Subcommand)]
pub enum Wrap {
    /// Create a key-encryption key (KEK) in the HSM of one node.
    Create(Create),
    /// Generate a random data key, and wrap it with a KEK.
    Generate(Generate),
    /// Wrap an existing secret of at most 4096 bytes.
    ///
    /// To protect more data, encrypt it with a data key and wrap that key.
    #[command(name = "wrap")]
    Seal(Seal),
    /// Unwrap (decrypt) data that a KEK has wrapped.
    Unwrap(Unwrap),
    /// Re-encrypt wrapped data with the newest version of its KEK, without returning the plaintext.
    Rewrap(Rewrap),
    /// Create a new version of a KEK, which is used for wrapping from now on.
    ///
    /// Older versions can still unwrap the data that they wrapped.
    Rotate(KekArgs),
    /// Disable a KEK version, so that it can neither wrap nor unwrap.
    Disable(VersionArgs),
    /// Enable a disabled KEK version.
    Enable(VersionArgs),
    /// Schedule the destruction of a KEK version. Requires --yes.
    ///
    /// After the delay, the data that this version wrapped can no longer be unwrapped.
    Destroy(Destroy),
    /// Cancel the scheduled destruction of a KEK version. The version remains disabled.
    Cancel(VersionArgs),
    /// Show a KEK and its versions.
    Show {
        /// The name of the key-encryption key (KEK).
        name: KeyName,
    },
    /// List all KEKs.
    List,
}

impl Wrap {
    pub async fn run(self, profile: &ProfileArg, printer: Printer) -> anyhow::Result<CommandOutput> {
        let client = profile.client()?;
        let store = IntentStore::for_profile(profile.path()?);
        match self {
            Self::Create(create) => create.run(&client, &store).await,
            Self::Generate(generate) => generate.run(&client, &store, printer).await,
            Self::Seal(seal) => seal.run(&client, &store).await,
            Self::Unwrap(unwrap) => unwrap.run(&client, &store, printer).await,
            Self::Rewrap(rewrap) => rewrap.run(&client, &store).await,
            Self::Rotate(args) => args.run(&client, &store, KekChange::Rotate).await,
            Self::Disable(args) => args.run(&client, &store, KekChange::Disable).await,
            Self::Enable(args) => args.run(&client, &store, KekChange::Enable).await,
            Self::Destroy(destroy) => destroy.run(&client, &store).await,
            Self::Cancel(args) => args.run(&client, &store, KekChange::Cancel).await,
            Self::Show { name } => Ok(show::kek(&client.kek(&name).await?)),
            Self::List => Ok(show::list(&client.keks().await?)),
        }
    }
}
