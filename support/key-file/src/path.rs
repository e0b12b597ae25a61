//! Derivation paths of other wallets, which may have hardened steps.

use crate::KeyFileError;
use std::fmt;
use tally_domain::DerivationPath;

/// The bit that marks a hardened step.
pub(crate) const HARDENED: u32 = 1 << 31;

/// Maximum number of steps. Standard paths have five, and each step costs a point multiplication.
const STEPS_MAX: usize = 16;

const SYNTAX: KeyFileError = KeyFileError::Path("a derivation path looks like m/84h/0h/0h/0/7, with at most 16 steps");

/// A BIP-32 path, such as `m/84h/0h/0h/0/7`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct WalletPath(pub(crate) Vec<u32>);

impl WalletPath {
    /// Parses a path. `h`, `H` or an apostrophe marks a hardened step.
    ///
    /// # Errors
    /// [`KeyFileError::Path`].
    pub fn parse(text: &str) -> Result<Self, KeyFileError> {
        let mut parts = text.trim().split('/');
        if !matches!(parts.next(), Some("m" | "M")) {
            return Err(SYNTAX);
        }
        Self::from_steps(parts)
    }

    pub(crate) fn from_steps<'a>(parts: impl Iterator<Item = &'a str>) -> Result<Self, KeyFileError> {
        let step = |part: &str| {
            let marked = part.strip_suffix(['h', 'H', '\'', '\u{2019}']);
            let index = marked.unwrap_or(part).parse::<u32>().ok().filter(|index| *index < HARDENED)?;
            Some(if marked.is_some() { index | HARDENED } else { index })
        };
        let steps: Option<Vec<_>> = parts.take(STEPS_MAX + 1).map(step).collect();
        steps.filter(|steps| steps.len() <= STEPS_MAX).map(Self).ok_or(SYNTAX)
    }

    /// A path whose steps are all hardened.
    pub(crate) fn hardened(indices: &[u32]) -> Self {
        Self(indices.iter().map(|index| index | HARDENED).collect())
    }

    /// Splits the path after its last hardened step. Nodes can derive the second part.
    pub(crate) fn split(&self) -> Result<(Self, DerivationPath), KeyFileError> {
        let mut account = self.0.clone();
        let rest = account.split_off(self.0.iter().rposition(|step| *step >= HARDENED).map_or(0, |last| last + 1));
        let too_deep = |_| KeyFileError::Path("nodes derive at most 5 steps after the last hardened step of a path");
        Ok((Self(account), DerivationPath::new(rest).map_err(too_deep)?))
    }

    /// Appends the steps of `rest`.
    #[must_use]
    pub fn join(&self, rest: &DerivationPath) -> Self {
        Self([self.0.as_slice(), rest.steps()].concat())
    }
}

impl fmt::Display for WalletPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("m")?;
        let mark = |step: u32| if step >= HARDENED { "h" } else { "" };
        self.0.iter().try_for_each(|step| write!(f, "/{}{}", step & !HARDENED, mark(*step)))
    }
}
