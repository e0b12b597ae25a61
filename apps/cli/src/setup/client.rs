//! `tally client init|card`

use super::Address;
use crate::cert::holder::{PROFILE, ProfileToml, read_settings};
use crate::cert::pem;
use crate::disk::{self, Mode};
use crate::enrolment::{Enrolment, Entry};
use crate::keyfile::{self, Scheme};
use crate::output::{CommandOutput, UsageError};
use std::path::{Path, PathBuf};
use tally_client::ENDPOINTS_MAX;
use tally_domain::roster::RosterClient;
use tally_domain::{ClientId, ClusterId, Tenant};

const TLS_KEY: &str = "client.key";
const INTENT_KEY: &str = "intent.key";

/// `tally client ...`
#[derive(Debug, clap::Subcommand)]
pub enum Client {
    /// Create the profile and keys of a new client.
    ///
    /// The command writes the profile, an intent key, a TLS key, a certificate signing request and the enrolment file
    /// (card.toml) for the roster. Existing files are never overwritten.
    Init(Init),
    /// Write the enrolment file (card.toml) of an existing client, with its current public keys.
    Card {
        /// The directory that contains the client's profile.toml.
        dir: PathBuf,
    },
}

/// `tally client init`
#[derive(Debug, clap::Args)]
pub struct Init {
    /// The directory to write the client's files to.
    dir: PathBuf,
    /// The name of the cluster.
    #[arg(long)]
    cluster: ClusterId,
    /// The tenant that the client belongs to.
    #[arg(long)]
    tenant: Tenant,
    /// The name of the client in the roster.
    #[arg(long)]
    id: ClientId,
    /// The address of a node. List every node, separated by commas or by repeating the option.
    #[arg(long = "endpoint", value_name = "HOST:PORT", required = true, value_delimiter = ',')]
    endpoints: Vec<Address>,
    /// The signature scheme of the client's intent key.
    #[arg(long, value_enum, default_value_t = Scheme::Ed25519)]
    scheme: Scheme,
}

impl Client {
    /// Runs the command.
    pub fn run(self) -> anyhow::Result<CommandOutput> {
        match self {
            Self::Init(init) => init.run(),
            Self::Card { dir } => write_enrolment(&dir),
        }
    }
}

impl Init {
    fn run(self) -> anyhow::Result<CommandOutput> {
        let Self { dir, cluster, tenant, id, endpoints, scheme } = self;
        if endpoints.len() > ENDPOINTS_MAX {
            return Err(UsageError(format!("a profile has at most {ENDPOINTS_MAX} endpoints")).into());
        }
        super::prepare(&dir, &[TLS_KEY, INTENT_KEY, "client.csr"])?;
        keyfile::create(&dir.join(INTENT_KEY), scheme)?;
        pem::create_key(&dir.join(TLS_KEY))?;
        let text = profile([tenant.as_str(), id.as_str(), cluster.as_str()], &endpoints, "ca.pem");
        disk::create(&dir.join(PROFILE), text, Mode::Public)?;
        write_enrolment(&dir)?;
        super::first_request(&dir)
    }
}

/// The text of `profile.toml`.
pub fn profile([tenant, id, cluster]: [&str; 3], addresses: &[impl std::fmt::Display], ca: &str) -> String {
    let endpoints: Vec<_> = addresses.iter().map(|address| format!("https://{address}")).collect();
    format!(
        "tenant = \"{tenant}\"\nclient = \"{id}\"\ncluster = \"{cluster}\"\nendpoints = {endpoints:?}\nca = \"{ca}\"\n\
         cert = \"client.pem\"\nkey = \"{TLS_KEY}\"\nintent_key = \"{INTENT_KEY}\"\n"
    )
}

fn write_enrolment(dir: &Path) -> anyhow::Result<CommandOutput> {
    let profile: ProfileToml = read_settings(&dir.join(PROFILE))?;
    let missing =
        || UsageError("an enrolment file needs `intent_key` in the profile; `tally keyfile new FILE` makes one".into());
    let client = RosterClient {
        id: profile.client,
        tenant: profile.tenant,
        intent_key: keyfile::read(&dir.join(profile.intent_key.ok_or_else(missing)?))?.verifying_key(),
        tls_spki_sha256: vec![pem::spki_sha256(&pem::read_key(&dir.join(profile.tls.key))?)],
        groups: Default::default(),
        operators: Vec::new(),
    };
    super::write_enrolment(dir, &Enrolment { cluster: profile.cluster, entry: Entry::Client(client) })
}
