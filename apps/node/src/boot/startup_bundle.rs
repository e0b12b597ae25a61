//! Chooses the policy bundle that a node starts with. Normally this is the bundle that was active when it stopped. The
//! first start uses the bundle pinned in the configuration (S-2.4). Development mode can use a directory.

use crate::boot::load_bundle;
use crate::clock::now;
use crate::config::{Config, Mode, Policy};
use anyhow::{Context as _, bail};
use std::io::Read as _;
use tally_domain::activation::BundleName;
use tally_domain::roster::RosterNode;
use tally_domain::{Digest, EditionRule, HsmLevel};
use tally_policy::{BUNDLE_MAX_BYTES, Bundle, SignedBundle, Trust, check_bundle_size};
use tally_ports::store::{BundleRow, BundleWrite, Store, Write};

/// The bundle, and the write that records it at the node's first start.
pub struct StartupBundle {
    pub bundle: Bundle,
    /// At the first start: the write, and the signed bundle for the log if there is one.
    pub initial_write: Option<(Write, Option<Vec<u8>>)>,
}

/// Finds the bundle with which the node starts.
///
/// # Errors
/// An error message for the operator.
pub fn find(config: &Config, store: &dyn Store) -> anyhow::Result<StartupBundle> {
    select(config, store).inspect(|found| found.bundle.prepare_for_decisions())
}

fn select(config: &Config, store: &dyn Store) -> anyhow::Result<StartupBundle> {
    let stored = store.bundles()?;
    check_development_settings(config)?;
    match (&config.policy, &config.bundle_dir) {
        (Some(policy), None) => match stored.iter().find(|row| row.previous.is_none()) {
            Some(first) if first.bundle.digest != policy.pinned.0 => bail!(
                "[policy] pins bundle {}, but this node was initialized with {}, and a node never changes its first \
                 bundle. Restore the previous value of `pinned`",
                policy.pinned.0,
                first.bundle.digest
            ),
            Some(_) => {
                let first = load_active(store)?;
                // A follower looks for its bundle at every check of its readiness.
                static WARNED: std::sync::Once = std::sync::Once::new();
                WARNED.call_once(|| warn_if_unused(policy, &stored, first.bundle.digest()));
                Ok(first)
            }
            None => pinned(policy),
        },
        (None, Some(_)) if !stored.is_empty() => {
            bail!(
                "this node already uses signed policy bundles and does not go back to a directory: replace \
                 `bundle_dir` with [policy]"
            )
        }
        (None, Some(dir)) => {
            let bundle = load_bundle(dir)?;
            let name = BundleName { version: bundle.version(), digest: bundle.digest() };
            let initial_write = Write::Bundle(BundleWrite::Begin { bundle: name, envelope: None, at: now() });
            Ok(StartupBundle { bundle, initial_write: Some((initial_write, None)) })
        }
        _ => bail!(NO_POLICY_SOURCE),
    }
}

/// Loads and verifies the bundle that the configuration names. If the node has started before, an expired bundle is
/// accepted.
///
/// # Errors
/// An error message for the operator.
pub fn load_configured(config: &Config) -> anyhow::Result<Bundle> {
    check_development_settings(config)?;
    match (&config.policy, &config.bundle_dir) {
        (Some(policy), None) => {
            let pinned = policy.pinned.0;
            let trust = if has_run(config) { Trust::PreviouslyVerified(pinned) } else { Trust::Pinned(pinned) };
            read_pinned(policy, trust).map(|(bundle, _)| bundle)
        }
        (None, Some(dir)) => load_bundle(dir),
        _ => bail!(NO_POLICY_SOURCE),
    }
}

/// Whether the node has started before.
pub fn has_run(config: &Config) -> bool {
    config.data_dir.join("tally.db").exists()
}

/// This node's entry in a bundle's roster.
///
/// # Errors
/// An error message for the operator.
pub fn own_roster_node<'a>(config: &Config, bundle: &'a Bundle) -> anyhow::Result<&'a RosterNode> {
    let roster = bundle.roster();
    let name = &config.name;
    roster.node(name).with_context(|| {
        let names: Vec<_> = roster.nodes.iter().map(|node| node.name.as_str()).collect();
        format!(
            "the roster of the policy bundle has no node `{name}`, only {}: correct `name`, or use the bundle of \
             this node's cluster",
            names.join(", ")
        )
    })
}

/// Checks that the bundle is for this node's cluster, and that the cluster's edition allows the node's HSM level.
///
/// # Errors
/// An error message for the operator.
pub fn check_cluster(config: &Config, bundle: &Bundle) -> anyhow::Result<()> {
    let bundle_cluster = &bundle.roster().cluster;
    let configured_cluster = &config.cluster;
    if bundle_cluster != configured_cluster {
        bail!(
            "the roster is for cluster `{bundle_cluster}`, the configuration for `{configured_cluster}`: correct \
             `cluster`, or use the bundle of that cluster"
        );
    }
    if config.hsm.level == HsmLevel::Shares && bundle.edition().lacks(EditionRule::SharesLevel) {
        bail!("[hsm] `level` is \"shares\", and this level needs edition 5: raise `edition` in bundle.toml first");
    }
    Ok(())
}

const NO_POLICY_SOURCE: &str = "the configuration needs either [policy] or, in development, `bundle_dir`";

/// Refuses settings in production that are for development only.
fn check_development_settings(config: &Config) -> anyhow::Result<()> {
    if config.mode != Mode::Production {
        return Ok(());
    }
    if config.policy.as_ref().is_some_and(|policy| policy.delay_max.is_some()) {
        bail!(
            "`delay_max` under [policy] is for `mode = \"development\"` only: remove it (it caps the time lock on \
             policy changes)"
        );
    }
    if config.policy.is_none() && config.bundle_dir.is_some() {
        bail!(
            "`bundle_dir` names an unsigned policy, which is for `mode = \"development\"` only. Sign it with `tally \
             policy sign` and name the file and its digest under [policy]"
        );
    }
    Ok(())
}

/// Loads the bundle that was active when the node stopped. Its signatures were verified when it was received.
fn load_active(store: &dyn Store) -> anyhow::Result<StartupBundle> {
    let active = store.active_bundle()?.context("the store contains policy bundles, but none is active")?;
    let bytes = store.bundle(&active.digest)?.context("the active policy bundle is missing from the store")?;
    let signed = SignedBundle::from_bytes(&bytes).context("the active policy bundle in the store is damaged")?;
    let verified = signed.verify(Trust::PreviouslyVerified(active.digest), now());
    let bundle = verified.context("the active policy bundle in the store is damaged")?;
    Ok(StartupBundle { bundle, initial_write: None })
}

/// Warns if the configured file holds a bundle unknown to this node, because only the first start uses that file.
fn warn_if_unused(policy: &Policy, stored: &[BundleRow], active: Digest) {
    // The file may be gone by now.
    let Ok((signed, _)) = read_signed(policy) else { return };
    let path = policy.bundle.display();
    let found = signed.digest();
    if stored.iter().all(|row| row.bundle.digest != found) {
        tracing::warn!(
            "{path} has bundle {found}, which is not used: bundle {active} is active, and only `tally policy propose` \
             changes that"
        );
    }
}

fn pinned(policy: &Policy) -> anyhow::Result<StartupBundle> {
    let (bundle, envelope) = read_pinned(policy, Trust::Pinned(policy.pinned.0))?;
    let name = BundleName { version: bundle.version(), digest: bundle.digest() };
    let initial_write = BundleWrite::Begin { bundle: name, envelope: Some(envelope.clone()), at: now() };
    Ok(StartupBundle { bundle, initial_write: Some((Write::Bundle(initial_write), Some(envelope))) })
}

/// Reads the configured file. Returns the unverified bundle and the file's bytes.
fn read_signed(policy: &Policy) -> anyhow::Result<(SignedBundle, Vec<u8>)> {
    let path = policy.bundle.display();
    let file = std::fs::File::open(&policy.bundle).with_context(|| {
        format!("cannot read the policy bundle {path}; put it there, or correct `bundle` under [policy]")
    })?;
    let mut envelope = Vec::new();
    let read = file.take(BUNDLE_MAX_BYTES as u64 + 1).read_to_end(&mut envelope);
    read.with_context(|| format!("cannot read the policy bundle {path}"))?;
    if envelope.len() > BUNDLE_MAX_BYTES {
        bail!("the policy bundle {path} is larger than {BUNDLE_MAX_BYTES} bytes");
    }
    let signed =
        SignedBundle::from_bytes(&envelope).with_context(|| format!("{path} is not a signed policy bundle"))?;
    Ok((signed, envelope))
}

/// Reads the pinned bundle's file. Returns the verified bundle and the file's bytes.
fn read_pinned(policy: &Policy, trust: Trust<'_>) -> anyhow::Result<(Bundle, Vec<u8>)> {
    let path = policy.bundle.display();
    let (signed, envelope) = read_signed(policy)?;
    let bundle = signed.verify(trust, now()).with_context(|| {
        format!(
            "the policy bundle {path} is not the one that [policy] pins, or is not valid; compare the digest \
                 that `tally policy show {path}` prints with the other operators', then correct `pinned` or the file"
        )
    })?;
    check_bundle_size(envelope.len(), bundle.edition()).with_context(|| format!("{path} is too large"))?;
    Ok((bundle, envelope))
}
