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

pub use listen::register;

use crate::bundles::Bundles;
use crate::process::Process;
use crate::search::Search;
use response::{ApiError, ApiResult, Empty, encode, parse_body};
use sessions::{ConsoleUser, Sessions};
use std::sync::Arc;
use tally_channel::Channel;
use tally_channel::console::Settings;
use tally_domain::NodeName;

struct Console {
    node: Channel,
    name: NodeName,
    bundles: Arc<Bundles>,
    search: Arc<Search>,
    process: Arc<Process>,
    settings: Settings,
    sessions: Sessions,
    inbox: inbox::Inbox,
}

/// Answers a call that needs a log-in, in JSON.
async fn call(console: &Arc<Console>, user: &ConsoleUser, name: &str, body: &[u8]) -> ApiResult<String> {
    match name {
        "overview" => encode(overview::summary(console, user).await?),
        "outflow" => encode(overview::outflow(console, user, parse_body(body)?).await?),
        "limit_use" => encode(overview::limit_use(console, user).await?),
        "waiting" => encode(pending::list(console, user, parse_body(body)?).await?),
        "request" => encode(pending::get(console, user, parse_body(body)?).await?),
        "say" => encode(pending::submit_decisions(console, user, parse_body(body)?).await?),
        "cancel" => encode(pending::cancel(console, user, parse_body(body)?).await?),
        "denial" => encode(denial::explain(console, user, parse_body(body)?).await?),
        "proof_offer" => encode(proof::offer(console, user, parse_body(body)?).await?),
        "proof" => encode(proof::download(console, user, parse_body(body)?).await?),
        "search" => encode(search::search(console, user, parse_body(body)?).await?),
        "choices" => encode(search::choices(console, user).await?),
        "csv" => encode(search::csv(console, user, parse_body(body)?).await?),
        "report" => encode(search::report(console, user, parse_body(body)?).await?),
        "report_file" => encode(search::report_file(console, user, parse_body(body)?).await?),
        "rules" => encode(rules::active_bundle(console, user).await?),
        "policy_files" => encode(rules::active_files(console, user)?),
        "payees" => encode(rules::search_payees(user, parse_body(body)?)?),
        "proposals" => encode(rules::vetoable(console, user).await?),
        "draft" => encode(drafts::check(console, user, parse_body(body)?).await?),
        "renewal" => encode(renewal::prepare(console, user, parse_body(body)?).await?),
        "replay" => encode(drafts::replay(console, user, parse_body(body)?).await?),
        "sign" => encode(drafts::sign(console, user, parse_body(body)?).await?),
        "nodes" => encode(nodes::status(console, user).await?),
        "operations" => encode(nodes::operations(console, user).await?),
        "freezable" => encode(nodes::find_keys(console, user, parse_body(body)?).await?),
        "freezers" => encode(nodes::to_freeze(console, user, parse_body(body)?).await?),
        "unfreeze" => encode(nodes::unfreeze(console, user, parse_body(body)?).await?),
        "stop" => encode(nodes::freeze_or_veto(console, user, parse_body(body)?).await?),
        "keys" => encode(keys::list(console, user, parse_body(body)?).await?),
        "key" => encode(keys::get(console, user, parse_body(body)?).await?),
        "derive" => encode(keys::derive(console, user, parse_body(body)?).await?),
        "cards" => encode(cards::list(console, user, parse_body(body)?).await?),
        "forwards" => encode(cards::forwards(console, user, parse_body(body)?).await?),
        "logout" => {
            console.sessions.log_out(user);
            encode(Empty {})
        }
        _ => Err(ApiError::NoSuchCall),
    }
}
