//! The console's HTTP layer: access checks, size and concurrency limits, and security headers.

use super::files::file;
use super::response::{ApiError, ApiResult, parse_body};
use super::sessions::{self, SESSION_MS};
use super::{Console, call, webauthn};
use crate::net::deadline;
use crate::node::{Node, now};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::body::{Bytes, Incoming};
use hyper::header::{self, HeaderValue};
use hyper::http::request::Parts;
use hyper::{Method, Request, Response, StatusCode};
use std::sync::Arc;
use std::time::Duration;
use tally_domain::Reason;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout};

/// Maximum body size for anonymous and for logged-in users. The latter fits the largest bundle twice, to allow for
/// escaping.
const ANONYMOUS_MAX_BYTES: usize = 16 * 1024;
const BODY_MAX_BYTES: usize = 4 * 1024 * 1024;

/// Timeout for reading a body, long enough to upload a bundle from a phone.
const BODY_TIMEOUT: Duration = Duration::from_secs(30);

/// Limits concurrent calls by logged-in users. One browser page makes one or two.
static CALLS: Semaphore = Semaphore::const_new(16);

/// Security headers for every response. They allow only the console's own scripts and styles, and forbid framing and
/// parsing strings as HTML.
const SECURITY_HEADERS: [(&str, &str); 6] = [
    (
        "content-security-policy",
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; base-uri 'none'; \
         form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'",
    ),
    ("cache-control", "no-store"),
    ("x-content-type-options", "nosniff"),
    ("referrer-policy", "same-origin"),
    ("cross-origin-opener-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
];

/// This console's identity as browsers see it.
pub struct Site {
    /// Its origin.
    pub origin: String,
    /// The WebAuthn relying party ID: the domain that passkeys are bound to.
    pub rp_id: String,
}

type Reply = Response<Full<Bytes>>;

/// Answers one request.
pub async fn handle(console: Arc<Console>, request: Request<Incoming>) -> Reply {
    let (head, body) = request.into_parts();
    let site = match site(&console.node, header_value(&head, "host")) {
        Ok(site) => site,
        Err(advice) => return plain(StatusCode::MISDIRECTED_REQUEST, advice),
    };
    let Some(name) = head.uri.path().strip_prefix("/api/") else {
        let found = file(head.uri.path()).filter(|_| matches!(head.method, Method::GET | Method::HEAD));
        return found.map_or_else(
            || plain(StatusCode::NOT_FOUND, "there is no such page".into()),
            |(kind, content)| reply(StatusCode::OK, kind, content),
        );
    };
    // Nodes under one domain count as one site, so a cookie's `SameSite` does not isolate their consoles.
    let is_same_origin =
        header_value(&head, "sec-fetch-site") == "same-origin" && header_value(&head, "origin") == site.origin;
    if head.method != Method::POST || !is_same_origin || header_value(&head, "content-type") != "application/json" {
        return plain(
            StatusCode::FORBIDDEN,
            "this endpoint serves only this node's console; programs must use gRPC".into(),
        );
    }
    let (is_secure, node) = (site.origin.starts_with("https:"), console.node.clone());
    // Browsers share cookies between the ports of a host, and not all accept `Secure` from localhost.
    let cookie = format!("{}tally-{}=", if is_secure { "__Host-" } else { "" }, node.name());
    let token = header_value(&head, "cookie").split(';').find_map(|part| part.trim().strip_prefix(&cookie));
    // Automatic background requests do not keep a session alive.
    let is_active = header_value(&head, "tally-idle").is_empty();
    let user = token.and_then(|token| console.sessions.user(token, node.bundle(), now(), is_active));
    let max_bytes = if user.is_some() { BODY_MAX_BYTES } else { ANONYMOUS_MAX_BYTES };
    let Ok(Ok(body)) = timeout(BODY_TIMEOUT, Limited::new(body, max_bytes).collect()).await else {
        return json(Err(if user.is_some() { Reason::Oversized.into() } else { ApiError::LoggedOut }));
    };
    let (body, name) = (body.to_bytes(), name.to_owned());
    match (name.as_str(), user) {
        ("hello", user) => json(Ok(sessions::hello(&console, &site, user.as_ref()))),
        ("enrol", _) => json(parse_body(&body).and_then(|new| webauthn::enrol(&site, new))),
        ("trial", _) => json(parse_body(&body).and_then(|params| webauthn::trial(&node, &site, &params))),
        ("login", _) => {
            match parse_body(&body).and_then(|login| console.sessions.log_in(&node.bundle(), node.name(), login, now()))
            {
                Ok(token) => {
                    let secure = if is_secure { "; Secure" } else { "" };
                    let set = format!(
                        "{cookie}{}; Path=/; HttpOnly; SameSite=Strict; Max-Age={}{secure}",
                        token.as_str(),
                        SESSION_MS / 1_000
                    );
                    let mut reply = json(Ok(serde_json::json!({})));
                    reply.headers_mut().extend(HeaderValue::from_str(&set).map(|set| (header::SET_COOKIE, set)));
                    reply
                }
                Err(error) => json(Err(error)),
            }
        }
        (_, None) => json(Err(ApiError::LoggedOut)),
        (_, Some(user)) => {
            let Ok(slot) = CALLS.try_acquire() else { return json(Err(Reason::Overloaded.into())) };
            // Run in a separate task, so that a browser disconnect does not interrupt the call.
            let work = async move { call(&console, user, &name, &body).await };
            let work = tokio::spawn(deadline::run_until(Instant::now() + deadline::CALL_MAX, Arc::new(slot), work));
            json(work.await.unwrap_or_else(|_| Err(Reason::Bug.into())))
        }
    }
}

/// Returns the console identity for a `Host` header, or a message for the visitor. Other names are never served,
/// because a site could point its own name at this machine (DNS rebinding).
fn site(node: &Node, host: &str) -> Result<Site, String> {
    let bundle = node.bundle();
    if let Some(party) = bundle.console().map(|console| &console.party)
        && let Some(origin) = party.consoles.get(node.name())
    {
        let host_matches = origin.split_once("://").is_some_and(|(_, own)| own == host);
        let site = host_matches.then(|| Site { origin: origin.clone(), rp_id: party.id.clone() });
        return site.ok_or_else(|| format!("the console of {} is at {origin}", node.name()));
    }
    let name = host.split(':').next().unwrap_or_default();
    let is_within = |parent: &str| name.strip_suffix(parent).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'));
    let rp_id = node.config.console.as_ref().and_then(|console| console.rp_id.clone()).filter(|id| is_within(id));
    let origin = format!("{}://{host}", if is_within("localhost") { "http" } else { "https" });
    rp_id.map(|rp_id| Site { origin, rp_id }).ok_or_else(|| {
        format!(
            "console.toml of the active bundle does not list {} under [pages]; until it does, set `rp_id` under \
             [console] so that users can create passkeys",
            node.name()
        )
    })
}

fn header_value<'a>(head: &'a Parts, name: &str) -> &'a str {
    head.headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
}

fn json(result: ApiResult) -> Reply {
    let (status, body) = result.map_or_else(|error| error.to_http(), |value| (StatusCode::OK, value));
    reply(status, "application/json", body.to_string())
}

fn plain(status: StatusCode, text: String) -> Reply {
    reply(status, "text/plain; charset=utf-8", text)
}

fn reply(status: StatusCode, kind: &'static str, body: impl Into<Bytes>) -> Reply {
    let mut reply = Response::new(Full::new(body.into()));
    *reply.status_mut() = status;
    for (name, value) in SECURITY_HEADERS.into_iter().chain([("content-type", kind)]) {
        reply.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    reply
}
