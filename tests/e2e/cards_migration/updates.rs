//! Imports random pairs of files with `--update`, and compares the stored cards and the lists with a model.

use super::*;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tally_tokenization::pan::Form;

const DOMAIN: &str = "renewed";
const DETAILS: [&str; 4] = ["expiry", "holder", "transaction_id", "transaction_link_id"];
const VALUES: [[&str; 3]; 4] =
    [["", "2031-04", "2033-09"], ["", "Ann Doe", "Zoë Doe"], ["", "07", "08"], ["", "-a", "B"]];

/// A customer and a card number.
type Card = (String, String);
type Row = (Card, [&'static str; 4]);

fn random_rows(rng: &mut StdRng, seed: u64) -> Vec<Row> {
    let row = |_| {
        let customer = format!("c-{seed}-{}", rng.random_range(0..3));
        let number = nth_card(1_000 + seed * 10 + rng.random_range(0..4));
        ((customer, number), VALUES.map(|values| values[rng.random_range(0..3)]))
    };
    (0..10).map(row).collect()
}

/// Writes the file `name`, and returns the command that imports it.
fn command(world: &World, name: &str, rows: &[Row]) -> String {
    let mut text = String::from("card id,subject,pan,expiry,name,network transaction id,tlid\n");
    for (line, ((customer, number), details)) in (2..).zip(rows) {
        text += &format!("old-{line},{customer},{number},{}\n", details.join(","));
    }
    world.write(name, text);
    format!("token import {name} --domain {DOMAIN} --out {name}.out --rejects {name}.bad")
}

fn tokens(world: &World, name: &str) -> Vec<CardToken> {
    let text = String::from_utf8(world.read(&format!("{name}.out"))).unwrap();
    text.lines().skip(1).map(|entry| CardToken::parse(entry.split(',').nth(1).unwrap()).unwrap()).collect()
}

async fn stored(client: &Client, token: &CardToken) -> [String; 4] {
    let intent = client.sign_intent(reveal_params(DOMAIN, token, Form::Full, "refund")).unwrap();
    let details = client.reveal_card(&intent).await.unwrap().details;
    let texts = [&details.holder, &details.transaction_id, &details.transaction_link_id].map(Option::as_deref);
    [details.expiry.as_ref(), texts[0], texts[1], texts[2]].map(|text| text.cloned().unwrap_or_default())
}

/// The details of a card's rows, with the latest expiry date first.
fn copies(rows: &[Row], card: &Card) -> Vec<[&'static str; 4]> {
    let mut copies: Vec<_> = rows.iter().filter(|row| row.0 == *card).map(|row| row.1).collect();
    copies.sort_by_key(|details| std::cmp::Reverse(details[0]));
    copies
}

/// Gives each row the first date, the first name and the first pair of IDs that any copy of its card has.
fn merged(rows: &[Row]) -> Vec<Row> {
    let value = |card: &Card, n: usize| {
        let has_it = |copy: &[&str; 4]| if n < 2 { !copy[n].is_empty() } else { copy[2..] != ["", ""] };
        copies(rows, card).into_iter().find(has_it).map_or("", |copy| copy[n])
    };
    rows.iter().map(|(card, _)| (card.clone(), std::array::from_fn(|n| value(card, n)))).collect()
}

async fn check_pair(world: &World, client: &Client, seed: u64) {
    let mut rng = StdRng::seed_from_u64(seed);
    let first = random_rows(&mut rng, seed);
    let second = random_rows(&mut rng, seed);
    // The first file with a card stores it.
    let before: BTreeMap<_, _> = merged(&second).into_iter().chain(merged(&first)).collect();
    let mut model = before.clone();
    let sent: Vec<Row> = second.iter().map(|(card, _)| (card.clone(), copies(&second, card)[0])).collect();
    let mut listed = Vec::new();
    let mut foreseen = Vec::new();
    let mut added = std::collections::HashSet::new();
    let mut is_clean = true;
    for (line, (card, details)) in (2..).zip(&sent) {
        let id = format!("old-{line}");
        let entry = |result: &str| json!({ "line": line, "card_id": id, "customer": card.0, "result": result });
        let copies = copies(&second, card);
        let is_conflict = copies.iter().any(|other| other[0] == details[0] && *other != copies[0]);
        if is_conflict || (!details[0].is_empty() && details[0] < model[card][0]) {
            let why = if is_conflict {
                "another line has this card with other details"
            } else {
                "the stored expiry date is later"
            };
            listed.push(entry(&format!("skipped: {why}")));
            foreseen.extend(listed.last().cloned());
            is_clean = false;
            continue;
        }
        if first.iter().all(|row| row.0 != *card) {
            foreseen.push(entry("added"));
            listed.extend(added.insert(card).then(|| entry("added")));
        }
        let mut changed = Vec::new();
        for ((name, old), new) in DETAILS.into_iter().zip(model.get_mut(card).unwrap()).zip(*details) {
            if !new.is_empty() && std::mem::replace(old, new) != new {
                changed.push(name);
            }
        }
        listed.extend((!changed.is_empty()).then(|| entry(&format!("changed: {}", changed.join(" ")))));
        foreseen.extend((details[0] > before[card][0]).then(|| entry("changed: expiry")));
    }
    world.tally(&command(world, &format!("first-{seed}"), &first), true);
    let name = format!("second-{seed}");
    let update = command(world, &name, &second) + " --update";
    assert_eq!(world.tally(&format!("{update} --dry-run"), is_clean)["updates"]["cards"], json!(foreseen), "{seed}");
    assert_eq!(world.tally(&update, is_clean)["updates"]["cards"], json!(listed), "{seed}");
    assert_eq!(world.tally(&update, is_clean)["updates"]["cards"], json!([]), "{seed}");
    let all_tokens = [tokens(world, &format!("first-{seed}")), tokens(world, &name)].concat();
    for (card, token) in first.iter().chain(&second).map(|row| &row.0).zip(all_tokens).collect::<BTreeMap<_, _>>() {
        assert_eq!(stored(client, &token).await, model[card], "{seed}");
    }
}

/// Resumes a run that has lost the response to its first update.
async fn check_interruption(world: &World, client: &Client) {
    let rows = |expiry| [1, 2, 3].map(|n| (("c".to_owned(), nth_card(900 + n)), [expiry, "", "", ""]));
    world.tally(&command(world, "old", &rows("04/31")), true);
    let import = command(world, "new", &rows("09/33"));
    let heading = format!("import,{}", world.tally(&import, true)["import"].as_str().unwrap());
    let [lost, suspended, open] = &tokens(world, "new")[..] else { panic!("three tokens") };
    update(client, DOMAIN, (lost, Some("c")), 0, expiring("09/33")).await.unwrap();
    set_suspended(client, DOMAIN, suspended, true).await.unwrap();
    world.write("new.out.updates", format!("{heading}\n2,{lost},"));
    world.tally(&format!("{import} --update"), false);
    let expected = format!(
        "{heading}\n2,{lost},possibly changed before the interruption,old-2,c\n\
         3,{suspended},skipped: TOKEN_SUSPENDED,old-3,c\n4,{open},changed: expiry,old-4,c\n"
    );
    assert_eq!(String::from_utf8(world.read("new.out.updates")).unwrap(), expected);
}

/// The export `again.gpg` must exist, with a Transaction Link ID for its last token.
pub(super) async fn check(world: &World) {
    let client = world.cluster.client("payouts-1");
    for (name, reuse) in [(DOMAIN, Reuse::PerSubject), ("random", Reuse::Random)] {
        create_domain(&client, &DomainSpec { reuse, ..spec(name, hybrid()) }).await.unwrap();
    }
    let (_, token) = world.import("again.gpg", DOMAIN, "linked.csv").1.pop_last().unwrap();
    assert_eq!(stored(&client, &CardToken::parse(&token).unwrap()).await[3], LINK_ID);
    for seed in 0..4 {
        check_pair(world, &client, seed).await;
    }
    check_interruption(world, &client).await;
    for (domain, why) in [("cards", "POLICY_DENIED"), ("random", "a domain that reuses tokens")] {
        let refused =
            world.tally(&format!("token import new --domain {domain} --out no --rejects no.bad --update"), false);
        assert!(refused.to_string().contains(why) && !world.cluster.file("no").exists(), "{refused}");
    }
}
