//! A card with all its details, in a hybrid and in a strict token domain.

use crate::harness::cards::CANARY;
use crate::harness::processor::DOMAIN;
use crate::recorded_clients::site::Site;
use serde_json::json;
use std::collections::BTreeMap;

pub const SUBJECT: &str = "c-17";
pub const EXPIRY: &str = "2090-04";
const HOLDER: &str = "Zoë Quillfeather";
const TRANSACTION_ID: &str = "MCC1";

/// A card with a Transaction Link ID has record layout 2. The imported and the collected cards have layout 1.
pub const LINK_ID: &str = "Tl1d_of-TheFirstCharge";

/// The name and the mode of each domain.
const DOMAINS: [(&str, &str); 2] = [(DOMAIN, "hybrid"), ("safe-cards", "strict")];

/// The card's token in each domain.
pub type Tokens = BTreeMap<String, String>;

pub fn record(site: &Site) -> Tokens {
    let store = |(domain, mode): (&str, &str)| {
        site.run(0, &format!("tally domain create {domain} --home node-1 --mode {mode} --reuse per-subject"));
        let options = format!("--domain {domain} --subject {SUBJECT} --details");
        let card = json!({ "number": CANARY, "expiry": EXPIRY, "holder": HOLDER });
        let created = site.run_with_input(0, &format!("tally token create {options}"), &card.to_string());
        let token = created["token"].as_str().unwrap();
        let change = json!({ "transaction_id": TRANSACTION_ID, "transaction_link_id": LINK_ID });
        site.run_with_input(0, &format!("tally token update {token} {options}"), &change.to_string());
        (domain.to_owned(), token.to_owned())
    };
    DOMAINS.map(store).into()
}

/// Each card has its details, is found by its number, and can be updated from its recorded revision.
pub fn check(site: &Site, tokens: &Tokens, link_id: Option<&str>) {
    for (domain, _) in DOMAINS {
        let token = &tokens[domain];
        let assert_whole = |expiry: &str| {
            let card = site.run(0, &format!("tally token reveal {token} --domain {domain} --purpose refund --full"));
            let fields = ["value", "card_expiry", "holder", "transaction_id"].map(|name| card[name].as_str());
            assert_eq!(fields, [CANARY, expiry, HOLDER, TRANSACTION_ID].map(Some), "{card}");
            assert_eq!(card["transaction_link_id"].as_str(), link_id, "{card}");
        };
        assert_whole(EXPIRY);
        let found = site.run_with_input(0, &format!("tally token search --domain {domain}"), CANARY);
        assert_eq!(found["tokens"], json!([token]));
        let update = format!("tally token update {token} --domain {domain} --subject {SUBJECT} --revision 1");
        assert_eq!(site.run(0, &format!("{update} --expiry 2091-05"))["revision"], 2);
        assert_whole("2091-05");
    }
}
