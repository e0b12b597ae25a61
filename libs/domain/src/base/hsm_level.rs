//! How much a node asks of its HSM.

/// The jobs that a node's HSM does. A machine keeps its level for life.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum HsmLevel {
    /// Every job. Each share has a key of its own in the HSM, and destroying that key erases the share.
    #[default]
    Full,
    /// Two fixed key pairs protect the node's identity and shares. It cannot erase a share, or be a home node.
    Shares,
}

impl HsmLevel {
    /// What a node gives up at the level [`Self::Shares`], as a clause that follows the node's name.
    pub const CANNOT_ERASE: &str = "cannot erase old shares: its HSM can still decrypt them from an old copy of its \
        store. To erase them, replace the node and wipe its device";

    /// The stable name.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Full => "full",
            Self::Shares => "shares",
        }
    }
}

impl std::str::FromStr for HsmLevel {
    type Err = &'static str;

    fn from_str(name: &str) -> Result<Self, Self::Err> {
        [Self::Full, Self::Shares].into_iter().find(|level| level.as_str() == name).ok_or("write `full` or `shares`")
    }
}
