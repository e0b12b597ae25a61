//! Snapshots of the released JSON form of each response.

mod policy;

use crate::*;
use serde_json::{Value, json};
use std::time::Duration;
use tally_domain::key::end::RetirementState;
use tally_domain::roster::NodeRole;
use tally_domain::{
    DerivationPath, Digest, Epoch, FreezeId, FreezeName, Incarnation, KekNumber, PublicKey, Purpose, Reason, Scheme,
    Scope, Threshold, UnixMillis,
};

/// Compares the texts, so that the order of members also counts when `serde_json` preserves it, as it does in `tally`.
#[track_caller]
fn assert_json(response: impl serde::Serialize, expected: Value) {
    assert_eq!(json!(response).to_string(), expected.to_string());
}

fn name<T: std::str::FromStr>(text: &str) -> T {
    text.parse().ok().unwrap()
}

fn hsm() -> HsmInfo {
    HsmInfo {
        module: "p11.so".into(),
        model: "Soft".into(),
        label: "main".into(),
        serial: "0a".into(),
        hardware: "1.0".into(),
        firmware: "2.6".into(),
        cryptoki: "2.40".into(),
        isolation: "process".into(),
        process: Some(1),
        restarts: 2,
        sessions: 3,
        error: None,
        capabilities: "ecdsa".into(),
        breaker: "closed".into(),
        queued: 4,
        hung: 5,
        pin: "ok".into(),
        proven_ms_ago: Some(6),
        latencies: vec![LatencyInfo { operation: "sign".into(), count: 7, p50_us: 8, p99_us: 9 }],
        standby: None,
    }
}

#[test]
fn hsm_and_standby() {
    let expected = |ok: bool, error: Value, standby: Value| {
        json!({
            "ok": ok, "error": error, "module": "p11.so", "model": "Soft", "label": "main", "serial": "0a",
            "hardware": "1.0", "firmware": "2.6", "cryptoki": "2.40", "isolation": "process", "process": 1,
            "restarts": 2, "sessions": 3, "capabilities": "ecdsa", "breaker": "closed", "queued": 4, "hung": 5,
            "pin": "ok", "proven_ms_ago": 6,
            "latencies": [{ "operation": "sign", "count": 7, "p50_us": 8, "p99_us": 9 }], "standby": standby,
        })
    };
    let failed = HsmInfo { error: Some("removed".into()), standby: Some(Box::new(hsm())), ..hsm() };
    assert_json(failed, expected(false, json!("removed"), expected(true, Value::Null, Value::Null)));
}

#[test]
fn node_status() {
    let key = |key: &str, last_signature| KeyUse { name: name(key), state: "active".into(), last_signature };
    let keys = vec![key("hot", Some(UnixMillis(70))), key("cold", None)];
    let check = InterruptedCheckInfo { key: name("hot"), node: name("node-2"), times: 2, last_at: UnixMillis(9) };
    let node = NodeInfo {
        cluster: name("dev"),
        node: name("node-1"),
        version: "0.3.0".into(),
        incarnation: Incarnation(1),
        bundle_digest: Digest([1; 32]),
        bundle_version: 2,
        time: UnixMillis(100),
        started_at: UnixMillis(3),
        log_size: 4,
        sessions: 5,
        keys: 6,
        hsm: hsm(),
        peers: vec![],
        bans: vec![BanInfo { key: name("hot"), epoch: Epoch(1), node: name("node-3"), what: "proof".into() }],
        recovering: false,
        learning: None,
        freezes: vec![],
        sinks: vec![],
        replicas: None,
        role: NodeRole::Signer,
        quorum: QuorumInfo { voters: 5, votes: 4, faulty: 2, restored: 1, limits: true },
        work: WorkInfo { keys, calls: 1, queued: 2, requests: 3, reload: Some((UnixMillis(4), None)), stages: vec![] },
        presignatures: [(name("hot"), PresignatureStock { ready: 7, wanted: 9 })].into(),
        bundle_not_after: Some(UnixMillis(200)),
        key_signers: vec![],
        certificates: vec![CertificateInfo { whose: "node".into(), name: None, not_after: UnixMillis(8) }],
        suspicions: Suspicions {
            heard_bans: vec![ReportedBan { by: name("node-2"), key: name("hot"), node: name("node-3") }],
            interrupted_checks: vec![check],
        },
    };
    let work = json!({
        "calls": 1, "queued": 2, "requests": 3,
        "keys": [
            { "name": "hot", "state": "active", "last_signature_ms": 70, "age_ms": 30,
              "presignatures": 7, "presignatures_wanted": 9 },
            { "name": "cold", "state": "active", "last_signature_ms": null, "age_ms": null,
              "presignatures": 0, "presignatures_wanted": 0 },
        ],
        "reload": { "at_ms": 4, "fault": null },
    });
    let expected = json!({
        "node": "node-1", "role": "signer", "cluster": "dev", "version": "0.3.0", "incarnation": 1,
        "bundle_digest": "01".repeat(32), "bundle_version": 2, "bundle_not_after_ms": 200, "time_ms": 100,
        "started_at_ms": 3, "log_size": 4, "sessions": 5, "keys": 6, "hsm": hsm(), "work": work, "peers": [],
        "learning": null,
        "quorum": { "limits": true, "voters": 5, "votes": 4, "may_be_bad": 2, "may_have_forgotten": 1 },
        "certificates": [{ "whose": "node", "name": null, "not_after_ms": 8 }],
        "replicas": null, "sinks": [], "recovering": false, "freezes": [],
        "bans": [{ "key": "hot", "epoch": 1, "node": "node-3", "what": "proof" }],
        "heard_bans": [{ "by": "node-2", "key": "hot", "node": "node-3" }],
        "interrupted_checks": [{ "key": "hot", "node": "node-2", "times": 2, "last_at_ms": 9 }],
    });
    assert_json(node, expected);
}

#[test]
fn peers_state_sync_and_sinks() {
    let peer = PeerInfo {
        node: name("node-2"),
        address: "b:1".into(),
        reachable: true,
        incarnation: Incarnation(3),
        bundle_digest: Some(Digest([1; 32])),
        clock_offset_ms: Some(-4),
        fenced: false,
        learning: true,
        edition: None,
        role: NodeRole::Signer,
        last_heard: Some(UnixMillis(5)),
    };
    let expected = json!({
        "node": "node-2", "address": "b:1", "reachable": true, "incarnation": 3, "bundle_digest": "01".repeat(32),
        "clock_offset_ms": -4, "fenced": false, "learning": true, "edition": null, "role": "signer", "last_heard_ms": 5,
    });
    assert_json(peer, expected);
    let source = SyncSourceInfo { node: name("node-2"), done: true, ids: 1, claims: 2, names: 3, trouble: None };
    let expected = json!({ "node": "node-2", "done": true, "ids": 1, "claims": 2, "names": 3, "trouble": null });
    assert_json(StateSyncInfo { needed: 2, tellers: vec![source] }, json!({ "needed": 2, "tellers": [expected] }));
    let sink = SinkInfo {
        name: "siem".into(),
        kind: "webhook".into(),
        cursor: "node-1/4".into(),
        behind_leaves: 1,
        oldest: Some(UnixMillis(2)),
        failing: Some((UnixMillis(3), "timeout".into())),
        next_try: None,
        paused: true,
    };
    let expected = json!({
        "name": "siem", "kind": "webhook", "cursor": "node-1/4", "behind_leaves": 1, "oldest_ms": 2,
        "failing_since_ms": 3, "fault": "timeout", "next_try_ms": null, "paused": true,
    });
    assert_json(sink, expected);
}

#[test]
fn replicas() {
    for (ms, too_old, is_ready) in [(9_999, false, true), (10_000, false, false), (0, true, false)] {
        let silent = Duration::from_millis(ms);
        let follower = FollowerInfo { address: "b:1".into(), behind: 4, silent, version: "1".into(), too_old };
        let replicas = ReplicasInfo {
            owner: "a:1".into(),
            head: 1,
            appends: 2,
            steps_of_followers: 3,
            followers: vec![follower],
            server_version: "17".into(),
            synchronous_commit: "on".into(),
            synchronous_standby_names: String::new(),
            refused_setting: None,
        };
        let expected = json!({
            "owner": "a:1", "head": 1, "appends": 2, "steps_of_followers": 3,
            "followers": [
                { "address": "b:1", "behind": 4, "silent_ms": ms, "version": "1", "can_take_over": is_ready },
            ],
            "server_version": "17", "synchronous_commit": "on", "synchronous_standby_names": "",
            "refused_setting": null,
        });
        assert_json(replicas, expected);
    }
}

#[test]
fn freezes() {
    for (scope, kind, key) in [(Scope::All, "all", None), (Scope::Key(name("hot")), "key", Some("hot"))] {
        let name = FreezeName { by: name("node-1"), id: FreezeId([1; 16]) };
        let expected = json!({
            "scope": kind, "key": key, "node": "node-1", "id": "01".repeat(16), "since": "1970-01-01T00:00:00.003Z",
            "since_ms": 3, "intent_digest": "02".repeat(32),
        });
        assert_json(FreezeInfo { name, scope, time: UnixMillis(3), intent_digest: Digest([2; 32]) }, expected);
    }
    let delivery = Acknowledgements { acknowledged: vec![name("node-2")], waiting: vec![name("node-3")] };
    assert_json(&delivery, json!({ "acknowledged": ["node-2"], "waiting": ["node-3"] }));
    let expected = json!({ "rule": null, "signers": 2, "acknowledged": ["node-2"], "waiting": ["node-3"] });
    assert_json(Unfrozen { lifted: vec![], rule: None, signers: 2, told: delivery }, expected);
}

#[test]
fn backup_status() {
    let item = BackupItem {
        kind: "share".into(),
        name: "hot".into(),
        version: 2,
        state: "ok".into(),
        why: None,
        made: Some(UnixMillis(3)),
    };
    let old =
        OldBackup { file: "a".into(), digest: Digest([2; 32]), made: UnixMillis(4), why: "old".into(), keep: None };
    let backups = BackupsInfo {
        node: name("node-1"),
        time: UnixMillis(9),
        recovery_key: Some(Digest([1; 32])),
        same_key_peers: vec![],
        faults: vec![],
        items: vec![item],
        item_count: 5,
        missing_count: 0,
        old: vec![old],
        old_count: 6,
        drill: Some(("failed".into(), UnixMillis(8))),
        drill_passed: Some(UnixMillis(7)),
    };
    let expected = json!({
        "node": "node-1", "well": false, "time_ms": 9, "recovery_key": "01".repeat(32), "same_key_peers": [],
        "faults": [], "item_count": 5, "missing_count": 0, "old_count": 6,
        "items": [{ "kind": "share", "name": "hot", "version": 2, "state": "ok", "why": null, "made_ms": 3 }],
        "old": [{ "file": "a", "sha256": "02".repeat(32), "made_ms": 4, "why": "old", "keep": null }],
        "drill": { "outcome": "failed", "started_ms": 8 }, "drill_passed_ms": 7,
    });
    assert_json(backups, expected);
}

#[test]
fn keys_of_each_backing() {
    let key = |backing, not_backed_up_at| KeyInfo {
        name: name("hot"),
        backing,
        purpose: Purpose::Message,
        state: "active".into(),
        public_key: vec![0xab],
        evm_address: None,
        not_backed_up_at,
        network: None,
    };
    let threshold = KeyBacking::Threshold {
        scheme: Scheme::Ed25519,
        threshold: Threshold::new(2, 3).unwrap(),
        epoch: Epoch(4),
        participants: vec![name("node-1")],
        xpub: None,
        chain_code: Some(Digest([1; 32])),
    };
    let expected = json!({
        "name": "hot", "backing": "threshold", "scheme": "ed25519", "purpose": "message", "state": "active",
        "public_key": "ab", "evm_address": null, "backed_up": false, "not_backed_up_at": ["node-2"], "network": null,
        "chain_code": "01".repeat(32), "t": 2, "n": 3, "epoch": 4, "xpub": null, "participants": ["node-1"],
    });
    assert_json(key(threshold, Some(vec!["node-2".into()])), expected);
    let expected = json!({
        "name": "hot", "backing": "hsm", "scheme": "aes-256", "purpose": "message", "state": "active",
        "public_key": "ab", "evm_address": null, "backed_up": true, "not_backed_up_at": [], "network": null,
        "home": "node-1", "check_value": "c0ffee",
    });
    assert_json(key(KeyBacking::Kek { check_value: "c0ffee".into(), home: name("node-1") }, Some(vec![])), expected);
    // The Ed25519 base point.
    let public_key = PublicKey::from_threshold(&[vec![0x58_u8], vec![0x66; 31]].concat()).unwrap();
    let expected = json!({
        "name": "hot", "backing": "hsm", "scheme": "ed25519", "purpose": "message", "state": "active",
        "public_key": "ab", "evm_address": null, "backed_up": null, "not_backed_up_at": null, "network": null,
        "home": "node-1", "pem": public_key.to_pem(),
    });
    assert_json(key(KeyBacking::Hsm { public_key, home: name("node-1") }, None), expected);
}

#[test]
fn retirements_signatures_and_keks() {
    let state = Some(RetirementState::Retired);
    let reason = Some(Reason::Signers);
    let expected = json!({ "node": "node-1", "state": "retired", "reason": "SIGNERS" });
    assert_json(RetirementAtNode { node: name("node-1"), state, reason }, expected);
    let path = DerivationPath::parse("m/0/7").unwrap();
    assert_json(
        ListedSignature { path, signature: vec![2], recovery_id: 1, public_key: vec![3], signed_bytes: vec![4] },
        json!({ "path": "m/0/7", "public_key": "03", "signature": "02", "recovery_id": 1, "signed_bytes": "04" }),
    );
    let version = KekVersionInfo {
        number: KekNumber(2),
        state: "disabled".into(),
        id: [1; 16],
        check_value: "c0ffee".into(),
        made_at: UnixMillis(3),
        destroy_at: Some(UnixMillis(4)),
        wraps: 5,
        replicable: true,
    };
    let expected = json!({
        "number": 2, "state": "disabled", "id": "01".repeat(16), "check_value": "c0ffee",
        "made_at": "1970-01-01T00:00:00.003Z", "destroy_at": "1970-01-01T00:00:00.004Z", "wraps": 5, "replicable": true,
    });
    let kek = KekInfo { name: name("files"), home: name("node-1"), state: "active".into(), versions: vec![version] };
    assert_json(kek, json!({ "kek": "files", "home": "node-1", "state": "active", "versions": [expected] }));
}

#[test]
fn token_domains_and_card_tokens() {
    let key = DomainKeyInfo {
        key: "data".into(),
        version: 1,
        state: "old".into(),
        dependents: 2,
        made_at: UnixMillis(3),
        sealed: 4,
    };
    let rotation = RotationInfo { key: "data".into(), to_version: 2, state: "paused".into(), done: 5, shred: true };
    let domain = DomainInfo {
        name: name("cards"),
        home: name("node-1"),
        state: "active".into(),
        format: "opaque".into(),
        reuse: "random".into(),
        mode: "hybrid".into(),
        uses: None,
        life_s: Some(60),
        brands: vec!["visa".into()],
        keys: vec![key],
        rotations: vec![rotation],
        doomed_keys: 6,
    };
    let expected = json!({
        "domain": "cards", "state": "active", "home": "node-1", "format": "opaque", "reuse": "random", "mode": "hybrid",
        "uses": null, "life_s": 60, "brands": ["visa"], "doomed_keys": 6,
        "keys": [{ "key": "data", "version": 1, "state": "old", "dependents": 2, "sealed": 4, "made_at_ms": 3 }],
        "rotations": [{ "key": "data", "to_version": 2, "state": "paused", "done": 5, "shred": true }],
    });
    assert_json(domain, expected);
    let token = TokenInfo {
        token: name("tok_a"),
        state: "active".into(),
        brand: Some("visa".into()),
        bin: Some("411111".into()),
        last4: Some("0042".into()),
        digits: 16,
        subject: None,
        made_at: UnixMillis(1),
        expires_at: Some(UnixMillis(2)),
        uses_left: None,
    };
    let expected = json!({
        "token": "tok_a", "state": "active", "brand": "visa", "bin": "411111", "last4": "0042", "digits": 16,
        "subject": null, "made_at_ms": 1, "expires_at_ms": 2, "uses_left": null,
    });
    assert_json(token, expected);
}
