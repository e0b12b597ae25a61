//! The calls of `vault status` and of health checks. An agent that is not ready reports itself as sealed.

use super::params::Params;
use crate::Agent;
use crate::http::{Response, json};
use crate::problem::Problem;
use ::http::StatusCode;
use serde_json::json;
use tally_cli_support::clock::now;

const VERSION: &str = env!("CARGO_PKG_VERSION");

/// As in Vault, these calls need no access token. Their answers therefore name no key, client or cluster.
#[derive(Clone, Copy)]
pub(super) enum StatusCall {
    Health,
    Seal,
    Leader,
    Init,
}

impl StatusCall {
    pub(super) fn at(path: &str) -> Option<Self> {
        Some(match path.strip_prefix("/v1/sys/")? {
            "health" => Self::Health,
            "seal-status" => Self::Seal,
            "leader" => Self::Leader,
            "init" => Self::Init,
            _ => return None,
        })
    }

    pub(super) async fn respond(self, agent: &Agent, query: Params) -> Result<Response, Problem> {
        let body = match self {
            Self::Health => return health(agent, query).await,
            Self::Seal => json!({
                "type": "tigertally", "initialized": true, "sealed": agent.readiness().await.is_err(), "t": 0, "n": 0,
                "progress": 0, "nonce": "", "version": VERSION, "migration": false, "recovery_seal": false,
            }),
            Self::Leader => json!({ "ha_enabled": false, "is_self": false, "leader_address": "" }),
            Self::Init => json!({ "initialized": true }),
        };
        Ok(json(StatusCode::OK, &body))
    }
}

/// Vault's other query parameters concern states that the agent does not have, such as standby.
async fn health(agent: &Agent, mut query: Params) -> Result<Response, Problem> {
    let active = query.status("activecode")?.unwrap_or(StatusCode::OK);
    let sealed = query.status("sealedcode")?.unwrap_or(StatusCode::SERVICE_UNAVAILABLE);
    let is_sealed = agent.readiness().await.is_err();
    let body = json!({
        "initialized": true, "sealed": is_sealed, "standby": false, "performance_standby": false,
        "replication_performance_mode": "disabled", "replication_dr_mode": "disabled", "enterprise": false,
        "server_time_utc": now().0 / 1_000, "version": VERSION,
    });
    Ok(json(if is_sealed { sealed } else { active }, &body))
}
