//! Locates the profile: the client's configuration file, with the nodes' endpoints and the paths of the client's keys.

use crate::output::UsageError;
use std::path::{Path, PathBuf};
use tally_client::{Client, ClientError, Profile};

/// The path of the profile that `tally dev init` writes, relative to the cluster's directory.
pub const DEFAULT: &str = "client/profile.toml";

/// The operator's profile on a node's machine. Only root can see it.
const PACKAGED: &str = "/etc/tigertally/client/profile.toml";

/// The file with a client's TLS key, next to its profile.
pub const TLS_KEY: &str = "client.key";

/// The file with a client's intent key, next to its profile.
pub const INTENT_KEY: &str = "intent.key";

/// `--profile FILE`.
#[derive(Debug, clap::Args)]
pub struct ProfileArg {
    /// The client profile, with its endpoints and keys. Defaults to client/profile.toml, here or in /etc/tigertally.
    #[arg(long, global = true, env = "TALLY_PROFILE", value_name = "FILE")]
    profile: Option<PathBuf>,
}

impl ProfileArg {
    pub fn client(&self) -> anyhow::Result<Client> {
        client(self.path()?)
    }

    pub fn path(&self) -> Result<&Path, UsageError> {
        match &self.profile {
            Some(path) => Ok(path),
            None if Path::new(DEFAULT).exists() => Ok(Path::new(DEFAULT)),
            None if Path::new(PACKAGED).exists() => Ok(Path::new(PACKAGED)),
            None if has_package() => Err(UsageError(format!(
                "no profile: give --profile FILE or set TALLY_PROFILE; on a node's machine, root uses {PACKAGED}, \
                 which `tally node init --tenant TENANT` makes"
            ))),
            None => Err(UsageError(
                "no profile: give --profile FILE or set TALLY_PROFILE; \
                 `tally dev init --dir D` makes one at D/client/profile.toml"
                    .into(),
            )),
        }
    }
}

/// Whether the Debian package is installed.
pub fn has_package() -> bool {
    Path::new("/usr/sbin/tallyd-admin").exists()
}

pub fn client(path: &Path) -> anyhow::Result<Client> {
    let profile = Profile::load(path).map_err(ClientError::from)?;
    Ok(Client::new(profile)?)
}

/// The text of `profile.toml`.
pub fn to_toml([tenant, id, cluster]: [&str; 3], addresses: &[impl std::fmt::Display], ca: &str) -> String {
    let endpoints: Vec<_> = addresses.iter().map(|address| format!("https://{address}")).collect();
    format!(
        "tenant = \"{tenant}\"\nclient = \"{id}\"\ncluster = \"{cluster}\"\nendpoints = {endpoints:?}\nca = \"{ca}\"\n\
         cert = \"client.pem\"\nkey = \"{TLS_KEY}\"\nintent_key = \"{INTENT_KEY}\"\n"
    )
}
