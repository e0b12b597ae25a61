//! gRPC handlers. Each identifies the caller, opens a span with the request id, and calls the module that implements
//! the operation.

mod activity;
mod approval;
mod audit;
mod bans;
mod clients;
mod content;
mod events;
mod evidence;
mod export;
mod forward;
mod freeze;
pub mod health;
mod import;
mod limits;
mod load;
mod peer;
mod policy;
mod proofs;
mod replica;
mod requests;
mod search;
mod serve;
mod service;
mod signatures;
mod token;
mod used_ids;
mod visibility;
mod watch;
mod wrap;

pub use activity::service as activity;
pub use approval::service as approval;
pub use audit::service as audit;
pub use clients::{key, node, peers, signing};
pub use content::service as content;
pub use events::sinks;
pub use export::service as export;
pub use forward::service as forward;
pub use freeze::service as freeze;
pub use limits::service as limits;
pub use peer::service as peer;
pub use policy::service as policy;
pub(super) use proofs::is_tenant_visible;
pub use replica::{replicas, service as replica};
pub use token::{domain_to_proto, service as token};
#[cfg(feature = "testing")]
pub use watch::parse_cursor;
pub use wrap::service as wrap;

use crate::features::bundle::newcomers;
use crate::net::caller::Caller;
use crate::net::wire::reply;
use crate::node::Node;
use tally_domain::key::KeyState;
use tally_domain::roster::{Roster, RosterClient};
use tally_domain::{ClientId, KeyName, Reason, Refusal, Tenant};
use tonic::{Request, Status};

/// Full names, for health checks of one service.
pub const SERVICE_NAMES: [&str; 16] = [
    "tally.v1.SigningService",
    "tally.v1.ContentService",
    "tally.v1.ApprovalService",
    "tally.v1.ActivityService",
    "tally.v1.KeyService",
    "tally.v1.KeyWrapService",
    "tally.v1.TokenService",
    "tally.v1.ExportService",
    "tally.v1.ForwardService",
    "tally.v1.FreezeService",
    "tally.v1.PolicyService",
    "tally.v1.LimitService",
    "tally.v1.AuditService",
    "tally.v1.NodeService",
    "tally.v1.PeerService",
    "tally.v1.ReplicaService",
];

/// Looks up the calling client in the roster of the active bundle.
fn client<T>(node: &Node, request: &Request<T>) -> Result<RosterClient, Status> {
    find_client(node, request, node.bundle().roster()).cloned()
}

/// Like [`client`], without copying the client's keys and groups.
fn client_id<T>(node: &Node, request: &Request<T>) -> Result<ClientId, Status> {
    find_client(node, request, node.bundle().roster()).map(|client| client.id.clone())
}

fn find_client<'a, T>(node: &Node, request: &Request<T>, roster: &'a Roster) -> Result<&'a RosterClient, Status> {
    let caller = request.extensions().get::<Caller>().ok_or_else(|| refused(Reason::UnknownClient))?;
    caller.client(roster).ok_or_else(|| reply::status(&newcomers::unknown_client(&node.bundles, caller)))
}

/// The state reported for a key that is active but frozen.
const FROZEN: &str = "frozen";

/// Whether an active key is shown as frozen.
fn is_frozen(node: &Node, key: &KeyName, state: &str) -> bool {
    state == KeyState::Active.as_str() && node.freezes.ledger().check(key).is_err()
}

/// Refuses a client that asks about another tenant.
fn check_same_tenant(client: &RosterClient, tenant: &Tenant) -> Result<(), Status> {
    if client.tenant == *tenant { Ok(()) } else { Err(refused(Reason::Acl)) }
}

fn refused(reason: Reason) -> Status {
    reply::status(&Refusal::new(reason))
}
