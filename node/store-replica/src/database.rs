//! Sessions with PostgreSQL: each belongs to one thread, connects when it is needed, and gives up on a server that
//! hangs.
//!
//! Every statement is a transaction of its own. So no replica that is paused holds a lock, and no `COMMIT` can report
//! success for a transaction that has failed (rust-postgres issue 1334).

mod login;

use crate::ReplicaError;
use crate::durability::{self, Durability, ServerSettings};
use crate::lease::timeline;
use futures_util::future::poll_fn;
use login::Login;
use parking_lot::Mutex;
use std::collections::{HashMap, HashSet};
use std::net::IpAddr;
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::runtime::Runtime;
use tokio_postgres::config::{Host, LoadBalanceHosts, SslMode, TargetSessionAttrs};
use tokio_postgres::error::{Severity, SqlState};
use tokio_postgres::tls::MakeTlsConnect;
use tokio_postgres::types::ToSql;
use tokio_postgres::{AsyncMessage, Client, Config, NoTls, Row, Socket, Statement};
use tokio_postgres_rustls::MakeRustlsConnect;

/// The timeout for a connection or a small statement. Two such timeouts are shorter than the default lease, so the
/// owner can try another server before its lease expires.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(4);

/// Longest wait for one of several hosts to accept.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// A large statement's timeout grows by one second for each this many bytes.
const BYTES_PER_SECOND_MIN: usize = 1 << 20;

/// `lock_timeout` is below [`RESPONSE_TIMEOUT`]: a commit that waits for a standby keeps its locks, and every retry
/// would otherwise leave another blocked connection on the server. The keepalives end the session of a machine that is
/// gone.
///
/// The planner would scan a table of one row sequentially, and keep that plan while old row versions accumulate. Where
/// no index helps, a disabled scan gets a cost that would trigger JIT compilation.
const SESSION_SETUP: &str = "SET lock_timeout = '2s'; SET default_transaction_isolation = 'read committed';
    SET enable_seqscan = off; SET enable_bitmapscan = off; SET jit = off;
    SET client_min_messages = warning; SET tcp_keepalives_idle = 5; SET tcp_keepalives_interval = 1; SET tcp_keepalives_count = 3";

/// How often each connection asks for its server process. A pooler that other clients also use could give a
/// connection the same process several times by chance.
const POOLER_PROBES: usize = 4;

/// The errors with which a server withholds its WAL functions. Amazon Aurora does so, and an administrator can.
const FUNCTION_WITHHELD: [SqlState; 4] = [
    SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
    SqlState::FEATURE_NOT_SUPPORTED,
    SqlState::INSUFFICIENT_PRIVILEGE,
    SqlState::UNDEFINED_FUNCTION,
];

/// The parameters of a statement.
pub(crate) type Values<'a> = &'a [&'a (dyn ToSql + Sync)];

/// The connection settings and durability requirements of a node's database. Contains the password.
#[derive(Clone)]
pub struct Database {
    config: Config,
    tls: Option<MakeRustlsConnect>,
    reload_tls: Option<Arc<dyn Fn() -> Option<rustls::ClientConfig> + Send + Sync>>,
    reload_login: Option<Arc<dyn Fn() -> Config + Send + Sync>>,
    pub(crate) durability: Durability,
}

impl Database {
    /// Parses a URL or connection string in libpq's format. `tls` holds the trusted authorities.
    ///
    /// # Errors
    /// [`ReplicaError::Url`]; [`ReplicaError::NeedsTls`] without `tls` for a server on another machine.
    pub fn new(url: &str, tls: Option<rustls::ClientConfig>, durability: Durability) -> Result<Self, ReplicaError> {
        let mut config: Config = url.parse().map_err(|_| ReplicaError::Url)?;
        if config.get_hosts().is_empty() {
            return Err(ReplicaError::Url);
        }
        let is_local =
            config.get_hosts().iter().all(is_local) && config.get_hostaddrs().iter().all(IpAddr::is_loopback);
        if tls.is_none() && (!is_local || config.get_ssl_mode() == SslMode::Require) {
            return Err(ReplicaError::NeedsTls);
        }
        config
            .ssl_mode(if tls.is_some() { SslMode::Require } else { SslMode::Disable })
            .application_name("tallyd")
            .target_session_attrs(TargetSessionAttrs::ReadWrite)
            // With a fixed order, a first host that accepts and then hangs would use up the timeout of every attempt.
            .load_balance_hosts(LoadBalanceHosts::Random)
            .connect_timeout(CONNECT_TIMEOUT);
        Ok(Self { config, tls: tls.map(MakeRustlsConnect::new), reload_tls: None, reload_login: None, durability })
    }

    /// Makes each new TLS connection use the result of `reload`, so that a renewed certificate needs no restart. If it
    /// returns nothing, the connection uses the settings given to [`Self::new`].
    pub fn with_tls_reload(self, reload: impl Fn() -> Option<rustls::ClientConfig> + Send + Sync + 'static) -> Self {
        Self { reload_tls: Some(Arc::new(reload)), ..self }
    }

    /// Makes each new connection use the user and password of the URL that `read` returns. Its errors are logged.
    pub fn with_login_reload<Url: Deref<Target = String>>(
        self,
        read: impl Fn() -> Result<Url, String> + Send + Sync + 'static,
    ) -> Self {
        let login = Mutex::new(Login::new(self.config.clone()));
        Self { reload_login: Some(Arc::new(move || login.lock().refresh(read()))), ..self }
    }

    /// Tests the connection.
    ///
    /// # Errors
    /// When the server does not answer, refuses the login, is behind a pooler, or is less durable than required.
    pub fn check(&self) -> Result<(), ReplicaError> {
        self.check_no_pooler()?;
        self.session().rows("SELECT 1", &[]).map(drop)
    }

    /// Checks that a new connection's login is not rejected. An open session outlives its password.
    ///
    /// # Errors
    /// [`ReplicaError::Refused`].
    pub fn check_login(&self) -> Result<(), ReplicaError> {
        match self.open() {
            Err(error @ ReplicaError::Refused { .. }) => Err(error),
            _ => Ok(()),
        }
    }

    /// Checks that each connection has a server process of its own, and keeps it. Otherwise a session would lose its
    /// prepared statements and its settings, including `synchronous_commit`. This leaves nothing in a pooled session.
    ///
    /// It is a heuristic: a busy pooler can pass, and so can several behind one host name.
    pub(crate) fn check_no_pooler(&self) -> Result<(), ReplicaError> {
        let mut links = vec![self.open()?, self.open()?];
        // With more connections than hosts, two share a host. The further ones are optional, so that a connection limit
        // or a host that hangs does not prevent a start.
        links.extend((1..self.config.get_hosts().len()).map_while(|_| self.open().ok()));

        let processes = links.iter().map(Link::server_process).collect::<Result<HashSet<_>, _>>()?;
        if processes.len() < links.len() { Err(ReplicaError::Pooler) } else { Ok(()) }
    }

    /// Logs in, and runs no statement.
    fn open(&self) -> Result<Link, ReplicaError> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = Driver(Some(runtime.map_err(|e| ReplicaError::System { what: format!("descriptors: {e}") })?));
        let has_warning = Arc::new(AtomicBool::new(false));
        let config = self.reload_login.as_ref().map_or_else(|| self.config.clone(), |reload| reload());
        let client = match &self.tls {
            Some(tls) => {
                let reloaded = self.reload_tls.as_ref().and_then(|reload| reload());
                let tls = reloaded.map_or_else(|| tls.clone(), MakeRustlsConnect::new);
                runtime.wait(RESPONSE_TIMEOUT, connect(&config, tls, has_warning.clone()))?
            }
            None => runtime.wait(RESPONSE_TIMEOUT, connect(&config, NoTls, has_warning.clone()))?,
        };
        Ok(Link { client, prepared: HashMap::new(), has_warning, runtime })
    }

    /// A session, not connected yet.
    pub(crate) fn session(&self) -> Session {
        Session { database: self.clone(), pins_commit_mode: true, link: None }
    }
}

fn is_local(host: &Host) -> bool {
    match host {
        Host::Unix(_) => true,
        Host::Tcp(name) => name == "localhost" || name.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback()),
    }
}

/// Holds at most one connection. Must not be used on a thread of an asynchronous runtime.
pub(crate) struct Session {
    database: Database,
    pins_commit_mode: bool,
    link: Option<Link>,
}

struct Link {
    client: Client,
    prepared: HashMap<&'static str, Statement>,
    /// The server has sent a warning since the last statement began.
    has_warning: Arc<AtomicBool>,
    runtime: Driver,
}

/// Drives a connection while its thread waits for an answer.
struct Driver(Option<Runtime>);

impl Driver {
    fn wait<T>(
        &self,
        timeout: Duration,
        response: impl Future<Output = Result<T, tokio_postgres::Error>>,
    ) -> Result<T, QueryError> {
        let runtime = self.0.as_ref().ok_or(QueryError::Timeout)?;
        runtime
            .block_on(async { tokio::time::timeout(timeout, response).await })
            .map_err(|_| QueryError::Timeout)?
            .map_err(QueryError::Postgres)
    }
}

impl Drop for Driver {
    /// Does not wait for a pending DNS lookup, and is safe on any thread.
    fn drop(&mut self) {
        self.0.take().into_iter().for_each(Runtime::shutdown_background);
    }
}

enum QueryError {
    Timeout,
    Postgres(tokio_postgres::Error),
}

impl From<QueryError> for ReplicaError {
    fn from(fault: QueryError) -> Self {
        match fault {
            QueryError::Timeout => Self::Unreachable { cause: "it hangs, or waits for a synchronous standby".into() },
            QueryError::Postgres(error) => error.into(),
        }
    }
}

impl From<tokio_postgres::Error> for ReplicaError {
    fn from(error: tokio_postgres::Error) -> Self {
        let Some(db_error) = error.as_db_error() else {
            let causes = std::iter::successors(Some(&error as &dyn std::error::Error), |cause| cause.source());
            let cause = causes.map(ToString::to_string).collect::<Vec<_>>().join(": ");
            // The client crate distinguishes these errors only by their message.
            let permanent = ["error performing TLS handshake", "invalid configuration", "authentication error"];
            return if permanent.iter().any(|kind| cause.starts_with(kind)) {
                Self::Refused { cause }
            } else {
                Self::Unreachable { cause }
            };
        };
        let cause = db_error.message().to_owned();
        // Classes of "PostgreSQL Error Codes": connection, resources, a lock, a shutdown or start.
        match db_error.code() {
            &SqlState::UNDEFINED_TABLE => Self::NoJournal,
            &SqlState::DUPLICATE_PSTATEMENT | &SqlState::UNDEFINED_PSTATEMENT => Self::Pooler,
            code if ["08", "53", "55", "57"].iter().any(|class| code.code().starts_with(class)) => {
                Self::Unreachable { cause }
            }
            _ => Self::Refused { cause },
        }
    }
}

impl Session {
    /// Makes the session observe changes to the server's `synchronous_commit`. Other sessions pin the value that they
    /// were checked with.
    pub fn without_pinned_commit_mode(self) -> Self {
        Self { pins_commit_mode: false, ..self }
    }

    /// Runs a statement, and returns its rows once it is committed.
    pub fn rows(&mut self, sql: &'static str, values: Values<'_>) -> Result<Vec<Row>, ReplicaError> {
        self.rows_sized(0, sql, values)
    }

    /// Whether a statement that ends with `RETURNING` has changed a row.
    pub fn changes_rows(&mut self, sql: &'static str, values: Values<'_>) -> Result<bool, ReplicaError> {
        self.rows(sql, values).map(|rows| !rows.is_empty())
    }

    /// Like [`Self::rows`], for a statement that sends or fetches about `bytes` bytes.
    pub fn rows_sized(
        &mut self,
        bytes: usize,
        sql: &'static str,
        values: Values<'_>,
    ) -> Result<Vec<Row>, ReplicaError> {
        let timeout = RESPONSE_TIMEOUT + Duration::from_secs((bytes / BYTES_PER_SECOND_MIN) as u64);
        self.with_link(|Link { client, prepared, runtime, .. }| {
            runtime.wait(timeout, async {
                let statement = match prepared.get(sql) {
                    Some(statement) => statement.clone(),
                    None => prepare(client, sql).await?,
                };
                prepared.insert(sql, statement.clone());
                client.query(&statement, values).await
            })
        })
    }

    /// Runs statements without parameters, as one transaction.
    pub fn script(&mut self, sql: &str) -> Result<(), ReplicaError> {
        self.with_link(|link| link.runtime.wait(RESPONSE_TIMEOUT, link.client.batch_execute(sql)))
    }

    pub fn server_settings(&mut self) -> Result<ServerSettings, ReplicaError> {
        self.with_link(|link| link.server_settings())
    }

    fn with_link<T>(&mut self, work: impl FnOnce(&mut Link) -> Result<T, QueryError>) -> Result<T, ReplicaError> {
        let mut link = match self.link.take() {
            Some(link) => link,
            None => self.connect()?,
        };
        let outcome = work(&mut link);
        // When a wait for the standby is cancelled, the statement succeeds with a warning, and its commit may be on the
        // primary alone (`SyncRepWaitForLSN` in PostgreSQL's syncrep.c).
        let has_warning = link.has_warning.swap(false, Ordering::Relaxed);
        let is_lock_timeout = |fault: &QueryError| matches!(fault, QueryError::Postgres(e) if e.code() == Some(&SqlState::LOCK_NOT_AVAILABLE));
        if outcome.as_ref().err().is_none_or(is_lock_timeout) {
            self.link = Some(link);
        }
        match outcome? {
            _ if has_warning => {
                Err(ReplicaError::Unreachable { cause: "a commit may not have reached the standby".into() })
            }
            value => Ok(value),
        }
    }

    fn connect(&self) -> Result<Link, ReplicaError> {
        let link = self.database.open()?;
        let server_settings = link.server_settings()?;
        if let Some(risk) = server_settings.durability_risk(self.database.durability) {
            return Err(ReplicaError::NotDurable(risk));
        }
        let pinned =
            self.pins_commit_mode.then(|| format!("; SET synchronous_commit = '{}'", server_settings.commit.as_str()));
        link.runtime.wait(
            RESPONSE_TIMEOUT,
            link.client.batch_execute(&(SESSION_SETUP.to_owned() + &pinned.unwrap_or_default())),
        )?;
        // Ignore warnings from the login, such as one about a collation's version.
        link.has_warning.store(false, Ordering::Relaxed);
        Ok(link)
    }
}

/// Prepares a statement. On a server that withholds its timeline, the statement gets an empty one.
async fn prepare(client: &Client, sql: &str) -> Result<Statement, tokio_postgres::Error> {
    if sql.contains(timeline!())
        && let Err(error) = client.batch_execute(concat!("SELECT ", timeline!())).await
    {
        if !error.code().is_some_and(|code| FUNCTION_WITHHELD.contains(code)) {
            return Err(error);
        }
        return client.prepare(&sql.replace(timeline!(), "''")).await;
    }
    client.prepare(sql).await
}

impl Link {
    /// The ID of the server process that runs this connection's statements, if it is always the same.
    fn server_process(&self) -> Result<i32, ReplicaError> {
        let ask = || {
            self.runtime.wait(RESPONSE_TIMEOUT, async {
                self.client.query_typed_one("SELECT pg_backend_pid()", &[]).await?.try_get::<_, i32>(0)
            })
        };
        let first = ask()?;
        for _ in 1..POOLER_PROBES {
            if ask()? != first {
                return Err(ReplicaError::Pooler);
            }
        }
        Ok(first)
    }

    fn server_settings(&self) -> Result<ServerSettings, QueryError> {
        self.runtime.wait(RESPONSE_TIMEOUT, async {
            ServerSettings::from_row(&self.client.query_typed_one(durability::SETTINGS_QUERY, &[]).await?)
        })
    }
}

async fn connect<T>(config: &Config, tls: T, has_warning: Arc<AtomicBool>) -> Result<Client, tokio_postgres::Error>
where
    T: MakeTlsConnect<Socket>,
    T::Stream: Send + 'static,
{
    let (client, mut connection) = config.connect(tls).await?;
    // This runs on the caller's thread and in message order, so a warning is recorded before its statement completes.
    tokio::spawn(async move {
        while let Some(Ok(message)) = poll_fn(|cx| connection.poll_message(cx)).await {
            if matches!(message, AsyncMessage::Notice(db_error) if db_error.parsed_severity() == Some(Severity::Warning))
            {
                has_warning.store(true, Ordering::Relaxed);
            }
        }
    });
    Ok(client)
}
