//! Posts signed events to a webhook.

use std::path::{Path, PathBuf};
use std::time::Duration;
use tally_chain_rpc::{Http, SendError, read_secret, read_url};
use tally_cli_support::clock::now;
use tally_cli_support::output::UsageError;
use tally_domain::{SinkName, UnixMillis};
use tally_event_delivery::retry::next_try;
use tally_event_delivery::webhook::Secrets;
use tally_reload::Watched;

/// How long a receiver may take. Standard Webhooks recommends 15 to 30 seconds.
const TIMEOUT: Duration = Duration::from_secs(15);

/// A webhook's table in a configuration file.
#[derive(Clone, serde::Deserialize)]
#[serde(deny_unknown_fields)]
pub struct WebhookConfig {
    /// Names it in messages.
    pub name: SinkName,
    url: Option<String>,
    url_file: Option<PathBuf>,
    secret_file: PathBuf,
    ca: Option<PathBuf>,
    proxy: Option<String>,
}

/// A webhook whose files have been read.
pub struct Webhook {
    http: Http,
    secrets: Secrets,
}

impl WebhookConfig {
    /// Makes its paths relative to `dir`.
    pub fn resolve(&mut self, dir: &Path) {
        self.files().for_each(|path| *path = dir.join(&*path));
    }

    fn files(&mut self) -> impl Iterator<Item = &mut PathBuf> {
        self.url_file.iter_mut().chain(&mut self.ca).chain([&mut self.secret_file])
    }

    /// Reads the files, and again whenever they change.
    pub fn watch(mut self) -> anyhow::Result<Watched<Webhook>> {
        let files = self.files().map(|path| path.clone()).collect();
        Watched::new(files, move || {
            Ok(self.open().map_err(|why| UsageError(format!("webhook {}: {why}", self.name)))?)
        })
    }

    fn open(&self) -> Result<Webhook, String> {
        if self.secret_file.to_string_lossy().contains("whsec_") && !self.secret_file.exists() {
            return Err("`secret_file` must name a file that contains the secret".into());
        }
        let url = read_url(self.url.as_deref(), self.url_file.as_deref())?;
        let http = Http::open(url, "ca", self.ca.as_deref(), self.proxy.as_deref())?;
        let secrets = Secrets::parse(&read_secret("secret_file", &self.secret_file)?);
        Ok(Webhook { http, secrets: secrets.map_err(|error| error.to_string())? })
    }
}

impl Webhook {
    /// Sends one CloudEvent, and waits for the receiver to accept it.
    pub fn send(&self, id: &str, body: &str) -> anyhow::Result<()> {
        let headers = self.secrets.headers(id, now(), body.as_bytes());
        let send = || self.http.notify("application/cloudevents+json", &headers, body, TIMEOUT);
        match send() {
            // The receiver may just have closed an idle connection, which deserves no alert.
            Err(SendError::Closed) => Ok(send()?),
            sent => Ok(sent?),
        }
    }
}

/// The `Retry-After` in an error of [`Webhook::send`], within the bounds that nodes apply.
pub fn requested_pause(error: &anyhow::Error) -> Option<Duration> {
    let SendError::Postponed(_, pause) = error.downcast_ref::<SendError>()? else { return None };
    let pause_ms = u64::try_from(pause.as_millis()).unwrap_or(u64::MAX);
    next_try(UnixMillis(0), UnixMillis(0), pause_ms, 0).map(|end| Duration::from_millis(end.0))
}
