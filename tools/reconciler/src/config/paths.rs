//! The derivation paths of a key that are watched.

use serde::{Deserialize, Serialize, Serializer};
use std::fmt;
use std::ops::RangeInclusive;
use tally_domain::DerivationPath;

/// One path such as `m/1/7`, or consecutive children of one parent such as `m/0/0-99999`.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub(crate) enum PathRange {
    One(DerivationPath),
    Children { parent: DerivationPath, indices: RangeInclusive<u32> },
}

impl PathRange {
    /// Also reads a range of `wallets.toml`, such as `m/0/*`, which ends at `max_index`.
    pub(crate) fn from_pattern(text: &str, max_index: u32) -> Result<Self, String> {
        Self::try_from(text.strip_suffix("/*").map_or_else(|| text.into(), |parent| format!("{parent}/0-{max_index}")))
    }

    pub(crate) fn from_patterns(texts: &[String], max_index: u32) -> anyhow::Result<Vec<Self>> {
        texts.iter().map(|text| Self::from_pattern(text, max_index).map_err(anyhow::Error::msg)).collect()
    }

    /// The parts of this range that are not in `other`.
    pub(crate) fn without(&self, other: &Self) -> Vec<Self> {
        match (self, other.bounds()) {
            (Self::One(path), _) if other.contains(path) => Vec::new(),
            (Self::Children { parent, indices }, Some((steps, first, last))) if parent.steps() == steps => {
                let below = first.checked_sub(1).map(|end| *indices.start()..=end.min(*indices.end()));
                let above = (last + 1).max(*indices.start())..=*indices.end();
                let parts = below.into_iter().chain([above]).filter(|part| !part.is_empty());
                parts.map(|indices| Self::Children { parent: parent.clone(), indices }).collect()
            }
            _ => vec![self.clone()],
        }
    }

    /// At most the first `count` paths.
    pub(crate) fn first(&self, count: u64) -> Option<Self> {
        let more = u32::try_from(count.min(self.count()).checked_sub(1)?).ok()?;
        Some(match self {
            Self::One(_) => self.clone(),
            Self::Children { parent, indices } => {
                Self::Children { parent: parent.clone(), indices: *indices.start()..=indices.start() + more }
            }
        })
    }

    pub(crate) fn is_root(&self) -> bool {
        self.bounds().is_none()
    }

    pub(crate) fn count(&self) -> u64 {
        self.bounds().map_or(1, |(_, first, last)| u64::from(last - first) + 1)
    }

    /// The parent's steps, and the first and last index. `None` for the root.
    pub(super) fn bounds(&self) -> Option<(&[u32], u32, u32)> {
        match self {
            Self::One(path) => path.steps().split_last().map(|(index, parent)| (parent, *index, *index)),
            Self::Children { parent, indices } => Some((parent.steps(), *indices.start(), *indices.end())),
        }
    }

    pub(crate) fn contains(&self, path: &DerivationPath) -> bool {
        match (self, path.steps().split_last()) {
            (Self::One(only), _) => only == path,
            (Self::Children { parent, indices }, Some((index, steps))) => {
                parent.steps() == steps && indices.contains(index)
            }
            (Self::Children { .. }, None) => false,
        }
    }

    /// Every path, in ascending order.
    pub(crate) fn paths(&self) -> Box<dyn Iterator<Item = DerivationPath> + '_> {
        match self {
            Self::One(path) => Box::new(std::iter::once(path.clone())),
            Self::Children { parent, indices } => Box::new(
                indices.clone().filter_map(|index| DerivationPath::new([parent.steps(), &[index]].concat()).ok()),
            ),
        }
    }
}

impl TryFrom<String> for PathRange {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        if text.contains('*') {
            return Err(format!("path `{text}`: wildcards are not supported; give a range, as in m/0/0-999"));
        }
        let parse = |path: &str| DerivationPath::parse(path).map_err(|error| format!("path `{text}`: {error}"));
        let Some((first, last)) = text.split_once('-') else { return parse(&text).map(Self::One) };
        let malformed = || format!("path `{text}`: a range is the last step, in ascending order, as in m/0/0-999");
        let (parent, _) = first.rsplit_once('/').filter(|_| !last.contains('/')).ok_or_else(malformed)?;
        let index = |path: &str| parse(path)?.steps().last().copied().ok_or_else(malformed);
        let indices = index(first)?..=index(&format!("{parent}/{last}"))?;
        if indices.is_empty() { Err(malformed()) } else { Ok(Self::Children { parent: parse(parent)?, indices }) }
    }
}

impl Serialize for PathRange {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.collect_str(self)
    }
}

impl fmt::Display for PathRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::One(path) => path.fmt(f),
            Self::Children { parent, indices } => write!(f, "{parent}/{}-{}", indices.start(), indices.end()),
        }
    }
}
