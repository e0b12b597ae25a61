//! Moves cards in from an encrypted Stripe export, and out to a recipient's OpenPGP key, with the real `gpg`.

mod dead_tokens;
#[path = "../../node/openpgp/tests/keyring/home.rs"]
mod keyring;
mod updates;

use crate::cards_details::LINK_ID;
use crate::freezes::freeze;
use crate::harness::approvers::{BundleApprovers, submit_approval, wait_for_verdicts};
use crate::harness::cards::*;
use crate::harness::cluster::{Cluster, ClusterSpec};
use crate::harness::programs;
use crate::harness::requests::{key, reason};
use crate::harness::vault::found_in_files;
use crate::harness::wait::wait_until;
use crate::signing::export_logs;
use keyring::Keyring;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::process::{Command, Output};
use tally_audit::event::{CardStep, Event, EventBody};
use tally_audit_verify::verify::{TrustedInputs, verify_together};
use tally_client::cards::CardDetails;
use tally_client::{Client, ClientError, RequestParams, SignedIntent};
use tally_domain::token::{CardToken, Reuse};
use tally_domain::{Digest, Reason, RecipientName, RequestId, Scope};
use tally_tokenization::{DomainChange, DomainSpec};

/// More cards than one page of an export and one message of an import hold.
const CARDS: u64 = 300;

/// Names that need quotes, or that a spreadsheet would run, each with its cell in an export.
const NAMES: [(&str, &str); 3] =
    [("Zoë Doe", "\"Zoë Doe\""), ("Doe, \"J\"", "\"Doe, \"\"J\"\"\""), ("=1+1", "\"'=1+1\"")];

const RULES: &str = r#"
@id("leave") @approvals("2 of treasury")
permit (principal in Group::"payouts", action == Action::"export", resource);

@id("renew")
permit (principal in Group::"payouts", action == Action::"update_card", resource)
unless { resource == Domain::"cards" };
"#;

const LIMITS: &str = r#"
[[limit]]
id = "exported-day"
domain = "again"
action = "export"
count = 1250
per = "24h"
"#;

struct World {
    cluster: Cluster,
    keyring: Keyring,
}

impl World {
    /// Starts a cluster whose domains `cards` and `again` each have a recipient of the same name.
    async fn start() -> Self {
        let cluster = Cluster::prepare_with(ClusterSpec { signers: 3, witnesses: 0, limits: Some(LIMITS) });
        let mut world = Self { cluster, keyring: Keyring::with_secret_key() };
        world.write("key.asc", keyring::PUBLIC_KEY);
        let table = |name| world.run(&format!("token recipient key.asc --name {name} --domain {name}")).stdout;
        world.write("policy/recipients.toml", [table("cards"), table("again")].concat());
        world.write("policy/policy.cedar", [world.read("policy/policy.cedar"), RULES.into()].concat());
        (0..3).for_each(|i| world.cluster.launch(i, &[]));
        world.cluster.wait_all_serving().await;
        for (name, mode) in [("cards", hybrid()), ("again", strict())] {
            let spec = DomainSpec { reuse: Reuse::PerSubject, ..spec(name, mode) };
            create_domain(&world.cluster.client("payouts-1"), &spec).await.unwrap();
        }
        world
    }

    fn write(&self, name: &str, bytes: impl AsRef<[u8]>) {
        std::fs::write(self.cluster.file(name), bytes).unwrap();
    }

    fn read(&self, name: &str) -> Vec<u8> {
        std::fs::read(self.cluster.file(name)).unwrap()
    }

    fn run(&self, arguments: &str) -> Output {
        let mut command = Command::new(programs::path("tally"));
        command.args(arguments.split(' ')).current_dir(self.cluster.dir.path());
        command.env("TALLY_PROFILE", "payouts-1/profile.toml").env("GNUPGHOME", self.keyring.home());
        tokio::task::block_in_place(|| command.output().unwrap())
    }

    /// Runs `tally`, and returns its JSON output.
    fn tally(&self, arguments: &str, succeeds: bool) -> Value {
        let output = self.run(&format!("{arguments} --json"));
        assert_eq!(output.status.success(), succeeds, "{arguments}: {}", String::from_utf8_lossy(&output.stdout));
        serde_json::from_slice(&output.stdout).unwrap()
    }

    /// Imports a file, and returns the summary and the token of each card ID.
    fn import(&self, file: &str, domain: &str, out: &str) -> (Value, BTreeMap<String, String>) {
        let summary =
            self.tally(&format!("token import {file} --domain {domain} --out {out} --rejects {out}.bad"), true);
        let entry = |line: &str| {
            let cells: Vec<_> = line.split(',').collect();
            (cells[2].to_owned(), cells[1].to_owned())
        };
        (summary, String::from_utf8(self.read(out)).unwrap().lines().skip(1).map(entry).collect())
    }

    /// Has two people approve a pending request, and returns the text that they saw.
    async fn approve(&self, request: RequestId) -> String {
        let summary = wait_for_verdicts(&self.cluster, 0, request, 0).await.summary;
        for approver in ["alice", "bob"] {
            submit_approval(&self.cluster.at(0), request, approver).await.unwrap();
        }
        summary
    }

    /// Runs an export of 300 rows until it is approved, and returns the command that then starts it.
    async fn approved_command(&self, domain: &str, out: &str) -> String {
        let command =
            format!("token export --domain {domain} --recipient {domain} --rows 300 --valid-for 1h --out {out}");
        let pending = self.tally(&command, false);
        assert!(pending["reason"] == "APPROVALS_REQUIRED" && !self.cluster.file(out).exists(), "{pending}");
        let id = pending["request_id"].as_str().unwrap();
        let summary = self.approve(RequestId::from_slice(&hex::decode(id).unwrap()).unwrap()).await;
        assert!(summary.contains("up to 300 cards") && summary.contains(keyring::SUBKEY), "{summary}");
        format!("{command} --request-id {id}")
    }

    /// Returns an approved intent to export the domain `again`.
    async fn approved_intent(&self, rows_max: u32) -> SignedIntent {
        let params = RequestParams::export_cards(key("again"), RecipientName::parse("again").unwrap(), rows_max);
        let intent = self.cluster.at(0).sign_intent(params).unwrap();
        assert_eq!(reason(export(&self.cluster.at(0), &intent).await), Reason::ApprovalsRequired);
        self.approve(intent.request_id()).await;
        intent
    }

    /// Decrypts an export, and returns its sorted rows.
    fn rows(&self, file: &str) -> Vec<String> {
        let text = String::from_utf8(self.keyring.decrypt(&self.read(file))).unwrap();
        let mut rows: Vec<_> = text.lines().skip(1).map(str::to_owned).collect();
        rows.sort();
        rows
    }
}

fn stripe_json(year: u16) -> String {
    let customer = |n: u64| {
        let card = json!({
            "id": format!("card_{n}"), "number": nth_card(n), "name": NAMES[n as usize % 3].0, "address_line2": null,
            "exp_month": n % 12 + 1, "exp_year": year, "transaction_ids": format!("0{n:014}"),
        });
        json!({ "id": format!("cus_{n}"), "name": "Not the holder", "cards": [card] })
    };
    json!({ "customers": (0..CARDS).map(customer).collect::<Vec<_>>() }).to_string()
}

/// The sorted rows of an export. The first two cards are not exported.
fn expected_rows(token: impl Fn(u64) -> String) -> Vec<String> {
    let row = |n: u64| {
        let month = n % 12 + 1;
        let name = NAMES[n as usize % 3].1;
        let number = nth_card(n);
        format!(",,,\"cus_{n}\",,,,,,,{month},2031,\"{}\",{name},{number},,\"0{n:014}\"", token(n))
    };
    let mut rows: Vec<_> = (2..CARDS).map(row).collect();
    rows.sort();
    rows
}

/// Runs an export, and discards the ciphertext.
async fn export(client: &Client, intent: &SignedIntent) -> Result<(), ClientError> {
    let mut stream = client.export_cards(intent).await?;
    while stream.next().await?.sha256.is_none() {}
    Ok(())
}

/// Starts an export, and runs `interrupt` once its start is on disk. That must bring the domain into `state`.
async fn interrupted_export(world: &World, state: &str, interrupt: impl Future) -> Reason {
    let cluster = &world.cluster;
    let intent = world.approved_intent(300).await;
    let client = cluster.at(0);
    let paused = cluster.pause_at(0, "complete.after");
    let control = async {
        paused.wait_reached().await;
        let release = async {
            wait_until(state, async || client.domain(&key("again")).await.unwrap().state == state).await;
            drop(paused);
        };
        tokio::join!(interrupt, release);
    };
    reason(tokio::join!(export(&client, &intent), control).0)
}

/// Exports the domain `cards` to `cards.gpg`.
async fn export_once(world: &World) -> Value {
    let dry_run = world.tally("token export --domain cards --recipient cards --rows 299 --dry-run", false);
    assert_eq!((&dry_run["stored_cards"], &dry_run["judgement"]["verdict"]), (&299.into(), &"needs-approval".into()));
    let command = world.approved_command("cards", "cards.gpg").await;
    let done = world.tally(&command, true);
    assert!(world.tally(&command, false).to_string().contains("never overwritten"));
    assert_eq!(world.tally(&command.replace("cards.gpg", "twice.gpg"), false)["reason"], "REQUEST_ID_CONFLICT");
    done
}

/// Checks that exports of the domain `again` fail when they must. One export of 300 rows has been charged.
async fn check_failing_exports(world: &mut World, token: &str) {
    let client = world.cluster.at(0);
    // If this refusal were charged, the limit would not allow the three exports below.
    assert_eq!(reason(export(&client, &world.approved_intent(297).await).await), Reason::BatchRows);
    let suspend = async { change(&client, "again", DomainChange::Suspend).await.unwrap() };
    assert_eq!(interrupted_export(world, "suspended", suspend).await, Reason::DomainSuspended);
    change(&client, "again", DomainChange::Resume).await.unwrap();

    world.cluster.stop(0);
    let database = rusqlite::Connection::open(world.cluster.nodes[0].dir.join("data/tally.db")).unwrap();
    assert_eq!(database.execute("UPDATE token SET iv = zeroblob(12) WHERE token = ?1", [token]).unwrap(), 1);
    drop(database);
    world.cluster.launch(0, &[]);
    world.cluster.wait_all_serving().await;
    let tampered = world.tally(&world.approved_command("again", "tampered.gpg").await, false);
    assert_eq!((&tampered["reason"], &tampered["metadata"]["token"]), (&"TAMPERED".into(), &token.into()));

    let client = world.cluster.at(0);
    assert_eq!(reason(export(&client, &world.approved_intent(400).await).await), Reason::VelocityLimit);
    let stop = async { freeze(&client, &Scope::Key(key("again"))).await.unwrap() };
    assert_eq!(interrupted_export(world, "frozen", stop).await, Reason::Frozen);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cards_move_in_and_out_encrypted_and_no_file_has_their_numbers() {
    let mut world = World::start().await;
    let client = world.cluster.client("payouts-1");
    let mut message = world.keyring.encrypt(&["--compress-algo=none"], stripe_json(2031).as_bytes());
    world.write("stripe.gpg", &message);
    // gpg writes every card of this file before it fails.
    *message.last_mut().unwrap() ^= 1;
    world.write("damaged.gpg", &message);
    let refused = world.tally("token import damaged.gpg --domain cards --out none.csv --rejects none.bad", false);
    assert!(refused.to_string().contains("the file is damaged") && !world.cluster.file("none.csv").exists());

    let (summary, tokens) = world.import("stripe.gpg", "cards", "in.csv");
    assert_eq!((&summary["created"], tokens.len() as u64), (&CARDS.into(), CARDS));
    // An import resumes after the last line of its output.
    let complete = world.read("in.csv");
    world.write("in.csv", &complete[..complete.len() / 2]);
    assert!(world.import("stripe.gpg", "cards", "in.csv").0["lines_before"].as_u64() > Some(100));
    assert_eq!(world.read("in.csv"), complete);
    world.write("later.asc", world.keyring.encrypt(&["--armor"], stripe_json(2040).as_bytes()));
    assert_eq!(world.import("later.asc", "cards", "later.csv").0["already_stored"], CARDS);

    let token = |n: u64| tokens[&format!("card_{n}")].clone();
    set_suspended(&client, "cards", &CardToken::parse(&token(0)).unwrap(), true).await.unwrap();
    delete(&client, "cards", &CardToken::parse(&token(1)).unwrap()).await.unwrap();
    let done = export_once(&world).await;
    assert_eq!((&done["cards"], &done["left_out"]), (&298.into(), &1.into()));
    assert_eq!(world.rows("cards.gpg"), expected_rows(token));

    // The import reads an export back to the same values.
    let (_, new_tokens) = world.import("cards.gpg", "again", "again.csv");
    // One Transaction Link ID, beyond the first page, gives every line a further column.
    let last = CardToken::parse(new_tokens.values().max().unwrap()).unwrap();
    let subject = show(&client, "again", &last).await.unwrap().subject;
    let link = CardDetails::new().transaction_link_id(LINK_ID);
    update(&client, "again", (&last, subject.as_deref()), 0, link).await.unwrap();
    world.tally(&world.approved_command("again", "again.gpg").await, true);
    let linked = |row: String| if row.contains(last.as_str()) { format!("{row},\"'{LINK_ID}\"") } else { row + "," };
    let rows = expected_rows(|n| new_tokens[&token(n)].clone());
    assert_eq!(world.rows("again.gpg"), rows.into_iter().map(linked).collect::<Vec<_>>());
    updates::check(&world).await;
    Box::pin(dead_tokens::check(&world)).await;
    check_failing_exports(&mut world, new_tokens.values().last().unwrap()).await;

    let number = nth_card(7);
    assert_eq!(found_in_files(&world.cluster, number.as_bytes()), [""; 0]);
    for dir in [world.cluster.dir.path(), world.keyring.home()] {
        let files = std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()).filter(|path| path.is_file());
        for (name, bytes) in files.map(|path| (path.display().to_string(), std::fs::read(path).unwrap())) {
            assert!(!name.contains("partial") && !name.contains("tampered"), "{name}");
            assert!(!String::from_utf8_lossy(&bytes).contains(&number), "{name}");
        }
    }
    let logs = export_logs(&world.cluster).await;
    let finished = logs[0].entries.iter().filter_map(|entry| match Event::from_entry(entry).unwrap().body {
        EventBody::CardAction(action) => {
            Some(action.step).filter(|step| matches!(step, CardStep::ExportFinished { .. }))
        }
        _ => None,
    });
    let expected = ["cards.gpg", "again.gpg"]
        .map(|file| CardStep::ExportFinished { rows: 298, sha256: Digest::of(&world.read(file)) });
    assert_eq!(finished.collect::<Vec<_>>(), expected);
    let bundle = tally_node::load_bundle(&world.cluster.file("policy")).unwrap();
    verify_together(TrustedInputs::from(bundle.roster()).with_rules(&[&BundleApprovers(&bundle)]), &logs).unwrap();
    assert!(!world.cluster.log_of(0).contains("were about to be logged"));
}
