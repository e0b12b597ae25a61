//! `GET /jwks/SET`: the public keys with which others verify JWTs, as a JSON Web Key Set (RFC 7517).

use crate::Agent;
use crate::config::JwksConfig;
use crate::http::{JSON, Request, Response, response, set_header};
use crate::problem::Problem;
use ::http::header::{ALLOW, CACHE_CONTROL};
use ::http::{Method, StatusCode};
use hyper::body::Bytes;
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;
use tally_domain::{ExactPurpose, HsmPublicKey, KeyName};

/// The documents of the sets that have been loaded. A key's public part never changes, so no node is asked again.
#[derive(Default)]
pub(crate) struct Jwks(Mutex<BTreeMap<String, Bytes>>);

/// Answers a call, which needs no access token.
pub(crate) async fn respond(agent: &Arc<Agent>, request: Request) -> Response {
    if request.method != Method::GET && request.method != Method::HEAD {
        let problem = Problem::new(StatusCode::METHOD_NOT_ALLOWED, "WRONG_METHOD", "Use GET.");
        let mut refusal = problem.into_response();
        set_header(&mut refusal, ALLOW, "GET, HEAD");
        return refusal;
    }
    let name = request.path.strip_prefix("/jwks/").unwrap_or_default();
    let Some(set) = agent.config.jwks.get(name) else {
        let detail = "The agent has no key set of this name. Its configuration defines each as a table [jwks.NAME].";
        return Problem::new(StatusCode::NOT_FOUND, "PATH_NOT_FOUND", detail).into_response();
    };
    match document(agent, name, set).await {
        Ok(document) => {
            let mut response = response(StatusCode::OK, JSON, document);
            set_header(&mut response, CACHE_CONTROL, &format!("public, max-age={}", set.max_age.0.as_secs()));
            response
        }
        // The caller is anonymous, so it learns nothing about the cluster. With part of a set, it would reject valid
        // tokens.
        Err(problem) => {
            crate::log::line(format_args!("[jwks.{name}]: {}", problem.detail));
            let detail = "The agent cannot load this key set. Its log says why.";
            Problem::new(StatusCode::SERVICE_UNAVAILABLE, "KEY_SET_UNAVAILABLE", detail).into_response()
        }
    }
}

/// Loads every set, and returns the first failure.
pub(crate) async fn check(agent: &Agent) -> anyhow::Result<()> {
    let mut outcome = Ok(());
    for (name, set) in &agent.config.jwks {
        let loaded = document(agent, name, set).await.map(drop);
        outcome = outcome.and(loaded.map_err(|problem| anyhow::anyhow!("[jwks.{name}]: {}", problem.detail)));
    }
    outcome
}

pub(crate) async fn document(agent: &Agent, name: &str, set: &JwksConfig) -> Result<Bytes, Problem> {
    let loaded = agent.jwks.0.lock().get(name).cloned();
    if let Some(document) = loaded {
        return Ok(document);
    }
    let mut keys: Vec<Value> = Vec::new();
    for key_name in set.keys.iter().flat_map(|name| agent.config.versions(name).into_values()) {
        let key = public_key(agent, key_name).await;
        let key =
            key.map_err(|problem| Problem { detail: format!("key {key_name}: {}", problem.detail), ..problem })?;
        let mut jwk = key.jwk();
        if let (Some(kid), Some(member)) = (agent.config.kid(key_name), jwk.get_mut("kid")) {
            *member = kid.into();
        }
        // A key is published under its own name before it becomes a version.
        if keys.contains(&jwk) {
            continue;
        }
        // A verifier rejects a token whose `kid` matches two keys.
        if keys.iter().any(|other| other.get("kid") == jwk.get("kid")) {
            return Err(Problem::invalid(format!("key {key_name} has another key's `kid`")));
        }
        keys.push(jwk);
    }
    // Without a chosen `kid`, these are the bytes that `tally key export --format jwks` prints.
    let document = Bytes::from(format!("{:#}\n", json!({ "keys": keys })));
    agent.jwks.0.lock().insert(name.into(), document.clone());
    Ok(document)
}

async fn public_key(agent: &Agent, name: &KeyName) -> Result<HsmPublicKey, Problem> {
    let details = agent.key(name).await?;
    // Another key may still get its name.
    if details.key.state == "pending" {
        return Err(Problem::invalid("Its creation is not complete."));
    }
    // A client of a raw or message key could sign tokens without passing the rules for `sign_jwt`.
    let key =
        details.key.backing.hsm_public_key().cloned().filter(|_| details.exact_purpose == ExactPurpose::Jwt.as_str());
    key.ok_or_else(|| Problem::invalid("A key set lists only keys with the purpose `jwt`."))
}
