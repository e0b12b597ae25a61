//! Extracts the reason for a failed delivery from the body of an HTTP response.
//!
//! The reason appears in logs and terminals. The receiver controls the body, and may repeat the request's URL in it,
//! which is the credential of a chat sink.

use serde_json::Value;

/// The longest reason: one or two sentences.
const REASON_MAX_CHARS: usize = 200;

/// The longest error code. `WorkflowTriggerIsNotEnabled` has 27 characters.
const CODE_MAX_CHARS: usize = 48;

/// Parts of a URL from this length on count as secret. Shorter ones are words such as `services` and `workflows`.
const SECRET_MIN_CHARS: usize = 10;

/// A chat service's reason: Slack's plain text, or the code and message in the JSON of Teams. The result is one line of
/// printable ASCII, without the secret parts of `url_path`.
pub fn reason(body: &[u8], url_path: &str) -> Option<String> {
    let is_separator = |c: char| !c.is_ascii_alphanumeric() && !"-_".contains(c);
    let secrets = url_path.split(is_separator).filter(|part| part.len() >= SECRET_MIN_CHARS);
    let text = secrets.fold(parts(body).join(": "), |text, secret| text.replace(secret, "***"));
    let line = text.split_whitespace().collect::<Vec<_>>().join(" ");
    let printable = line.chars().map(|c| if c == ' ' || c.is_ascii_graphic() { c } else { '?' });
    // Gateways answer with HTML pages, whose beginning explains nothing.
    (!line.is_empty() && !line.starts_with('<')).then(|| printable.take(REASON_MAX_CHARS).collect())
}

/// A webhook's reason, if it is an error code such as `invalid_signature`. Free text is omitted, because a receiver's
/// error may quote its own data.
pub fn error_code(body: &[u8], url_path: &str) -> Option<String> {
    parts(body).into_iter().next().filter(|code| {
        let is_word = code.chars().all(|c| c.is_ascii_alphabetic() || "-_.".contains(c));
        is_word && (1..=CODE_MAX_CHARS).contains(&code.len()) && !url_path.contains(code.as_str())
    })
}

fn parts(body: &[u8]) -> Vec<String> {
    let Ok(json) = serde_json::from_slice::<Value>(body) else {
        return vec![String::from_utf8_lossy(body).trim().to_owned()];
    };
    let members = ["/error/code", "/code", "/error", "/error/message", "/message"];
    members.into_iter().filter_map(|member| Some(json.pointer(member)?.as_str()?.to_owned())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const PATH: &str = "/workflows/0123456789abcdef/invoke?sp=%2Frun&sig=Secret-Part_Of";

    #[test]
    fn reasons_are_short_printable_and_free_of_the_url() {
        let teams =
            r#"{"error":{"code":"WorkflowTriggerIsNotEnabled","message":"workflow '0123456789abcdef' is off"}}"#;
        for (body, chat, webhook) in [
            ("invalid_blocks\n", Some("invalid_blocks"), Some("invalid_blocks")),
            (teams, Some("WorkflowTriggerIsNotEnabled: workflow '***' is off"), Some("WorkflowTriggerIsNotEnabled")),
            (PATH, Some("/workflows/***/invoke?sp=%2Frun&sig=***"), None),
            ("Secret-Part_Of", Some("***"), None),
            ("no\r\n\x1b[2J\u{202e}way", Some("no ?[2J?way"), None),
            ("<html>Forbidden</html>", None, None),
            (r#"{"row":"private"}"#, None, None),
            ("", None, None),
        ] {
            assert_eq!(reason(body.as_bytes(), PATH).as_deref(), chat);
            assert_eq!(error_code(body.as_bytes(), PATH).as_deref(), webhook);
        }
        assert_eq!(reason(&[b'a'; 4_000], PATH).map(|text| text.len()), Some(REASON_MAX_CHARS));
    }
}
