//! `tally client init|enrolment`: creates a client's profile and keys, and the enrolment file from which the admins add
//! the client to the roster.

use super::{Address, repeat};
use crate::cert::holder::{CONFIG, ENROLMENT_FILE, PROFILE, ProfileToml, TlsIdentity, read_settings};
use crate::enrolment::{Enrolment, Entry};
use std::path::{Path, PathBuf};
use tally_cli_support::authority::CertSubject;
use tally_cli_support::disk::{self, Mode};
use tally_cli_support::keyfile::{self, Scheme};
use tally_cli_support::output::{CommandOutput, UsageError};
use tally_cli_support::pem;
use tally_cli_support::profile::{self, INTENT_KEY, TLS_KEY};
use tally_client::ENDPOINTS_MAX;
use tally_domain::dsse::VerifyingKey;
use tally_domain::next_step::{Actor, NextStep, shell_quote};
use tally_domain::roster::RosterClient;
use tally_domain::{ClientId, ClusterId, Tenant};

/// `tally client ...`
#[derive(Debug, clap::Subcommand)]
pub enum Client {
    /// Create the profile and keys of a new client.
    ///
    /// The command writes the profile, an intent key, a TLS key, a certificate signing request and the enrolment file
    /// (card.toml) for the roster. You can repeat it with the same options. It never replaces a key or the profile.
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
    /// The address of a node. List every node, separated by commas, or leave that to `tally cluster join`.
    #[arg(long = "endpoint", value_name = "HOST:PORT", value_delimiter = ',')]
    endpoints: Vec<Address>,
    /// The signature scheme of the client's intent key.
    #[arg(long, value_enum, default_value_t = Scheme::Ed25519)]
    scheme: Scheme,
}

impl Client {
    pub fn run(self) -> anyhow::Result<CommandOutput> {
        match self {
            Self::Init(init) => init.run(),
            Self::Enrolment { dir } => write_enrolment(&dir).and_then(|()| super::report(&dir, true)),
        }
    }
}

impl Init {
    /// The client of an operator or admin.
    pub(super) fn new(dir: PathBuf, cluster: ClusterId, tenant: Tenant, id: ClientId) -> Self {
        Self { dir, cluster, tenant, id, endpoints: Vec::new(), scheme: Scheme::Ed25519 }
    }

    fn run(self) -> anyhow::Result<CommandOutput> {
        let changed = self.create("--id")?;
        let enrolment_file = shell_quote(&self.dir.join(ENROLMENT_FILE));
        let action = "confirm both keys with the client's owner, and enrol the client";
        let (steps, action) = if self.endpoints.is_empty() {
            (super::later_rounds(&self.dir), format!("if the cluster already runs, instead {action}"))
        } else {
            (vec![TlsIdentity::open(&self.dir)?.issue_step().1], action.to_owned())
        };
        let enrol = NextStep::new(Actor::Admin, action)
            .command(format!("tally policy enrol POLICY_DIR --client {enrolment_file} GROUPS"));
        Ok(super::report(&self.dir, changed)?.next_steps(steps).next_steps([enrol]))
    }

    /// Completes the directory, and returns whether anything was missing. `id_option` is the option that gave the name.
    pub(super) fn create(&self, id_option: &str) -> anyhow::Result<bool> {
        let Self { dir, cluster, tenant, id, endpoints, scheme } = self;
        if endpoints.len() > ENDPOINTS_MAX {
            return Err(UsageError(format!("a profile has at most {ENDPOINTS_MAX} endpoints")).into());
        }
        disk::must_be_new(&dir.join(CONFIG))?;

        let text = profile::to_toml([tenant.as_str(), id.as_str(), cluster.as_str()], endpoints, "ca.pem");
        if !dir.join(PROFILE).exists() {
            disk::must_be_new(&dir.join(ENROLMENT_FILE))?;
            disk::make_dir(dir)?;
            signing_key(&dir.join(INTENT_KEY), *scheme)?;
            if !dir.join(TLS_KEY).exists() {
                pem::create_key(&dir.join(TLS_KEY))?;
            }
            disk::create(&dir.join(PROFILE), &text, Mode::Public)?;
        }

        let mut options = vec![("--cluster", "/cluster"), ("--tenant", "/tenant"), (id_option, "/client")];
        options.extend((!endpoints.is_empty()).then_some(("--endpoint", "/endpoints")));
        let mut differences = repeat::differences(&dir.join(PROFILE), &text, &options)?;
        let is_p256 = matches!(keyfile::read(&dir.join(INTENT_KEY))?.verifying_key(), VerifyingKey::P256(_));
        differences.extend((is_p256 != matches!(scheme, Scheme::P256)).then_some("--scheme"));
        repeat::refuse(dir, &differences)?;

        if dir.join(ENROLMENT_FILE).exists() { Ok(false) } else { write_enrolment(dir).map(|()| true) }
    }
}

/// Creates a key file unless it exists, and returns its public key.
pub(super) fn signing_key(file: &Path, scheme: Scheme) -> anyhow::Result<VerifyingKey> {
    let key = if file.exists() { keyfile::read(file)? } else { keyfile::create(file, scheme)? };
    Ok(key.verifying_key())
}

fn write_enrolment(dir: &Path) -> anyhow::Result<()> {
    let profile: ProfileToml = read_settings(&dir.join(PROFILE))?;
    let key = pem::read_key(&dir.join(profile.tls.key))?;
    let enrolment = Enrolment { cluster: profile.cluster, entry: Entry::Client(roster_entry(dir)?) };
    super::write_enrolment(dir, &enrolment, &CertSubject::Client(profile.client), &key)
}

/// The roster entry for the private keys in a client's directory.
pub fn roster_entry(dir: &Path) -> anyhow::Result<RosterClient> {
    let profile: ProfileToml = read_settings(&dir.join(PROFILE))?;
    let missing =
        || UsageError("an enrolment file needs `intent_key` in the profile; `tally keyfile new FILE` makes one".into());
    Ok(RosterClient {
        id: profile.client,
        tenant: profile.tenant,
        intent_key: keyfile::read(&dir.join(profile.intent_key.ok_or_else(missing)?))?.verifying_key(),
        tls_spki_sha256: vec![pem::spki_sha256(&pem::read_key(&dir.join(profile.tls.key))?)],
        groups: Default::default(),
        operators: Vec::new(),
    })
}
