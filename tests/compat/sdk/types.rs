//! Every public type of the SDK 0.2.0, and every type that its signatures and public fields lead to.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU32;
use std::path::PathBuf;
use std::time::Duration;
use tally_client::{
    ActiveRule, BackupItem, BackupsInfo, BanInfo, BoundCard, CardRow, CardStream, CertificateInfo, ChangeInfo,
    ChangedKek, Child, Client, ClientError, Code, CreatedKek, CreatedKey, DataKey, DecidedInfo, Deleted, DomainInfo,
    DomainKeyInfo, DoneBy, Draft, EndedKey, EventPage, EventQuery, Exit, ExplainedInfo, FollowerInfo, Found, FreezeInfo,
    Frozen, GivenToken, HeardBan, HeardInfo, HsmInfo, Indexed, InterruptedCheckInfo, JudgementInfo, KekInfo,
    KekVersionInfo, KeyBacking, KeyEndAtNode, KeyInfo, KeySigner, KeySigners, KeyUse, LatencyInfo, LearningInfo,
    LimitChargeInfo, LimitInfo, LimitsInfo, LineInfo, ListedSignature, LogCheckpoint, NewShares, NodeInfo, NotActive,
    OldBackup, Order, OutcomeInfo, PathInfo, PeerInfo, PendingInfo, Plain, PolicyInfo, PresignatureStock, Profile,
    ProfileError, ProposalInfo, Proposed, QuorumInfo, Refused, ReplayCounts, ReplayedChange, ReplicasInfo, Report,
    ReportTable, RequestDetails, RequestFilter, RequestInfo, RequestPage, RequestPayment, RequestState, Revealed,
    RotationInfo, Row, RowRefused, SaidInfo, SealedIntent, Signed, SinkInfo, StageInfo, Stands, Suspicions, TellerInfo,
    Tenants, TokenInfo, TokenStream, Tokenized, Told, Unfrozen, Unwrapped, VetoedBundle, Watched, WorkInfo, Wrapped,
    WrappedBy,
};
use tally_domain::{
    Action, Backing, ClientId, ClusterId, ContentKind, DerivationPath, Digest, DomainName, EncryptionContext, Epoch,
    FreezeId, FreezeName, HsmKeySpec, HsmScheme, Incarnation, Intent, Interval, KekChange, KekNumber, KeyName, KeySpec,
    LimitId, LineId, ModelName, Network, NodeName, PersonName, PublicKey, Purpose, Reason, RequestId, Scheme, Scope,
    SecretBytes, SourceName, Subject, Tenant, Threshold, UnixMillis, VerdictName, WalletKind, WrapCall,
};
use tally_domain::activation::BundleName;
use tally_domain::boot::Statement;
use tally_domain::detached::ContentRef;
use tally_domain::dsse::{Envelope, Signature, SigningKey, VerifyingKey};
use tally_domain::key::change::{ShareChange, ShareOrder};
use tally_domain::key::end::EndState;
use tally_domain::outcome::Progress;
use tally_domain::reason::Class;
use tally_domain::roster::NodeRole;
use tally_domain::share::ShareState;
use tally_domain::signatures::RawDigest;
use tally_domain::solana::SolanaTransaction;
use tally_domain::source::SourceStatement;
use tally_domain::token::{Brand, Reuse, Token, TokenDomain};
use tally_domain::vote::Certificate;
use tally_proto::v1::ReportRow;
use tally_tokenization::{Call, DomainChange, DomainSpec, Format, RotatedKey};
use tally_tokenization::call::Import;
use tally_tokenization::pan::Form;
use tally_tokenization::spec::{Keeping, Mode};

exhaustive_structs! {
    ActiveRule { id: String, effect: String }
    BackupItem {
        kind: String, name: String, version: u64, state: String, why: Option<String>, made: Option<UnixMillis>,
    }
    BackupsInfo {
        node: NodeName, time: UnixMillis, recovery_key: Option<Digest>, same_key_peers: Vec<String>,
        faults: Vec<String>, items: Vec<BackupItem>, item_count: u64, missing_count: u64, old: Vec<OldBackup>,
        old_count: u64, drill: Option<(String, UnixMillis)>, drill_passed: Option<UnixMillis>,
    }
    BanInfo { key: KeyName, epoch: Epoch, node: NodeName, what: String }
    CardRow { number: SecretBytes, subject: Option<Subject>, line: u64 }
    CertificateInfo { whose: String, name: Option<String>, not_after: UnixMillis }
    ChangeInfo { direction: String, file: String, item: String, words: String }
    ChangedKek { version: KekVersionInfo, rule: String }
    Child { public_key: Vec<u8>, evm_address: Option<String> }
    CreatedKek { kek: KekInfo, rule: String }
    CreatedKey { key: KeyInfo, rule: String }
    DataKey { wrapped: Wrapped, plaintext: Option<SecretBytes> }
    DecidedInfo {
        leaf: u64, time: UnixMillis, from: String, bundle: Digest, verdict: String, reason: Option<String>,
        summary: String, rule: Option<String>, condition: Option<String>, again: Option<JudgementInfo>,
        limits: Vec<LimitChargeInfo>,
    }
    Deleted { deleted: u64, by: DoneBy }
    DomainInfo {
        name: KeyName, home: NodeName, state: String, format: String, reuse: String, mode: String, uses: Option<u32>,
        life_s: Option<u32>, brands: Vec<String>, keys: Vec<DomainKeyInfo>, rotations: Vec<RotationInfo>,
        doomed_keys: u32,
    }
    DomainKeyInfo { key: String, version: u32, state: String, dependents: u64, made_at: UnixMillis, sealed: u64 }
    DoneBy { rule: String, home: NodeName }
    EndedKey { rule: Option<String>, certified_by: RequestId, nodes: Vec<KeyEndAtNode> }
    EventPage { events: Vec<String>, cursor: String }
    EventQuery { since: String, follow: bool, types: Vec<String>, tenants: Vec<String> }
    ExplainedInfo { decisions: Vec<DecidedInfo>, said: Vec<HeardInfo>, outcome: Option<OutcomeInfo> }
    FollowerInfo { address: String, behind: u64, silent: Duration, version: String, too_old: bool }
    Found { tokens: Vec<Token>, by: DoneBy }
    FreezeInfo { name: FreezeName, scope: Scope, time: UnixMillis, intent_digest: Digest }
    Frozen { freeze: FreezeInfo, rule: Option<String>, told: Told }
    HeardBan { by: NodeName, key: KeyName, node: NodeName }
    HeardInfo { person: PersonName, verdict: String, at: UnixMillis, leaf: u64, bundle: Digest, void: Option<String> }
    HsmInfo {
        module: String, model: String, label: String, serial: String, hardware: String, firmware: String,
        cryptoki: String, isolation: String, process: Option<u32>, restarts: u32, sessions: u32, error: Option<String>,
        capabilities: String, breaker: String, queued: u32, hung: u32, pin: String, proven_ms_ago: Option<u64>,
        latencies: Vec<LatencyInfo>, standby: Option<Box<HsmInfo>>,
    }
    InterruptedCheckInfo { key: KeyName, node: NodeName, times: u32, last_at: UnixMillis }
    JudgementInfo {
        bundle: BundleName, verdict: String, reason: Option<String>, facts: String, rules: Vec<String>,
        near_misses: Vec<(String, String)>, missing: Vec<String>, approvers: Vec<PersonName>,
        charges: Vec<LimitChargeInfo>, errors: Vec<String>, uncounted: Vec<String>,
    }
    KekInfo { name: KeyName, home: NodeName, state: String, versions: Vec<KekVersionInfo> }
    KekVersionInfo {
        number: KekNumber, state: String, id: [u8; 16], check_value: String, made_at: UnixMillis,
        destroy_at: Option<UnixMillis>, wraps: u64, replicable: bool,
    }
    KeyEndAtNode { node: NodeName, state: Option<EndState>, reason: Option<Reason> }
    KeyInfo {
        name: KeyName, backing: KeyBacking, purpose: Purpose, state: String, public_key: Vec<u8>,
        evm_address: Option<String>, not_backed_up_at: Option<Vec<String>>, network: Option<String>,
    }
    KeySigner { node: NodeName, share: Option<ShareState>, barred: Option<String> }
    KeySigners { keys: Vec<KeyName>, count: u32, t: u32, signers: Vec<KeySigner> }
    KeyUse { name: KeyName, state: String, last_signature: Option<UnixMillis> }
    LatencyInfo { operation: String, count: u64, p50_us: u64, p99_us: u64 }
    LearningInfo { needed: u32, tellers: Vec<TellerInfo> }
    LimitChargeInfo {
        limit: String, by: Vec<(String, String)>, decimals: Option<u8>, amount: u128, max: u128, window_ms: u64,
        stands: Option<Stands>,
    }
    LimitInfo {
        id: LimitId, max: u128, decimals: Option<u8>, window_ms: u64, scope: Vec<(String, String)>,
        lines: Vec<LineInfo>,
    }
    LimitsInfo { node: NodeName, time: UnixMillis, bundle_digest: Digest, limits: Vec<LimitInfo> }
    LineInfo { line: LineId, by: Vec<(String, String)>, taken: Vec<(Interval, UnixMillis)>, more: bool }
    ListedSignature {
        path: DerivationPath, signature: Vec<u8>, recovery_id: u8, public_key: Vec<u8>, signed_bytes: Vec<u8>,
    }
    LogCheckpoint { note: String, size: u64 }
    NodeInfo {
        cluster: ClusterId, node: NodeName, version: String, incarnation: Incarnation, bundle_digest: Digest,
        bundle_version: u64, time: UnixMillis, started_at: UnixMillis, log_size: u64, sessions: u32, keys: u32,
        hsm: HsmInfo, peers: Vec<PeerInfo>, bans: Vec<BanInfo>, recovering: bool, learning: Option<LearningInfo>,
        freezes: Vec<FreezeInfo>, sinks: Vec<SinkInfo>, replicas: Option<ReplicasInfo>, role: NodeRole,
        quorum: QuorumInfo, work: WorkInfo, presignatures: BTreeMap<KeyName, PresignatureStock>,
        bundle_not_after: Option<UnixMillis>, key_signers: Vec<KeySigners>, certificates: Vec<CertificateInfo>,
        suspicions: Suspicions,
    }
    NotActive { reason: String, votes_needed: u32, votes: u32, waits_for: Vec<String> }
    OldBackup { file: String, digest: Digest, made: UnixMillis, why: String, keep: Option<String> }
    OutcomeInfo {
        state: String, reason: Option<String>, limit: Option<String>, room_at: Option<UnixMillis>, missing: Vec<String>,
    }
    PathInfo { rule: String, needed: Vec<(String, u32)>, missing: Vec<(String, u32)> }
    PeerInfo {
        node: NodeName, address: String, reachable: bool, incarnation: Incarnation, bundle_digest: Option<Digest>,
        clock_offset_ms: Option<i64>, fenced: bool, learning: bool, edition: Option<u32>, role: NodeRole,
        last_heard: Option<UnixMillis>,
    }
    PendingInfo {
        node: NodeName, tenant: Tenant, request_id: RequestId, client: ClientId, key: KeyName, intent_digest: Digest,
        bundle: Digest, summary: String, summary_digest: Digest, expires_at: UnixMillis, owner: NodeName, signers: u32,
        state: String, reason: Option<String>, limit: Option<String>, room_at: Option<UnixMillis>,
        needs: Vec<Vec<PathInfo>>, said: Vec<SaidInfo>, approvers: Vec<(PersonName, Vec<VerifyingKey>)>,
        initiators: Vec<(PersonName, Vec<VerifyingKey>)>,
    }
    PolicyInfo { digest: Digest, version: u64, rules: Vec<ActiveRule>, not_after: Option<UnixMillis> }
    PresignatureStock { ready: u32, wanted: u32 }
    ProposalInfo {
        name: BundleName, previous: Option<Digest>, state: String, first_seen: UnixMillis, due: Option<UnixMillis>,
        activated: Option<UnixMillis>, tightens: bool, vetoed_by: Vec<NodeName>, voted_by: Vec<NodeName>,
        changes: Vec<ChangeInfo>,
    }
    Proposed { proposal: ProposalInfo, told: Told, not_active: Option<NotActive> }
    QuorumInfo { voters: u32, votes: u32, faulty: u32, restored: u32, limits: bool }
    Refused {
        endpoint: String, reason: Reason, code: Code, metadata: BTreeMap<String, String>, retry_after: Option<Duration>,
    }
    ReplayCounts {
        requests: u64, unchanged: u64, tightened: u64, loosened: u64, otherwise: u64, skipped: u64,
        assumes: Vec<String>,
    }
    ReplayedChange {
        time: UnixMillis, tenant: Tenant, request: RequestId, summary: String, was: String, was_rule: String,
        now: String, now_rule: String, limits: Vec<LimitChargeInfo>, missing: Vec<String>,
    }
    ReplicasInfo {
        owner: String, head: u64, appends: u64, steps_of_followers: u64, followers: Vec<FollowerInfo>,
        server_version: String, synchronous_commit: String, synchronous_standby_names: String,
        refused_setting: Option<String>,
    }
    RequestInfo {
        tenant: Tenant, request_id: RequestId, client: ClientId, key: KeyName, action: String, intent_digest: Digest,
        state: RequestState, received_at: UnixMillis, updated_at: UnixMillis, said: Vec<SaidInfo>,
    }
    RequestPage { requests: Vec<RequestInfo>, next: Option<String> }
    Revealed { value: SecretBytes, by: DoneBy }
    RotationInfo { key: String, to_version: u32, state: String, done: u64, shred: bool }
    Row<u8> { index: u64, outcome: Result<u8, RowRefused> }
    RowRefused { reason: Reason, detail: String }
    SaidInfo { person: PersonName, verdict: String, at: UnixMillis, key: Option<VerifyingKey> }
    Signed {
        signature: Vec<u8>, recovery_id: u8, signed_payload: Vec<u8>, public_key: Vec<u8>, rule: String,
        home: Option<NodeName>, certificate: Certificate, signed_bytes: Vec<u8>, signatures: Vec<ListedSignature>,
        format: Option<WalletKind>, final_transaction: Vec<u8>, transaction_id: Option<String>,
    }
    SinkInfo {
        name: String, kind: String, cursor: String, behind_leaves: u64, oldest: Option<UnixMillis>,
        failing: Option<(UnixMillis, String)>, next_try: Option<UnixMillis>, paused: bool,
    }
    StageInfo { session: String, stage: String, count: u64, time: Duration }
    Stands { taken: u128, left: u128, full: bool, room_at: Option<UnixMillis> }
    Suspicions { heard_bans: Vec<HeardBan>, interrupted_checks: Vec<InterruptedCheckInfo> }
    TellerInfo { node: NodeName, done: bool, ids: u64, claims: u64, names: u64, trouble: Option<String> }
    TokenInfo {
        token: Token, state: String, brand: Option<String>, bin: Option<String>, last4: Option<String>, digits: u32,
        subject: Option<String>, made_at: UnixMillis, expires_at: Option<UnixMillis>, uses_left: Option<u32>,
    }
    Tokenized { token: Token, created: bool, by: DoneBy }
    Told { acknowledged: Vec<NodeName>, waiting: Vec<NodeName> }
    Unfrozen { lifted: Vec<FreezeName>, rule: Option<String>, signers: usize, told: Told }
    Unwrapped { plaintext: SecretBytes, by: WrappedBy }
    VetoedBundle { proposal: ProposalInfo, rule: Option<String>, told: Told }
    Watched { request: Option<RequestInfo>, cursor: String }
    WorkInfo {
        keys: Vec<KeyUse>, calls: u32, queued: u32, requests: u32, reload: Option<(UnixMillis, Option<String>)>,
        stages: Vec<StageInfo>,
    }
    Wrapped { blob: Vec<u8>, by: WrappedBy }
    WrappedBy { version: KekNumber, rule: String, home: NodeName }
    BundleName { version: u64, digest: Digest }
    Certificate { votes: Vec<Statement> }
    Digest { 0: [u8; 32] }
    Envelope { payload: Vec<u8>, payload_type: String, signatures: Vec<Signature> }
    Epoch { 0: u32 }
    FreezeId { 0: [u8; 16] }
    FreezeName { by: NodeName, id: FreezeId }
    HsmKeySpec { scheme: HsmScheme, purpose: Purpose, home: NodeName }
    Incarnation { 0: u64 }
    Intent {
        request_id: RequestId, tenant: Tenant, client: ClientId, action: Action, key: KeyName, path: DerivationPath,
        kind: ContentKind, chain: String, content: Vec<u8>, detached: Option<ContentRef>, purpose: Purpose,
        not_before: UnixMillis, expires_at: UnixMillis, min_bundle_version: u64, note: String, cluster: ClusterId,
        statements: Vec<Envelope>,
    }
    KekNumber { 0: u32 }
    KeySpec { scheme: Scheme, threshold: Threshold, purpose: Purpose }
    LineId { 0: Digest }
    RawDigest { digest: Digest, path: DerivationPath, merkle_root: Option<Digest> }
    RequestId { 0: [u8; 16] }
    ShareOrder { from: Epoch, change: ShareChange }
    Signature { key_id: String, signature: Vec<u8> }
    SolanaTransaction { transaction: Vec<u8>, signers: Vec<DerivationPath>, payees: Vec<String>, mints: Vec<String> }
    SourceStatement {
        source: SourceName, subject: Digest, model: ModelName, score: Option<u32>, verdict: Option<VerdictName>,
        expires_at: UnixMillis,
    }
    Statement { signed: Option<Envelope>, boot_cert: Option<Envelope> }
    TokenDomain { tenant: Tenant, name: DomainName }
    UnixMillis { 0: u64 }
    DomainSpec {
        domain: TokenDomain, home: NodeName, format: Format, reuse: Reuse, keeping: Keeping, life_s: Option<NonZeroU32>,
        brands: BTreeSet<Brand>,
    }
    Import { id: RequestId, source: Digest }
    ReportTable { id: String, title: String, columns: Vec<String>, rows: Vec<ReportRow>, remark: String }
    ReportRow { cells: Vec<String> }
    RequestDetails {
        state: String, rule: String, reason: String, note: String, transaction: String, payment_count: u64,
        payments: Vec<RequestPayment>,
    }
    RequestFilter {
        since_ms: u64, until_ms: u64, state: String, key: String, payee: String, note: String, text: String,
        least: String, most: String,
    }
    RequestPayment { asset: String, amount: String, address: String, payee: String }
}

exhaustive_enums! {
    Exit { Done, Other, Usage, Denied, NeedsApproval, Unavailable }
    KeyBacking {
        Threshold {
            scheme: Scheme, threshold: Threshold, epoch: Epoch, participants: Vec<NodeName>, xpub: Option<String>,
            chain_code: Option<Digest>,
        },
        Hsm { public_key: PublicKey, home: NodeName }, Kek { check_value: String, home: NodeName },
    }
    RequestState {
        Received, AwaitingApproval { 0: Option<Box<PendingInfo>> }, Refused { 0: String },
        Completed { 0: Option<Box<Signed>> },
    }
    Tenants { Own, All }
    Action {
        Sign, CreateKey, CreateHsmKey, GenerateDataKey, Wrap, Unwrap, Rewrap, CreateKek, ChangeKek, Freeze, Unfreeze,
        RetireKey, DestroyKey, RefreshKey, RepairKey, ReshareKey, VetoPolicy, CreateDomain, ChangeDomain, Tokenize,
        Reveal, SearchToken, ShowToken, DeleteToken, SuspendToken, ResumeToken, TokenizeMany, RevealMany,
    }
    Backing { Threshold, Hsm }
    Brand {
        Unknown, Visa, Mastercard, Amex, Discover, Diners, Jcb, UnionPay, Maestro, Mir, RuPay, Elo, Hipercard, Verve,
        Uatp,
    }
    Class {
        InvalidArgument, Unauthenticated, PermissionDenied, FailedPrecondition, NotFound, AlreadyExists,
        ResourceExhausted, Aborted, Unavailable, DeadlineExceeded, DataLoss, Internal,
    }
    ContentKind {
        EvmTransaction, Message, KeySpec, RawDigest, Iso20022, HsmKeySpec, WrapSpec, KekSpec, FreezeSpec, UnfreezeSpec,
        KeyEnd, ShareOrder, VetoSpec, DomainSpec, DomainChange, TokenCall, TypedData, PersonalMessage, RawDigests, Psbt,
        BitcoinMessage, SolanaTransaction, SolanaMessage,
    }
    EndState { Retired, Destroying, Destroyed }
    HsmScheme { EcdsaP256, EcdsaSecp256k1, Ed25519, Rsa3072 }
    KekChange {
        Rotate, Disable { 0: KekNumber }, Enable { 0: KekNumber }, Destroy { 0: KekNumber, 1: u32 },
        Cancel { 0: KekNumber }, Replicate { 0: KekNumber },
    }
    Network {
        Bitcoin, BitcoinTestnet, BitcoinTestnet4, BitcoinSignet, BitcoinRegtest, Solana, SolanaDevnet, SolanaTestnet,
    }
    NodeRole { Signer, Witness }
    Progress { Sent, Final, Failed }
    PublicKey { P256 { 0: _ }, Secp256k1 { 0: _ }, Ed25519 { 0: _ }, Rsa3072 { 0: Box<_> } }
    Purpose { Transaction, Message, Raw, Wrap, Tokenize }
    Reason {
        Malformed, Oversized, ContentMissing, TxUnparseable, TxType, TypedDataInvalid, PaymentInvalid, TxOpaque,
        TxUnproven, TxNotOurs, TxUnsafe, FeeTooHigh, BlockhashExpired, ChainMismatch, ParameterRange, KeyScheme,
        UnknownClient, UnknownNode, IntentSignature, Acl, PolicyDenied, StatementMissing, ApprovalsRequired, Rejected,
        Cancelled, AlreadySigned, ApprovalSignature, ApprovalMismatch, ApprovalExpired, ApprovalInitiator,
        NotAnApprover, AlreadyApproved, NotWaiting, VelocityLimit, BundleExpired, BundleInvalid, BundleSignatures,
        BundleForked, BundleDowngrade, BundleChain, BundleRoster, NodeNotAccepted, NodeAlive, NodeHoldsKeys,
        BundleEdition, BundleWaits, BundleVetoed, BundleSettled, BundleNotFound, KeyPurpose, Frozen, FreezeNotFound,
        KeyNotActive, KeyRetired, KeyNotRetired, StaleEpoch, KeyChanging, NoShare, HollowShare, RepairNeeded,
        RepairNotAccepted, KeyNotFound, KeyExists, HomeNode, KeyNotExportable, KekVersionUnknown, KekDisabled,
        KekDestroyed, KekState, KekNotReplicable, BlobTampered, DomainNotFound, DomainSuspended, DomainDeleted,
        DomainOneWay, TokenNotFound, TokenExpired, TokenUsedUp, TokenSuspended, TokenShredded, CardInvalid, HsmStandby,
        SubjectNotKept, CardInText, CardBrand, TokensExhausted, EnumerationGuard, PurposeRequired, BatchRows,
        DataKeySpent, VersionNeeded, VersionState, ImportState, RotationState, RequestNotFound, RequestIdConflict,
        Expired, TooEarly, ClockSkew, ValidityTooLong, BundleMismatch, StalePolicy, StaleIncarnation, RolledBack,
        Recovering, Learning, NotASigner, Signers, Voters, Participants, Hsm, HsmNotOffered, Storage, BackupFailed,
        Overloaded, Contention, SessionAborted, InDoubt, ProtocolViolation, PeerBanned, Deadline, Tampered, Bug,
    }
    Reuse { Random, PerDomain, PerSubject }
    Scheme { EcdsaSecp256k1, Ed25519, Taproot }
    Scope { All, Key { 0: KeyName } }
    ShareChange { Refresh, Repair { 0: BTreeSet<NodeName> }, Reshare { t: u32, nodes: BTreeSet<NodeName> } }
    ShareState { Opens, Missing, Unsealable, Damaged, Hollow }
    SigningKey { Ed25519 { 0: _ }, P256 { 0: _ } }
    VerifyingKey { Ed25519 { 0: _ }, P256 { 0: _ } }
    WalletKind { Psbt, BitcoinMessage, SolanaTransaction, SolanaMessage }
    WrapCall {
        GenerateDataKey { bytes: usize, plaintext: bool, version: Option<KekNumber> },
        Wrap { commitment: Digest, version: Option<KekNumber> }, Unwrap { blob: Digest },
        Rewrap { blob: Digest, version: Option<KekNumber> },
    }
    Call {
        Tokenize { card: Digest }, Reveal { token: Token, form: Form }, Search { card: Digest }, Show { token: Token },
        Suspend { token: Token }, Resume { token: Token }, Delete { token: Token }, DeleteSubject { subject: Digest },
        TokenizeMany { rows_max: u32, import: Option<Import> }, RevealMany { rows_max: u32, form: Form },
    }
    DomainChange {
        Rotate { 0: RotatedKey }, Shred, Pause { 0: RotatedKey }, Continue { 0: RotatedKey },
        Retire { 0: RotatedKey, 1: u32 }, Suspend, Resume, Delete,
    }
    Form { Full, Masked, BinLast4 }
    Format { Opaque, Uuid, Num19, Bin6Last4Alnum, Bin6Last4LuhnInvalid, Bin8Last4Alnum }
    Keeping { Reversible { mode: Mode, uses: Option<NonZeroU32> }, OneWay }
    Mode { Strict, Hybrid }
    RotatedKey { Kek, Data, Index }
}

open_structs! {
    CardStream { rule: String, lines_done: u64 }
    Indexed<u8> { found: u8, next: Option<String>, behind: u64 }
    NewShares { epoch: Epoch, switched: bool, rule: Option<String>, behind: Vec<NodeName> }
    Profile { tenant: Tenant, client: ClientId, cluster: ClusterId, endpoints: Vec<String> }
    Report { title: String, tables: Vec<ReportTable>, html: String }
    TokenStream { rule: String }
}

open_enums! {
    ClientError {
        Profile { 0: ProfileError }, Order { field: &'static str, want: &'static str }, Refused { 0: Box<Refused> },
        UnknownReason { endpoint: String, code: Code, word: String }, Unreachable { endpoint: String, what: String },
        Deadline { endpoint: String }, Status { endpoint: String, code: Code, message: String },
        Answer { endpoint: String, field: &'static str }, Randomness, NoRuntime,
    }
    ProfileError {
        Read { path: PathBuf, source: std::io::Error }, TooLarge { path: PathBuf },
        Exposed { path: PathBuf, mode: u32 }, Toml { path: PathBuf, message: String }, Endpoints { path: PathBuf },
        IntentKey { path: PathBuf }, Tls { what: String },
    }
}

const _: fn((Token, bool)) -> GivenToken = |value| value;

/// The types that have a second path.
mod other_paths {
    use tally_domain::claim::Interval;
    use tally_domain::digest::Digest;
    use tally_domain::freeze::{FreezeId, FreezeName, Scope};
    use tally_domain::hsm_key::HsmKeySpec;
    use tally_domain::ids::{
        ClientId, ClusterId, DomainName, Epoch, Incarnation, KeyName, LimitId, ModelName, NodeName, PersonName,
        RequestId, SourceName, Subject, Tenant, VerdictName,
    };
    use tally_domain::intent::{Action, ContentKind, Intent, KeySpec, WalletKind};
    use tally_domain::kek::{KekChange, KekNumber};
    use tally_domain::limit::LineId;
    use tally_domain::network::Network;
    use tally_domain::path::DerivationPath;
    use tally_domain::reason::Reason;
    use tally_domain::scheme::{Backing, HsmScheme, Purpose, Scheme};
    use tally_domain::secret::SecretBytes;
    use tally_domain::spki::PublicKey;
    use tally_domain::threshold::Threshold;
    use tally_domain::time::UnixMillis;
    use tally_domain::wrap::{EncryptionContext, WrapCall};
    use tally_tokenization::call::Call;
    use tally_tokenization::change::{DomainChange, RotatedKey};
    use tally_tokenization::format::Format;
    use tally_tokenization::spec::DomainSpec;
}
