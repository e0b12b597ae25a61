//! The cards that a release has stored get an expiry date, and are then charged.

use crate::cards_details::{charge, code, last_card};
use crate::harness::admins::{self, ALICE, BOB, TestBundle};
use crate::harness::cards::{CANARY, expiring, nth_card, tokenize_with, update};
use crate::harness::cluster::Cluster;
use crate::harness::processor::{FORWARD_RULE, TestProcessor, write_routes};
use crate::harness::released::{self, Fixtures};
use serde_json::json;
use tally_domain::{Edition, EditionRule};

/// Returns the bundle that it has activated.
pub async fn complete_and_charge(
    cluster: &Cluster,
    processor: &TestProcessor,
    created: &Fixtures,
    active: &mut TestBundle,
) -> TestBundle {
    let client = cluster.at(0);
    let (domain, token) = &created.cards[0];
    if !active.bundle.edition().has(EditionRule::CardDetails) {
        assert_eq!(code(update(&client, domain, (token, None), 0, expiring("2030-04")).await), "EDITION_TOO_OLD");
        assert_eq!(
            code(tokenize_with(&client, domain, (&nth_card(1), None), expiring("2030-04")).await),
            "EDITION_TOO_OLD"
        );
    }

    let next = permit_charges(cluster, processor, created, active).await;
    for (domain, token) in &created.cards {
        let route = format!("pay-{domain}");
        let card = (token, None);
        assert_eq!(code(charge(&client, (domain, &route), card).await), "CARD_INCOMPLETE");
        assert_eq!(update(&client, domain, card, 0, expiring("2030-04")).await.unwrap(), 1);
        assert_eq!(charge(&client, (domain, &route), card).await.unwrap().status, 200);
        assert_eq!(last_card(processor), json!({ "number": CANARY, "expiry": "2030-04" }));
    }
    assert_eq!(processor.count(), created.cards.len());
    next
}

/// Activates a bundle of the newest edition, with a route `pay-DOMAIN` for each domain.
async fn permit_charges(
    cluster: &Cluster,
    processor: &TestProcessor,
    created: &Fixtures,
    active: &mut TestBundle,
) -> TestBundle {
    for (domain, _) in &created.cards {
        let dir = cluster.file(&format!("routes-of-{domain}"));
        write_routes(&dir, domain, processor);
        let routes = std::fs::read_to_string(dir.join("routes.toml")).unwrap();
        let routes = routes.replace("name = \"pay", &format!("name = \"pay-{domain}"));
        active.files.entry("routes.toml".into()).or_default().extend(routes.bytes());
        for template in ["routes/pay.json", "routes/pay-cvv.json"] {
            active.files.insert(template.into(), std::fs::read(dir.join(template)).unwrap());
        }
    }
    active.files.get_mut("policy.cedar").unwrap().extend(FORWARD_RULE.as_bytes());
    let [from, to] = [active.bundle.edition(), Edition::NEWEST].map(|edition| format!("edition = {edition}"));
    let next = active.next(active.bundle.version() + 1, ("bundle.toml", &from, &to), &[ALICE, BOB]);
    released::wait_all_updated(cluster).await;
    admins::propose(&cluster.at(0), &next).await.unwrap();
    for i in 0..3 {
        admins::wait_active(cluster, i, &next).await;
    }
    next
}
