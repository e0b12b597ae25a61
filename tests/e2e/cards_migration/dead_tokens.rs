//! Streams return no dead tokens, and `--check` finds those of earlier releases.

use super::*;
use tally_tokenization::RotatedKey;

const DOMAIN: &str = "checked";

async fn check_racing_copies(client: &Client) {
    let streams = async {
        for n in 0..10 {
            let copies = vec![nth_card(2_000 + n); 3];
            let stream = || tokenize_many(client, DOMAIN, &copies);
            let (first, second) = tokio::join!(stream(), stream());
            let stored = search(client, DOMAIN, &copies[0]).await.unwrap().tokens;
            assert_eq!([first, second].concat(), vec![stored[0].clone(); 6]);
        }
    };
    tokio::join!(streams, change(client, DOMAIN, DomainChange::Rotate(RotatedKey::Data))).1.unwrap();
}

async fn check_old_import(world: &World, client: &Client) {
    let rows = |count: u64| Vec::from_iter((2..=count).map(|n| format!("k{n},c1,{}\n", nth_card(3_000 + n)))).concat();
    world.write("source", format!("card id,subject,pan\n{}", rows(5)));
    let tokens = world.import("source", DOMAIN, "source.out").1;
    let check = |mapping: &str, is_clean| {
        world.tally(&format!("token import source --domain {DOMAIN} --check {mapping}"), is_clean)
    };
    assert_eq!(check("source.out", true)["good"], 4);

    world.write("source", format!("card id,subject,pan\n{}", rows(6)));
    assert_eq!(check("source.out", false)["without_token"], json!([6]));

    let good = &tokens["k2"];
    let deleted = CardToken::parse(&tokens["k5"]).unwrap();
    delete(client, DOMAIN, &deleted).await.unwrap();
    world.write("damaged", format!("1,tok_a\n2,{good}\n3,tok_b\n4,{good}\n5,{deleted}\n6,tok_c\n"));
    let report = check("damaged", false);
    let dead = report["dead"].as_array().unwrap().iter().map(|dead| json!([dead["line"], dead["right_token"]]));
    assert_eq!(dead.collect::<Value>(), json!([[3, tokens["k3"]], [4, tokens["k4"]], [6, null]]));
    assert_eq!(json!([report["good"], report["deleted"], report["unchecked"][0]["line"]]), json!([1, 1, 1]));
    assert!(search(client, DOMAIN, &nth_card(3_006)).await.unwrap().tokens.is_empty());
}

pub(super) async fn check(world: &World) {
    let client = world.cluster.client("payouts-1");
    create_domain(&client, &DomainSpec { reuse: Reuse::PerSubject, ..spec(DOMAIN, hybrid()) }).await.unwrap();
    check_racing_copies(&client).await;
    check_old_import(world, &client).await;
}
