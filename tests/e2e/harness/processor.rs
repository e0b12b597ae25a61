//! Clusters that forward cards to the test processor.

use super::cards::{hybrid, spec};
use super::certs::write_secret;
use super::cluster::{Cluster, ClusterSpec};
use super::wait::wait_until;
use std::io::Write as _;
use std::path::Path;
pub use tally_devtools::dev::processor::{Behavior, Received, TestProcessor, Tls};
use tally_domain::token::Reuse;
use tally_tokenization::DomainSpec;

/// The token domain of the routes.
pub const DOMAIN: &str = "cards";

/// The secret that nodes send to the processor, as `Authorization: Bearer SECRET`.
pub const SECRET: &str = "sk_test_of_the_processor";

/// Lets the usual clients forward and update cards.
pub const FORWARD_RULE: &str = r#"
@id("charge")
permit (principal in Group::"payouts", action in [Action::"forward", Action::"update_card"], resource);
"#;

/// The body of the route `pay`. `CVV` stands for the placeholder of the CVV.
const BODY: &str = r#"{
  "amount": "{{amount}}",
  "currency": "{{currency}}",
  "reference": "{{reference}}",
  "card": { "number": "{{card.number}}", "expiry": "{{card.expiry:YYYY-MM}}", "cvc": "CVV" }
}"#;

/// Starts a processor, and one cluster that serves with [`FORWARD_RULE`], further `rules` and the routes of
/// [`write_routes`].
pub async fn start(spec: ClusterSpec<'_>, rules: &str) -> (Cluster, TestProcessor) {
    let (mut cluster, processor) = prepare(spec, &[FORWARD_RULE, rules].concat());
    (0..cluster.nodes.len()).for_each(|i| cluster.launch(i, &[]));
    cluster.wait_all_serving().await;
    (cluster, processor)
}

/// Starts a processor, and prepares a cluster without launching it. It has `rules` beside the usual ones,
/// and so permits no forward unless they do.
pub fn prepare(spec: ClusterSpec<'_>, rules: &str) -> (Cluster, TestProcessor) {
    let cluster = Cluster::prepare_with(spec);
    let processor = TestProcessor::start(Tls::Modern).unwrap();
    let policy = cluster.dir.path().join("policy");
    append(&policy.join("policy.cedar"), rules);
    write_routes(&policy, DOMAIN, &processor);
    configure(&cluster, "test", &processor);
    (cluster, processor)
}

/// Adds the routes `pay` and `pay-cvv` of the processor `test` to a policy directory. Both take an amount in EUR or
/// USD and the value `reference`, and need the card's expiry date. `pay` sends the CVV if the node holds it, and
/// `pay-cvv` requires it.
///
/// They return `id` and `status`. From [`Behavior::Echo`] they also return `echo` (the whole body), `reference`,
/// `number`, `cvc` and `authorization`.
pub fn write_routes(policy: &Path, domain: &str, processor: &TestProcessor) {
    std::fs::create_dir_all(policy.join("routes")).unwrap();
    for (name, cvv) in [("pay", "{{card.cvv?}}"), ("pay-cvv", "{{card.cvv}}")] {
        std::fs::write(policy.join(format!("routes/{name}.json")), BODY.replace("CVV", cvv)).unwrap();
        let route = format!(
            r#"
[[route]]
name = "{name}"
domain = "{domain}"
processor = "test"
url = "https://127.0.0.1:{port}/pay"
body = "routes/{name}.json"
headers = {{ Idempotency-Key = "{{{{idempotency_key}}}}" }}
params = {{ amount = "amount", currency = ["EUR", "USD"], reference = "text:80" }}
timeout = "60s"

[route.response]
id = "/id"
status = "/status"
echo = "/echo"
reference = "/request/reference"
number = "/request/card/number"
cvc = "/request/card/cvc"
authorization = "/headers/authorization"
"#,
            port = processor.port
        );
        append(&policy.join("routes.toml"), &route);
    }
}

/// Adds a `[[processor]]` table to the `node.toml` of every node that lacks it. A running node reads it at `SIGHUP`.
pub fn configure(cluster: &Cluster, name: &str, processor: &TestProcessor) {
    for node in cluster.nodes.iter().filter(|node| !node.dir.join(format!("{name}.secret")).exists()) {
        std::fs::write(node.dir.join(format!("{name}-ca.pem")), &processor.ca).unwrap();
        write_secret(&node.dir.join(format!("{name}.secret")), SECRET.as_bytes());
        let table = format!(
            "\n[[processor]]\nname = \"{name}\"\nhost = \"127.0.0.1\"\nport = {}\nallow = [\"127.0.0.1\"]\n\
             ca = \"{name}-ca.pem\"\nauth = \"header\"\nprefix = \"Bearer \"\nsecret_file = \"{name}.secret\"\n",
            processor.port
        );
        append(&node.dir.join("node.toml"), &table);
    }
}

/// The token domain [`DOMAIN`] at the first node. It stores subjects, and so can hold a CVV.
pub fn domain_spec() -> DomainSpec {
    DomainSpec { reuse: Reuse::PerSubject, ..spec(DOMAIN, hybrid()) }
}

/// Waits until the processor has read `count` requests in total, and returns them.
pub async fn wait_for_requests(processor: &TestProcessor, count: usize) -> Vec<Received> {
    wait_until(&format!("the processor has {count} requests"), async || processor.count() >= count).await;
    processor.received()
}

/// Appends to a file, which need not exist.
pub fn append(file: &Path, text: &str) {
    std::fs::File::options().create(true).append(true).open(file).unwrap().write_all(text.as_bytes()).unwrap();
}
