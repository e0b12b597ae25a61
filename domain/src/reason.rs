//! Reasons why a call is refused or fails: each has a stable word, and a sentence that tells people what to do.

mod exact;
mod refusal;
mod store;

pub use exact::ExactReason;
pub use refusal::{Cause, Refusal};

/// `ErrorInfo.domain` of every error.
pub const ERROR_DOMAIN: &str = "tally";

/// The gRPC status of a reason. Denied (`PermissionDenied`) is not failed (`Unavailable`, `Internal`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Class {
    /// The caller sent something that can never be accepted.
    InvalidArgument,
    /// The caller is not who it says.
    Unauthenticated,
    /// The caller may not do this.
    PermissionDenied,
    /// The present state does not allow it.
    FailedPrecondition,
    /// There is no such thing.
    NotFound,
    /// The name or id is taken by something else.
    AlreadyExists,
    /// The caller asks for too much at once.
    ResourceExhausted,
    /// Another attempt won; the same call may succeed later.
    Aborted,
    /// Something that the call needs is away.
    Unavailable,
    /// It took too long; the caller can ask for the state.
    DeadlineExceeded,
    /// Stored data is corrupt.
    DataLoss,
    /// A bug of ours.
    Internal,
}

macro_rules! reasons {
    ($($(#[$doc:meta])* $v:ident = $word:literal, $class:ident, $text:literal;)+) => {
        /// The reason of a refusal or failure. Its word is stable, and its sentence constant.
        ///
        /// This list is closed, because programs match it exhaustively. A new reason is an [`ExactReason`].
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
        pub enum Reason { $($(#[$doc])* $v),+ }

        impl Reason {
            /// Every reason.
            pub const ALL: &'static [Reason] = &[$(Reason::$v),+];

            /// `ErrorInfo.reason`.
            pub fn as_str(self) -> &'static str {
                match self { $(Self::$v => $word),+ }
            }

            /// What is wrong and what to do.
            pub fn sentence(self) -> &'static str {
                match self { $(Self::$v => $text),+ }
            }

            /// Whether the reason is about the refusing node, not about the request: another node may answer otherwise.
            pub fn is_of_the_node(self) -> bool {
                matches!(
                    self,
                    Self::Signers
                        | Self::Overloaded
                        | Self::Hsm
                        | Self::Storage
                        | Self::BackupFailed
                        | Self::Tampered
                        | Self::PeerBanned
                        | Self::ContentMissing
                        | Self::StaleEpoch
                        | Self::KeyChanging
                        | Self::NoShare
                        | Self::HollowShare
                        | Self::KeyNotFound
                        | Self::KeyNotActive
                        | Self::BundleMismatch
                        | Self::RolledBack
                        | Self::Recovering
                        | Self::Learning
                        | Self::ClockSkew
                        | Self::Deadline
                        | Self::Bug
                )
            }

            /// The gRPC class.
            pub fn class(self) -> Class {
                match self { $(Self::$v => Class::$class),+ }
            }

            /// Reads `ErrorInfo.reason`.
            pub fn parse(word: &str) -> Option<Self> {
                match word { $($word => Some(Self::$v),)+ _ => None }
            }
        }
    };
}

reasons! {
    /// Not protobuf, not canonical, unknown fields, or a field out of its range.
    Malformed = "MALFORMED", InvalidArgument, "The request is not a canonical message of known, valid fields; build it with the SDK or from the .proto file.";
    /// Larger than the limit.
    Oversized = "OVERSIZED", InvalidArgument, "The request is larger than the limit; send less.";
    /// The intent names detached content that this node does not have.
    ContentMissing = "CONTENT_MISSING", FailedPrecondition, "This node does not have the content that the intent names by its hash; send it with PutContent, and the request to the same node within a minute.";
    /// The transaction cannot be read at all.
    TxUnparseable = "TX_UNPARSEABLE", InvalidArgument, "The content is not an unsigned transaction of a supported type; check its encoding.";
    /// The transaction's type is known, and never signed.
    TxType = "TX_TYPE", InvalidArgument, "Transactions of this type are not signed here; the detail in the metadata says why, and which type to build instead.";
    /// Typed data is not well-formed.
    TypedDataInvalid = "TYPED_DATA_INVALID", InvalidArgument, "The content is not typed data (EIP-712) that every wallet reads alike; see the detail in the metadata.";
    /// The payment file cannot be read in full.
    PaymentInvalid = "PAYMENT_INVALID", InvalidArgument, "The content is not a pain.001 payment file of which every part that a bank acts on is understood; see the detail in the metadata.";
    /// The transaction's effect is unknown, and no rule permits that.
    TxOpaque = "TX_OPAQUE", PermissionDenied, "What the transaction does could not be decoded, and no rule permits opaque transactions with this key.";
    /// What an input is worth, or which script locks it, is not proven.
    TxUnproven = "TX_UNPROVEN", InvalidArgument, "The PSBT does not prove what a coin is worth or how it is locked; the detail in the metadata says what the wallet must add or correct.";
    /// An input or a signer is not the key's.
    TxNotOurs = "TX_NOT_OURS", InvalidArgument, "The transaction spends from an address that this key does not have; check the key and the path, and see the detail in the metadata.";
    /// The transaction could lose money in a way that no rule sees.
    TxUnsafe = "TX_UNSAFE", PermissionDenied, "Signing this transaction could lose money, whatever the rules say; the detail in the metadata says why, and what to change.";
    /// The fee is beyond reason.
    FeeTooHigh = "FEE_TOO_HIGH", PermissionDenied, "The fee is above what this key ever pays; check the transaction, or raise the bound in networks.toml.";
    /// A transaction of Solana is too old, or will be.
    BlockhashExpired = "BLOCKHASH_EXPIRED", FailedPrecondition, "The transaction's blockhash has expired, or will have before it is signed: it lasts 60 to 90 seconds. Build it anew, with a durable nonce if persons must approve it.";
    /// The transaction is for another chain than the intent says, or the key is for another one.
    ChainMismatch = "CHAIN_MISMATCH", InvalidArgument, "The chain that the intent names is not the transaction's, or not the key's; sign for the right chain.";
    /// t, n, path or another parameter out of range.
    ParameterRange = "PARAMETER_RANGE", InvalidArgument, "A parameter is out of its range; see the metadata.";
    /// The key's scheme cannot do this.
    KeyScheme = "KEY_SCHEME", InvalidArgument, "The key's scheme cannot sign this kind of content; use another key.";
    /// Not a known client, or not the client of this connection.
    UnknownClient = "UNKNOWN_CLIENT", Unauthenticated, "The client is not in the roster of the active bundle, or the connection's certificate is not its own or has expired.";
    /// Not a known node.
    UnknownNode = "UNKNOWN_NODE", Unauthenticated, "The caller is not a node of the roster of the active bundle, or its certificate has expired.";
    /// The intent's signature does not verify.
    IntentSignature = "INTENT_SIGNATURE", Unauthenticated, "The intent's signature does not verify under the client's registered key.";
    /// The client may not act for this tenant.
    Acl = "ACL", PermissionDenied, "The client may not act for this tenant, ask this cluster, or call this method.";
    /// The rules deny.
    PolicyDenied = "POLICY_DENIED", PermissionDenied, "Policy does not permit this; the metadata names the rule and the condition, or says that no rule permits it.";
    /// A rule reads a source's statement, and the request has none that counts.
    StatementMissing = "STATEMENT_MISSING", PermissionDenied, "Policy needs a source's signed statement about this request, and has none that counts; the metadata names the source and why. Ask the source, and make a new request with its statement.";
    /// Persons have yet to approve.
    ApprovalsRequired = "APPROVALS_REQUIRED", FailedPrecondition, "Policy permits this once enough persons have approved it; the metadata names the groups and how many of each.";
    /// A person who may approve has said no.
    Rejected = "REJECTED", PermissionDenied, "A person who may approve this has rejected it, which is final; send a new request with a new id if it should be asked again.";
    /// The client has cancelled the request.
    Cancelled = "CANCELLED", FailedPrecondition, "The client has cancelled this request, which is final; send a new request with a new id if it should be done after all.";
    /// The request is signed, so it cannot be cancelled.
    AlreadySigned = "ALREADY_SIGNED", FailedPrecondition, "The request is signed, or enough signers have released their parts of the signature, so that it cannot be cancelled; show the request to get the result.";
    /// The approval is not signed by the person that it names.
    ApprovalSignature = "APPROVAL_SIGNATURE", Unauthenticated, "The approval is not signed by a key that groups.toml of the active bundle gives to the person whom it names.";
    /// The approval is for another request, intent, bundle or summary.
    ApprovalMismatch = "APPROVAL_MISMATCH", FailedPrecondition, "The approval is for another request, intent, bundle or summary than this node has; look at the request again, and sign what is shown now.";
    /// The approval has expired, or is valid for too long.
    ApprovalExpired = "APPROVAL_EXPIRED", FailedPrecondition, "The approval has expired, or would count for longer than a day; look at the request again, and sign a new one.";
    /// The person operates the client that asks.
    ApprovalInitiator = "APPROVAL_INITIATOR", PermissionDenied, "The person operates the client that asks, and does not decide about it; somebody else must.";
    /// The request does not wait for this person.
    NotAnApprover = "NOT_AN_APPROVER", PermissionDenied, "The person belongs to none of the groups that this request waits for; somebody of those groups must decide.";
    /// The person has already approved.
    AlreadyApproved = "ALREADY_APPROVED", AlreadyExists, "This person has approved the request already, and counts once, with whichever key; another person must approve.";
    /// The request does not wait for approvals.
    NotWaiting = "NOT_WAITING", FailedPrecondition, "The request does not wait for approvals at this node: it is done, or policy does not ask for any; show the request to see where it stands.";
    /// The limit does not have this much left, never has, or cannot count the request.
    VelocityLimit = "VELOCITY_LIMIT", ResourceExhausted, "A limit has no room for this request, or cannot count it; the metadata names the limit. If it is spent, wait until its window has passed, or ask for less; if it can never allow this, the metadata says why.";
    /// The bundle is outside its time of validity.
    BundleExpired = "BUNDLE_EXPIRED", FailedPrecondition, "The policy bundle is outside the time that it is valid for; its admins must sign a new one.";
    /// Not a bundle, or one with content that this version does not enforce.
    BundleInvalid = "BUNDLE_INVALID", InvalidArgument, "This is not a signed policy bundle that this version enforces in full; the metadata says what is wrong and where.";
    /// The bundle lacks signatures of the admins who must sign.
    BundleSignatures = "BUNDLE_SIGNATURES", PermissionDenied, "Too few admins of the active bundle have signed this one, or somebody else has; the metadata says which.";
    /// Two bundles have the same number.
    BundleForked = "BUNDLE_FORKED", AlreadyExists, "There is another bundle of this version; the admins have signed both. Give the one that is wanted the next number.";
    /// The bundle is older than the active one.
    BundleDowngrade = "BUNDLE_DOWNGRADE", FailedPrecondition, "The bundle's version is below that of the active one; a node never goes back. Sign the old rules as a new version.";
    /// The bundle does not follow the active one.
    BundleChain = "BUNDLE_CHAIN", FailedPrecondition, "The bundle does not follow the active one; pack it after the active one and sign it again.";
    /// The bundle changes the nodes in a way that is not safe.
    BundleRoster = "BUNDLE_ROSTER", FailedPrecondition, "The bundle changes the nodes of the roster in a way that the cluster does not take; the metadata says why.";
    /// A node's operator has not confirmed a change of nodes.
    NodeNotAccepted = "NODE_NOT_ACCEPTED", FailedPrecondition, "The node's operator has not accepted this change of nodes; the operator compares the keys and runs `tallyd --accept-node`.";
    /// The machine that is to go still answers.
    NodeAlive = "NODE_ALIVE", FailedPrecondition, "The machine that is to lose its seat still answers; stop it, or accept the change with `--even-if-alive`.";
    /// Keys would be lost with a node.
    NodeHoldsKeys = "NODE_HOLDS_KEYS", FailedPrecondition, "Keys would be lost with the node that leaves; replace the node, reshare or retire the keys first, or name them under `keys_lost`.";
    /// Not all nodes read the bundle's edition yet.
    BundleEdition = "BUNDLE_EDITION", FailedPrecondition, "The bundle has a newer edition than every node is known to read; update the nodes that the metadata names first, and propose it again.";
    /// The bundle's waiting time is not over.
    BundleWaits = "BUNDLE_WAITS", FailedPrecondition, "The bundle loosens the active one and its wait is not over; the metadata says when it is.";
    /// A node has vetoed the bundle.
    BundleVetoed = "BUNDLE_VETOED", FailedPrecondition, "The bundle has been vetoed and will not become active; give its successor the next number.";
    /// The bundle is active, or can no longer become active.
    BundleSettled = "BUNDLE_SETTLED", FailedPrecondition, "The bundle is active already, or another has followed the one before it, so that there is nothing to activate or veto; see `tally policy history`.";
    /// No such bundle.
    BundleNotFound = "BUNDLE_NOT_FOUND", NotFound, "This node knows of no bundle of that version; see `tally policy history`.";
    /// The key has another purpose.
    KeyPurpose = "KEY_PURPOSE", PermissionDenied, "The key's purpose does not allow this kind of content; a key has exactly one purpose.";
    /// A freeze covers the key.
    Frozen = "FROZEN", PermissionDenied, "The key, or everything, is frozen; see in the metadata by which node. A majority of nodes must lift the freeze: `tally unfreeze`.";
    /// No such freeze.
    FreezeNotFound = "FREEZE_NOT_FOUND", NotFound, "This node knows of no such freeze of this scope; list the freezes in force and name those.";
    /// The key is not active.
    KeyNotActive = "KEY_NOT_ACTIVE", FailedPrecondition, "The key is not active yet; wait until all nodes have certified it.";
    /// The key is retired or destroyed.
    KeyRetired = "KEY_RETIRED", FailedPrecondition, "The key is retired and never signs again; use another key.";
    /// The key is to be destroyed, and is not retired.
    KeyNotRetired = "KEY_NOT_RETIRED", FailedPrecondition, "Only a retired key is destroyed; move what it holds, then retire it: `tally key retire`.";
    /// The key has other shares than the request or the peer assumes.
    StaleEpoch = "STALE_EPOCH", FailedPrecondition, "The key's shares are of another epoch: another change came first. Look at the key, and order anew what is still needed.";
    /// New shares of the key are being made.
    KeyChanging = "KEY_CHANGING", Aborted, "Another change of this key's shares is under way; retry when it has ended.";
    /// The node holds no share of the key.
    NoShare = "NO_SHARE", Unavailable, "This node holds no share of the key; ask another node. A holder that has lost its share gets one by `tally key repair`.";
    /// The node's share comes from a backup.
    HollowShare = "HOLLOW_SHARE", Unavailable, "This node's share was restored from a backup and cannot sign yet; run `tally key refresh`, or `tally key repair` if a holder has none.";
    /// A holder that must deal has no share.
    RepairNeeded = "REPAIR_NEEDED", FailedPrecondition, "A holder of the key has lost its share; name it in `tally key repair`, or restore its backup if fewer than t shares are left.";
    /// An operator has not agreed to a repair.
    RepairNotAccepted = "REPAIR_NOT_ACCEPTED", FailedPrecondition, "The operator of each other holder must agree to a repair: `tallyd --config FILE --accept-repair KEY NODE`.";
    /// No such key.
    KeyNotFound = "KEY_NOT_FOUND", NotFound, "There is no key of that name; list the keys to see which exist.";
    /// The name is taken.
    KeyExists = "KEY_EXISTS", AlreadyExists, "A key of that name exists already; choose another name.";
    /// The key lives in the HSM of another node.
    HomeNode = "HOME_NODE", FailedPrecondition, "The key lives in the HSM of another node, which alone decides for it; send the same request there.";
    /// The key's secret, or a public half that it does not have, was asked for.
    KeyNotExportable = "KEY_NOT_EXPORTABLE", PermissionDenied, "The key never leaves the HSM, and a key that wraps others has no public half; wrap data with it, or export another key.";
    /// The KEK has no version of that number.
    KekVersionUnknown = "KEK_VERSION_UNKNOWN", NotFound, "The KEK has no such version; show it to see which there are.";
    /// The version is disabled, or will be destroyed.
    KekDisabled = "KEK_DISABLED", FailedPrecondition, "The KEK's version is disabled or is to be destroyed, so that it neither wraps nor unwraps; enable it, or cancel its destruction first.";
    /// The version was destroyed.
    KekDestroyed = "KEK_DESTROYED", FailedPrecondition, "The KEK's version was destroyed, or is being destroyed; what it wrapped cannot be opened any more by anyone.";
    /// The change does not fit the version's state.
    KekState = "KEK_STATE", FailedPrecondition, "The KEK's version is not in a state that allows this change; show the KEK to see its versions.";
    /// The version cannot be copied to a second token.
    KekNotReplicable = "KEK_NOT_REPLICABLE", FailedPrecondition, "The KEK's version cannot reach a standby token: its home has none, or the version was made before the two were a pair; with a standby, rotate the KEK and rewrap.";
    /// Wrapped data does not open.
    BlobTampered = "BLOB_TAMPERED", InvalidArgument, "The wrapped data does not check: it was changed, or it was wrapped by another KEK, for another tenant or with another encryption context. The HSM is well.";
    /// There is no such token domain.
    DomainNotFound = "TOKEN_DOMAIN_NOT_FOUND", NotFound, "There is no token domain of that name for this tenant; list the domains to see which exist.";
    /// The token domain is suspended.
    DomainSuspended = "TOKEN_DOMAIN_SUSPENDED", FailedPrecondition, "The token domain is suspended, so that it gives and reveals nothing; resume it first.";
    /// The token domain was deleted.
    DomainDeleted = "TOKEN_DOMAIN_DELETED", FailedPrecondition, "The token domain was deleted and its keys are destroyed; nobody can open its card numbers any more.";
    /// The domain keeps no card numbers.
    DomainOneWay = "TOKEN_DOMAIN_ONE_WAY", FailedPrecondition, "The token domain keeps no card numbers, only their fingerprints: nothing can be revealed, and its index key cannot be rotated.";
    /// The domain has no such token.
    TokenNotFound = "TOKEN_NOT_FOUND", NotFound, "The token domain has no such token.";
    /// The token has expired.
    TokenExpired = "TOKEN_EXPIRED", FailedPrecondition, "The token has expired; tokenize the card again.";
    /// The token has no uses left.
    TokenUsedUp = "TOKEN_USED_UP", FailedPrecondition, "The token has been revealed as often as its domain allows; tokenize the card again.";
    /// The token is suspended.
    TokenSuspended = "TOKEN_SUSPENDED", FailedPrecondition, "The token is suspended; resume it first.";
    /// The token's card number was destroyed.
    TokenShredded = "TOKEN_SHREDDED", FailedPrecondition, "The token was deleted; its card number is gone for good.";
    /// Not a card number.
    CardInvalid = "CARD_INVALID", InvalidArgument, "This is not a card number: 12 to 19 digits with a right check digit, spaces and dashes allowed; the metadata says what is wrong. It is not repeated.";
    /// The standby token does not answer.
    HsmStandby = "HSM_STANDBY", Unavailable, "The node's standby token does not answer, and keys of token domains are made on both tokens or not at all; see `tally hsm status`. What is there goes on working.";
    /// A subject was given to a domain that stores none.
    SubjectNotKept = "SUBJECT_NOT_KEPT", FailedPrecondition, "The token domain gives a card the same token whoever's card it is, so that it does not keep whose it is; leave the subject out, or use a domain that reuses tokens per subject, or not at all.";
    /// A field for plain text holds a card number.
    CardInText = "CARD_IN_TEXT", InvalidArgument, "A field for plain text, named in the metadata, holds what looks like a card number: such text is kept and logged as it is. Nothing of the request was kept; send a card number in the field for card numbers only.";
    /// A brand that the domain does not take.
    CardBrand = "CARD_BRAND", InvalidArgument, "The token domain does not take cards of this brand; show the domain to see which it takes.";
    /// Too few tokens are left for these digits.
    TokensExhausted = "TOKENS_EXHAUSTED", ResourceExhausted, "Half of all tokens that keep these digits have been given, which is as many as is safe; use a domain with a larger format.";
    /// The client seems to guess card numbers.
    EnumerationGuard = "ENUMERATION_GUARD", ResourceExhausted, "Too many different card numbers with the same first and last digits were asked about; wait until the time in the metadata, or ask an administrator.";
    /// A reveal lacks its purpose.
    PurposeRequired = "PURPOSE_REQUIRED", InvalidArgument, "A card number is revealed for a purpose only; say which.";
    /// The stream has more rows than its intent allows.
    BatchRows = "BATCH_ROWS", InvalidArgument, "The stream has more rows than its opening intent allows, or a message with more rows than fit; begin another stream.";
    /// The data key has encrypted as often as it may.
    DataKeySpent = "DATA_KEY_SPENT", FailedPrecondition, "The token domain's data key has encrypted as often as is safe; rotate it.";
    /// Tokens or keys still depend on the key version.
    VersionNeeded = "KEY_VERSION_NEEDED", FailedPrecondition, "Tokens or keys still depend on this version, so that it is not retired; rotate first, and let the rotation end.";
    /// The domain has no such key version in that state.
    VersionState = "KEY_VERSION_STATE", FailedPrecondition, "The token domain has no such key version that could be retired; show the domain to see which there are.";
    /// Another stream runs the same import, or it has come further.
    ImportState = "IMPORT_STATE", FailedPrecondition, "The same import is under way in another stream, or has come further than this one knows; wait until that has ended, and give the same command once more.";
    /// The rotation's state does not allow the change.
    RotationState = "ROTATION_STATE", FailedPrecondition, "The rotation is not in a state for this: it is under way, paused or over already; show the domain to see how far it is.";
    /// No such request.
    RequestNotFound = "REQUEST_NOT_FOUND", NotFound, "There is no request of that id for this tenant at this node.";
    /// The request id names another intent.
    RequestIdConflict = "REQUEST_ID_CONFLICT", AlreadyExists, "The request id already names a different intent; draw a new id for a new request.";
    /// The intent has expired.
    Expired = "EXPIRED", FailedPrecondition, "The intent has expired; sign a new one with a new request id.";
    /// The intent is not valid yet.
    TooEarly = "TOO_EARLY", FailedPrecondition, "The intent is not valid yet; wait, or check the clocks.";
    /// A node's clock is off.
    ClockSkew = "CLOCK_SKEW", Unavailable, "A node's clock is too far from the others' to tell when something is valid; the metadata says which node and by how much. Set its clock, or ask another node meanwhile.";
    /// The intent is valid for longer than allowed.
    ValidityTooLong = "VALIDITY_TOO_LONG", InvalidArgument, "The intent is valid for longer than allowed; sign a new one for at most ten minutes, or a day where persons must approve. It may have the same request id.";
    /// Nodes hold different bundles.
    BundleMismatch = "BUNDLE_MISMATCH", Aborted, "The nodes hold different policy bundles, or it has just changed; the metadata shows the digests. Retry; a node that stays behind must reach the others.";
    /// The client wants a newer bundle.
    StalePolicy = "STALE_POLICY", FailedPrecondition, "The node's policy bundle is older than the intent demands; update the bundle.";
    /// A node started again, or an older start of it speaks.
    StaleIncarnation = "STALE_INCARNATION", Aborted, "The message is from an earlier start of the node; retry.";
    /// A node was restored from an older copy and has forgotten what it had shown.
    RolledBack = "ROLLED_BACK", FailedPrecondition, "The node shows less than it had shown before: it was restored from an older copy and may have forgotten votes. Its peers have fenced it; an operator of each of them must accept it.";
    /// This node was restored from an older copy.
    Recovering = "RECOVERING", Unavailable, "This node was restored from an older copy and its peers have fenced it; it takes part in nothing until their operators accept it. Ask another node.";
    /// This machine is new, and does not vote yet.
    Learning = "LEARNING", Unavailable, "This node is a new machine, and takes part only once the nodes that stayed have told it what they voted for; ask another node. `tally node status` shows whom it waits for.";
    /// This node is a witness.
    NotASigner = "NOT_A_SIGNER", Unavailable, "This node is a witness: it votes where a limit applies, and holds no share of any key. Ask one of the signers in the metadata.";
    /// Fewer than t signers.
    Signers = "SIGNERS", Unavailable, "Fewer signers than the key's threshold can be reached; bring nodes back and retry with the same request id.";
    /// Fewer voters than a limit needs.
    Voters = "VOTERS", Unavailable, "A limit applies, and fewer nodes than its quorum could be reached to agree that it leaves room; bring nodes back and retry with the same request id.";
    /// Too few of the nodes that a key, a freeze or a policy needs.
    Participants = "PARTICIPANTS", Unavailable, "Creating a key or new shares needs all of its nodes, naming one in an HSM, lifting a freeze or ending a key a majority of all, and a new policy as many as a limit does; bring nodes back and retry with the same request id.";
    /// The token does not answer.
    Hsm = "HSM", Unavailable, "The node's HSM does not answer; see the node's log and `tally node status`.";
    /// The token does not support this kind of key.
    HsmNotOffered = "HSM_NOT_OFFERED", FailedPrecondition, "The node's HSM does not offer this kind of key; choose another scheme, or create the key in another node.";
    /// The disk does not take writes.
    Storage = "STORAGE", Unavailable, "The node cannot write to its store and has released nothing; free space or repair the disk, then retry.";
    /// The medium for backups does not take a file, or does not give it back.
    BackupFailed = "BACKUP_FAILED", Unavailable, "A node cannot write its backup and read it back; mount or repair its medium (`tally recovery status`), then retry.";
    /// Too many sessions or calls.
    Overloaded = "OVERLOADED", ResourceExhausted, "The node has as much work as it takes on; retry after a pause.";
    /// Another attempt at the same request is running.
    Contention = "CONTENTION", Aborted, "Another attempt at this request is in progress; retry with the same request id.";
    /// A session ended, and no node is to blame.
    SessionAborted = "SESSION_ABORTED", Aborted, "The signing session ended early; retry with the same request id.";
    /// A node may still complete an earlier attempt.
    InDoubt = "IN_DOUBT", Aborted, "An earlier attempt may still complete at a node that is away; retry with the same request id when it is back.";
    /// An authenticated peer broke the protocol.
    ProtocolViolation = "PROTOCOL_VIOLATION", InvalidArgument, "A peer's message does not follow the protocol; the metadata names the round.";
    /// The peer is banned for this key.
    PeerBanned = "PEER_BANNED", PermissionDenied, "The peer is banned for this key after a failed check; sign with the other nodes, and treat the peer as compromised.";
    /// The call took longer than its deadline.
    Deadline = "DEADLINE", DeadlineExceeded, "The call took longer than its deadline; ask for the request's state, or retry with the same request id.";
    /// Stored data does not match its seal.
    Tampered = "TAMPERED", DataLoss, "Stored data does not check against its seal; the node refuses to use it. Restore the node from a good copy.";
    /// A bug of ours.
    Bug = "INTERNAL", Internal, "The node hit an error of its own; the metadata has an id to look up in its log.";
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn s_7_1_every_reason_has_its_own_word_and_a_sentence() {
        let words: std::collections::BTreeSet<_> = Reason::ALL.iter().map(|r| r.as_str()).collect();
        assert_eq!(words.len(), Reason::ALL.len());
        for r in Reason::ALL {
            assert_eq!(Reason::parse(r.as_str()), Some(*r));
            assert!(r.sentence().ends_with('.'));
        }
    }
}
