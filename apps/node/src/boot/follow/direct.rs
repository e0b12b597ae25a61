//! Serves a follower's direct address (`direct_listen` under `[store]`). The follower terminates TLS and tries simple
//! calls against its own copy of the store. It verifies the intent, evaluates the policy and calls the HSM, so the
//! owner only commits the write batch.
//!
//! Any call that does not succeed this way is forwarded whole, and the owner answers as if the client had called it.
//! This is safe because a request has one result, however often it is sent.

use super::poller::JournalPoller;
use crate::api::grpc;
use crate::boot::serve::bounded_server;
use crate::boot::{self, startup_bundle};
use crate::config::Config;
use crate::net::caller::Caller;
use crate::net::connections::{Connections, accept};
use crate::net::deadline;
use crate::net::expiry::CertExpiryLayer;
use crate::net::links::PEER_MESSAGE_MAX_BYTES;
use crate::net::load::LoadShedLayer;
use crate::net::owner::OwnerLink;
use crate::net::tls::Tls;
use crate::net::wire::reply::status;
use crate::node::Node;
use futures_util::{StreamExt as _, stream};
use http::{Request, Response};
use http_body_util::{BodyExt as _, Full, Limited};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tally_domain::{Reason, Refusal};
use tally_ports::hsm::Hsm;
use tally_store::replica::{SCHEMA, Term};
use tally_store_replica::Replica;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tonic::body::Body;
use tonic::service::Routes;
use tonic::{Code, Status};
use tower::{Layer as _, ServiceExt as _};

/// Calls whose write batch the owner validates against its own state, so they do not need an up-to-date copy.
const WRITE_METHODS: [&str; 7] = [
    "/tally.v1.SigningService/Sign",
    "/tally.v1.KeyWrapService/GenerateDataKey",
    "/tally.v1.KeyWrapService/Wrap",
    "/tally.v1.KeyWrapService/Unwrap",
    "/tally.v1.KeyWrapService/Rewrap",
    "/tally.v1.TokenService/Tokenize",
    "/tally.v1.TokenService/Reveal",
];

/// Read-only calls. They wait until the local copy has everything that was durable when they arrived.
const READ_METHODS: [&str; 4] = [
    "/tally.v1.SigningService/GetRequest",
    "/tally.v1.SigningService/ListRequests",
    "/tally.v1.KeyService/DeriveKey",
    "/tally.v1.AuditService/ReadEntries",
];

/// Maximum body size read for these calls. It exceeds the limit of each of their services.
const CALL_MAX_BYTES: usize = 2 * PEER_MESSAGE_MAX_BYTES;

/// How often to reload changed keys, freezes and the bundle. Between a change and the reload, the owner does all the
/// work.
const REFRESH_INTERVAL: Duration = Duration::from_secs(1);

/// The resources of a follower.
pub struct FollowerParts {
    pub config: Config,
    pub replica: Arc<Replica>,
    pub hsm: Arc<dyn Hsm>,
    pub tls: Tls,
}

/// A snapshot of the node's in-memory state. It is valid for one owner's term and one store revision, a counter that
/// changes with the keys, freezes and bundle.
struct NodeSnapshot {
    version: (Term, u64),
    owner: Arc<OwnerLink>,
    /// `None` while the store's schema version differs from this program's.
    local: Option<(Arc<Node>, Routes)>,
}

/// Serves until it is dropped. The connections then end, too.
pub async fn serve(listener: TcpListener, parts: FollowerParts, poller: JournalPoller) {
    let parts = Arc::new(parts);
    let (views, view) = watch::channel(None);
    let tls = parts.tls.clone();
    let connections = accept(listener, move || tls.server(), Connections::new(Arc::default()));
    let replica = parts.replica.clone();
    let service_poller = poller.clone();
    let service = tower::service_fn(move |call: Request<Body>| {
        let view = view.borrow().clone();
        let replica = replica.clone();
        let poller = service_poller.clone();
        async move {
            let response = tokio::time::timeout(
                deadline::from_headers(call.headers()),
                handle_call(view, &replica, &poller, call),
            );
            let response = response.await.unwrap_or(Err(Reason::Deadline.into()));
            Ok::<_, Infallible>(response.unwrap_or_else(|refusal| status(&refusal).into_http()))
        }
    });
    // Dropping the sender closes the listener immediately, so that the owner can bind the address. tonic would keep it
    // open until its last call ends.
    let (_listener_guard, ended) = tokio::sync::oneshot::channel::<()>();
    let connections = stream::unfold((connections, ended), |(mut connections, mut ended)| async move {
        tokio::select! {
            _ = &mut ended => None,
            next = connections.next() => Some((next?, (connections, ended))),
        }
    });
    let server = bounded_server().layer(CertExpiryLayer).serve_with_incoming_shutdown(
        service,
        connections,
        std::future::pending(),
    );
    crate::lifecycle::spawn("direct server", futures_util::FutureExt::map(server, drop));
    let mut owner = poller.owner();
    let mut last_fault = None;
    loop {
        let current_owner = owner.borrow_and_update().clone();
        let previous = views.borrow().clone();
        let parts = parts.clone();
        let refreshed = match current_owner {
            Some((term, listeners)) => {
                tokio::task::spawn_blocking(move || refresh_snapshot(&parts, term, &listeners.grpc, previous))
                    .await
                    .ok()
            }
            None => None,
        };
        let fault = refreshed.as_ref().and_then(|refreshed| refreshed.as_ref().err()).map(|error| format!("{error:#}"));
        if fault.is_some() && fault != last_fault {
            tracing::warn!(fault, "this follower cannot serve at `direct_listen`");
        }
        last_fault = fault;
        views.send_replace(refreshed.and_then(Result::ok));
        let _timeout_result = tokio::time::timeout(REFRESH_INTERVAL, owner.changed()).await;
    }
}

/// Returns the previous view, or a new one if the owner or revision has changed.
fn refresh_snapshot(
    parts: &FollowerParts,
    term: Term,
    address: &str,
    previous: Option<Arc<NodeSnapshot>>,
) -> anyhow::Result<Arc<NodeSnapshot>> {
    let FollowerParts { config, replica, hsm, tls } = parts;
    // Read the revision first. If the store changes meanwhile, the view carries an outdated revision and is not used.
    let revision = replica.store.revision()?;
    if let Some(previous) = previous.filter(|previous| previous.version == (term, revision)) {
        previous.local.iter().for_each(|(node, _)| node.vault.vaults().expire());
        return Ok(previous);
    }
    // Discard cached data keys, because a token domain may have been suspended.
    if let Err(error) = tokio::runtime::Handle::current().block_on(hsm.evict_strict_keys()) {
        tracing::warn!(%error, "the HSM's sessions may still hold data keys");
    }
    let bundle = Arc::new(startup_bundle::find(config, &*replica.store)?.bundle);
    let roster_entry = startup_bundle::own_roster_node(config, &bundle)?;
    let roster = Arc::new(bundle.roster().clone());
    let owner = Arc::new(OwnerLink::new(roster_entry, address, &roster, tls, replica.key.clone())?);
    let mut local = None;
    if replica.store.schema()? == SCHEMA {
        let node = Arc::new(boot::build_follower(
            parts.config.clone(),
            replica,
            (hsm, tls),
            bundle,
            (owner.clone(), revision),
        )?);
        let limit = PEER_MESSAGE_MAX_BYTES;
        let routes = Routes::new(grpc::signing(node.clone(), limit))
            .add_service(grpc::key(node.clone(), limit))
            .add_service(grpc::wrap(node.clone()))
            .add_service(grpc::token(node.clone()))
            .add_service(grpc::audit(node.clone(), limit));
        local = Some((node, routes.prepare()));
    }
    Ok(Arc::new(NodeSnapshot { version: (term, revision), owner, local }))
}

async fn handle_call(
    view: Option<Arc<NodeSnapshot>>,
    replica: &Replica,
    poller: &JournalPoller,
    call: Request<Body>,
) -> Result<Response<Body>, Refusal> {
    let no_owner = || {
        Refusal::new(Reason::Storage)
            .with("detail", "this replica cannot reach the node's owner replica; retry the request")
    };
    let view = view.ok_or_else(no_owner)?;
    let caller = call.extensions().get::<Caller>().cloned().unwrap_or_else(Caller::unknown);
    let is_write = WRITE_METHODS.contains(&call.uri().path());
    let is_read = READ_METHODS.contains(&call.uri().path());
    let Some((node, routes)) = view.local.as_ref().filter(|_| is_write || is_read) else {
        return view.owner.forward(&caller, call).await.ok_or_else(no_owner);
    };
    let (head, body) = call.into_parts();
    let body = Limited::new(body, CALL_MAX_BYTES).collect().await.map_err(|_| Reason::Oversized)?.to_bytes();
    let call = || Request::from_parts(head.clone(), Body::new(Full::new(body.clone())));
    if (is_write || poller.catch_up().await) && !poller.copy_differs() && replica.store.revision() == Ok(view.version.1)
    {
        let Ok(response) = LoadShedLayer(node.load.clone()).layer(routes.clone()).oneshot(call()).await;
        // An error response has no body, so its status is in the headers.
        if Status::from_header_map(response.headers()).is_none_or(|status| status.code() == Code::Ok) {
            return Ok(response);
        }
    }
    view.owner.forward(&caller, call()).await.ok_or_else(no_owner)
}
