//! `tally client init|enrolment`: creates a client's profile and keys, and the enrolment file from which the admins add
//! the client to the roster.

use super::Address;
use crate::cert::holder::{ENROLMENT_FILE, PROFILE, ProfileToml, read_settings};
use crate::enrolment::{Enrolment, Entry};
use std::path::{Path, PathBuf};
use tally_cli_support::disk::{self, Mode};
use tally_cli_support::keyfile::{self, Scheme};
use tally_cli_support::output::{CommandOutput, UsageError};
use tally_cli_support::pem;
use tally_cli_support::profile::{self, INTENT_KEY, TLS_KEY};
use tally_client::ENDPOINTS_MAX;
use tally_domain::next_step::{Actor, NextStep, shell_quote};
use tally_domain::roster::RosterClient;
use tally_domain::{ClientId, ClusterId, Tenant};

/// `tally client ...`
#[derive(Debug, clap::Subcommand)]
pub enum Client {
    /// Create the profile and keys of a new client.
    ///
    /// The command writes the profile, an intent key, a TLS key, a certificate signing request and the enrolment file
    /// (card.toml) for the roster. Existing files are never overwritten.
    Init(Init),
    /// Write the enrolment file (card.toml) of an existing client, with its current public keys.
    #[command(alias = "card")]
    Enrolment {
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
            Self::Enrolment { dir } => write_enrolment(&dir),
        }
    }
}

impl Init {
    fn run(self) -> anyhow::Result<CommandOutput> {
        let Self { dir, cluster, tenant, id, endpoints, scheme } = self;
        if endpoints.len() > ENDPOINTS_MAX {
            return Err(UsageError(format!("a profile has at most {ENDPOINTS_MAX} endpoints")).into());
        }
        super::must_be_unused(&dir, &[TLS_KEY, INTENT_KEY, "client.csr"])?;
        disk::make_dir(&dir)?;
        keyfile::create(&dir.join(INTENT_KEY), scheme)?;
        pem::create_key(&dir.join(TLS_KEY))?;
        let text = profile::to_toml([tenant.as_str(), id.as_str(), cluster.as_str()], &endpoints, "ca.pem");
        disk::create(&dir.join(PROFILE), text, Mode::Public)?;
        write_enrolment(&dir)?;
        let enrolment_file = shell_quote(&dir.join(ENROLMENT_FILE));
        let enrol = NextStep::new(Actor::Admin, "confirm both keys with the client's owner, and enrol the client")
            .command(format!("tally policy enrol POLICY_DIR --client {enrolment_file} GROUPS"));
        Ok(super::write_first_csr(&dir)?.next_steps([enrol]))
    }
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
