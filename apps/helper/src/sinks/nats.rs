//! NATS JetStream: an event counts as delivered when the stream has acknowledged that it is stored.

use super::publisher::{Failure, RESPONSE_TIMEOUT};
use super::settings::{self, read_secret};
use crate::process::Process;
use anyhow::{Context as _, anyhow, ensure};
use async_nats::connection::State;
use async_nats::jetstream::context::{Context, ContextBuilder, PublishError, PublishErrorKind};
use async_nats::jetstream::message::PublishMessage;
use async_nats::{Client, ConnectOptions, ServerAddr};
use rustls::ClientConfig;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tally_channel::sinks::config::Sink;
use tally_events::{Audience, CONTENT_TYPE, CloudEvent};
use tokio::time::timeout;
use zeroize::Zeroizing;

/// The default subject prefix.
const SUBJECT: &str = "tally.events";

/// The placeholder in a subject for an event without a tenant.
const NO_TENANT: &str = "_";

/// The most events that are published before their acknowledgements are read. The library has a limit on unread
/// acknowledgements, and a page of the log can have any number of events.
const BATCH_MAX: usize = 256;

/// The servers of one cluster of NATS.
pub(super) struct NatsSink {
    servers: Vec<ServerAddr>,
    subject: String,
    tls: Option<ClientConfig>,
    login: Login,
}

enum Login {
    None,
    Credentials(Zeroizing<String>),
    Password(String, Zeroizing<String>),
}

pub(super) struct NatsConnection<'a> {
    sink: &'a NatsSink,
    client: Client,
    stream: Context,
}

impl NatsSink {
    pub(super) fn new(process: &Process, sink: &Sink, urls: &str) -> anyhow::Result<Self> {
        ensure!(
            !urls.contains('@'),
            "the URL must not contain a user name; set `user` and `password_file`, or `credentials_file`"
        );
        let all = || urls.split(',').map(str::trim);
        let has_tls = all().all(|url| url.starts_with("tls://"));
        let servers = all().map(|url| url.parse().ok().filter(|_| has_tls || url.starts_with("nats://")));
        let servers = servers.collect::<Option<_>>();
        let servers = servers.context(
            "the URL must be tls://host:port or nats://host:port; to list several servers, use the same scheme \
                 for all and separate them with `,`",
        )?;
        ensure!(has_tls || sink.ca.is_none(), "`ca` requires a URL that begins with tls://");
        let subject = sink.subject.clone().unwrap_or_else(|| SUBJECT.into());
        let is_word =
            |word: &str| !word.is_empty() && word.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c));
        ensure!(subject.split('.').all(is_word), "`subject` must consist of words separated by `.`, such as {SUBJECT}");
        let login = match (&sink.credentials_file, sink.user.clone().zip(sink.password_file.as_ref())) {
            (Some(file), _) => Login::Credentials(read_secret(process, file, "credentials_file")?),
            (None, Some((user, file))) => Login::Password(user, read_secret(process, file, "password_file")?),
            (None, None) => Login::None,
        };
        let this = Self { servers, subject, tls: settings::tls(process, sink, has_tls)?, login };
        this.options().map(|_| this)
    }

    fn options(&self) -> anyhow::Result<ConnectOptions> {
        let mut options = ConnectOptions::new().name("tallyd");
        if let Some(tls) = &self.tls {
            options = options.require_tls(true).tls_client_config(tls.clone());
        }
        Ok(match &self.login {
            Login::None => options,
            // The library's error may quote the file.
            Login::Credentials(text) => options
                .credentials(&format!("{}\n", text.as_str()))
                .map_err(|_| anyhow!("`credentials_file` is not a valid NATS .creds file"))?,
            Login::Password(user, password) => options.user_and_password(user.clone(), password.to_string()),
        })
    }

    /// Connects with automatic reconnection disabled. If the library reconnected and kept sending, later events would
    /// overtake those lost with the connection. Instead, the publisher restarts at the first unacknowledged event.
    pub(super) async fn connect(&self) -> Result<NatsConnection<'_>, Failure> {
        let was_connected = Arc::new(AtomicBool::new(false));
        let flag = was_connected.clone();
        let options = self.options()?.reconnect_to_server_callback(move |_, _| {
            let is_reconnect = flag.load(Ordering::Relaxed);
            async move { if is_reconnect { std::future::pending().await } else { None } }
        });
        let connected = timeout(RESPONSE_TIMEOUT, options.connect(self.servers.clone())).await;
        let connected =
            connected.map_err(|_| anyhow!("NATS does not answer within {} s", RESPONSE_TIMEOUT.as_secs()))?;
        let client =
            connected.map_err(|error| anyhow!("cannot connect to NATS: {}", error.to_string().escape_debug()))?;
        was_connected.store(true, Ordering::Relaxed);
        // With backpressure, a publish beyond the limit would wait without a timeout.
        let stream = ContextBuilder::new().max_ack_inflight(BATCH_MAX).backpressure_on_inflight(false);
        Ok(NatsConnection { sink: self, stream: stream.timeout(RESPONSE_TIMEOUT).build(client.clone()), client })
    }

    /// The NATS subject of an event, such as `tally.events.acme.request.signed.v1`.
    fn nats_subject(&self, event: &CloudEvent) -> String {
        format!(
            "{}.{}.{}",
            self.subject,
            subject_segment(&event.audience),
            event.kind.type_name().trim_start_matches("tally.")
        )
    }
}

/// The tenant's segment of a subject. NATS grants permissions by subject, so it must be unique per tenant. The escaping
/// is unambiguous because no tenant name contains `%`.
fn subject_segment(audience: &Audience) -> String {
    match audience {
        Audience::Tenant(tenant) if tenant.as_str() == NO_TENANT => "%5F".into(),
        Audience::Tenant(tenant) => tenant.as_str().replace('.', "%2E"),
        Audience::Everyone | Audience::Unknown => NO_TENANT.into(),
    }
}

impl NatsConnection<'_> {
    pub(super) fn is_disconnected(&self) -> bool {
        self.client.connection_state() == State::Disconnected
    }

    /// Publishes the events, and passes each to `on_stored` as the stream acknowledges it. A duplicate is a success.
    pub(super) async fn send(
        &self,
        events: &[CloudEvent],
        mut on_stored: impl FnMut(&CloudEvent),
    ) -> Result<(), Failure> {
        for batch in events.chunks(BATCH_MAX) {
            self.send_batch(batch, &mut on_stored).await?;
        }
        Ok(())
    }

    async fn send_batch(&self, events: &[CloudEvent], mut on_stored: impl FnMut(&CloudEvent)) -> Result<(), Failure> {
        let mut sent = Vec::with_capacity(events.len());
        for event in events {
            let message = PublishMessage::build().message_id(&event.id).header("Content-Type", CONTENT_TYPE);
            let ack = self
                .stream
                .send_publish(self.sink.nats_subject(event), message.payload(event.body.clone().into()))
                .await;
            sent.push(ack.map_err(|error| self.fault(event, &error))?);
        }
        for (event, ack) in events.iter().zip(sent) {
            ack.await.map_err(|error| self.fault(event, &error))?;
            on_stored(event);
        }
        Ok(())
    }

    fn fault(&self, event: &CloudEvent, error: &PublishError) -> anyhow::Error {
        let subject = self.sink.nats_subject(event);
        let prefix = &self.sink.subject;
        match error.kind() {
            PublishErrorKind::StreamNotFound => {
                anyhow!("no stream matches {subject}: create one with the subjects `{prefix}.>`")
            }
            PublishErrorKind::TimedOut => {
                anyhow!(
                    "no acknowledgement for {subject}: check that the NATS server is reachable and that the user \
                     may publish to this subject"
                )
            }
            _ => anyhow!("NATS has not stored {subject}: {}", error.to_string().escape_debug()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tally_domain::Tenant;

    #[test]
    fn each_tenant_has_a_distinct_subject_token() {
        let segment_for = |name| subject_segment(&Audience::Tenant(Tenant::parse(name).unwrap()));
        assert_eq!(["a.b", "a_b", "_", "."].map(segment_for), ["a%2Eb", "a_b", "%5F", "%2E"]);
        assert_eq!(subject_segment(&Audience::Everyone), "_");
    }
}
