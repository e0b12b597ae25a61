//! Edition 5 lets the tombstones of JWTs and of card lookups expire. Forwards and other signatures keep theirs.

use super::{Clock, assert_refused, leave_tombstone, start, wait_expired};
use crate::forward::{CUSTOMER, charge, signed, store_card};
use crate::harness::admins::{self, ALICE, BOB, TestBundle};
use crate::harness::cards::{CANARY, bind_card, create_domain};
use crate::harness::cluster::{Cluster, ClusterSpec, bundle_toml_with};
use crate::harness::processor::{self, DOMAIN, FORWARD_RULE, TestProcessor};
use crate::harness::requests::key;
use crate::harness::vault::home;
use tally_client::cards::TokenListing;
use tally_client::{BoundCard, Client, ClientError, RequestParams, SignedIntent, UnsignedJwt};
use tally_devtools::dev::builder;
use tally_domain::{Edition, ExactHsmKeySpec, ExactHsmScheme, ExactPurpose};
use tally_tokenization::Call;

const RULES: &str = r#"
@id("lookups")
permit (principal in Group::"payouts", action in [Action::"list_tokens", Action::"sign_jwt"], resource);
"#;

/// One call of each kind that only edition 5 forgets.
struct Lookups {
    show: SignedIntent,
    list: (SignedIntent, TokenListing),
    search: (SignedIntent, BoundCard),
    jwt: (SignedIntent, UnsignedJwt),
}

impl Lookups {
    async fn new(client: &Client) -> Self {
        let token = store_card(client, CANARY).await;
        let listing = TokenListing::new(CUSTOMER.parse().unwrap(), None, 9).unwrap();
        let (id, card) = bind_card(client, CANARY, Some(CUSTOMER));
        let search = RequestParams::tokens(key(DOMAIN), "", Call::Search { card: card.commitment() }).request_id(id);

        let intent = |params| client.sign_intent(params).unwrap();
        let spec = ExactHsmKeySpec::new(ExactHsmScheme::EcdsaP256, ExactPurpose::Jwt, home(0)).unwrap();
        client.create_key(&intent(RequestParams::create_exact_hsm_key(key("jwt"), &spec))).await.unwrap();
        let public_key = client.key_details(&key("jwt")).await.unwrap().hsm_public_key().unwrap();
        let unsigned = UnsignedJwt::new(&public_key, r#"{"sub": "a", "aud": "b"}"#, 300).unwrap();

        Self {
            show: intent(RequestParams::tokens(key(DOMAIN), "", Call::Show { token })),
            list: (intent(listing.params(key(DOMAIN))), listing),
            search: (intent(search), card),
            jwt: (intent(RequestParams::sign_jwt(key("jwt"), &unsigned)), unsigned),
        }
    }

    async fn send(&self, client: &Client) -> [Result<(), ClientError>; 4] {
        [
            client.token(&self.show).await.map(drop),
            client.list_tokens(&self.list.0, &self.list.1).await.map(drop),
            client.search(&self.search.0, &self.search.1).await.map(drop),
            client.sign_jwt(&self.jwt.0, &self.jwt.1).await.map(drop),
        ]
    }

    async fn assert_refused(&self, client: &Client, reason: &str) {
        self.send(client).await.into_iter().for_each(|outcome| assert_refused(outcome, reason));
    }
}

fn prepare() -> (Cluster, TestProcessor) {
    processor::prepare(ClusterSpec { signers: 3, witnesses: 0, limits: None }, &[FORWARD_RULE, RULES].concat())
}

async fn start_and_look_up(cluster: &mut Cluster, clock: &Clock) -> Lookups {
    start(cluster, [clock; 3]).await;
    let client = cluster.at(0);
    create_domain(&client, &processor::domain_spec()).await.unwrap();
    let lookups = Lookups::new(&client).await;
    lookups.send(&client).await.into_iter().for_each(Result::unwrap);
    lookups
}

fn with_edition_four(bundle: &TestBundle) -> TestBundle {
    let mut files = bundle.files.clone();
    files.insert("bundle.toml".into(), bundle_toml_with(2, Edition::Four, bundle.bundle.ecdsa_engine()).into_bytes());
    let admins = [ALICE, BOB].map(admins::admin);
    TestBundle::of(builder::sign_bundle(&files, Some(&bundle.bundle), 30 * admins::DAY_MS, &admins).unwrap())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lookups_and_jwts_are_forgotten_but_a_forward_never_is() {
    let (mut cluster, processor) = prepare();
    let first = admins::sign_first(&cluster, 30 * admins::DAY_MS);
    admins::set_delay(&cluster, 1);
    let mut clock = Clock::new(cluster.file("clock"));
    let lookups = start_and_look_up(&mut cluster, &clock).await;
    let client = cluster.at(0);
    let token = store_card(&client, CANARY).await;
    let [sent, unsent] = [100, 200].map(|cents| signed(&client, charge(&token, "pay", cents)));
    client.forward(&sent).await.unwrap();
    leave_tombstone(&cluster).await;

    for hours_ahead in [49, 0] {
        clock.set(hours_ahead);
        wait_expired(&cluster, 0).await;
        lookups.assert_refused(&client, "REQUEST_FORGOTTEN").await;
        assert_refused(client.forward(&sent).await, "ALREADY_SIGNED");
    }
    client.forward(&unsent).await.expect("the mark does not apply to forwards");
    assert_eq!(processor.count(), 2);

    let lowered = with_edition_four(&first);
    admins::propose(&client, &lowered).await.unwrap();
    admins::wait_active(&cluster, 0, &lowered).await;
    lookups.assert_refused(&client, "REQUEST_FORGOTTEN").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn edition_4_keeps_them() {
    let (cluster, _processor) = prepare();
    let mut cluster = cluster.with_edition(4);
    let mut clock = Clock::new(cluster.file("clock"));
    let lookups = start_and_look_up(&mut cluster, &clock).await;
    leave_tombstone(&cluster).await;

    clock.set(49);
    wait_expired(&cluster, 0).await;
    lookups.assert_refused(&cluster.at(0), "ALREADY_SIGNED").await;
}
