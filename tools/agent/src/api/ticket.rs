//! Signs tickets for the card form. No node or rule sees a ticket, so only the configuration restricts this call.

use super::Outcome;
use super::body::{Body, must_be, required};
use super::cards::subject;
use crate::Agent;
use crate::problem::Problem;
use http::StatusCode;
use serde_json::json;
use tally_client::ticket::{Requirement, Ticket};
use tally_domain::KeyName;
use tally_domain::token::CardToken;

pub(super) fn issue(agent: &Agent, domain: &str, body: &[u8]) -> Outcome {
    let mut body = Body::parse(body)?;
    let audience = required(body.text("audience")?, "audience")?;
    let domain = served_domain(agent, domain, &audience)?;
    let mut ticket = Ticket::new(&audience, domain, required(subject(&mut body, "subject")?, "subject")?)?;
    ticket.return_url = body.text("return_url")?.map(|url| url.to_string());
    ticket.holder = requirement(&mut body, "holder")?;
    ticket.cvv = requirement(&mut body, "cvv")?;
    ticket.token = body.parsed("token", CardToken::parse)?.map(|token| token.to_string());
    ticket.keep_details = body.boolean("keep_details")?.unwrap_or(false);
    body.finish()?;
    Ok(json!({ "ticket": ticket.sign(agent.client.profile())?, "expires_at_ms": ticket.expires_at_ms }))
}

fn served_domain(agent: &Agent, name: &str, audience: &str) -> Result<KeyName, Problem> {
    let served = agent.config.domains.iter().find(|(domain, settings)| {
        domain.as_str() == name && settings.ticket_audiences.iter().any(|listed| listed == audience)
    });
    let detail = "Tickets for this audience are off. Add it to `ticket_audiences` under [domains.NAME].";
    served.map(|(domain, _)| domain.clone()).ok_or_else(|| Problem::new(StatusCode::NOT_FOUND, "NOT_SERVED", detail))
}

fn requirement(body: &mut Body, name: &str) -> Result<Option<Requirement>, Problem> {
    let word = body.text(name)?.map(|word| json!(word.as_str()));
    word.map(serde_json::from_value).transpose().map_err(|_| must_be(name, "required, optional or none"))
}
