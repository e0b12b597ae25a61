//! Asks other replicas whether they serve, and answers for a replica that waits for its database.
//!
//! The question is a TLS handshake that offers [`PROTOCOL`] besides HTTP/2. An owner of any release chooses HTTP/2. The
//! node's TLS key authenticates both ends, because a replica without its database lacks the journal key.

use super::startup_bundle;
use crate::config::Config;
use crate::net::caller::Caller;
use crate::net::tls::Tls;
use futures_util::{StreamExt as _, future::join_all, stream};
use std::time::Duration;
use tally_store::{SqliteStore, replica::ReplicationStatus};
use tally_store_replica::{Answer, Ask, TakeoverWait};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;
use tokio_rustls::LazyConfigAcceptor;

/// The ALPN protocol in which the server sends the number of its last entry, and nothing else.
const PROTOCOL: &[u8] = b"tally-position/1";

/// Replicas are in nearby data centres, and a dead one can delay a takeover by this much.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

/// The pause after a failed `accept`. A caller that is already waiting is still answered in time.
const ACCEPT_PAUSE: Duration = Duration::from_millis(500);

/// Far more than a node has replicas, because clients connect to the same port.
const CONNECTIONS_MAX: usize = 256;

/// Returns the blocking function with which this replica asks.
pub fn asker(config: Config) -> Ask {
    Box::new(move |store, others| ask(&config, store, others).map_err(|e| TakeoverWait::CannotAsk(format!("{e:#}"))))
}

fn ask(config: &Config, store: &SqliteStore, others: &[String]) -> anyhow::Result<Vec<Answer>> {
    let tls = Tls::load_for(&config.tls, &[PROTOCOL, b"h2"])?;
    let bundle = startup_bundle::find(config, store)?.bundle;
    let ask_one = async |address: &str| {
        let mut stream = tls.connect(&config.name, address, bundle.roster()).await.ok()?;
        match stream.inner.get_ref().1.alpn_protocol() == Some(PROTOCOL) {
            true => stream.read_u64().await.ok().map(Answer::HasEntries),
            false => Some(Answer::Serves),
        }
    };

    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let questions = others.iter().map(|address| timeout(ANSWER_TIMEOUT, ask_one(address.as_str())));
    let answers = runtime.block_on(async { join_all(questions).await });
    runtime.shutdown_background();
    Ok(answers.into_iter().map(|answer| answer.ok().flatten().unwrap_or(Answer::Silent)).collect())
}

/// Answers until it is dropped. Returns `None` if it cannot listen.
pub async fn answer(config: &Config, store: &SqliteStore) -> Option<std::convert::Infallible> {
    let listener = TcpListener::bind(config.listen).await;
    let listener = listener.inspect_err(|error| tracing::warn!(%error, "cannot answer other replicas")).ok()?;
    let callers = stream::repeat(()).then(|()| accept(&listener));
    let answer = |caller| async move { _ = timeout(ANSWER_TIMEOUT, answer_one(caller, config, store)).await };
    callers.for_each_concurrent(CONNECTIONS_MAX, answer).await;
    None
}

/// Outlasts errors, such as a lack of descriptors, because silence lets a replica with a shorter copy take over.
async fn accept(listener: &TcpListener) -> TcpStream {
    loop {
        match listener.accept().await {
            Ok((caller, _)) => return caller,
            Err(error) => tracing::warn!(%error, "cannot accept another replica's question"),
        }
        tokio::time::sleep(ACCEPT_PAUSE).await;
    }
}

async fn answer_one(caller: TcpStream, config: &Config, store: &SqliteStore) -> Option<()> {
    let start = LazyConfigAcceptor::new(Default::default(), caller).await.ok()?;
    // Any other handshake must fail, or a load balancer would send clients here.
    start.client_hello().alpn()?.find(|offered| *offered == PROTOCOL)?;
    let tls = Tls::load_for(&config.tls, &[PROTOCOL]).ok()?;
    let mut stream = start.into_stream(tls.server()).await.ok()?;

    let caller = Caller::from_certificate(stream.get_ref().1.peer_certificates()?.first()?);
    caller.node(startup_bundle::find(config, store).ok()?.bundle.roster()).filter(|node| node.name == config.name)?;
    let ReplicationStatus::Replica(position) = store.replication_status().ok()? else { return None };
    stream.write_u64(position.seq).await.ok()?;
    stream.shutdown().await.ok()
}
