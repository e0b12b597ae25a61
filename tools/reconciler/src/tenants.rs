//! The clients with which the reconciler acts, one for each tenant.

use anyhow::{Context as _, ensure};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::{Duration, Instant};
use tally_cli_support::output::UsageError;
use tally_cli_support::profile;
use tally_client::Client;
use tally_domain::{ClusterId, Tenant};
use tokio::runtime::Handle;

/// The clients, with the runtime on which their calls run.
#[derive(Clone)]
pub(crate) struct Tenants {
    pub(crate) clients: BTreeMap<Tenant, Client>,
    pub(crate) runtime: Handle,
}

impl Tenants {
    /// Loads the profiles, which must belong to `cluster` and to different tenants.
    pub(crate) fn load(profiles: &[PathBuf], cluster: &ClusterId, runtime: Handle) -> anyhow::Result<Self> {
        let mut clients = BTreeMap::new();
        for path in profiles {
            let client = profile::client(path)?;
            let name = path.display();
            let other = &client.profile().cluster;
            let tenant = client.profile().tenant.clone();
            ensure!(
                other == cluster,
                UsageError(format!(
                    "{name} is for cluster {other}, but `auditor` is for {cluster}; correct `profiles`"
                ))
            );
            let repeated = UsageError(format!("{name} is a second profile of tenant {tenant}; keep one in `profiles`"));
            ensure!(clients.insert(tenant, client).is_none(), repeated);
        }
        Ok(Self { clients, runtime })
    }

    pub(crate) fn client(&self, tenant: &Tenant) -> anyhow::Result<&Client> {
        self.clients.get(tenant).with_context(|| format!("tenant {tenant} has no profile; add one to `profiles`"))
    }
}

/// The first pause after a failure. It doubles with each further one.
const PAUSE_MIN: Duration = Duration::from_secs(1);

/// The longest pause. A node that hangs then costs one timeout in this time, and a freeze is not delayed for long.
const PAUSE_MAX: Duration = Duration::from_secs(30);

/// Spaces the retries of a call that fails.
#[derive(Default)]
pub(crate) struct Retry(Option<(Instant, Duration)>);

impl Retry {
    pub(crate) fn is_due(&self) -> bool {
        self.0.is_none_or(|(failed_at, pause)| failed_at.elapsed() >= pause)
    }

    pub(crate) fn record_failure(&mut self) {
        self.0 = Some((Instant::now(), self.0.map_or(PAUSE_MIN, |(_, pause)| PAUSE_MAX.min(pause * 2))));
    }
}
