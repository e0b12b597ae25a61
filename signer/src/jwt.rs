//! The home node's checks of a JWT. Rules decide on the intent's content, so the content must describe the token that
//! the signature completes.

use tally_domain::facts::JwtFacts;
use tally_domain::jwt::JwtContent;
use tally_domain::{Edition, Reason, Refusal, UnixMillis};

/// How far `iat` may be ahead of the home node's clock, for clients whose clocks run fast. Most verifiers ignore `iat`,
/// so a token can be valid for this much longer than the lifetime that rules see.
const ISSUED_AHEAD_MAX_SECONDS: u64 = 60;

/// Checks that `content` is exactly the content for this signing input, and that the token is current.
pub(crate) fn check(content: &[u8], signing_input: &[u8], edition: Edition, now: UnixMillis) -> Result<(), Refusal> {
    let malformed = |detail: &str| Refusal::malformed("jwt_signing_input").with("detail", detail);
    if signing_input.is_empty() {
        return Err(malformed("every Sign call for a JWT must include its signing input, because no node stores it"));
    }
    let actual = JwtContent::of_signing_input_under(edition, signing_input).map_err(|bad| malformed(bad.0))?;
    if actual.to_bytes() != content {
        return Err(malformed("the intent's content does not describe this signing input"));
    }
    check_times(&actual.facts, now.0 / 1_000)
}

fn check_times(facts: &JwtFacts, now_seconds: u64) -> Result<(), Refusal> {
    let detail = if facts.issued_at > now_seconds + ISSUED_AHEAD_MAX_SECONDS {
        format!(
            "the token's `iat` is {} seconds ahead of the node's clock, and at most {ISSUED_AHEAD_MAX_SECONDS} are \
             allowed; check the client's clock, and give times in seconds",
            facts.issued_at - now_seconds
        )
    } else if facts.expires_at <= now_seconds {
        "the token has already expired; request a new one, with a lifetime that covers any wait for approvals".into()
    } else {
        return Ok(());
    };
    Err(Refusal::new(Reason::ParameterRange).with("detail", detail))
}
