//! Freeze events. An unfreeze event has the same subject as the freezes it lifts, so that they stay in order and reach
//! the same tenant.
//!
//! An event draft is an event that has no ID or log position yet. Its subject is the CloudEvents `subject`, and its
//! instance distinguishes it from other events of the same type and subject.

use crate::cluster::key_draft;
use crate::event::{Audience, EventDraft};
use crate::kind::Kind;
use crate::reader::Log;
use serde_json::json;
use tally_audit::event::{Event, EventBody};
use tally_domain::freeze::Unfreeze;
use tally_domain::{Freeze, FreezeName, Reason, Refusal, Scope};

pub(crate) fn draft(log: &impl Log, entry: &Event) -> Result<Option<EventDraft>, Refusal> {
    let new_draft = |kind, scope: &Scope| {
        let draft =
            scope.key().map_or_else(|| EventDraft::new(kind, Audience::Everyone, "*"), |key| key_draft(log, kind, key));
        draft.with_fields(json!({ "scope": scope.as_str() }))
    };
    Ok(Some(match &entry.body {
        EventBody::Frozen { message } => {
            let (by, body) = message.claimed().ok_or(Reason::Tampered)?;
            let freeze = Freeze::from_bytes(body).map_err(|_| Reason::Tampered)?;
            let name = FreezeName { by, id: freeze.id };
            new_draft(Kind::Frozen, &freeze.scope)
                .instance(&name)
                .with_fields(json!({ "freeze": name.to_string(), "by": name.by, "intent": freeze.intent.to_string() }))
        }
        EventBody::Unfrozen { certificate } => {
            let body = certificate.votes.first().and_then(|message| message.claimed());
            let unfreeze = body.and_then(|(_, body)| Unfreeze::from_bytes(body).ok()).ok_or(Reason::Tampered)?;
            // Nodes vote for an unfreeze only if all its freezes have the same scope.
            let scope = unfreeze.lifts.iter().find_map(|name| log.freeze_scope(name).transpose()).transpose()?;
            let unknown = || EventDraft::new(Kind::Unfrozen, Audience::Unknown, "freezes");
            let names: Vec<_> = unfreeze.lifts.iter().map(ToString::to_string).collect();
            let draft = scope.map_or_else(unknown, |scope| new_draft(Kind::Unfrozen, &scope));
            draft
                .instance(unfreeze.intent)
                .with_fields(json!({ "freezes": names, "intent": unfreeze.intent.to_string() }))
        }
        _ => return Ok(None),
    }))
}
