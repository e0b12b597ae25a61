//! Imports keys into a running cluster: a crash halfway, approvals, duplicates, and what the nodes keep afterwards.
//! `wallet_import.rs` starts from real wallets' files.

use crate::harness::approvers::{BundleApprovers, submit_approval, wait_for_verdicts};
use crate::harness::cluster::{Cluster, ClusterSpec};
use crate::harness::requests::*;
use crate::harness::secrets::Secrets;
use crate::harness::sinks;
use crate::harness::states::{wait_all_connected, wait_key_active, wait_sessions_idle};
use crate::harness::vault::verify_audit_logs;
use crate::harness::wait::wait_until;
use crate::signing::export_logs;
use rand::SeedableRng as _;
use tally_audit_verify::verify::{TrustedInputs, verify_together};
use tally_client::{Client, ClientError, CreatedKey, RequestParams};
use tally_domain::key::import::{ImportRequest, SplitFile};
use tally_domain::{Digest, ExactReason, KeySpec, Purpose, Reason, RequestId, Scheme, SecretBytes, Threshold};

const RULES: &str = r#"
@id("imports")
permit (principal in Group::"operators", action == Action::"import_key", resource) unless { resource == Key::"hot" };

@id("imports-with-approval") @approvals("2 of treasury")
permit (principal in Group::"operators", action == Action::"import_key", resource == Key::"hot");

@id("refreshes")
permit (principal in Group::"operators", action == Action::"refresh_key", resource);
"#;

const WITNESS: usize = 3;

/// A scalar that is canonical on both curves.
pub fn private_key(seed: &str) -> [u8; 32] {
    let mut bytes = Digest::of(seed.as_bytes()).0;
    bytes[0] = 1;
    bytes[31] = 1;
    bytes
}

/// Does what `tally-recover split` does, and registers the key and its shares, plain and encrypted, as secrets.
pub fn split(request: &ImportRequest, private_key: [u8; 32], secrets: &mut Secrets) -> SplitFile {
    let ids: Vec<_> = request.keys().iter().map(|key| key.id().to_string()).collect();
    let seed = Digest::of(ids.concat().as_bytes());
    let mut rng = rand::rngs::StdRng::from_seed(seed.0);
    let spec = request.target().spec;
    let secret = SecretBytes::new(private_key.to_vec());
    let dealt = tally_mpc::import::deal(spec.scheme, spec.threshold, &secret, &mut rng).unwrap();
    let file = tally_backup_format::import::seal(&request.confirm(&ids).unwrap(), &dealt, seed, &mut rng).unwrap();
    dealt.shares.iter().chain([&secret]).for_each(|secret| secrets.register_number(secret.expose()));
    file.shares.iter().for_each(|encrypted| secrets.register(encrypted));
    file
}

async fn request(client: &Client, name: &str, scheme: Scheme) -> ImportRequest {
    let spec = KeySpec { scheme, threshold: Threshold::new(2, 3).unwrap(), purpose: Purpose::Message };
    client.request_import(&key(name), spec).await.unwrap()
}

async fn import(client: &Client, file: &SplitFile) -> Result<CreatedKey, ClientError> {
    client.import_key(&client.sign_intent(RequestParams::import_key(file)).unwrap(), file).await
}

#[track_caller]
pub fn assert_refused<T: std::fmt::Debug>(
    outcome: Result<T, ClientError>,
    exact: ExactReason,
    (fact, value): (&str, &str),
) {
    let error = outcome.unwrap_err();
    let refused = error.refused().unwrap_or_else(|| panic!("{error:?}"));
    let found = refused.metadata.get(fact).map(String::as_str);
    assert_eq!((refused.exact_reason(), found), (exact.as_str(), Some(value)), "{refused:?}");
}

/// The third node dies after it has stored its share. The name and the wallet can then still be imported.
async fn import_with_a_crash(cluster: &mut Cluster, secrets: &mut Secrets) {
    let client = cluster.client("payouts-1");
    let leader = cluster.at(0);
    let first = request(&client, "fast", Scheme::Ed25519).await;
    assert_eq!(cluster.client("payouts-2").one_time_keys(&key("fast")).await.unwrap(), [], "another tenant");
    let file = split(&first, private_key("fast"), secrets);
    let mut swapped = file.clone();
    swapped.shares.swap(1, 2);
    assert_refused(client.check_import(&swapped).await, ExactReason::IMPORT_INVALID, ("holder", "node-2"));
    assert_refused(import(&leader, &swapped).await, ExactReason::IMPORT_INVALID, ("holder", "node-2"));

    assert!(import(&leader, &file).await.unwrap_err().is_transient());
    cluster.wait_for_crash(2).await;
    cluster.launch(2, &[]);
    cluster.wait_serving(2).await;
    wait_all_connected(cluster).await;
    wait_sessions_idle(cluster, 0..3).await;
    assert_refused(import(&leader, &file).await, ExactReason::ONE_TIME_KEY_GONE, ("holder", "node-3"));
    wait_sessions_idle(cluster, 0..3).await;

    let client = cluster.client("payouts-1");
    let second = request(&client, "fast", Scheme::Ed25519).await;
    assert!(second.keys()[..2] == first.keys()[..2] && second.keys()[2] != first.keys()[2]);
    let other_wallet = split(&second, private_key("other"), secrets);
    assert_eq!(reason(client.check_import(&other_wallet).await), Reason::KeyExists);
    let file = split(&second, private_key("fast"), secrets);
    // This time the third node dies after all have signed, and activates the key with its peers' certificate.
    let paused = cluster.pause_at(2, "complete.before");
    import(&leader, &file).await.unwrap();
    paused.wait_reached().await;
    cluster.kill(2);
    drop(paused);
    cluster.launch(2, &[]);
    cluster.wait_serving(2).await;
    wait_key_active(cluster, 2, "fast").await;
    wait_all_connected(cluster).await;
    let signed = sign(&cluster.at(2), message_params("hello")).await.unwrap();
    verify_ed25519(&file.params.public_key, b"hello", &signed.signature);
    let are_erased = async || client.one_time_keys(&key("fast")).await.unwrap().is_empty();
    wait_until("the one-time keys are erased", are_erased).await;
}

/// Imports `hot` at the command line, with two approvals.
async fn import_with_approvals(cluster: &Cluster, secrets: &mut Secrets) {
    let written =
        cluster.run_json(0, "tally key import-request hot --scheme ecdsa-secp256k1 --threshold 2 --out request.tally");
    let request = ImportRequest::parse(&std::fs::read(cluster.file("request.tally")).unwrap()).unwrap();
    request.verify(tally_node::load_bundle(&cluster.file("policy")).unwrap().roster()).unwrap();
    let endpoint = cluster.at(1).endpoints().next().unwrap().to_owned();
    let shown = cluster.run_json(0, &format!("tally key import-request hot --show --node {endpoint}"));
    assert_eq!(shown["one_time_keys"][0]["id"], request.keys()[1].id().to_string());
    assert_eq!(shown["one_time_keys"][0], written["one_time_keys"][1]);
    let file = split(&request, private_key("hot"), secrets);
    std::fs::write(cluster.file("split.tally"), file.to_text()).unwrap();
    assert_eq!(secrets.find_in(&file.params.to_bytes()), None);

    let address = format!("address at m: {}", tally_chains::evm_address(&file.params.public_key).unwrap());
    let dry_run = cluster.run_text(0, "tally key import split.tally --dry-run");
    assert!(dry_run.contains(&address) && dry_run.contains("needs approval"), "{dry_run}");
    let exchanged = cluster.run_text(1, &format!("tally key import split.tally --public-key 02{}", "11".repeat(32)));
    assert!(exchanged.contains("is for another public key"), "{exchanged}");
    let public_key = hex::encode(&file.params.public_key);
    let command =
        |id| format!("tally key import split.tally --public-key {public_key} --request-id {id} --valid-for 1h");
    let cancelled = RequestId([6; 16]);
    let id = RequestId([7; 16]);
    cluster.run_json(4, &command(cancelled));
    cluster.run_json(0, &format!("tally request cancel {cancelled}"));
    let command = command(id);
    cluster.run_json(4, &command);
    let at_witness = wait_for_verdicts(cluster, WITNESS, id, 0).await;
    assert!(at_witness.summary.contains(&address), "{}", at_witness.summary);
    submit_approval(&cluster.at(0), id, "alice").await.unwrap();
    cluster.run_json(4, &command);
    submit_approval(&cluster.at(0), id, "bob").await.unwrap();
    for i in 0..3 {
        wait_for_verdicts(cluster, i, id, 2).await;
    }
    for _ in 0..2 {
        let imported = cluster.run_json(0, &command);
        assert_eq!((&imported["rule"], &imported["imported"]), (&"imports-with-approval".into(), &true.into()));
        assert!(imported["next_steps"].to_string().contains("other accounts and other chains"), "{imported}");
    }
    assert_eq!(cluster.at(0).request(id).await.unwrap().action, "import_key");
    for i in 0..3 {
        wait_key_active(cluster, i, "hot").await;
    }
    assert_eq!(recover_public_key(&sign(&cluster.at(0), pay(0, 250)).await.unwrap()), file.params.public_key);
}

/// Another tenant tries the negation of `hot` as a Taproot key. Then two imports of one key race under two names.
async fn refuse_duplicates(cluster: &Cluster, secrets: &mut Secrets) {
    let stranger = cluster.client("payouts-2");
    let negated = secp256k1::SecretKey::from_byte_array(private_key("hot")).unwrap().negate().secret_bytes();
    let file = split(&request(&stranger, "again", Scheme::Taproot).await, negated, secrets);
    let detail = ("detail", "it is the same as another tenant's key");
    assert_refused(import(&stranger, &file).await, ExactReason::KEY_ALREADY_HELD, detail);

    let client = cluster.client("payouts-1");
    let a = split(&request(&client, "twin-a", Scheme::Taproot).await, private_key("twin"), secrets);
    let b = split(&request(&client, "twin-b", Scheme::Taproot).await, private_key("twin"), secrets);
    let first = cluster.at(0);
    let second = cluster.at(1);
    let (outcome_a, outcome_b) = tokio::join!(import(&first, &a), import(&second, &b));
    wait_sessions_idle(cluster, 0..3).await;
    // Each leader may have refused the other.
    if outcome_a.is_err() && outcome_b.is_err() {
        import(&first, &a).await.unwrap();
        wait_sessions_idle(cluster, 0..3).await;
    }
    let (loser, winner) = if outcome_b.is_ok() { (&a, "twin-b") } else { (&b, "twin-a") };
    let detail = format!("it is the same as key {winner}");
    assert_refused(import(&first, loser).await, ExactReason::KEY_ALREADY_HELD, ("detail", &detail));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_imported_key_keeps_its_public_key_and_signs_at_every_node() {
    let cluster = Cluster::prepare(3).with_rules(RULES).started().await;
    let client = cluster.client("payouts-1");
    let request = request(&client, "wallet", Scheme::EcdsaSecp256k1).await;
    import(&client, &split(&request, private_key("wallet"), &mut Secrets::default())).await.unwrap();
    let original = secp256k1::SecretKey::from_byte_array(private_key("wallet")).unwrap();
    for i in 0..3 {
        wait_key_active(&cluster, i, "wallet").await;
    }
    for i in 0..3 {
        let signed =
            sign(&cluster.at(i), RequestParams::sign_personal_message(key("wallet"), b"hi".to_vec())).await.unwrap();
        assert_eq!(recover_public_key(&signed), original.public_key(secp256k1::SECP256K1).serialize());
    }
    verify_audit_logs(&cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn import_survives_a_crash_waits_for_approvals_refuses_duplicates_and_leaves_no_secret() {
    let mut cluster = Cluster::prepare_with(ClusterSpec { signers: 3, witnesses: 1, limits: None });
    cluster.set_client_tenant("payouts-2", "other", r#"["operators"]"#);
    std::fs::write(cluster.file("policy/policy.cedar"), [include_str!("harness/policy.cedar"), RULES].concat())
        .unwrap();
    (0..2).for_each(|i| cluster.enable_backups(i));
    for i in 0..4 {
        cluster.launch(i, if i == 2 { &[("TALLY_FAILPOINT", "share.after")] } else { &[] });
    }
    cluster.wait_all_serving().await;
    let mut secrets = Secrets::default();
    import_with_a_crash(&mut cluster, &mut secrets).await;
    import_with_approvals(&cluster, &mut secrets).await;
    refuse_duplicates(&cluster, &mut secrets).await;

    cluster.run_json(0, "tally key refresh hot");
    assert!(cluster.run_text(0, "tally key show hot").contains("any copy from before the import"));
    assert!(
        cluster.run_json(0, "tally key list")["keys"].as_array().unwrap().iter().all(|key| key["imported"] == true)
    );
    let exported = cluster.run_json(0, "tally-recover export hot medium-1 medium-2 --dry-run");
    assert_eq!((&exported["imported"], &exported["epoch"]), (&true.into(), &2.into()));
    let events = sinks::read(&cluster, 0, sinks::from_the_beginning(&["*"])).await.concat();
    assert!(events.contains(r#""imported":true"#) && events.contains(r#""action":"import_key""#), "{events}");
    let bundle = tally_node::load_bundle(&cluster.file("policy")).unwrap();
    let logs = export_logs(&cluster).await;
    verify_together(TrustedInputs::from(bundle.roster()).with_rules(&[&BundleApprovers(&bundle)]), &logs).unwrap();

    (0..4).for_each(|i| cluster.stop(i));
    let folders = cluster.nodes.iter().flat_map(|node| ["", "data", "data/console"].map(|name| node.dir.join(name)));
    let folders = folders.chain(["medium-1", "medium-2"].map(|name| cluster.file(name)));
    let files = folders.flat_map(|folder| std::fs::read_dir(folder).unwrap()).map(|entry| entry.unwrap().path());
    let files: Vec<_> = files.filter(|path| path.is_file()).collect();
    assert_eq!(files.iter().filter(|path| path.ends_with("tally.db") || path.ends_with("tallyd.log")).count(), 8);
    secrets.assert_detectable_in("events", events.as_bytes());
    for path in files {
        assert_eq!(secrets.find_in(&std::fs::read(&path).unwrap()), None, "in {}", path.display());
    }
}
