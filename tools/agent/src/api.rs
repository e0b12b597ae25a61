//! The JSON API: finds the handler of a call. openapi.json is its contract.

mod body;
mod call;
mod cards;
mod earlier;
mod ledger;
mod lookup;
mod message;
mod payments;
pub(crate) mod rpc;
mod saved_cards;
mod sign;
mod ticket;
mod wrap;

pub(crate) use ledger::Ledger;

use crate::Agent;
use crate::config::DomainConfig;
use crate::http::{JSON, Request, Response, json, response, set_header};
use crate::problem::Problem;
use body::Body;
use call::{Call, IDEMPOTENCY_KEY, IdempotencyKey};
use http::header::ALLOW;
use http::{Method, StatusCode};
use serde_json::Value;
use sign::Content;
use tally_domain::KeyName;

const OPENAPI: &str = include_str!("../openapi.json");

/// The body of a successful response, or the problem.
type Outcome = Result<Value, Problem>;

enum Route<'a> {
    OpenApi,
    Key(&'a str),
    Request(&'a str),
    Cancel(&'a str),
    AddPayment,
    Payment(&'a str),
    CancelPayment(&'a str),
    Ticket(&'a str),
    /// A call that sends an intent for a key or a token domain.
    Intent(&'a str, Operation),
}

#[derive(Clone, Copy)]
enum Operation {
    Sign(Content),
    SignJwt,
    Wrap,
    Unwrap,
    DataKey,
    Tokenize,
    Reveal,
    Forward,
    ShowCard,
    ListCards,
    UpdateCard,
    DeleteCards,
}

impl<'a> Route<'a> {
    fn find(path: &'a str) -> Option<Self> {
        let segments: Vec<_> = path.strip_prefix("/v1/")?.split('/').collect();
        Some(match *segments.as_slice() {
            ["openapi.json"] => Self::OpenApi,
            ["requests", id] => Self::Request(id),
            ["requests", id, "cancel"] => Self::Cancel(id),
            ["payments"] => Self::AddPayment,
            ["payments", id] => Self::Payment(id),
            ["payments", id, "cancel"] => Self::CancelPayment(id),
            ["keys", key] => Self::Key(key),
            ["keys", key, "sign", "jwt"] => Self::Intent(key, Operation::SignJwt),
            ["keys", key, "sign", content] => Self::Intent(key, Operation::Sign(Content::named(content)?)),
            ["keys", key, "wrap"] => Self::Intent(key, Operation::Wrap),
            ["keys", key, "unwrap"] => Self::Intent(key, Operation::Unwrap),
            ["keys", key, "data-key"] => Self::Intent(key, Operation::DataKey),
            ["domains", domain, "tokenize"] => Self::Intent(domain, Operation::Tokenize),
            ["domains", domain, "reveal"] => Self::Intent(domain, Operation::Reveal),
            ["domains", domain, "forward"] => Self::Intent(domain, Operation::Forward),
            ["domains", domain, "show"] => Self::Intent(domain, Operation::ShowCard),
            ["domains", domain, "list"] => Self::Intent(domain, Operation::ListCards),
            ["domains", domain, "update"] => Self::Intent(domain, Operation::UpdateCard),
            ["domains", domain, "delete"] => Self::Intent(domain, Operation::DeleteCards),
            ["domains", domain, "ticket"] => Self::Ticket(domain),
            _ => return None,
        })
    }

    fn method(&self) -> Method {
        match self {
            Self::OpenApi | Self::Key(_) | Self::Request(_) | Self::Payment(_) => Method::GET,
            Self::Cancel(_) | Self::AddPayment | Self::CancelPayment(_) | Self::Ticket(_) | Self::Intent(..) => {
                Method::POST
            }
        }
    }
}

pub(crate) fn has_path(path: &str) -> bool {
    Route::find(path).is_some()
}

pub(crate) async fn respond(agent: &Agent, request: Request) -> Response {
    let Some(route) = Route::find(&request.path) else {
        let detail = "The agent has no such path. GET /v1/openapi.json lists its calls.";
        return Problem::new(StatusCode::NOT_FOUND, "PATH_NOT_FOUND", detail).into_response();
    };
    let method = route.method();
    if request.method != method {
        let problem = Problem::new(StatusCode::METHOD_NOT_ALLOWED, "WRONG_METHOD", format!("Use {method}."));
        let mut response = problem.into_response();
        set_header(&mut response, ALLOW, method.as_str());
        return response;
    }
    // Ignoring `?path=` on a signing call would sign with another child key than the caller expects.
    if !request.query.is_empty() && !matches!(route, Route::Key(_)) {
        return Problem::invalid("this call takes no query string").into_response();
    }
    match route {
        Route::OpenApi => response(StatusCode::OK, JSON, OPENAPI),
        Route::Key(name) => render(Box::pin(lookup::key(agent, name, &request.query)).await),
        Route::Request(id) => render(Box::pin(lookup::request(agent, id)).await),
        Route::Cancel(id) => render(Box::pin(lookup::cancel(agent, id, &request.body)).await),
        Route::AddPayment => render(Box::pin(payments::add(agent, &request.body)).await),
        Route::Payment(id) => render(Box::pin(payments::get(agent, id)).await),
        Route::CancelPayment(id) => render(Box::pin(payments::cancel(agent, id)).await),
        Route::Ticket(domain) => render(ticket::issue(agent, domain, &request.body)),
        Route::Intent(name, operation) => match IdempotencyKey::of(&request.headers) {
            Err(problem) => problem.into_response(),
            Ok(key) => {
                let mut response = render(submit(agent, name, operation, || Body::parse(&request.body), &key).await);
                set_header(&mut response, IDEMPOTENCY_KEY, key.as_str());
                response
            }
        },
    }
}

/// Carries out a call that sends an intent. The body is parsed late, because that can multiply its size.
async fn submit(
    agent: &Agent,
    name: &str,
    operation: Operation,
    body: impl FnOnce() -> Result<Body, Problem>,
    key: &IdempotencyKey,
) -> Outcome {
    Box::pin(key.check_other_versions(agent, name)).await.map_err(with_advice)?;
    let name = match operation {
        Operation::Tokenize => served_domain(agent, name, "tokenize", |domain| domain.tokenize),
        Operation::Reveal => served_domain(agent, name, "reveal", |domain| domain.reveal),
        Operation::Forward => served_domain(agent, name, "forward", |domain| domain.forward),
        Operation::ShowCard => served_domain(agent, name, "show", |domain| domain.show),
        Operation::ListCards => served_domain(agent, name, "list", |domain| domain.list),
        Operation::UpdateCard => served_domain(agent, name, "update", |domain| domain.update),
        Operation::DeleteCards => served_domain(agent, name, "delete", |domain| domain.delete),
        _ => served_key(agent, name),
    }?;
    let mut body = body()?;
    let mut call = Call::new(agent, name, key, &mut body)?;
    // Each future is boxed, so that a call holds only the state of its own operation.
    let mut result = match operation {
        Operation::Sign(content) => Box::pin(sign::sign(&call, content, body)).await,
        Operation::SignJwt => Box::pin(sign::jwt(&call, body)).await,
        Operation::Wrap => Box::pin(wrap::wrap(&mut call, body)).await,
        Operation::Unwrap => Box::pin(wrap::unwrap(&call, body)).await,
        Operation::DataKey => Box::pin(wrap::data_key(&call, body)).await,
        Operation::Tokenize => Box::pin(cards::tokenize(&call, body)).await,
        Operation::Reveal => Box::pin(cards::reveal(&call, body)).await,
        Operation::Forward => Box::pin(cards::forward(&mut call, body)).await,
        Operation::ShowCard => Box::pin(saved_cards::show(&call, body)).await,
        Operation::ListCards => Box::pin(saved_cards::list(&call, body)).await,
        Operation::UpdateCard => Box::pin(saved_cards::update(&call, body)).await,
        Operation::DeleteCards => Box::pin(saved_cards::delete(&call, body)).await,
    }
    .map_err(with_advice)?;
    if let Value::Object(members) = &mut result {
        members.insert("request_id".into(), call.id.to_string().into());
    }
    Ok(result)
}

/// Says how to continue in this API's terms, which the messages of the nodes and the SDK do not use.
fn with_advice(problem: Problem) -> Problem {
    let advice = if problem.status == StatusCode::SERVICE_UNAVAILABLE {
        "Repeat the call with the same Idempotency-Key."
    } else if problem.reason == tally_domain::Reason::ValidityTooLong.as_str() {
        "Repeat the call with a lower `valid_for_seconds`. Without approvals, the maximum is 598."
    } else {
        return problem;
    };
    Problem { detail: format!("{}. {advice}", problem.detail.trim_end_matches('.')), ..problem }
}

#[cfg(feature = "testing")]
pub(crate) fn read_call(path: &str, body: &[u8]) -> Result<(), Problem> {
    let mut body = Body::parse(body)?;
    if let Some(Route::Intent(name, Operation::Sign(content))) = Route::find(path)
        && let Ok(key) = KeyName::parse(name)
    {
        sign::Draft::read(key, content, &mut body)?;
        sign::receiving_paths(content, &mut body)?;
    } else if let Some(Route::AddPayment) = Route::find(path) {
        payments::read_order(&mut body)?;
    }
    body.finish()
}

fn render(outcome: Outcome) -> Response {
    outcome.map_or_else(Problem::into_response, |result| json(StatusCode::OK, &result))
}

/// Returns the key's name in the cluster.
fn served_key(agent: &Agent, name: &str) -> Result<KeyName, Problem> {
    let name = KeyName::parse(name).ok().filter(|name| agent.config.keys.contains_key(name));
    name.map(|name| agent.config.current_key(&name).clone()).ok_or_else(|| {
        let detail = "The agent does not serve this key. Add a [keys.NAME] table to its configuration.";
        Problem::new(StatusCode::NOT_FOUND, "NOT_SERVED", detail)
    })
}

fn served_domain(
    agent: &Agent,
    name: &str,
    setting: &str,
    is_enabled: fn(&DomainConfig) -> bool,
) -> Result<KeyName, Problem> {
    KeyName::parse(name).ok().filter(|name| agent.config.domains.get(name).is_some_and(is_enabled)).ok_or_else(|| {
        let detail = format!("This call is off. Set `{setting} = true` under [domains.NAME] in the configuration.");
        Problem::new(StatusCode::NOT_FOUND, "NOT_SERVED", detail)
    })
}
