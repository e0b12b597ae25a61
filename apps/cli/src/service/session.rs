//! The caller of a `tally service` command, and its cluster.

use crate::policy::{ActiveBundle, Fetch};
use std::fs::{File, TryLockError};
use tally_cli_support::output::Printer;
use tally_cli_support::profile::ProfileArg;
use tally_client::Client;
use tally_devtools::dev::local::LocalCluster;

pub struct Session<'a> {
    pub profile: &'a ProfileArg,
    pub client: Client,
    /// `None` unless the profile belongs to a development cluster.
    pub local: Option<LocalCluster>,
    pub out: Printer,
    _turn: File,
}

impl<'a> Session<'a> {
    /// Commands with one profile run one after the other, because each would draft the same version of the bundle. If
    /// the file system has no locks, the nodes still refuse the second draft.
    pub fn begin(profile: &'a ProfileArg, out: Printer) -> anyhow::Result<Self> {
        let client = profile.client()?;
        let turn = File::open(profile.path()?)?;
        if let Err(TryLockError::WouldBlock) = turn.try_lock() {
            out.print_line("waiting for another `tally service` command");
            turn.lock()?;
        }
        let local = LocalCluster::of_profile(profile.path()?, &client.profile().cluster);
        Ok(Self { profile, client, local, out, _turn: turn })
    }

    pub async fn active_bundle(&self) -> anyhow::Result<ActiveBundle> {
        let advice =
            "more than half of the profile's endpoints must have the same active bundle; see `tally node status`";
        Fetch::in_memory(&self.client).await?.map_err(|_| anyhow::anyhow!(advice))
    }
}
