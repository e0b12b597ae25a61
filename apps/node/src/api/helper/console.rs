//! Starts the console in its helper process, and serves its calls.
//!
//! The helper decides what each user may see. The node knows no sessions: it bounds the work, withholds what no user may
//! see, and acts only on a signature.

mod actions;
mod bundles;
mod requests;

use crate::config::{self, Config};
use crate::net::deadline;
use crate::net::helper::{Helper, NamedFile, Role};
use crate::net::tls::{certificates, check_private};
use crate::node::Node;
use anyhow::{Context as _, ensure};
use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::pem::PemObject as _;
use rustls::sign::CertifiedKey;
use std::sync::Arc;
use std::time::Duration;
use tally_channel::Call;
use tally_channel::console::{ServeConsole, Settings};
use tally_domain::{Reason, Refusal};
use tally_policy::Files;
use tokio::sync::Semaphore;
use tokio::time::Instant;

/// Each read may decode a payment file or copy a bundle of several megabytes.
static READS: Semaphore = Semaphore::const_new(4);

/// A replay loads a draft, which can take hundreds of megabytes, and reads a month of the log.
static REPLAYS: Semaphore = Semaphore::const_new(1);

/// A bundle is decoded before its signatures are known, which can take many times its size.
static PROPOSALS: Semaphore = Semaphore::const_new(1);

/// One for each call that the console serves at once, so that a freeze never waits for another call.
static ACTIONS: Semaphore = Semaphore::const_new(16);

/// A process can restart while its certificate is being replaced. It then gets its settings again after this time.
const RETRY_PAUSE: Duration = Duration::from_secs(10);

const HAS_NODE_KEY: &str = "[console]: `key` is the node's own TLS key, which the console's process must not have, so \
     the console stays off; give it a key and a certificate of its own, and restart the node";

/// Registers the calls. `directory` has the files of a bundle that is not in the store.
pub fn register(node: &Arc<Node>, directory: Option<Files>) {
    let handlers = node.helpers.console.handlers();
    // Searches need the active bundle too.
    let directory = Arc::new(directory);
    handlers.on_blocking(node, bundles::active);
    serve(node, &READS, move |node, call| bundles::content(node, directory.clone(), call));
    if node.config.console.is_none() {
        return;
    }
    handlers.on_blocking(node, bundles::list);
    handlers.on_blocking(node, bundles::key_tenants);
    handlers.on_blocking(node, bundles::check_edition);
    serve(node, &REPLAYS, bundles::replay);
    serve(node, &READS, requests::list_open);
    serve(node, &READS, requests::pending);
    serve(node, &READS, requests::for_approver);
    serve(node, &READS, requests::denial);
    serve(node, &READS, requests::signed);
    serve(node, &READS, requests::proof);
    serve(node, &ACTIONS, actions::submit);
    serve(node, &PROPOSALS, actions::propose);
}

/// Serves a call with one of the `slots`, and with the longest deadline that a client can have.
fn serve<C: Call, F: Future<Output = Result<C::Reply, Refusal>> + Send + 'static>(
    node: &Arc<Node>,
    slots: &'static Semaphore,
    handle: impl Fn(Arc<Node>, C) -> F + Send + Sync + 'static,
) {
    node.helpers.console.handlers().on(node, move |node, call| {
        let until = Instant::now() + deadline::CALL_MAX;
        let work = Box::pin(handle(node, call));
        async move {
            let slot = tokio::time::timeout_at(until, slots.acquire()).await.map_err(|_| Reason::Overloaded)?;
            deadline::run_until(until, Arc::new(slot), work).await
        }
    });
}

/// Starts the console if it is configured, now and after each restart of its process.
///
/// # Errors
/// An error message for the operator.
pub fn start(node: &Arc<Node>) -> anyhow::Result<()> {
    let Some(section) = &node.config.console else { return Ok(()) };
    let helper = node.helpers.console.clone();
    check_pair(section)?;
    let call = if section.key.as_ref().is_some_and(|key| helper.is_withheld(key)) {
        tracing::error!("{HAS_NODE_KEY}");
        node.health.measurements().is_console_off = true;
        ServeConsole(None)
    } else {
        let config::Console { cert, key, rp_id, trial_keys, .. } = section.clone();
        let public = cert.clone().map(|path| NamedFile { path, is_secret: false });
        let secret = key.clone().map(|path| NamedFile { path, is_secret: true });
        helper.allow_files("console", public.into_iter().chain(secret).collect());
        ServeConsole(Some(Settings { name: node.name().clone(), cert, key, rp_id, trial_keys }))
    };
    // The start does not wait for the process. Until it accepts connections, the kernel queues them.
    crate::lifecycle::spawn("console", async move {
        loop {
            let channel = helper.connected().await;
            match channel.call(call.clone()).await {
                Ok(()) => channel.closed().await,
                Err(refusal) => {
                    tracing::error!(detail = ?refusal.metadata.get("detail"), "cannot start the console");
                    let _closed = tokio::time::timeout(RETRY_PAUSE, channel.closed()).await;
                }
            }
        }
    });
    Ok(())
}

/// Checks that the console's TLS certificate and private key can be used.
///
/// # Errors
/// An error message for the operator.
pub fn check(config: &Config, section: &config::Console) -> anyhow::Result<()> {
    check_pair(section)?;
    let helper = Helper::new(Role::Console, config);
    ensure!(!section.key.as_ref().is_some_and(|key| helper.is_withheld(key)), HAS_NODE_KEY);
    Ok(())
}

fn check_pair(section: &config::Console) -> anyhow::Result<()> {
    let Some((cert, key)) = section.cert.as_ref().zip(section.key.as_ref()) else { return Ok(()) };
    let chain = certificates(cert, "cert").context("[console]")?;
    check_private(key).context("[console]")?;
    let secret = PrivateKeyDer::from_pem_file(key)
        .with_context(|| format!("[console]: cannot read the private key {}", key.display()))?;
    CertifiedKey::from_der(chain, secret, &rustls::crypto::aws_lc_rs::default_provider()).context(
        "[console]: `key` is not the key of `cert`; use the private key that belongs to that TLS certificate",
    )?;
    Ok(())
}
