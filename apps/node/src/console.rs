//! The console: a web application for approvals, search and reports (docs/operate/console.md).
//!
//! A login grants only read access. Every change is a message that the browser builds and a passkey signs. Each node
//! verifies it like a message signed by any other key.

mod answer;
mod drafts;
mod files;
mod http;
mod listen;
mod looking;
mod nodes;
mod rules;
mod sessions;
mod touch;
mod waiting;

pub use listen::{check, serve};

use crate::node::Node;
use answer::{Answer, Fault, read};
use serde_json::json;
use sessions::{Sessions, Visitor};
use std::sync::Arc;

/// The console of one node.
struct Console {
    node: Arc<Node>,
    sessions: Sessions,
}

/// Answers a call that needs a log-in.
async fn call(console: &Console, visitor: Visitor, name: &str, body: &[u8]) -> Answer {
    let node = &console.node;
    match name {
        "waiting" => waiting::list(node, &visitor).await,
        "request" => waiting::one(node, &visitor, read(body)?).await,
        "say" => waiting::say(node, &visitor, read(body)?).await,
        "cancel" => waiting::cancel(node, &visitor, read(body)?).await,
        "search" => looking::search(node, visitor, read(body)?).await,
        "csv" => looking::csv(node, visitor, read(body)?).await,
        "report" => looking::report(node, visitor, read(body)?).await,
        "rules" => rules::active(node, &visitor),
        "draft" => drafts::check(node, visitor, read(body)?).await,
        "replay" => drafts::replay(node, visitor, read(body)?).await,
        "sign" => drafts::sign(node, visitor, read(body)?).await,
        "nodes" => nodes::status(node, &visitor).await,
        "stop" => nodes::stop(node, &visitor, read(body)?).await,
        "logout" => {
            console.sessions.end(&visitor);
            Ok(json!({}))
        }
        _ => Err(Fault::NoSuchCall),
    }
}
