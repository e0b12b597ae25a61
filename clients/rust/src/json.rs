//! The JSON form of responses, as `tally --json` prints it. Scripts depend on every member's name and type.
//!
//! A response whose fields already match its JSON form derives `Serialize` where it is defined. A response that holds a
//! secret must never implement `Serialize`.

#[cfg(test)]
mod tests;

use crate::activity::Report;
use crate::backups::{BackupItem, BackupsInfo, OldBackup};
use crate::exact_key::{ExactBacking, ExactKeyInfo};
use crate::key_retirement::RetirementAtNode;
use crate::response::{
    ApprovalInfo, BanInfo, BucketInfo, CertificateInfo, DecisionInfo, DomainInfo, DomainKeyInfo, EvaluationInfo,
    FollowerInfo, FreezeInfo, HsmInfo, InterruptedCheckInfo, KekInfo, KekVersionInfo, KeyInfo, KeyUse, LimitChargeInfo,
    LimitInfo, ListedSignature, LoggedApproval, NodeInfo, OutcomeInfo, PathInfo, PeerInfo, PendingInfo, PolicyInfo,
    ProposalInfo, QuorumInfo, ReplayedChange, SinkInfo, TokenInfo, Unfrozen,
};
use serde::ser::{SerializeMap as _, SerializeStruct as _};
use serde::{Serialize, Serializer};
use tally_domain::UnixMillis;
use tally_domain::facts::Amount;
use tally_proto::v1::ReportTable;

/// Implements `Serialize` from a list of members, in output order. A member without a value is the field of that name.
macro_rules! serialize_as {
    (@value $this:ident, $member:ident) => { &$this.$member };
    (@value $this:ident, $member:ident, $value:expr) => { &$value };
    ($($this:ident: $response:ty { $($member:ident $(: $value:expr)?),+ $(,)? })+) => {$(
        impl Serialize for $response {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                let $this = self;
                let count = [$(stringify!($member)),+].len();
                let mut object = serializer.serialize_struct(stringify!($response), count)?;
                $(object.serialize_field(stringify!($member), serialize_as!(@value $this, $member $(, $value)?))?;)+
                object.end()
            }
        }
    )+};
}

fn millis(time: Option<UnixMillis>) -> Option<u64> {
    time.map(|time| time.0)
}

fn text(value: Option<impl ToString>) -> Option<String> {
    value.map(|value| value.to_string())
}

fn list<'a, T, U>(items: &'a [T], convert: impl Fn(&'a T) -> U) -> Vec<U> {
    items.iter().map(convert).collect()
}

// Node status

/// The workload of a node. The ages and presignatures of its keys come from other parts of its status.
struct Workload<'a> {
    node: &'a NodeInfo,
}

struct KeyWorkload<'a> {
    node: &'a NodeInfo,
    key: &'a KeyUse,
}

#[derive(Serialize)]
struct Reload<'a> {
    at_ms: u64,
    fault: &'a Option<String>,
}

#[derive(Serialize)]
struct Drill<'a> {
    outcome: &'a str,
    started_ms: u64,
}

serialize_as! {
    node: NodeInfo {
        node, role: node.role.as_str(), cluster, version, incarnation: node.incarnation.0,
        bundle_digest: node.bundle_digest.to_string(), bundle_version,
        bundle_not_after_ms: millis(node.bundle_not_after), time_ms: node.time.0, started_at_ms: node.started_at.0,
        log_size, sessions, keys, hsm, work: Workload { node }, peers, learning, quorum, certificates, replicas, sinks,
        recovering, freezes, bans, heard_bans: node.suspicions.heard_bans,
        interrupted_checks: node.suspicions.interrupted_checks,
    }
    load: Workload<'_> {
        calls: load.node.work.calls, queued: load.node.work.queued, requests: load.node.work.requests,
        keys: list(&load.node.work.keys, |key| KeyWorkload { node: load.node, key }),
        reload: load.node.work.reload.as_ref().map(|(at, fault)| Reload { at_ms: at.0, fault }),
    }
    load: KeyWorkload<'_> {
        name: load.key.name, state: load.key.state, last_signature_ms: millis(load.key.last_signature),
        age_ms: load.key.last_signature.map(|at| load.node.time.0.saturating_sub(at.0)),
        presignatures: load.node.presignatures.get(&load.key.name).map_or(0, |stock| stock.ready),
        presignatures_wanted: load.node.presignatures.get(&load.key.name).map_or(0, |stock| stock.wanted),
    }
    hsm: HsmInfo {
        ok: hsm.error.is_none(), error, module, model, label, serial, hardware, firmware, cryptoki, isolation, process,
        restarts, sessions, capabilities, breaker, queued, hung, pin, proven_ms_ago, latencies, standby,
    }
    peer: PeerInfo {
        node, address, reachable, incarnation: peer.incarnation.0, bundle_digest: text(peer.bundle_digest),
        clock_offset_ms, fenced, learning, edition, role: peer.role.as_str(), last_heard_ms: millis(peer.last_heard),
    }
    quorum: QuorumInfo { limits, voters, votes, may_be_bad: quorum.faulty, may_have_forgotten: quorum.restored }
    certificate: CertificateInfo { whose, name, not_after_ms: certificate.not_after.0 }
    follower: FollowerInfo {
        address, behind, silent_ms: follower.silent.as_millis(), version, can_take_over: follower.can_take_over(),
    }
    sink: SinkInfo {
        name, kind, cursor, behind_leaves, oldest_ms: millis(sink.oldest),
        failing_since_ms: sink.failing.as_ref().map(|(since, _)| since.0),
        fault: sink.failing.as_ref().map(|(_, fault)| fault), next_try_ms: millis(sink.next_try), paused,
    }
    ban: BanInfo { key, epoch: ban.epoch.0, node, what }
    check: InterruptedCheckInfo { key, node, times, last_at_ms: check.last_at.0 }
    freeze: FreezeInfo {
        scope: freeze.scope.as_str(), key: freeze.scope.key(), node: freeze.name.by, id: freeze.name.id.to_string(),
        since: freeze.time.to_string(), since_ms: freeze.time.0, intent_digest: freeze.intent_digest.to_string(),
    }
    unfrozen: Unfrozen { rule, signers, acknowledged: unfrozen.told.acknowledged, waiting: unfrozen.told.waiting }
    backups: BackupsInfo {
        node, well: backups.is_healthy(), time_ms: backups.time.0, recovery_key: text(backups.recovery_key),
        same_key_peers, faults, item_count, missing_count, old_count, items, old,
        drill: backups.drill.as_ref().map(|(outcome, at)| Drill { outcome, started_ms: at.0 }),
        drill_passed_ms: millis(backups.drill_passed),
    }
    item: BackupItem { kind, name, version, state, why, made_ms: millis(item.made) }
    old: OldBackup { file, sha256: old.digest.to_string(), made_ms: old.made.0, why, keep }
}

// Keys, signatures and card tokens

impl Serialize for KeyInfo {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        ExactKeyInfo::from(self.clone()).serialize(serializer)
    }
}

impl Serialize for ExactKeyInfo {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut object = serializer.serialize_map(None)?;
        object.serialize_entry("name", &self.name)?;
        object.serialize_entry("backing", self.backing.kind().as_str())?;
        object.serialize_entry("scheme", self.backing.scheme())?;
        object.serialize_entry("purpose", self.purpose.as_str())?;
        object.serialize_entry("state", &self.state)?;
        object.serialize_entry("public_key", &hex::encode(&self.public_key))?;
        object.serialize_entry("evm_address", &self.evm_address)?;
        object.serialize_entry("backed_up", &self.not_backed_up_at.as_ref().map(Vec::is_empty))?;
        object.serialize_entry("not_backed_up_at", &self.not_backed_up_at)?;
        object.serialize_entry("network", &self.network)?;
        match &self.backing {
            ExactBacking::Threshold { threshold, epoch, participants, xpub, chain_code, .. } => {
                object.serialize_entry("chain_code", &chain_code.map(|code| hex::encode(code.0)))?;
                object.serialize_entry("t", &threshold.t())?;
                object.serialize_entry("n", &threshold.n())?;
                object.serialize_entry("epoch", &epoch.0)?;
                object.serialize_entry("xpub", xpub)?;
                object.serialize_entry("participants", participants)?;
            }
            ExactBacking::Kek { home, check_value } => {
                object.serialize_entry("home", home)?;
                object.serialize_entry("check_value", check_value)?;
            }
            ExactBacking::Hsm { public_key, home } => {
                object.serialize_entry("home", home)?;
                object.serialize_entry("pem", &public_key.as_ref().map(|key| key.to_pem()))?;
            }
        }
        object.end()
    }
}

serialize_as! {
    retirement: RetirementAtNode {
        node, state: retirement.state.map(|state| state.as_str()),
        reason: retirement.reason.map(|reason| reason.as_str()),
    }
    listed: ListedSignature {
        path: listed.path.to_string(), public_key: hex::encode(&listed.public_key),
        signature: hex::encode(&listed.signature), recovery_id, signed_bytes: hex::encode(&listed.signed_bytes),
    }
    kek: KekInfo { kek: kek.name, home, state, versions }
    version: KekVersionInfo {
        number: version.number.0, state, id: hex::encode(version.id), check_value,
        made_at: version.made_at.to_string(), destroy_at: text(version.destroy_at), wraps, replicable,
    }
    domain: DomainInfo {
        domain: domain.name, state, home, format, reuse, mode, uses, life_s, brands, doomed_keys, keys, rotations,
    }
    key: DomainKeyInfo { key, version, state, dependents, sealed, made_at_ms: key.made_at.0 }
    card: TokenInfo {
        token: card.token.as_str(), state, brand, bin, last4, digits, subject, made_at_ms: card.made_at.0,
        expires_at_ms: millis(card.expires_at), uses_left,
    }
}

// Policy and approvals

#[derive(Serialize)]
struct NearMiss<'a> {
    rule: &'a str,
    condition: &'a str,
}

#[derive(Serialize)]
struct GroupQuorum<'a> {
    group: &'a str,
    persons: u32,
}

fn quorums(groups: &[(String, u32)]) -> Vec<GroupQuorum<'_>> {
    list(groups, |(group, count)| GroupQuorum { group, persons: *count })
}

serialize_as! {
    policy: PolicyInfo { digest: policy.digest.to_string(), version, not_after_ms: millis(policy.not_after), rules }
    proposal: ProposalInfo {
        version: proposal.name.version, digest: proposal.name.digest.to_string(), previous: text(proposal.previous),
        state, tightens, first_seen_ms: proposal.first_seen.0, due_ms: millis(proposal.due),
        activated_ms: millis(proposal.activated), vetoed_by, voted_by, changes,
    }
    evaluation: EvaluationInfo {
        verdict, reason, version: evaluation.bundle.version, digest: evaluation.bundle.digest.to_string(), facts, rules,
        near_misses: list(&evaluation.near_misses, |(rule, condition)| NearMiss { rule, condition }),
        missing, approvers, limits: evaluation.charges, errors, uncounted,
    }
    decision: DecisionInfo {
        leaf, time_ms: decision.time.0, from, bundle: decision.bundle.to_string(), verdict, reason, rule, condition,
        summary, again, limits,
    }
    outcome: OutcomeInfo { state, reason, limit, room_at_ms: millis(outcome.room_at), missing }
    change: ReplayedChange {
        time_ms: change.time.0, tenant, request_id: change.request.to_string(), summary, was, was_rule, now, now_rule,
        limits, missing,
    }
    pending: PendingInfo {
        request_id: pending.request_id.to_string(), tenant, client, key, state, reason, limit,
        room_at_ms: millis(pending.room_at), summary, summary_digest: pending.summary_digest.to_string(),
        intent_digest: pending.intent_digest.to_string(), bundle: pending.bundle.to_string(), owner,
        expires_at: pending.expires_at.to_string(), expires_at_ms: pending.expires_at.0, needs, said,
        approvers: list(&pending.approvers, |(approver, _)| approver),
    }
    path: PathInfo { rule, needed: quorums(&path.needed), missing: quorums(&path.missing) }
    approval: ApprovalInfo { person, verdict, at: approval.at.to_string() }
    approval: LoggedApproval {
        person, verdict, at_ms: approval.at.0, leaf, bundle: approval.bundle.to_string(),
        counts: approval.void.is_none(), void,
    }
}

// Velocity limits and reports

/// Pairs of names and values, serialized as one object.
struct Fields<'a>(&'a [(String, String)]);

impl Serialize for Fields<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.iter().map(|(name, value)| (name, value)))
    }
}

/// A bucket with the limit that defines its unit and maximum.
struct LimitBucket<'a> {
    limit: &'a LimitInfo,
    bucket: &'a BucketInfo,
}

struct Table<'a>(&'a ReportTable);

/// Formats an amount in whole units, or a count. It is a string because most JSON readers round large numbers.
fn units(decimals: Option<u8>, units: u128) -> String {
    Amount::from(units).format(decimals.unwrap_or(0))
}

serialize_as! {
    limit: LimitInfo {
        id, max: units(limit.decimals, limit.max), counts: limit.decimals.is_none(), window_ms,
        scope: Fields(&limit.scope), lines: list(&limit.lines, |bucket| LimitBucket { limit, bucket }),
    }
    usage: LimitBucket<'_> {
        line: usage.bucket.line.0.to_string(), by: Fields(&usage.bucket.by),
        used: units(usage.limit.decimals, usage.bucket.used()),
        headroom: units(usage.limit.decimals, usage.limit.max.saturating_sub(usage.bucket.used())),
        is_lower_bound: usage.bucket.more, next_free_at_ms: millis(usage.bucket.next_free()),
    }
    charge: LimitChargeInfo {
        limit, by: Fields(&charge.by), takes: units(charge.decimals, charge.amount),
        max: units(charge.decimals, charge.max), window_ms, counts: charge.decimals.is_none(),
        taken: charge.stands.map(|usage| units(charge.decimals, usage.taken)),
        left: charge.stands.map(|usage| units(charge.decimals, usage.left)),
        full: charge.stands.map(|usage| usage.full), room_at_ms: millis(charge.stands.and_then(|usage| usage.room_at)),
    }
    report: Report { title, tables: list(&report.tables, Table) }
    table: Table<'_> {
        id: table.0.id, title: table.0.title, columns: table.0.columns, rows: list(&table.0.rows, |row| &row.cells),
        remark: table.0.remark,
    }
}
