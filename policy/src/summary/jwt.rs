//! The approval text of a JWT.

use super::Layout;
use tally_domain::UnixMillis;
use tally_domain::facts::JwtFacts;

pub(super) fn jwt(layout: Layout, facts: &JwtFacts) -> String {
    let expires_at = UnixMillis(facts.expires_at.saturating_mul(1_000));
    let mut parts = vec![format!("JWT with a lifetime of {} seconds, until {expires_at}", facts.lifetime_seconds())];
    // An absent claim is stated, because a verifier may accept such a token for every issuer, subject or audience.
    let part = |name, text: &str| {
        if text.is_empty() { format!("no {name}") } else { format!("{name} {}", layout.client_words(text)) }
    };
    parts.extend([part("issuer", &facts.issuer), part("subject", &facts.subject)]);
    parts.extend(facts.audiences.iter().map(|audience| part("audience", audience)));
    parts.extend(facts.audiences.is_empty().then(|| part("audience", "")));
    parts.extend((facts.token_type != "JWT").then(|| part("type", &facts.token_type)));
    if !facts.claims.is_empty() {
        parts.push(format!(
            "other claims, whose values are not shown: {}",
            layout.client_words(&facts.claims.join(" "))
        ));
    }
    parts.join("; ")
}
