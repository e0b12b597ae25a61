//! The messages of Slack and Teams, and the rate at which each service accepts them.

use super::{lines, title};
use serde_json::{Value, json};
use std::time::Duration;

/// The most notices in one Teams card. A longer card is not read.
const CARD_NOTICES_MAX: usize = 20;

/// The largest Teams card with several notices. Teams rejects a message above 28 KB in its own, longer encoding, and
/// does so after the workflow has responded with success.
const CARD_MAX_BYTES: usize = 13 * 1024;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ChatService {
    /// A Slack incoming webhook.
    Slack,
    /// A Teams workflow that posts a card.
    Teams,
}

/// The body of one post to a chat service.
pub struct ChatMessage {
    /// The JSON.
    pub body: Value,
    /// The number of events that it announces.
    pub event_count: usize,
}

impl ChatService {
    /// The default pause between messages. Slack accepts one per second, and a Teams workflow posts 25 in 300 seconds.
    pub fn interval(self) -> Duration {
        Duration::from_secs(match self {
            Self::Slack => 1,
            Self::Teams => 12,
        })
    }

    /// The most events that one message can announce.
    pub fn events_max(self) -> usize {
        match self {
            Self::Slack => 1,
            Self::Teams => CARD_NOTICES_MAX,
        }
    }

    /// Builds a message for the first event, and for as many of the following ones as fit.
    pub fn message(self, events: &[Value], include_details: bool) -> ChatMessage {
        let mut notices: Vec<_> =
            events.iter().take(self.events_max()).map(|event| lines(event, include_details)).collect();
        while notices.len() > 1 && self.body(&notices).to_string().len() > CARD_MAX_BYTES {
            notices.pop();
        }
        ChatMessage { body: self.body(&notices), event_count: notices.len() }
    }

    /// Builds the substitute for a notice that the service has rejected. It has no text from the event, so the service
    /// has no reason to reject it too. `cursor` is the position before the event.
    pub fn substitute(self, event: &Value, cursor: &str) -> Value {
        let kind = super::kind(event).map(|kind| format!(" --type {}", kind.word())).unwrap_or_default();
        self.body(&[vec![
            title(event),
            "The chat service rejected the full notice. The node's log gives the reason.".into(),
            format!("Read the event with: tally events --since {cursor}{kind} --count 1"),
        ]])
    }

    /// Each notice is a list of lines, of which the first is its title.
    fn body(self, notices: &[Vec<String>]) -> Value {
        match self {
            Self::Slack => slack(&notices.concat()),
            Self::Teams => teams(notices),
        }
    }
}

/// The top-level `text` field appears in push notifications. Slack interprets markup only in that field, so it holds
/// only the fixed title.
fn slack(lines: &[String]) -> Value {
    let all = lines.join("\n").replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
    let section = json!({ "type": "section", "text": { "type": "plain_text", "text": all, "emoji": false } });
    json!({ "text": lines.first(), "blocks": [section] })
}

/// A `TextRun` has no Markdown, unlike a `TextBlock`.
fn teams(notices: &[Vec<String>]) -> Value {
    let block = |(number, line): (usize, &String)| match number {
        0 => {
            let run = json!({ "type": "TextRun", "text": line, "weight": "Bolder" });
            json!({ "type": "RichTextBlock", "separator": true, "inlines": [run] })
        }
        _ => json!({ "type": "RichTextBlock", "inlines": [{ "type": "TextRun", "text": line }] }),
    };
    let body: Vec<_> = notices.iter().flat_map(|lines| lines.iter().enumerate()).map(block).collect();
    let card = json!({ "type": "AdaptiveCard", "version": "1.2", "body": body });
    let attachment = json!({ "contentType": "application/vnd.microsoft.card.adaptive", "content": card });
    json!({ "type": "message", "attachments": [attachment] })
}
