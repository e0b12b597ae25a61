//! Decides what an endpoint's error means.
//!
//! Codes alone do not tell: -32005 is a rate limit or too many logs at Infura, and also a transaction's gas limit in
//! Besu. The text therefore decides. A wrong guess changes only whether we retry or divide a call, never a result.

use crate::Kind;

/// The first row with a matching phrase decides.
const PHRASES: &[(Kind, &[&str])] = &[
    // A contract chooses the text that follows this word.
    (Kind::Refused, &["revert"]),
    (
        Kind::RateLimited,
        &[
            "rate limit",
            "rate-limit",
            "ratelimit",
            "rate exceeded",
            "too many requests",
            "request limit reached",
            "request count exceeded",
            "per second",
            "compute units",
            "capacity",
            "credits",
            "quota",
        ],
    ),
    // Errors about a transaction also speak of limits.
    (Kind::Refused, &["gas", "nonce", "underpriced", "insufficient funds"]),
    (
        Kind::Pruned,
        &[
            "pruned",
            "due to pruning",
            "missing trie node",
            "historical state",
            "state is not available",
            "no state available",
            "world state unavailable",
        ],
    ),
    (
        Kind::Behind,
        &[
            "header not found",
            "block not found",
            "unknown block",
            "beyond current head",
            "blockoutofrange",
            "block height out of range",
            "indexing is in progress",
            "not fully downloaded",
        ],
    ),
    (
        Kind::TooLarge,
        &[
            "too large",
            "too big",
            "too many",
            "batch",
            "block range",
            "range limit",
            "response size",
            "returned more than",
            "exceeds limit",
            "exceed max",
            "exceeds max",
            "limited to",
            "query timeout",
        ],
    ),
    (
        Kind::Unavailable,
        &["timed out", "timeout", "busy", "try again", "internal error", "sync is still", "no backend"],
    ),
];

/// The meaning of an HTTP status together with the error in the body, if there is one.
pub(crate) fn classify(status: u16, code: Option<i64>, message: &str) -> Kind {
    let message = message.to_ascii_lowercase();
    let by_text = PHRASES.iter().find(|(_, phrases)| phrases.iter().any(|phrase| message.contains(phrase)));
    match (status, code, by_text.map(|(kind, _)| *kind)) {
        (402 | 429, ..) | (_, Some(429), _) => Kind::RateLimited,
        (401, ..) => Kind::Unauthorized,
        (413, ..) => Kind::TooLarge,
        (_, Some(3), _) => Kind::Refused,
        (_, Some(-32601 | -32604), _) => Kind::Unsupported,
        // Bitcoin Core is starting, or still downloads the chain.
        (_, Some(-28 | -10), _) => Kind::Unavailable,
        // EIP-4444: the node has dropped old blocks.
        (_, Some(4444), _) => Kind::Pruned,
        // Without a code, the text comes from a web server or a gateway, which knows only about limits.
        (_, Some(_), Some(kind)) | (_, None, Some(kind @ (Kind::RateLimited | Kind::TooLarge))) => kind,
        (403, ..) => Kind::Unauthorized,
        // EIP-1474: "limit exceeded".
        (_, Some(-32005), _) => Kind::RateLimited,
        // JSON-RPC 2.0: a fault of the server itself.
        (_, Some(-32603), _) => Kind::Unavailable,
        // Bitcoin Core sends its errors with the statuses 400 and 500.
        (200..300 | 400 | 500, Some(_), _) => Kind::Refused,
        _ => Kind::Unavailable,
    }
}
