//! Reads the balances of a chain, and sends each tenant's summary to the cluster.

use crate::chain::{AddressBalance, Chain, Pass};
use crate::guard::View;
use crate::tenants::{Retry, Tenants};
use crate::watcher::ChainStatus;
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{BufRead as _, BufReader, BufWriter, Seek as _, Write as _};
use std::path::Path;
use std::time::{Duration, Instant};
use tally_cli_support::clock::now;
use tally_cli_support::output::error_chain;
use tally_domain::balances::Balance;
use tally_domain::{EditionRule, Tenant, UnixMillis};
use tally_policy::Bundle;

/// An unchanged summary is sent again after this time, for nodes that missed it, and to show that it is current.
const RESEND_AFTER: Duration = Duration::from_secs(120);

/// The balances on one chain.
#[derive(Default)]
pub(crate) struct Holdings {
    pub(crate) totals: Vec<Balance>,
    /// An unnamed file with a line of JSON for each address and asset. There can be too many to keep in memory.
    addresses: Option<File>,
    pub(crate) error: Option<String>,
}

/// Reads all balances of a chain. The temporary file is created next to `state`.
pub(crate) fn read(chain: &mut dyn Chain, pass: &Pass<'_>, state: &Path) -> anyhow::Result<Holdings> {
    chain.read_heads()?;
    let id = chain.id().to_owned();
    let mut file = BufWriter::new(tempfile::tempfile_in(state.parent().unwrap_or(state))?);
    let mut written = Ok(());
    let totals = chain.balances(pass, &mut |AddressBalance { key, path, address, asset, amount }| {
        let line = json!({
            "key": key, "chain": id, "path": path.to_string(), "address": address, "asset": asset, "amount": amount,
        });
        if written.is_ok() {
            written = writeln!(file, "{line}");
        }
    })?;
    written?;
    Ok(Holdings { totals, addresses: Some(file.into_inner()?), error: None })
}

impl Holdings {
    /// Lists the chain's assets with unknown amounts, so that neither an old amount nor a missing one seems current.
    pub(crate) fn unknown(status: &ChainStatus, bundle: Option<&Bundle>, error: &anyhow::Error) -> Self {
        let listed = bundle.iter().flat_map(|bundle| &bundle.assets.0);
        let listed = listed.filter(|((chain, _), asset)| *chain == status.id && !asset.is_nft);
        let earlier = status.holdings.iter().flat_map(|holdings| &holdings.totals).map(|total| total.asset.clone());
        let assets: BTreeSet<_> = listed.map(|(_, asset)| asset.symbol.to_string()).chain(earlier).collect();
        let totals = status.keys.iter().flat_map(|key| {
            assets.iter().map(|asset| Balance {
                key: key.clone(),
                chain: status.id.clone(),
                asset: asset.clone(),
                amount: None,
                block: 0,
                block_time: UnixMillis(0),
                addresses: 0,
            })
        });
        Self { totals: totals.collect(), addresses: None, error: Some(error_chain(error)) }
    }

    /// Passes the JSON of each address and asset to `each`. Only one thread may call this.
    pub(crate) fn each_address(&self, mut each: impl FnMut(&str) -> anyhow::Result<()>) -> anyhow::Result<()> {
        let Some(mut file) = self.addresses.as_ref() else { return Ok(()) };
        file.rewind()?;
        BufReader::new(file).lines().try_for_each(|line| each(&line?))
    }
}

/// The summaries that the cluster has received.
#[derive(Default)]
pub(crate) struct Summaries(BTreeMap<Tenant, Summary>);

#[derive(Default)]
struct Summary {
    sent: Option<(Instant, Vec<Balance>)>,
    retry: Retry,
    error: Option<String>,
}

impl Summaries {
    /// Sends each summary that has changed or is due. Returns warnings.
    pub(crate) fn send(&mut self, tenants: &Tenants, view: &View, chains: &[ChainStatus]) -> Vec<String> {
        // A summary replaces the earlier one, so it must not lack a chain that is still being read.
        let holdings: Option<Vec<_>> = chains.iter().map(|chain| chain.holdings.as_deref()).collect();
        let Some((holdings, bundle)) = holdings.filter(|all| !all.is_empty()).zip(view.bundle.as_ref()) else {
            return Vec::new();
        };
        if bundle.edition().lacks(EditionRule::ReportedBalances) {
            return vec!["balances are not sent to the cluster, because that requires bundle edition 3".into()];
        }
        let owners: BTreeMap<_, _> = view.keys.iter().map(|key| (&key.name, &key.tenant)).collect();
        let mut warnings = Vec::new();
        for (tenant, client) in &tenants.clients {
            let totals = holdings.iter().flat_map(|holdings| &holdings.totals);
            let totals: Vec<_> = totals.filter(|total| owners.get(&total.key) == Some(&tenant)).cloned().collect();
            let summary = self.0.entry(tenant.clone()).or_default();
            if !totals.is_empty() && summary.is_due(&totals) {
                match tenants.runtime.block_on(client.report_balances(totals.clone(), now())) {
                    Ok(_) => *summary = Summary { sent: Some((Instant::now(), totals)), ..Summary::default() },
                    Err(error) => {
                        summary.retry.record_failure();
                        summary.error = Some(format!("no node has taken the balances of tenant {tenant}: {error}"));
                    }
                }
            }
            warnings.extend(summary.error.clone());
        }
        warnings
    }
}

impl Summary {
    fn is_due(&self, totals: &[Balance]) -> bool {
        fn amounts(totals: &[Balance]) -> impl Iterator<Item = impl PartialEq> {
            totals.iter().map(|total| (total.subject(), &total.amount, total.addresses))
        }
        let is_current =
            |(at, sent): &(Instant, Vec<_>)| at.elapsed() < RESEND_AFTER && amounts(sent).eq(amounts(totals));
        self.retry.is_due() && !self.sent.as_ref().is_some_and(is_current)
    }
}
