//! The reasons why a call is denied or fails. Each has a stable error code, and a message that tells the user what to
//! do.

mod exact;
mod refusal;

pub use exact::ExactReason;
pub use refusal::{Cause, Refusal};

/// `ErrorInfo.domain` of every error.
pub const ERROR_DOMAIN: &str = "tally";

/// The gRPC status of a reason. A denial (`PermissionDenied`) is distinct from a failure (`Unavailable`, `Internal`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Class {
    /// The caller sent something that can never be accepted.
    InvalidArgument,
    /// The caller's identity could not be verified.
    Unauthenticated,
    /// The caller may not do this.
    PermissionDenied,
    /// The present state does not allow it.
    FailedPrecondition,
    /// The requested object does not exist.
    NotFound,
    /// The name or id is taken by something else.
    AlreadyExists,
    /// The request exceeds a limit or the node's capacity.
    ResourceExhausted,
    /// Another attempt won; the same call may succeed later.
    Aborted,
    /// A dependency of the call is unavailable.
    Unavailable,
    /// The call timed out. The caller can query the request's state.
    DeadlineExceeded,
    /// Stored data is corrupt.
    DataLoss,
    /// An internal bug.
    Internal,
}

macro_rules! reasons {
    ($($(#[$doc:meta])* $v:ident = $word:literal, $class:ident, $text:literal;)+) => {
        /// The reason for a denial or failure. Its error code is stable, and its message is a constant.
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

            /// The error message, which states the problem and the remedy.
            pub fn sentence(self) -> &'static str {
                match self { $(Self::$v => $text),+ }
            }

            /// Whether the reason concerns the responding node rather than the request, so that another node may
            /// respond differently.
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
    Malformed = "MALFORMED", InvalidArgument, "A field of the request is missing, unknown or invalid, or the request \
         is not canonically encoded. The error's details name the field, if there is one.";
    /// /// The request exceeds a size limit.
    Oversized = "OVERSIZED", InvalidArgument, "The request exceeds a size limit. Send a smaller request.";
    /// The intent names detached content that this node does not have.
    ContentMissing = "CONTENT_MISSING", FailedPrecondition, "This node does not have the content that the intent \
         refers to by hash. Upload it with PutContent, then send the request to the same node within a minute.";
    /// The transaction cannot be read at all.
    TxUnparseable = "TX_UNPARSEABLE", InvalidArgument, "The content is not an unsigned transaction of a supported type. Check its encoding.";
    /// The transaction's type is known, and never signed.
    TxType = "TX_TYPE", InvalidArgument, "The nodes do not sign transactions of this type. Use a supported type.";
    /// Typed data is not well-formed.
    TypedDataInvalid = "TYPED_DATA_INVALID", InvalidArgument, "The content is not valid EIP-712 typed data, or \
         wallets could interpret it differently. Correct the typed data.";
    /// The payment file cannot be read in full.
    PaymentInvalid = "PAYMENT_INVALID", InvalidArgument, "The content is not a valid pain.001 payment file, or has \
         an unsupported element that a bank would act on. Correct the file.";
    /// The transaction's effect is unknown, and no rule permits that.
    TxOpaque = "TX_OPAQUE", PermissionDenied, "The transaction's effect could not be decoded, and no rule permits \
         opaque transactions with this key. Change the transaction or the policy.";
    /// An input's amount or locking script is not proven.
    TxUnproven = "TX_UNPROVEN", InvalidArgument, "The PSBT does not prove the amount or the locking script of a \
         coin. Have the wallet add or correct that data.";
    /// An input or a signer does not belong to the key.
    TxNotOurs = "TX_NOT_OURS", InvalidArgument, "The transaction spends from an address that is not known to belong to \
         this key. Check the key and the derivation path.";
    /// The transaction could lose money in a way that no rule sees.
    TxUnsafe = "TX_UNSAFE", PermissionDenied, "Signing this transaction could lose money, so no rule can permit it. Correct the transaction.";
    /// The fee exceeds the maximum for the key.
    FeeTooHigh = "FEE_TOO_HIGH", PermissionDenied, "The fee exceeds the maximum for this key. Check the transaction, or raise the maximum in networks.toml.";
    /// A Solana or Tron transaction has expired, or will expire before signing.
    BlockhashExpired = "BLOCKHASH_EXPIRED", FailedPrecondition, "The transaction has expired, or will expire before \
         signing. Rebuild it only after cancelling this request has succeeded, or the chain shows that it has expired \
         without being executed. A Solana blockhash lasts less than 40 seconds, so use a durable nonce if the \
         transaction needs approval. On Tron, set a later expiration time.";
    /// The transaction is for another chain than the intent says, or the key is for another one.
    ChainMismatch = "CHAIN_MISMATCH", InvalidArgument, "The chain in the intent does not match the transaction or the key. Send a request for the correct chain.";
    /// t, n, path or another parameter out of range.
    ParameterRange = "PARAMETER_RANGE", InvalidArgument, "A parameter is out of range. Correct its value.";
    /// The key's scheme cannot do this.
    KeyScheme = "KEY_SCHEME", InvalidArgument, "The key's scheme cannot sign this kind of content. Use another key.";
    /// Not a known client, or not the client of this connection.
    UnknownClient = "UNKNOWN_CLIENT", Unauthenticated, "The client is not in the roster of the active bundle, or the \
         TLS certificate is not the client's or has expired. Check the certificate against roster.toml.";
    /// Not a known node.
    UnknownNode = "UNKNOWN_NODE", Unauthenticated, "The caller is not a node in the roster of the active bundle, or \
         its certificate has expired. Check its certificate and identity key against roster.toml.";
    /// The intent's signature does not verify.
    IntentSignature = "INTENT_SIGNATURE", Unauthenticated, "The intent's signature does not verify under the \
         client's registered key. Sign with the intent key that roster.toml lists.";
    /// The client may not act for this tenant.
    Acl = "ACL", PermissionDenied, "The client may not act for this tenant, use this cluster, or call this method. \
         Check the client's profile and its entry in roster.toml.";
    /// The policy denies the request.
    PolicyDenied = "POLICY_DENIED", PermissionDenied, "The policy denies this request: a rule forbids it, or no rule \
         permits it. Change the request or the policy.";
    /// A rule reads a risk provider's attestation, and the request has no valid one.
    StatementMissing = "STATEMENT_MISSING", PermissionDenied, "The policy requires an attestation from a risk \
         provider, and the request has no valid one. Send one with a new request. If this call was a retry, do so only \
         after cancelling this request has succeeded.";
    /// The request needs more approvals.
    ApprovalsRequired = "APPROVALS_REQUIRED", FailedPrecondition, "The request needs more approvals. Ask approvers from the required groups to approve it.";
    /// An eligible approver has rejected the request.
    Rejected = "REJECTED", PermissionDenied, "An approver has rejected this request, which is final. Ask again \
         with a new request ID only after cancelling this request has succeeded: a rejection can come too late.";
    /// The client has cancelled the request.
    Cancelled = "CANCELLED", FailedPrecondition, "The client has cancelled this request, which is final. Use a new \
         request ID only if the call that cancelled it has succeeded. That call can be repeated.";
    /// The request is signed, so it cannot be cancelled.
    AlreadySigned = "ALREADY_SIGNED", FailedPrecondition, "The request cannot be cancelled or repeated, because it is \
         completed or enough signers have released their partial signatures. Get the result with `tally request \
         show`, unless the request has been archived.";
    /// The approval is not signed by the approver that it names.
    ApprovalSignature = "APPROVAL_SIGNATURE", Unauthenticated, "The approval is not signed with a key of the \
         approver that it names. Use a key that groups.toml in the active bundle lists for that approver.";
    /// The approval is for another request, intent, bundle or summary.
    ApprovalMismatch = "APPROVAL_MISMATCH", FailedPrecondition, "The approval is for a different request, intent, \
         bundle or request summary than this node has. Review the request again, and sign its current summary.";
    /// The approval has expired, or is valid for too long.
    ApprovalExpired = "APPROVAL_EXPIRED", FailedPrecondition, "The approval has expired, or is valid for more than a \
         day. Review the request again, and sign a new approval.";
    /// The approver operates the client that sent the request.
    ApprovalInitiator = "APPROVAL_INITIATOR", PermissionDenied, "The approver operates the client that sent this \
         request, and so cannot approve or reject it. Ask another approver.";
    /// The approver is in no group whose approval the request needs.
    NotAnApprover = "NOT_AN_APPROVER", PermissionDenied, "The approver is not in any group whose approval this \
         request needs. Check that you used the right key file, or ask a member of one of those groups.";
    /// The approver has already approved.
    AlreadyApproved = "ALREADY_APPROVED", AlreadyExists, "This approver has already approved the request, and counts \
         only once, even with another key. Ask another approver.";
    /// The request is not pending approval.
    NotWaiting = "NOT_WAITING", FailedPrecondition, "The request is not pending approval at this node: it has \
         finished, or the policy requires no approval. Check its state with `tally request show`.";
    /// The request exceeds a velocity limit's remaining or total budget, or the limit cannot count it.
    VelocityLimit = "VELOCITY_LIMIT", ResourceExhausted, "The request exceeds a velocity limit, or the limit cannot \
         count it. If the budget is spent, wait for the window to pass or request less. If the limit can never allow \
         it, change the request or the limit.";
    /// The bundle is outside its time of validity.
    BundleExpired = "BUNDLE_EXPIRED", FailedPrecondition, "The policy bundle has expired or is not valid yet. Its \
         admins must sign a new one, for example with `tally policy renew`.";
    /// Not a bundle, or one with content that this version does not enforce.
    BundleInvalid = "BUNDLE_INVALID", InvalidArgument, "The file is not a valid signed policy bundle, or this \
         version cannot enforce all of it. Check its files with `tally policy check`.";
    /// The bundle lacks signatures of the admins who must sign.
    BundleSignatures = "BUNDLE_SIGNATURES", PermissionDenied, "Too few admins of the active bundle have signed this \
         bundle, or it has a signature that is not theirs. Have enough of those admins sign it, and nobody else.";
    /// Two different bundles have the same version.
    BundleForked = "BUNDLE_FORKED", AlreadyExists, "The admins have signed two different bundles with this version. \
         Give the correct one a free version number.";
    /// The bundle is older than the active one.
    BundleDowngrade = "BUNDLE_DOWNGRADE", FailedPrecondition, "The bundle's version is lower than the active \
         version, and nodes never downgrade. To restore old rules, sign them as a new version.";
    /// The bundle does not follow the active one.
    BundleChain = "BUNDLE_CHAIN", FailedPrecondition, "The bundle is not a successor of the active bundle. Pack it \
         as a successor of the active bundle, and sign it again.";
    /// The bundle changes the nodes in a way that is not safe.
    BundleRoster = "BUNDLE_ROSTER", FailedPrecondition, "The bundle changes the roster's nodes in a way that the \
         cluster does not accept. Correct the change, and propose it again.";
    /// A node's operator has not confirmed a change of nodes.
    NodeNotAccepted = "NODE_NOT_ACCEPTED", FailedPrecondition, "The node's operator has not accepted this change of \
         nodes. The operator must compare the keys and run `tallyd --accept-node`.";
    /// The machine that is being replaced or removed still responds.
    NodeAlive = "NODE_ALIVE", FailedPrecondition, "The machine that is being replaced or removed still responds. \
         Stop it, or accept the change with `--even-if-alive`.";
    /// Keys would be lost with a node.
    NodeHoldsKeys = "NODE_HOLDS_KEYS", FailedPrecondition, "Removing the node would lose keys. Replace the node, \
         reshare or retire the keys first, or list them under `keys_lost`.";
    /// Not all nodes are known to support the bundle's edition.
    BundleEdition = "BUNDLE_EDITION", FailedPrecondition, "Some nodes are not known to support the bundle's edition. \
         Upgrade and start those nodes, then propose the bundle again.";
    /// The bundle is still time-locked.
    BundleWaits = "BUNDLE_WAITS", FailedPrecondition, "The bundle is still time-locked, or is a renewal that is \
         scheduled for later or held while another bundle is pending. Check `tally policy status`, and wait.";
    /// A node has vetoed the bundle.
    BundleVetoed = "BUNDLE_VETOED", FailedPrecondition, "The bundle has been vetoed, and can become active only if the \
         veto came too late. Give its replacement a free version number.";
    /// The bundle is active, or can no longer become active.
    BundleSettled = "BUNDLE_SETTLED", FailedPrecondition, "The bundle is already active or has been superseded, so \
         it cannot be activated or vetoed. Check `tally policy history`.";
    /// No such bundle.
    BundleNotFound = "BUNDLE_NOT_FOUND", NotFound, "This node has no bundle with that version. Check `tally policy history`.";
    /// The key has another purpose.
    KeyPurpose = "KEY_PURPOSE", PermissionDenied, "A key has exactly one purpose, and this key's purpose does not \
         allow this kind of content. Use another key.";
    /// A freeze covers the key.
    Frozen = "FROZEN", PermissionDenied, "The key or the whole cluster is frozen. To lift the freeze, run `tally \
         unfreeze --key NAME` (omit `--key` for a cluster-wide freeze), which requires a majority of nodes.";
    /// No such freeze.
    FreezeNotFound = "FREEZE_NOT_FOUND", NotFound, "This node has no such freeze with this scope. List the freezes in force with `tally unfreeze --dry-run`.";
    /// The key is not active.
    KeyNotActive = "KEY_NOT_ACTIVE", FailedPrecondition, "The key is not active yet. Wait until the nodes have certified it.";
    /// The key is retired or destroyed.
    KeyRetired = "KEY_RETIRED", FailedPrecondition, "The key is retired and can never sign again. Use another key.";
    /// The key is to be destroyed, and is not retired.
    KeyNotRetired = "KEY_NOT_RETIRED", FailedPrecondition, "A key must be retired before it is destroyed. Move its assets elsewhere, then run `tally key retire`.";
    /// The key's shares are in a different epoch than the request or the peer assumes.
    StaleEpoch = "STALE_EPOCH", FailedPrecondition, "The key's shares are in a different epoch, because another \
         change came first. Check `tally key show`, and send a new request if it is still needed.";
    /// New shares of the key are being made.
    KeyChanging = "KEY_CHANGING", Aborted, "Another change to this key's shares is in progress. Retry when it has finished.";
    /// The node holds no share of the key.
    NoShare = "NO_SHARE", Unavailable, "This node holds no share of the key. Use another node. If this node has lost \
         its share, run `tally key repair`.";
    /// The node's share comes from a backup.
    HollowShare = "HOLLOW_SHARE", Unavailable, "This node's share was restored from a backup and cannot sign yet. \
         Run `tally key refresh`, or `tally key repair` if a holder has no share.";
    /// A holder that must contribute to the new shares has lost its own.
    RepairNeeded = "REPAIR_NEEDED", FailedPrecondition, "A node has lost its share of the key. Run `tally key \
         repair` for that node, or restore its backup if fewer shares than the threshold remain.";
    /// An operator has not agreed to a repair.
    RepairNotAccepted = "REPAIR_NOT_ACCEPTED", FailedPrecondition, "An operator has not accepted the repair. The \
         operator of every other share holder must run `tallyd --config FILE --accept-repair KEY NODE`.";
    /// No such key.
    KeyNotFound = "KEY_NOT_FOUND", NotFound, "There is no key of that name. List the keys with `tally key list`.";
    /// The name is taken.
    KeyExists = "KEY_EXISTS", AlreadyExists, "A key of that name already exists. Choose another name.";
    /// The key lives in the HSM of another node.
    HomeNode = "HOME_NODE", FailedPrecondition, "The key is in the HSM of another node, and only that home node can use it. Send the same request there.";
    /// The caller asked to export a secret key, or the public key of a key that has none.
    KeyNotExportable = "KEY_NOT_EXPORTABLE", PermissionDenied, "The key never leaves the HSM, and a KEK has no \
         public key to export. Use it to wrap data, or export another key.";
    /// The KEK has no version of that number.
    KekVersionUnknown = "KEK_VERSION_UNKNOWN", NotFound, "The KEK has no such version. List its versions with `tally wrap show`.";
    /// The version is disabled, or will be destroyed.
    KekDisabled = "KEK_DISABLED", FailedPrecondition, "The KEK version is disabled or scheduled for destruction, so \
         it cannot wrap or unwrap. Cancel any scheduled destruction, and enable it.";
    /// The version was destroyed.
    KekDestroyed = "KEK_DESTROYED", FailedPrecondition, "The KEK version has been destroyed, or is being destroyed. \
         Data that it wrapped can no longer be unwrapped. Use another version for new data.";
    /// The change does not fit the version's state.
    KekState = "KEK_STATE", FailedPrecondition, "The state of the KEK version does not allow this change. Check its state with `tally wrap show`.";
    /// The KEK version cannot be copied to a standby HSM.
    KekNotReplicable = "KEK_NOT_REPLICABLE", FailedPrecondition, "The KEK version cannot be copied to a standby HSM: \
         its home node has none, or the version was created before the HSMs were paired. Set up a standby, then \
         rotate the KEK and rewrap.";
    /// Wrapped data fails verification.
    BlobTampered = "BLOB_TAMPERED", InvalidArgument, "The wrapped data failed verification: it was modified, or it \
         belongs to another KEK, tenant or encryption context. The HSM is not at fault. Check the data, the KEK and \
         the context.";
    /// There is no such token domain.
    DomainNotFound = "TOKEN_DOMAIN_NOT_FOUND", NotFound, "This tenant has no token domain of that name. List the domains with `tally domain list`.";
    /// The token domain is suspended.
    DomainSuspended = "TOKEN_DOMAIN_SUSPENDED", FailedPrecondition, "The token domain is suspended, so it cannot tokenize or reveal card numbers. Resume it first.";
    /// The token domain was deleted.
    DomainDeleted = "TOKEN_DOMAIN_DELETED", FailedPrecondition, "The token domain was deleted and its keys are \
         destroyed, so its card numbers can no longer be decrypted. Use another domain.";
    /// The token domain stores no card numbers.
    DomainOneWay = "TOKEN_DOMAIN_ONE_WAY", FailedPrecondition, "The token domain stores only fingerprints of card \
         numbers, so it cannot reveal them or rotate its index key. Use a domain with another mode.";
    /// The domain has no such token.
    TokenNotFound = "TOKEN_NOT_FOUND", NotFound, "The token domain has no such card token. Check which domain issued it.";
    /// The token has expired.
    TokenExpired = "TOKEN_EXPIRED", FailedPrecondition, "The card token has expired. Tokenize the card again.";
    /// The token has no uses left.
    TokenUsedUp = "TOKEN_USED_UP", FailedPrecondition, "The card token has been revealed as often as its domain allows. Tokenize the card again.";
    /// The token is suspended.
    TokenSuspended = "TOKEN_SUSPENDED", FailedPrecondition, "The card token is suspended. Resume it first.";
    /// The token's card number was destroyed.
    TokenShredded = "TOKEN_SHREDDED", FailedPrecondition, "The card token was deleted, and its card number cannot be \
         recovered. Tokenize the card again if it is still needed.";
    /// Not a card number.
    CardInvalid = "CARD_INVALID", InvalidArgument, "The value is not a valid card number. Send 12 to 19 digits with \
         a correct check digit; spaces and dashes are allowed. This error does not repeat the value.";
    /// The standby HSM does not respond.
    HsmStandby = "HSM_STANDBY", Unavailable, "The node's standby HSM does not respond, and a token domain's keys \
         must be created in both HSMs. Existing keys still work. Check `tally hsm status`, and bring the standby \
         back.";
    /// A subject was given to a domain that stores none.
    SubjectNotKept = "SUBJECT_NOT_KEPT", FailedPrecondition, "The token domain gives each card one token for all \
         subjects, so it does not store a subject. Omit the subject, or use a domain that reuses card tokens per \
         subject or never.";
    /// A field for plain text holds a card number.
    CardInText = "CARD_IN_TEXT", InvalidArgument, "A text field, which would be stored and logged unencrypted, \
         appears to contain a card number. Nothing from the request was stored. Send card numbers only in the card \
         number field. Write any other number directly after a letter and without separators, as in c1234.";
    /// The token domain does not accept the card brand.
    CardBrand = "CARD_BRAND", InvalidArgument, "The token domain does not accept cards of this brand. List the accepted brands with `tally domain show`.";
    /// Too few tokens are left for these digits.
    TokensExhausted = "TOKENS_EXHAUSTED", ResourceExhausted, "Half of all card tokens that preserve this card's \
         first and last digits have been issued, which is the safe maximum. Use a domain whose format has more \
         possible card tokens.";
    /// The client seems to guess card numbers.
    EnumerationGuard = "ENUMERATION_GUARD", ResourceExhausted, "Too many different card numbers with the same first \
         and last digits have been tried. Retry later, or ask an administrator.";
    /// A reveal lacks its purpose.
    PurposeRequired = "PURPOSE_REQUIRED", InvalidArgument, "A request to reveal a card number must state a purpose. Add one to the request.";
    /// The stream has more rows than its intent allows.
    BatchRows = "BATCH_ROWS", InvalidArgument, "The stream has more rows than its intent allows, or one message has too many rows. Start another stream.";
    /// The data key has reached its encryption limit.
    DataKeySpent = "DATA_KEY_SPENT", FailedPrecondition, "The token domain's data key has reached the maximum safe number of encryptions. Rotate it.";
    /// Tokens or keys still depend on the key version.
    VersionNeeded = "KEY_VERSION_NEEDED", FailedPrecondition, "The key version cannot be retired, because card \
         tokens or keys still depend on it. Rotate the key, and wait for the rotation to finish.";
    /// The domain has no such key version in that state.
    VersionState = "KEY_VERSION_STATE", FailedPrecondition, "The token domain has no such key version that can be \
         retired. List its key versions with `tally domain show`.";
    /// Another stream is running the same import, or has advanced it further.
    ImportState = "IMPORT_STATE", FailedPrecondition, "Another stream is running the same import, or has advanced it \
         beyond this stream's position. Wait until that stream has finished, then run the same command again.";
    /// The rotation's state does not allow the change.
    RotationState = "ROTATION_STATE", FailedPrecondition, "The rotation's state does not allow this change: it is \
         already running, paused or finished. Check its progress with `tally domain show`.";
    /// No such request.
    RequestNotFound = "REQUEST_NOT_FOUND", NotFound, "This node has no request with that ID for this tenant. Check the ID and the tenant, or try another node.";
    /// The request id names another intent.
    RequestIdConflict = "REQUEST_ID_CONFLICT", AlreadyExists, "The request ID is an idempotency key, and was already \
         used for a different intent. That request may have been carried out. Use a new ID only for a separate \
         operation, or after cancelling that request has succeeded.";
    /// The intent has expired.
    Expired = "EXPIRED", FailedPrecondition, "The intent has expired, but an earlier call may have carried it out. Use \
         a new request ID only if doing it twice is harmless, or after cancelling this request has succeeded.";
    /// The intent is not valid yet.
    TooEarly = "TOO_EARLY", FailedPrecondition, "The intent is not valid yet. Wait, or check the clocks.";
    /// A node's clock is off.
    ClockSkew = "CLOCK_SKEW", Unavailable, "A node's clock differs too much from the other nodes' clocks to check \
         validity periods. Set that clock, and use another node in the meantime.";
    /// The intent is valid for longer than allowed.
    ValidityTooLong = "VALIDITY_TOO_LONG", InvalidArgument, "The intent is valid for longer than allowed. Sign a new \
         one that is valid for at most ten minutes, or for the rule's approval window (a day by default) if it needs \
         approval. It may have the same request ID.";
    /// Nodes hold different bundles.
    BundleMismatch = "BUNDLE_MISMATCH", Aborted, "The nodes have different policy bundles, or the bundle has just \
         changed. Retry. If a node stays behind, check that it can reach its peers.";
    /// The intent requires a newer bundle.
    StalePolicy = "STALE_POLICY", FailedPrecondition, "The node's policy bundle is older than the intent requires. Update the bundle, or use another node.";
    /// The message dates from before a node restarted.
    StaleIncarnation = "STALE_INCARNATION", Aborted, "The message dates from before a node restarted. Retry.";
    /// A node was restored from an older copy and has lost state that it had reported.
    RolledBack = "ROLLED_BACK", FailedPrecondition, "A node was restored from an older copy and may have lost votes, \
         so its peers have fenced it. The operator of each peer must accept it again.";
    /// This node was restored from an older copy.
    Recovering = "RECOVERING", Unavailable, "This node was restored from an older copy, and its peers have fenced \
         it. It takes part in nothing until their operators accept it. Use another node.";
    /// This machine is new, and cannot vote until it has finished state sync.
    Learning = "LEARNING", Unavailable, "This node is a new machine, and cannot take part until it has finished \
         state sync with its peers. Use another node. `tally node status` shows which peers it is waiting for.";
    /// This node is a witness.
    NotASigner = "NOT_A_SIGNER", Unavailable, "This node is a witness, which votes but holds no key shares. Send the request to a signer.";
    /// /// Fewer signers are reachable and able to sign than the key's threshold requires.
    Signers = "SIGNERS", Unavailable, "Fewer signers than the key's threshold are reachable. Bring nodes back and retry with the same request ID.";
    /// /// Fewer nodes are available than the quorum that must vote to reserve a velocity limit's budget.
    Voters = "VOTERS", Unavailable, "A velocity limit applies, and fewer nodes than its quorum are available to \
         reserve the budget. Bring nodes back and retry with the same request ID.";
    /// Too few nodes are reachable for an operation on a key, a freeze or the policy.
    Participants = "PARTICIPANTS", Unavailable, "Too few nodes are reachable for this operation. Bring them back and retry with the same request ID.";
    /// The HSM does not respond.
    Hsm = "HSM", Unavailable, "The node's HSM does not respond, or has refused the operation. Check the node's log \
         and `tally node status`.";
    /// The HSM does not support this kind of key.
    HsmNotOffered = "HSM_NOT_OFFERED", FailedPrecondition, "The node's HSM does not support this kind of key. Choose \
         another scheme, or create the key on another node.";
    /// The node cannot write to its store.
    Storage = "STORAGE", Unavailable, "The node cannot write to its store and has released nothing. Free disk space \
         or repair the disk, then retry.";
    /// A file cannot be written to the backup directory, or cannot be read back.
    BackupFailed = "BACKUP_FAILED", Unavailable, "A node cannot write its backup and read it back. Check `tally \
         recovery status`, mount or repair the backup directory, then retry.";
    /// Too many sessions or calls.
    Overloaded = "OVERLOADED", ResourceExhausted, "The node is overloaded. Wait, then retry.";
    /// Another attempt at the same request is running.
    Contention = "CONTENTION", Aborted, "Another attempt at this request is in progress, or concurrent requests \
         reserved a limit's budget first. Retry with the same request ID.";
    /// A session ended, and no node is to blame.
    SessionAborted = "SESSION_ABORTED", Aborted, "The signing session ended early. Retry with the same request ID.";
    /// A node may still complete an earlier attempt.
    InDoubt = "IN_DOUBT", Aborted, "An earlier attempt may still complete at an unreachable node. Retry with the \
         same request ID when that node is back.";
    /// An authenticated peer broke the protocol.
    ProtocolViolation = "PROTOCOL_VIOLATION", InvalidArgument, "A peer's message violates the protocol. Check that node's version and log.";
    /// The peer is banned for this key.
    PeerBanned = "PEER_BANNED", PermissionDenied, "The peer is banned for this key after a failed check. Sign with \
         the other nodes, and treat the peer as compromised.";
    /// The call took longer than its deadline.
    Deadline = "DEADLINE", DeadlineExceeded, "The call exceeded its deadline. Check the request's state, or retry with the same request ID.";
    /// Stored data fails its integrity check.
    Tampered = "TAMPERED", DataLoss, "Stored data failed its integrity check, and the node refuses to use it. \
         Preserve the disk as evidence first, then restore the node from a good copy.";
    /// An internal bug.
    Bug = "INTERNAL", Internal, "The node had an internal error. Look up the error's ID in the node's log, and report it.";
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn s_7_1_every_reason_has_a_unique_code_and_a_message() {
        let words: std::collections::BTreeSet<_> = Reason::ALL.iter().map(|r| r.as_str()).collect();
        assert_eq!(words.len(), Reason::ALL.len());
        for r in Reason::ALL {
            assert_eq!(Reason::parse(r.as_str()), Some(*r));
            assert!(r.sentence().ends_with('.'));
        }
    }
}
