//! The state of a node's share of a key.

/// The state of a share, which the node stores on disk, encrypted by its HSM.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum ShareState {
    /// The HSM decrypts the share, and it matches the key's record.
    Opens,
    /// The node no longer has it: its database was replaced or is an older copy.
    Missing,
    /// The HSM does not have the key that encrypted the share.
    Unsealable,
    /// The share fails to decrypt, or does not match the key's record.
    Damaged,
    /// The share was restored from a backup. It can be used to create new shares, but not to sign.
    Hollow,
}

impl ShareState {
    const ALL: [Self; 5] = [Self::Opens, Self::Missing, Self::Unsealable, Self::Damaged, Self::Hollow];

    /// The state's name in messages to peers and clients.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Opens => "opens",
            Self::Missing => "missing",
            Self::Unsealable => "unsealable",
            Self::Damaged => "damaged",
            Self::Hollow => "hollow",
        }
    }

    /// Parses a state name. Returns `None` for a name that only other versions know.
    pub fn parse(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|state| state.as_str() == name)
    }

    /// Whether the share is unusable for signing until it is restored, repaired or refreshed.
    pub fn is_lost(self) -> bool {
        self != Self::Opens
    }

    /// A description of the state, worded to follow a node's name.
    pub fn words(self) -> &'static str {
        match self {
            Self::Opens => "has its share",
            Self::Missing => "has lost its share: its database does not have the key",
            Self::Unsealable => "has lost its share: its HSM does not have the key that encrypted it",
            Self::Damaged => "has lost its share: the stored share is damaged",
            Self::Hollow => "has restored its lost share from a backup: it can sign after `tally key refresh`",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn share_states_round_trip_and_only_lost_states_are_described_as_lost() {
        for state in ShareState::ALL {
            assert_eq!(ShareState::parse(state.as_str()), Some(state));
            assert_eq!(state.words().contains("lost"), state.is_lost());
        }
        assert_eq!((ShareState::parse(""), ShareState::parse("new")), (None, None));
    }
}
