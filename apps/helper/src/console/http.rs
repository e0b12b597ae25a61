//! The console's HTTP layer: access checks, size and concurrency limits, and security headers.

use super::files::file;
use super::response::{ApiError, ApiResult, Empty, encode, parse_body};
use super::sessions::{self, ConsoleUser, SESSION_MS};
use super::{Console, call, webauthn};
use crate::clock::now;
use axum::Router;
use axum::body::{Body, Bytes, to_bytes};
use axum::extract::{FromRequest, Request, State};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse as _, Response};
use axum::routing::any;
use http::{HeaderMap, HeaderValue, Method, StatusCode, Uri, header};
use std::sync::Arc;
use std::time::Duration;
use tally_domain::{NodeName, Reason};
use tally_policy::Bundle;
use tokio::sync::Semaphore;
use tokio::time::timeout;

/// Maximum body size for anonymous and for logged-in users. The latter fits a batch of approvals many times over.
const ANONYMOUS_MAX_BYTES: usize = 16 * 1024;
const BODY_MAX_BYTES: usize = 4 * 1024 * 1024;

/// Maximum body size for users who may edit the rules: both bundles of a split draft, in Base64.
const DRAFT_MAX_BYTES: usize = 3 * tally_policy::BUNDLE_MAX_BYTES;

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
#[derive(Clone)]
pub struct Site {
    /// The console's web origin: scheme, host and port.
    pub origin: String,
    /// The WebAuthn relying party ID: the domain that passkeys are bound to.
    pub rp_id: String,
    /// The bundle that was active when the request arrived.
    pub bundle: Arc<Bundle>,
}

impl Site {
    fn is_secure(&self) -> bool {
        self.origin.starts_with("https:")
    }

    /// The `name=` part of the session cookie. It includes the node's name, because browsers share cookies between the
    /// ports of a host. Only HTTPS gets the `__Host-` prefix, because not all browsers accept `Secure` from localhost.
    fn cookie_prefix(&self, node: &NodeName) -> String {
        format!("{}tally-{node}=", if self.is_secure() { "__Host-" } else { "" })
    }

    fn session_cookie(&self, node: &NodeName, token: &str) -> String {
        let prefix = self.cookie_prefix(node);
        let secure = if self.is_secure() { "; Secure" } else { "" };
        format!("{prefix}{token}; Path=/; HttpOnly; SameSite=Strict; Max-Age={}{secure}", SESSION_MS / 1_000)
    }
}

/// The console's routes. They match any method, because [`ApiCall`] answers a wrong one with 403, not 405.
pub fn router(console: Arc<Console>) -> Router {
    Router::new()
        .route("/api/hello", any(hello))
        .route("/api/enrol", any(enrol))
        .route("/api/trial", any(trial))
        .route("/api/login", any(log_in))
        // A wildcard does not match an empty name.
        .route("/api/", any(authenticated_call))
        .route("/api/{*name}", any(authenticated_call))
        .fallback(static_file)
        .layer(from_fn_with_state(console.clone(), check_host))
        .with_state(console)
}

/// Runs before every handler, and attaches the [`Site`] to the request.
async fn check_host(State(console): State<Arc<Console>>, mut request: Request, next: Next) -> Response {
    let bundle = match console.bundles.active().await {
        Ok(bundle) => bundle,
        // The visitor may be anonymous, and gets no details.
        Err(refusal) => return json(Err(refusal.reason.into())),
    };
    let site = match site(&console, &bundle, header_value(request.headers(), "host")) {
        Ok(site) => site,
        Err(advice) => return text_response(StatusCode::MISDIRECTED_REQUEST, advice),
    };
    request.extensions_mut().insert(site);
    next.run(request).await
}

/// An API request that has passed the origin check, and whose body has been read within the limits.
struct ApiCall {
    console: Arc<Console>,
    site: Site,
    user: Option<ConsoleUser>,
    body: Bytes,
}

impl FromRequest<Arc<Console>> for ApiCall {
    type Rejection = Response;

    async fn from_request(request: Request, console: &Arc<Console>) -> Result<Self, Response> {
        let (mut head, body) = request.into_parts();
        let site = head.extensions.remove::<Site>();
        let Some(site) = site.filter(|site| is_same_origin_post(site, &head.method, &head.headers)) else {
            let advice = "this endpoint serves only this node's console; programs must use gRPC";
            return Err(text_response(StatusCode::FORBIDDEN, advice.into()));
        };
        let user = session_user(console, &site, &head.headers);
        let body = read_body(body, user.as_ref()).await.map_err(|error| json(Err(error)))?;
        Ok(Self { console: console.clone(), site, user, body })
    }
}

/// Nodes under one domain count as one site, so a cookie's `SameSite` does not isolate their consoles.
fn is_same_origin_post(site: &Site, method: &Method, headers: &HeaderMap) -> bool {
    method == Method::POST
        && header_value(headers, "sec-fetch-site") == "same-origin"
        && header_value(headers, "origin") == site.origin
        && header_value(headers, "content-type") == "application/json"
}

fn session_user(console: &Console, site: &Site, headers: &HeaderMap) -> Option<ConsoleUser> {
    let prefix = site.cookie_prefix(&console.name);
    // Other applications' cookies may have any bytes, and a proxy may pass each cookie on a line of its own.
    let cookies = headers.get_all(header::COOKIE).iter().flat_map(|line| line.as_bytes().split(|byte| *byte == b';'));
    let mut tokens = cookies.filter_map(|cookie| str::from_utf8(cookie).ok()?.trim().strip_prefix(&prefix));
    // Automatic background requests do not keep a session alive.
    let is_active = header_value(headers, "tally-idle").is_empty();
    tokens.find_map(|token| console.sessions.user(token, site.bundle.clone(), now(), is_active))
}

async fn read_body(body: Body, user: Option<&ConsoleUser>) -> Result<Bytes, ApiError> {
    let max_bytes = match user {
        Some(user) if user.check_access(tally_policy::Screen::Rules).is_ok() => DRAFT_MAX_BYTES,
        Some(_) => BODY_MAX_BYTES,
        None => ANONYMOUS_MAX_BYTES,
    };
    match timeout(BODY_TIMEOUT, to_bytes(body, max_bytes)).await {
        Ok(Ok(body)) => Ok(body),
        _ if user.is_some() => Err(Reason::Oversized.into()),
        _ => Err(ApiError::LoggedOut),
    }
}

async fn static_file(method: Method, uri: Uri) -> Response {
    match file(uri.path()).filter(|_| matches!(method, Method::GET | Method::HEAD)) {
        Some((kind, content)) => reply(StatusCode::OK, kind, content),
        None => text_response(StatusCode::NOT_FOUND, "there is no such page".into()),
    }
}

async fn hello(ApiCall { console, site, user, .. }: ApiCall) -> Response {
    json(sessions::hello(&console, &site, user.as_ref()).await.and_then(encode))
}

async fn enrol(ApiCall { console, site, body, .. }: ApiCall) -> Response {
    json(parse_body(&body).and_then(|new| webauthn::enrol(&console.name, &site, new)).and_then(encode))
}

async fn trial(ApiCall { console, site, body, .. }: ApiCall) -> Response {
    let signed = parse_body(&body).and_then(|params| webauthn::sign_with_trial_key(&console, &site, &params));
    json(signed.and_then(encode))
}

async fn log_in(ApiCall { console, site, body, .. }: ApiCall) -> Response {
    let node = &console.name;
    match parse_body(&body).and_then(|login| console.sessions.log_in(&site.bundle, node, login, now())) {
        Ok(token) => {
            let cookie = HeaderValue::from_str(&site.session_cookie(node, &token));
            let mut response = json(encode(Empty {}));
            response.headers_mut().extend(cookie.map(|cookie| (header::SET_COOKIE, cookie)));
            response
        }
        Err(error) => json(Err(error)),
    }
}

async fn authenticated_call(uri: Uri, ApiCall { console, user, body, .. }: ApiCall) -> Response {
    let Some(user) = user else { return json(Err(ApiError::LoggedOut)) };
    let Ok(slot) = CALLS.try_acquire() else { return json(Err(Reason::Overloaded.into())) };
    // axum's `Path` would percent-decode the name, which would give each call many spellings.
    let name = uri.path().strip_prefix("/api/").unwrap_or_default().to_owned();
    // Run in a separate task, so that a browser disconnect does not interrupt the call.
    let work = tokio::spawn(async move {
        let _slot = slot;
        call(&console, &user, &name, &body).await
    });
    json(work.await.unwrap_or_else(|_| Err(Reason::Bug.into())))
}

/// Returns the console identity for a `Host` header, or a message for the visitor. Other names are never served,
/// because a site could point its own name at this machine (DNS rebinding).
fn site(console: &Console, bundle: &Arc<Bundle>, host: &str) -> Result<Site, String> {
    if let Some(party) = bundle.console().map(|console| &console.relying_party)
        && let Some(origin) = party.consoles.get(&console.name)
    {
        let host_matches = origin.split_once("://").is_some_and(|(_, configured_host)| configured_host == host);
        let site =
            host_matches.then(|| Site { origin: origin.clone(), rp_id: party.id.clone(), bundle: bundle.clone() });
        return site.ok_or_else(|| format!("the console of {} is at {origin}", console.name));
    }
    let name = host.split(':').next().unwrap_or_default();
    let is_within = |parent: &str| name.strip_suffix(parent).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'));
    let rp_id = console.settings.rp_id.clone().filter(|id| is_within(id));
    let origin = format!("{}://{host}", if is_within("localhost") { "http" } else { "https" });
    rp_id.map(|rp_id| Site { origin, rp_id, bundle: bundle.clone() }).ok_or_else(|| {
        format!(
            "console.toml of the active bundle does not list {} under [pages]; until it does, set `rp_id` under \
             [console] so that users can create passkeys",
            console.name
        )
    })
}

fn header_value<'a>(headers: &'a HeaderMap, name: &str) -> &'a str {
    headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
}

fn json(result: ApiResult<String>) -> Response {
    match result {
        Ok(body) => reply(StatusCode::OK, "application/json", body),
        Err(error) => reply(error.status(), "application/json", encode(error.fault()).unwrap_or_default()),
    }
}

fn text_response(status: StatusCode, text: String) -> Response {
    reply(status, "text/plain; charset=utf-8", text)
}

fn reply(status: StatusCode, kind: &'static str, body: impl Into<Body>) -> Response {
    let body: Body = body.into();
    (status, SECURITY_HEADERS, [(header::CONTENT_TYPE, kind)], body).into_response()
}
