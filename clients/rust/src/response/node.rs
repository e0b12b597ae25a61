//! Nodes and the policy that they hold.

use super::load::{PresignatureStock, presignatures, work};
use super::signers::{certificate, key_signers};
use super::state_sync::{StateSyncInfo, state_sync};
use super::{BadField, CertificateInfo, FreezeInfo, KeySigners, WorkInfo, freezes};
use std::collections::BTreeMap;
use tally_domain::roster::NodeRole;
use tally_domain::{ClusterId, Digest, Epoch, Incarnation, KeyName, NodeName, UnixMillis};
use tally_proto::v1;

/// The state of a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeInfo {
    /// Its cluster.
    pub cluster: ClusterId,
    /// Its name.
    pub node: NodeName,
    /// Its program's version.
    pub version: String,
    /// How many times it has started.
    pub incarnation: Incarnation,
    /// Its policy bundle.
    pub bundle_digest: Digest,
    /// The version of its active policy bundle.
    pub bundle_version: u64,
    /// Its clock.
    pub time: UnixMillis,
    /// When it started.
    pub started_at: UnixMillis,
    /// The number of entries in its audit log.
    pub log_size: u64,
    /// Sessions that are running.
    pub sessions: u32,
    /// Keys that it has.
    pub keys: u32,
    /// Its HSM.
    pub hsm: HsmInfo,
    /// The other nodes as it sees them.
    pub peers: Vec<PeerInfo>,
    /// The nodes that it has banned.
    pub bans: Vec<BanInfo>,
    /// Whether its peers have fenced it: it was restored from an older copy, and takes part in nothing.
    pub recovering: bool,
    /// The state sync progress, while the node is a new machine that does not vote yet.
    pub learning: Option<StateSyncInfo>,
    /// Freezes in force there.
    pub freezes: Vec<FreezeInfo>,
    /// Its event sinks. Reported only to a client that can see all tenants.
    pub sinks: Vec<super::SinkInfo>,
    /// Its replicas, if its store is in PostgreSQL. Reported only to a client that can see all tenants.
    pub replicas: Option<super::ReplicasInfo>,
    /// Its role in the cluster.
    pub role: NodeRole,
    /// The quorum needed to reserve budget on a velocity limit.
    pub quorum: QuorumInfo,
    /// Its load, and when its keys last signed.
    pub work: WorkInfo,
    /// Its presignatures, for the keys of `work`.
    pub presignatures: BTreeMap<KeyName, PresignatureStock>,
    /// The expiry time of its policy bundle. `None` for an unsigned policy directory, which does not expire.
    pub bundle_not_after: Option<UnixMillis>,
    /// The nodes that can sign with its threshold keys. Empty if the node runs an older version.
    pub key_signers: Vec<KeySigners>,
    /// The expiry times of its own TLS certificates, its peers' certificates, and client certificates that expire soon.
    pub certificates: Vec<CertificateInfo>,
    /// Suspicions against its peers, besides its own bans.
    pub suspicions: Suspicions,
}

/// Signs of misbehavior by a node's peers. They cause no ban, and are meant for operators to review.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Suspicions {
    /// The bans that other nodes have reported.
    pub heard_bans: Vec<ReportedBan>,
    /// The threshold ECDSA checks of peers' messages during which this node crashed, so that their result is unknown.
    pub interrupted_checks: Vec<InterruptedCheckInfo>,
}

/// A ban that another node has reported.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize)]
pub struct ReportedBan {
    /// The node that imposed the ban.
    pub by: NodeName,
    /// The key that the ban applies to.
    pub key: KeyName,
    /// The node that is banned.
    pub node: NodeName,
}

/// The interrupted checks of one peer's messages. Power failures also interrupt checks, so only repetition with the
/// same peer is suspicious.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InterruptedCheckInfo {
    /// The key that the messages were about.
    pub key: KeyName,
    /// The peer whose messages were being checked.
    pub node: NodeName,
    /// The number of interruptions with no 30-day gap between them.
    pub times: u32,
    /// When it was last noticed.
    pub last_at: UnixMillis,
}

/// The quorum needed to reserve budget on a velocity limit, by one node's bundle.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct QuorumInfo {
    /// The total number of voters.
    pub voters: u32,
    /// The number of votes needed.
    pub votes: u32,
    /// How many voters may be faulty while limits still hold.
    pub faulty: u32,
    /// How many more may have forgotten their votes, because they were restored from an older copy.
    pub restored: u32,
    /// Whether the bundle has limits.
    pub limits: bool,
}

/// A node's HSM.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HsmInfo {
    /// Path of the PKCS#11 module.
    pub module: String,
    /// Manufacturer and model.
    pub model: String,
    /// The label of the PKCS#11 token.
    pub label: String,
    /// The serial number of the PKCS#11 token.
    pub serial: String,
    /// The HSM's hardware version.
    pub hardware: String,
    /// The HSM's firmware version.
    pub firmware: String,
    /// The version of PKCS#11 that the module speaks.
    pub cryptoki: String,
    /// Where the module runs: `thread` or `process`.
    pub isolation: String,
    /// The process id of the module, if it runs in a process of its own.
    pub process: Option<u32>,
    /// How often that process has been replaced.
    pub restarts: u32,
    /// Worker sessions open.
    pub sessions: u32,
    /// The current error, if any.
    pub error: Option<String>,
    /// The capabilities of the HSM, in one line.
    pub capabilities: String,
    /// The state of the circuit breaker in front of the HSM: `closed`, `open` or `half-open`.
    pub breaker: String,
    /// Operations that wait for a worker.
    pub queued: u32,
    /// Workers that hang in a call into the module.
    pub hung: u32,
    /// The state of the PIN: `good`, `count low`, `final try`, `refused` or `locked`.
    pub pin: String,
    /// How long ago the identity key last signed, in milliseconds.
    pub proven_ms_ago: Option<u64>,
    /// How long its operations take.
    pub latencies: Vec<LatencyInfo>,
    /// The node's standby HSM, if it has one.
    pub standby: Option<Box<HsmInfo>>,
}

/// How long an operation takes at an HSM.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize)]
pub struct LatencyInfo {
    /// The operation.
    pub operation: String,
    /// How often it has succeeded since the start.
    pub count: u64,
    /// The median, in microseconds.
    pub p50_us: u64,
    /// The 99th percentile, in microseconds.
    pub p99_us: u64,
}

/// A node as another one sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerInfo {
    /// Its name.
    pub node: NodeName,
    /// The address where it serves.
    pub address: String,
    /// Whether it answers the reporting node.
    pub reachable: bool,
    /// How many times it has started.
    pub incarnation: Incarnation,
    /// Its policy bundle, once it is known.
    pub bundle_digest: Option<Digest>,
    /// Its clock minus the reporting node's, in milliseconds. `None` until the two have been in contact.
    pub clock_offset_ms: Option<i64>,
    /// Whether the reporting node has fenced it, because it was restored from an older copy.
    pub fenced: bool,
    /// Whether it is a new machine that is still in state sync, and does not vote yet.
    pub learning: bool,
    /// The newest bundle edition that it supports. `None` until it has been in contact with the reporting node.
    pub edition: Option<u32>,
    /// Its role in the cluster.
    pub role: NodeRole,
    /// The time of the last contact, by the reporting node's clock. `None` if there has been none since that node
    /// started.
    pub last_heard: Option<UnixMillis>,
}

/// A durable ban.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BanInfo {
    /// The key that the ban applies to.
    pub key: KeyName,
    /// The epoch of the key's shares.
    pub epoch: Epoch,
    /// The node that is banned.
    pub node: NodeName,
    /// The check that failed.
    pub what: String,
}

/// The policy bundle in force at a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PolicyInfo {
    /// Its digest.
    pub digest: Digest,
    /// /// The bundle's version.
    pub version: u64,
    /// Its rules in the order of the file.
    pub rules: Vec<ActiveRule>,
    /// The expiry time. `None` for an unsigned policy directory, which does not expire.
    pub not_after: Option<UnixMillis>,
}

/// One rule.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize)]
pub struct ActiveRule {
    /// Its id.
    pub id: String,
    /// `permit` or `forbid`.
    pub effect: String,
}

pub(crate) fn node(s: v1::GetStatusResponse) -> Result<NodeInfo, BadField> {
    let hsm = s.hsm.ok_or(BadField("hsm"))?;
    let quorum = s.quorum.ok_or(BadField("quorum"))?;
    Ok(NodeInfo {
        cluster: ClusterId::parse(&s.cluster).map_err(|_| BadField("cluster"))?,
        node: NodeName::parse(&s.node).map_err(|_| BadField("node"))?,
        version: s.version,
        incarnation: Incarnation(s.incarnation),
        bundle_digest: Digest::from_slice(&s.bundle_digest).ok_or(BadField("bundle_digest"))?,
        bundle_version: s.bundle_version,
        time: UnixMillis(s.time_ms),
        started_at: UnixMillis(s.started_at_ms),
        log_size: s.log_size,
        sessions: s.sessions,
        keys: s.keys,
        hsm: hsm_info(hsm),
        peers: s.peers.into_iter().map(peer).collect::<Result<_, _>>()?,
        bans: s.bans.into_iter().map(ban).collect::<Result<_, _>>()?,
        recovering: s.recovering,
        learning: s.learning.map(state_sync).transpose()?,
        freezes: freezes(s.freezes)?,
        sinks: s.sinks.into_iter().map(super::sink::sink).collect(),
        replicas: s.replicas.map(super::replicas::replicas),
        role: NodeRole::parse(&s.role).ok_or(BadField("role"))?,
        quorum: QuorumInfo {
            voters: quorum.voters,
            votes: quorum.votes,
            faulty: quorum.faulty,
            restored: quorum.restored,
            limits: quorum.limits,
        },
        presignatures: presignatures(&s.key_uses)?,
        work: work(s.key_uses, s.load, s.reload, s.stages)?,
        bundle_not_after: (s.bundle_not_after_ms != 0).then_some(UnixMillis(s.bundle_not_after_ms)),
        suspicions: Suspicions {
            heard_bans: s.heard_bans.into_iter().map(reported_ban).collect::<Result<_, _>>()?,
            interrupted_checks: s.interrupted_checks.into_iter().map(interrupted_check).collect::<Result<_, _>>()?,
        },
        key_signers: key_signers(s.key_signers)?,
        certificates: s.certificates.into_iter().map(certificate).collect(),
    })
}

pub(crate) fn policy(p: v1::GetActiveResponse) -> Result<PolicyInfo, BadField> {
    Ok(PolicyInfo {
        digest: Digest::from_slice(&p.digest).ok_or(BadField("digest"))?,
        version: p.version,
        rules: p.rules.into_iter().map(|r| ActiveRule { id: r.id, effect: r.effect }).collect(),
        not_after: (p.not_after_ms != 0).then_some(UnixMillis(p.not_after_ms)),
    })
}

fn hsm_info(hsm: v1::HsmStatus) -> HsmInfo {
    let latency =
        |l: v1::HsmLatency| LatencyInfo { operation: l.operation, count: l.count, p50_us: l.p50_us, p99_us: l.p99_us };
    HsmInfo {
        module: hsm.module,
        model: hsm.model,
        label: hsm.label,
        serial: hsm.serial,
        hardware: hsm.hardware,
        firmware: hsm.firmware,
        cryptoki: hsm.cryptoki,
        isolation: hsm.isolation,
        process: hsm.process,
        restarts: hsm.restarts,
        sessions: hsm.sessions,
        error: (!hsm.ok).then_some(hsm.error),
        capabilities: hsm.capabilities,
        breaker: hsm.breaker,
        queued: hsm.queued,
        hung: hsm.hung,
        pin: hsm.pin,
        proven_ms_ago: hsm.proven_ms_ago,
        latencies: hsm.latencies.into_iter().map(latency).collect(),
        standby: hsm.standby.map(|other| Box::new(hsm_info(*other))),
    }
}

fn peer(p: v1::Peer) -> Result<PeerInfo, BadField> {
    Ok(PeerInfo {
        node: NodeName::parse(&p.node).map_err(|_| BadField("peers.node"))?,
        address: p.address,
        reachable: p.reachable,
        incarnation: Incarnation(p.incarnation),
        bundle_digest: Digest::from_slice(&p.bundle_digest),
        clock_offset_ms: p.clock_known.then_some(p.clock_offset_ms),
        fenced: p.fenced,
        learning: p.learning,
        edition: (p.edition != 0).then_some(p.edition),
        role: NodeRole::parse(&p.role).ok_or(BadField("peers.role"))?,
        last_heard: (p.last_heard_ms != 0).then_some(UnixMillis(p.last_heard_ms)),
    })
}

fn ban(b: v1::Ban) -> Result<BanInfo, BadField> {
    Ok(BanInfo {
        key: KeyName::parse(&b.key).map_err(|_| BadField("bans.key"))?,
        epoch: Epoch(b.epoch),
        node: NodeName::parse(&b.node).map_err(|_| BadField("bans.node"))?,
        what: b.what,
    })
}

fn reported_ban(b: v1::HeardBan) -> Result<ReportedBan, BadField> {
    Ok(ReportedBan {
        by: NodeName::parse(&b.by).map_err(|_| BadField("heard_bans.by"))?,
        key: KeyName::parse(&b.key).map_err(|_| BadField("heard_bans.key"))?,
        node: NodeName::parse(&b.node).map_err(|_| BadField("heard_bans.node"))?,
    })
}

fn interrupted_check(c: v1::InterruptedCheck) -> Result<InterruptedCheckInfo, BadField> {
    Ok(InterruptedCheckInfo {
        key: KeyName::parse(&c.key).map_err(|_| BadField("interrupted_checks.key"))?,
        node: NodeName::parse(&c.node).map_err(|_| BadField("interrupted_checks.node"))?,
        times: c.times,
        last_at: UnixMillis(c.last_at_ms),
    })
}
