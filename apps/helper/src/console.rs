//! The console: a web application for approvals, search and reports (docs/operate/console.md).
//!
//! A login grants only read access. Every change is a message that the browser builds and a passkey signs. Each node
//! verifies it like a message signed by any other key.

mod cards;
mod denial;
mod drafts;
mod files;
mod http;
mod inbox;
mod keys;
mod listen;
mod nodes;
mod overview;
mod pending;
mod proof;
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
    inbox: inbox::Inbox,
}

/// Answers a call that needs a log-in.
async fn call(console: &Console, user: ConsoleUser, name: &str, body: &[u8]) -> ApiResult {
    let node = &console.node;
    match name {
        "overview" => overview::summary(node, &user),
        "outflow" => overview::outflow(node, user, parse_body(body)?).await,
        "limit_use" => overview::limit_use(node, &user),
        "waiting" => pending::list(node, &console.inbox, &user, parse_body(body)?).await,
        "request" => pending::get(node, &user, parse_body(body)?).await,
        "say" => pending::submit_decisions(node, &user, parse_body(body)?).await,
        "cancel" => pending::cancel(node, &user, parse_body(body)?).await,
        "denial" => denial::explain(node, &user, parse_body(body)?).await,
        "proof_offer" => proof::offer(node, &user, parse_body(body)?).await,
        "proof" => proof::download(node, &user, parse_body(body)?).await,
        "search" => search::search(node, user, parse_body(body)?).await,
        "choices" => search::choices(node, user).await,
        "csv" => search::csv(node, user, parse_body(body)?).await,
        "report" => search::report(node, user, parse_body(body)?).await,
        "report_file" => search::report_file(node, user, parse_body(body)?).await,
        "rules" => rules::active_bundle(node, &user),
        "policy_files" => rules::active_files(node, &user),
        "payees" => rules::search_payees(&user, parse_body(body)?),
        "proposals" => rules::vetoable(node, &user),
        "draft" => drafts::check(node, user, parse_body(body)?).await,
        "renewal" => renewal::prepare(node, user, parse_body(body)?).await,
        "replay" => drafts::replay(node, user, parse_body(body)?).await,
        "sign" => drafts::sign(node, user, parse_body(body)?).await,
        "nodes" => nodes::status(node, &user),
        "operations" => nodes::operations(node, &user).await,
        "freezable" => nodes::find_keys(node, &user, parse_body(body)?),
        "freezers" => nodes::to_freeze(node, &user, parse_body(body)?),
        "unfreeze" => nodes::unfreeze(node, &user, parse_body(body)?).await,
        "stop" => nodes::freeze_or_veto(node, &user, parse_body(body)?).await,
        "keys" => keys::list(node, &user, &parse_body(body)?),
        "key" => keys::get(node, &user, &parse_body(body)?),
        "derive" => keys::derive(node, &user, &parse_body(body)?),
        "cards" => cards::list(node, &user, &parse_body(body)?),
        "forwards" => cards::forwards(node, &user, parse_body(body)?).await,
        "logout" => {
            console.sessions.log_out(&user);
            Ok(json!({}))
        }
        _ => Err(ApiError::NoSuchCall),
    }
}
