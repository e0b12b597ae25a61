//! `tally risk-provider serve`: starts the listeners and the background work.

use crate::alerts::Alerts;
use crate::api::{Api, Caller, refuse};
use crate::config::{Config, read_settings};
use crate::learner::Learner;
use crate::{PROGRAM, log, state};
use anyhow::{Context as _, bail};
use futures_util::future::OptionFuture;
use http::{Method, Request, StatusCode};
use std::future::ready;
use std::io::Write as _;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tally_cli_support::clock::now;
use tally_client::{Client, ClientError, Profile, signing_key};
use tally_monitor::{Gauges, Monitor, Probe, Response, Unready, Vitals, serve_calls};
use tally_reload::{Part, Reloader, Status, Watched};
use tally_risk::Verdict;
use tally_service::secrets;
use tally_service::webhook::{Webhook, WebhookConfig};
use tokio::net::TcpListener;
use tokio::runtime::Handle;
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::{block_in_place, spawn_blocking};

/// The pause between two reads of the logs, and so how long a payment without an attestation goes unnoticed. Alerts
/// wait no longer either.
const INTERVAL: Duration = Duration::from_secs(1);

/// Serves until SIGTERM or SIGINT. The nodes need not be running yet.
pub async fn serve(config: &Path) -> anyhow::Result<()> {
    secrets::forbid_memory_dumps()?;
    let reloader = Reloader::with_sighup()?;
    let config = Config::load(config)?;
    let settings = read_settings(&config.settings)?;
    let model = settings.model().parse()?;
    let key = signing_key(&config.key)?;
    let tls = config.tls.as_ref().map(secrets::listener).transpose()?;
    let auditor = Client::new(Profile::load(&config.auditor).map_err(ClientError::from)?)?;
    let learner = block_in_place(|| Learner::open(&config, settings, auditor.clone(), Handle::current()))?;
    let callers = config.callers.into_iter().map(Caller::load).collect::<anyhow::Result<_>>()?;
    let monitor = Monitor::new(PROGRAM);
    let webhook = config.webhook.map(WebhookConfig::watch).transpose()?;
    let alerts = webhook.clone().map(|webhook| start_alerts(&config.state, webhook, monitor.clone())).transpose()?;
    let api = Arc::new(Api { name: config.name, model, key, callers, assessor: learner.assessor(), alerts });
    let service = Service { api, auditor, tls, webhook, monitor, reloads: Status::default() };
    let reconfigure = async || bail!("a change of the configuration or the settings needs a restart");
    let outcome = tokio::select! {
        // Signals must be handled before the listeners are announced.
        biased;
        outcome = learn_until_stopped(learner) => outcome,
        outcome = service.listen(config.listen, config.monitor_listen) => outcome,
        never = reloader.run(service.reloads.clone(), || service.parts(), reconfigure, |line| log(line)) => match never {},
    };
    tally_monitor::log::flush();
    outcome
}

async fn learn_until_stopped(mut learner: Learner) -> anyhow::Result<()> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    loop {
        tokio::select! {
            _ = terminate.recv() => return Ok(()),
            _ = interrupt.recv() => return Ok(()),
            () = tokio::time::sleep(INTERVAL) => (),
        }
        let outcome;
        (outcome, learner) = spawn_blocking(move || (learner.refresh(), learner)).await?;
        outcome.unwrap_or_else(|error| log(format_args!("cannot read the logs: {error:#}")));
    }
}

/// Starts the thread that delivers alerts. It ends with the process, which is safe at any step.
fn start_alerts(state: &Path, webhook: Watched<Webhook>, monitor: Monitor) -> anyhow::Result<Arc<Alerts>> {
    let alerts = Arc::new(Alerts::open(state::connect(state)?)?);
    let queue = alerts.clone();
    let send = move |id: &str, body: &str| {
        let started = Instant::now();
        let sent = webhook.get().send(id, body);
        let status = if sent.is_ok() { StatusCode::OK } else { StatusCode::BAD_GATEWAY };
        monitor.count("webhook", status, started.elapsed());
        sent
    };
    std::thread::Builder::new().spawn(move || {
        loop {
            queue.deliver(now(), &send).unwrap_or_else(|error| log(format_args!("[webhook]: {error:#}")));
            std::thread::sleep(INTERVAL);
        }
    })?;
    Ok(alerts)
}

struct Service {
    api: Arc<Api>,
    auditor: Client,
    tls: Option<Watched<tally_reload::tls::Listener>>,
    webhook: Option<Watched<Webhook>>,
    monitor: Monitor,
    reloads: Status,
}

impl Service {
    async fn listen(&self, calls: SocketAddr, probes: Option<SocketAddr>) -> anyhow::Result<()> {
        let calls =
            bind(calls, if self.tls.is_some() { "listening on https://" } else { "listening on http://" }).await?;
        let probes = OptionFuture::from(probes.map(|address| bind(address, "monitoring on "))).await.transpose()?;
        let _ = writeln!(std::io::stdout(), "ready");
        let route = async |request| self.route(request).await;
        let calls = async {
            match &self.tls {
                Some(tls) => serve_calls(calls, |stream| tls.get().acceptor.accept(stream), route).await,
                None => serve_calls(calls, |stream| ready(Ok(stream)), route).await,
            }
        };
        let probes = probes.map(|listener| tally_monitor::serve(listener, |probe| self.probe(probe)));
        tokio::join!(calls, OptionFuture::from(probes));
        Ok(())
    }

    async fn route(&self, request: Request<hyper::body::Incoming>) -> Response {
        let started = Instant::now();
        let response = match Probe::of(request.method(), request.uri().path()) {
            // The metrics count the verdicts of all tenants, so callers do not get them.
            Some(probe @ (Probe::Liveness | Probe::Readiness)) => return self.probe(probe).await,
            _ if request.method() == Method::POST && request.uri().path() == "/assess" => {
                self.api.respond(request).await
            }
            _ => refuse(StatusCode::NOT_FOUND, "the provider answers POST /assess"),
        };
        let label = response.extensions().get::<Verdict>().map_or("refused", |verdict| verdict.name());
        self.monitor.count(label, response.status(), started.elapsed());
        response
    }

    async fn probe(&self, probe: Probe) -> Response {
        let vitals = Vitals {
            client_expiry: self.auditor.certificate_expiry(),
            listener_expiry: self.tls.as_ref().map(|tls| tls.get().expires_at),
            reload_failures: self.reloads.failures(),
            is_current: self.reloads.is_current(),
        };
        let check = async {
            let doubts = self.api.assessor.doubts(now());
            if !doubts.is_empty() {
                return Err(Unready::LogsIncomplete.because(doubts.join("; ")));
            }
            self.api.check_admitted().map_err(|error| Unready::NotAdmitted.because(format!("{error:#}")))
        };
        self.monitor.respond(probe, check, vitals, async { Gauges::default() }).await
    }

    fn parts(&self) -> Vec<Part> {
        let mut parts = vec![Part::client("the auditor", &self.auditor)];
        parts.extend(self.api.callers.iter().map(|caller| caller.token.part(caller.config.token_file.display())));
        parts.extend(self.tls.as_ref().map(|tls| tls.part("[tls]")));
        parts.extend(self.webhook.as_ref().map(|webhook| webhook.part("[webhook]")));
        parts
    }
}

async fn bind(address: SocketAddr, announcement: &str) -> anyhow::Result<TcpListener> {
    let listener = TcpListener::bind(address).await.with_context(|| format!("cannot listen on {address}"))?;
    // Nobody has to read standard output.
    let _ = writeln!(std::io::stdout(), "{announcement}{}", listener.local_addr()?);
    Ok(listener)
}
