//! The event types. `docs/events.schema.json` describes each, and a test checks that the two agree.

macro_rules! kinds {
    ($($(#[$doc:meta])* $kind:ident = $word:literal;)+) => {
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
        pub enum Kind { $($(#[$doc])* $kind),+ }

        impl Kind {
            pub const ALL: &'static [Self] = &[$(Self::$kind),+];

            /// Its family and name, such as `request.signed`.
            pub fn word(self) -> &'static str {
                match self { $(Self::$kind => $word),+ }
            }

            /// The CloudEvents `type`. Within a version, fields can only be added. Any other change needs a new
            /// version.
            pub fn type_name(self) -> &'static str {
                match self { $(Self::$kind => concat!("tally.", $word, ".v1")),+ }
            }
        }
    };
}

kinds! {
    /// This node evaluates a request for the first time.
    Submitted = "request.asked";
    /// This node's policy permits a request.
    Permitted = "request.permitted";
    PendingApproval = "request.waiting";
    Approved = "request.approved";
    Rejected = "request.rejected";
    Cancelled = "request.cancelled";
    /// A request expired while it was pending approval.
    Expired = "request.expired";
    /// This node denies a request.
    Refused = "request.refused";
    /// An attempt has failed for a reason other than a denial.
    Failed = "request.failed";
    Signed = "request.signed";
    /// A client reports the outcome of using a signature.
    Reported = "request.reported";
    /// This node is sending a card to a payment processor.
    ForwardSent = "forward.sent";
    /// The processor has responded to a forward.
    ForwardAnswered = "forward.answered";
    /// This node has stopped waiting for the response to a forward.
    ForwardInDoubt = "forward.in_doubt";
    /// This node has started to send a token domain's cards, encrypted to a recipient.
    ExportStarted = "export.started";
    /// An export is complete.
    ExportFinished = "export.finished";
    /// A request nearly exhausts a velocity limit's budget.
    LimitNearlyUsed = "limit.nearly_used";
    /// A velocity limit has too little budget left for a request.
    LimitReached = "limit.reached";
    /// A key or the whole cluster is frozen.
    Frozen = "freeze.set";
    Unfrozen = "freeze.lifted";
    /// This node has received a signed bundle.
    BundleProposed = "bundle.proposed";
    BundleActivated = "bundle.activated";
    BundleVetoed = "bundle.vetoed";
    /// Admins have signed two bundles with the same version.
    BundleForked = "bundle.forked";
    /// The active bundle expires soon.
    BundleExpiring = "bundle.expiring";
    BundleExpired = "bundle.expired";
    /// A scheduled renewal can no longer become active.
    RenewalVoid = "bundle.renewal_void";
    /// A key, KEK or token domain has been created.
    KeyCreated = "key.created";
    /// A threshold key has new shares.
    KeyReshared = "key.reshared";
    KeyRetired = "key.retired";
    KeyDestroyed = "key.destroyed";
    /// This node has erased the key material that it held for a key.
    KeyErased = "key.erased";
    /// A version of a KEK is made or changed.
    KekChanged = "kek.changed";
    /// A KEK has wrapped or unwrapped data.
    KekUsed = "kek.used";
    DomainChanged = "domain.changed";
    /// A token domain has stored, updated, revealed or deleted card numbers.
    DomainUsed = "domain.used";
    /// This node has backed up its share.
    BackupWritten = "backup.written";
    /// A key that has a home node has been restored from a backup.
    BackupRestored = "backup.restored";
    /// This node's operator has accepted the loss of a key, or of the changes in a newer backup.
    LossAccepted = "backup.loss_accepted";
    NodeStarted = "node.started";
    /// This new machine has finished state sync, and now votes.
    NodeJoined = "node.joined";
    /// A machine has been removed from the roster.
    NodeLeft = "node.left";
    /// Another operator accepts this node after a restore.
    NodeAccepted = "node.accepted";
    /// This node has banned a peer for a key.
    NodeBanned = "node.banned";
    /// This node's operator has lifted a ban.
    NodeUnbanned = "node.unbanned";
}

impl Kind {
    /// The kind of a CloudEvents `type`.
    pub fn from_type_name(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|kind| kind.type_name() == name)
    }

    /// Whether this type reports the node's present state instead of an audit log entry; see [`crate::reminder`]. A
    /// filter selects such a type only by its full name.
    pub fn is_reminder(self) -> bool {
        matches!(self, Self::BundleExpiring | Self::BundleExpired | Self::RenewalVoid)
    }

    /// Whether this type can occur thousands of times a second. Such events are sent only if a filter names the type
    /// explicitly.
    pub fn is_high_volume(self) -> bool {
        matches!(self, Self::KekUsed | Self::DomainUsed)
    }
}
