//! `tally admin init`: creates an admin's key, and a client of the same name.

use super::{ADMIN_KEY, ADMIN_PUBLIC_KEY, client};
use crate::cert::holder::{CONFIG, PROFILE};
use anyhow::Context as _;
use serde_json::json;
use std::path::PathBuf;
use tally_cli_support::keyfile::Scheme;
use tally_cli_support::output::{CommandOutput, field};
use tally_cli_support::{disk, input};
use tally_domain::{ClientId, ClusterId, Tenant};

/// `tally admin ...`
#[derive(Debug, clap::Subcommand)]
pub enum Admin {
    /// Create an admin's key, a client that reads and proposes bundles, and their enrolment file (card.toml).
    ///
    /// You can repeat the command with the same options. It never replaces a key.
    Init {
        /// The directory to write the admin's files to.
        dir: PathBuf,
        /// The name of the cluster.
        #[arg(long)]
        cluster: ClusterId,
        /// The tenant that the admin's client belongs to.
        #[arg(long)]
        tenant: Tenant,
        /// The name of the admin, and of the client, in the roster.
        #[arg(long)]
        name: ClientId,
    },
}

impl Admin {
    pub fn run(self) -> anyhow::Result<CommandOutput> {
        let Self::Init { dir, cluster, tenant, name } = self;
        disk::must_be_new(&dir.join(CONFIG))?;
        if !dir.join(PROFILE).exists() {
            disk::make_dir(&dir)?;
            let key = client::signing_key(&dir.join(ADMIN_KEY), Scheme::Ed25519)?;
            super::create_once(&dir.join(ADMIN_PUBLIC_KEY), &format!("{key}\n"))?;
        }
        let key = input::text(&dir.join(ADMIN_PUBLIC_KEY)).context("this directory has a client that is no admin's")?;

        let changed = client::Init::new(dir.clone(), cluster, tenant, name).create("--name")?;
        let key = CommandOutput::success(field("admin key", key.trim()), json!(key.trim()));
        Ok(super::report(&dir, changed)?.with_part("admin_key", key).next_steps(super::later_rounds(&dir)))
    }
}
