//! The types of events. `docs/events.schema.json` describes each; a test holds the two together.

macro_rules! kinds {
    ($($(#[$doc:meta])* $kind:ident = $word:literal;)+) => {
        /// What an event tells.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Kind { $($(#[$doc])* $kind),+ }

        impl Kind {
            /// Every kind.
            pub const ALL: &'static [Self] = &[$(Self::$kind),+];

            /// Its family and name, such as `request.signed`.
            pub fn word(self) -> &'static str {
                match self { $(Self::$kind => $word),+ }
            }

            /// The CloudEvents `type`. Fields are only added to a version; anything else is the next version.
            pub fn type_name(self) -> &'static str {
                match self { $(Self::$kind => concat!("tally.", $word, ".v1")),+ }
            }
        }
    };
}

kinds! {
    /// This node decides about a request for the first time.
    Asked = "request.asked";
    /// Its policy permits a request.
    Permitted = "request.permitted";
    /// A request waits for persons.
    Waiting = "request.waiting";
    /// A person has approved it.
    Approved = "request.approved";
    /// A person has rejected it.
    Rejected = "request.rejected";
    /// Its client has taken it back.
    Cancelled = "request.cancelled";
    /// Its time ran out while it waited.
    Expired = "request.expired";
    /// This node refuses it.
    Refused = "request.refused";
    /// An attempt has failed, and nobody has said no.
    Failed = "request.failed";
    /// It is signed.
    Signed = "request.signed";
    /// A client says what became of its signature.
    Reported = "request.reported";
    /// A request takes a limit near to its end.
    LimitNearlyUsed = "limit.nearly_used";
    /// A limit has no room for a request.
    LimitReached = "limit.reached";
    /// A key or everything is frozen.
    Frozen = "freeze.set";
    /// Freezes are lifted.
    Unfrozen = "freeze.lifted";
    /// A signed bundle has come.
    BundleProposed = "bundle.proposed";
    /// A bundle decides from here on.
    BundleActivated = "bundle.activated";
    /// A node has vetoed a bundle.
    BundleVetoed = "bundle.vetoed";
    /// Admins have signed two bundles of one number.
    BundleForked = "bundle.forked";
    /// A key, KEK or token domain has its name.
    KeyCreated = "key.created";
    /// A threshold key has new shares.
    KeyReshared = "key.reshared";
    /// A key is retired.
    KeyRetired = "key.retired";
    /// A key is to be destroyed.
    KeyDestroyed = "key.destroyed";
    /// This node has erased its part of a key.
    KeyErased = "key.erased";
    /// A version of a KEK is made or changed.
    KekChanged = "kek.changed";
    /// A KEK has wrapped or opened something.
    KekUsed = "kek.used";
    /// A token domain is changed.
    DomainChanged = "domain.changed";
    /// A token domain has kept, shown or deleted cards.
    DomainUsed = "domain.used";
    /// This node has backed up its share.
    BackupWritten = "backup.written";
    /// A key with one home has come from a backup.
    BackupRestored = "backup.restored";
    /// This node has started.
    NodeStarted = "node.started";
    /// This machine is new, and votes from here on.
    NodeJoined = "node.joined";
    /// A machine has lost its seat.
    NodeLeft = "node.left";
    /// Another operator accepts this node after a restore.
    NodeAccepted = "node.accepted";
    /// This node has banned a peer for a key.
    NodeBanned = "node.banned";
    /// Its operator has lifted that ban.
    NodeUnbanned = "node.unbanned";
}

impl Kind {
    /// The kind of a CloudEvents `type`.
    pub fn of_type(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|kind| kind.type_name() == name)
    }

    /// Whether there can be thousands a second. Those are sent only where they are named.
    pub fn is_bulk(self) -> bool {
        matches!(self, Self::KekUsed | Self::DomainUsed)
    }
}
