//! What the model answers.

use serde::{Deserialize, Serialize};

/// The verdicts, from best to worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Verdict {
    /// None of the others.
    Usual,
    /// Recent outflow is far above the usual for such a period.
    Burst,
    /// The amount is far above the payee's or the key's usual amounts.
    Large,
    /// The payee has no payment that is old and large enough.
    NewPayee,
    /// The payee is new, and resembles a known one.
    Lookalike,
}

impl Verdict {
    pub const ALL: [Self; 5] = [Self::Usual, Self::Burst, Self::Large, Self::NewPayee, Self::Lookalike];

    /// The name that rules read.
    pub fn name(self) -> &'static str {
        match self {
            Self::Usual => "usual",
            Self::Burst => "burst",
            Self::Large => "large",
            Self::NewPayee => "new-payee",
            Self::Lookalike => "lookalike",
        }
    }

    /// How a request with this verdict counts.
    pub fn standing(self) -> Standing {
        if self == Self::Usual { Standing::Ordinary } else { Standing::Flagged }
    }
}

impl std::fmt::Display for Verdict {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.name())
    }
}

/// Whether a request may raise a baseline.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Standing {
    /// It was `usual`, or is older than the provider.
    Ordinary,
    /// It had another verdict, or none.
    Flagged,
}

/// A verdict with its reason. The greater of two is the worse.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Assessment {
    /// The worst verdict that applies.
    pub verdict: Verdict,
    /// A sentence for people. It can name other payees of the key.
    pub reason: String,
}
