//! The console: a web application for approvals, search and reports (docs/operate/console.md).
//!
//! A login grants only read access. Every change is a message that the browser builds and a passkey signs. Each node
//! verifies it like a message signed by any other key.

mod drafts;
mod files;
mod http;
mod listen;
mod nodes;
mod pending;
mod renewal;
mod response;
mod rules;
mod search;
mod sessions;
mod webauthn;

pub use listen::{check, serve};

use crate::node::Node;
use response::{ApiError, ApiResult, parse_body};
use serde_json::json;
use sessions::{ConsoleUser, Sessions};
use std::sync::Arc;

/// The console of one node.
struct Console {
    node: Arc<Node>,
    sessions: Sessions,
}

/// Answers a call that needs a log-in.
async fn call(console: &Console, user: ConsoleUser, name: &str, body: &[u8]) -> ApiResult {
    let node = &console.node;
    match name {
        "waiting" => pending::list(node, &user).await,
        "request" => pending::get(node, &user, parse_body(body)?).await,
        "say" => pending::submit_decisions(node, &user, parse_body(body)?).await,
        "cancel" => pending::cancel(node, &user, parse_body(body)?).await,
        "search" => search::search(node, user, parse_body(body)?).await,
        "csv" => search::csv(node, user, parse_body(body)?).await,
        "report" => search::report(node, user, parse_body(body)?).await,
        "rules" => rules::active_bundle(node, &user),
        "draft" => drafts::check(node, user, parse_body(body)?).await,
        "renewal" => renewal::prepare(node, user, parse_body(body)?).await,
        "replay" => drafts::replay(node, user, parse_body(body)?).await,
        "sign" => drafts::sign(node, user, parse_body(body)?).await,
        "nodes" => nodes::status(node, &user).await,
        "stop" => nodes::freeze_or_veto(node, &user, parse_body(body)?).await,
        "logout" => {
            console.sessions.log_out(&user);
            Ok(json!({}))
        }
        _ => Err(ApiError::NoSuchCall),
    }
}
