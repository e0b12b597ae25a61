//! Replaces the TLS certificates of a running client.

use crate::channel::{self, Link};
use crate::client::{Client, has_reason};
use crate::error::ClientError;
use crate::expiry;
use crate::intent_key::IntentKey;
use crate::params::now;
use crate::profile::{Profile, ProfileError, TlsFiles};
use crate::timeouts::READ;
use futures_util::future::join_all;
use parking_lot::Mutex;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tally_domain::{Reason, UnixMillis};
use tally_proto::v1;
use tally_proto::v1::node_service_client::NodeServiceClient;
use tokio::time::{sleep, timeout};

/// How often the files are read. They are small, and only their content shows every kind of replacement.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Refused files are read again after this time, and only then reported. A key and its certificate are not written at
/// the same instant.
const SETTLE_TIME: Duration = Duration::from_secs(3);

/// The certificates that a client and all its clones use.
pub(crate) struct Certificates {
    in_use: Mutex<Arc<TlsFiles>>,
    /// One for each endpoint of the profile.
    links: Vec<Link>,
    /// Held during a reload, so that older files cannot overtake newer ones.
    reloading: tokio::sync::Mutex<()>,
}

impl Certificates {
    pub(crate) fn new(files: Arc<TlsFiles>, links: Vec<Link>) -> Self {
        Self { in_use: Mutex::new(files), links, reloading: tokio::sync::Mutex::default() }
    }

    pub(crate) fn in_use(&self) -> Arc<TlsFiles> {
        self.in_use.lock().clone()
    }

    /// Checks that other files, with the links that present them, can take over without failing calls.
    async fn check_replacement(&self, files: &TlsFiles, links: &[Link]) -> Result<(), ProfileError> {
        let refused = |cause: String| ProfileError::Replacement { path: files.paths.cert.clone(), cause };
        let new = expiry::first_certificate(&files.cert).ok_or_else(|| refused("it is not a certificate".into()))?;
        if !(new.not_before..new.not_after).contains(&now()) {
            return Err(refused(format!("it is valid only from {} to {}", new.not_before, new.not_after)));
        }
        if expiry::first_certificate(&self.in_use().cert).is_some_and(|old| old.uris != new.uris) {
            return Err(refused("it names another client, and that change needs a restart".into()));
        }
        // Only the nodes know which CAs they trust, and which keys the active roster has.
        let (new_errors, old_errors) = tokio::join!(probe_all(links), probe_all(&self.links));
        let accepting = links.len() - new_errors.len();
        let accepting_old = self.links.len() - old_errors.len();
        if new_errors.is_empty() || accepting >= accepting_old.max(1) {
            return Ok(());
        }
        // The transport's own message differs from one attempt to the next, so it would be reported again and again.
        let cause = if new_errors.iter().any(|error| has_reason(error, Reason::UnknownClient)) {
            "the active roster does not have its key for this client"
        } else {
            "too few nodes answer with it; check that they run and trust its CA, and that the profile's `ca` has theirs"
        };
        Err(refused(cause.into()))
    }
}

/// Returns the error of each node that does not serve this client.
async fn probe_all(links: &[Link]) -> Vec<ClientError> {
    let probes: Vec<_> = links.iter().map(probe).collect();
    join_all(probes).await.into_iter().filter_map(Result::err).collect()
}

async fn probe(link: &Link) -> Result<(), ClientError> {
    let mut node = NodeServiceClient::new(link.channel());
    let answer = timeout(READ.attempt, node.get_status(v1::GetStatusRequest {})).await;
    let answer = answer.map_err(|_| link.deadline_error())?;
    answer.map(drop).map_err(|status| ClientError::from_status(&link.endpoint, &status))
}

impl Client {
    /// Reads the profile's `ca`, `cert` and `key` files again, and returns whether they have changed.
    ///
    /// Later calls of this client and its clones use new connections, which run on the caller's runtime. Calls in
    /// progress finish on the old ones.
    ///
    /// # Errors
    /// [`ClientError::Profile`] if the files are invalid, the certificate is another client's or is not valid now, or
    /// fewer nodes accept it than the old one. The old files then stay in use.
    pub async fn reload_certificates(&self) -> Result<bool, ClientError> {
        let certificates = &self.certificates;
        let _reloading = certificates.reloading.lock().await;
        let Some(files) = certificates.in_use().read_if_changed()? else { return Ok(false) };
        let links = channel::links(&self.profile().endpoints, &files)?;
        certificates.check_replacement(&files, &links).await?;
        *certificates.in_use.lock() = Arc::new(files);
        for (link, new) in certificates.links.iter().zip(&links) {
            link.replace_channel(new.channel());
        }
        self.lanes.clear();
        Ok(true)
    }

    /// Calls [`Client::reload_certificates`] every second, until the future is dropped. `report` receives each
    /// replacement, and each cause of a refusal once.
    ///
    /// # Examples
    /// ```
    /// # fn example(client: tally_client::Client) {
    /// tokio::spawn(client.clone().watch_certificates(|outcome| eprintln!("new certificates: {outcome:?}")));
    /// # }
    /// ```
    pub async fn watch_certificates(self, mut report: impl FnMut(Result<(), ClientError>)) -> Infallible {
        let mut reported = None;
        loop {
            sleep(POLL_INTERVAL).await;
            let mut outcome = self.reload_certificates().await;
            if outcome.is_err() {
                sleep(SETTLE_TIME).await;
                outcome = self.reload_certificates().await;
            }
            let cause = outcome.as_ref().err().map(ToString::to_string);
            match outcome {
                Ok(true) => report(Ok(())),
                Err(error) if cause != reported => report(Err(error)),
                Ok(false) | Err(_) => (),
            }
            reported = cause;
        }
    }

    /// Checks that a client from a newly loaded profile can take over this one's work. It calls the nodes only if the
    /// endpoints or certificates differ.
    ///
    /// # Errors
    /// [`ProfileError::OtherClient`], or as for [`Client::reload_certificates`].
    pub async fn check_successor(&self, successor: &Self) -> Result<(), ClientError> {
        if !is_same_client(self.profile(), successor.profile()) {
            return Err(ProfileError::OtherClient.into());
        }
        let files = successor.certificates.in_use();
        let has_same_endpoints = self.profile().endpoints == successor.profile().endpoints;
        if has_same_endpoints && files.has_same_content(&self.certificates.in_use()) {
            return Ok(());
        }
        Ok(self.certificates.check_replacement(&files, &successor.certificates.links).await?)
    }

    /// When the client certificate that is now in use expires.
    pub fn certificate_expiry(&self) -> Option<UnixMillis> {
        expiry::first_certificate(&self.certificates.in_use().cert).map(|certificate| certificate.not_after)
    }
}

/// The intent key counts, because the salts of repeated requests follow from it.
fn is_same_client(one: &Profile, other: &Profile) -> bool {
    let intent_key = |profile: &Profile| profile.intent_key.as_ref().map(IntentKey::verifying_key);
    one.cluster == other.cluster
        && one.tenant == other.tenant
        && one.client == other.client
        && intent_key(one) == intent_key(other)
}
