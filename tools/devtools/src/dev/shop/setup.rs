//! Writes the directory of `tally dev shop`: a cluster, the example's code, and the settings that connect them.

use crate::dev::cards;
use crate::dev::files::{self, Mode};
use crate::dev::init::{self, Init};
use anyhow::Context as _;
use serde_json::json;
use std::path::Path;
use tally_cli_support::authority::{Authority, CertSubject, DAYS_MAX};
use tally_cli_support::disk::make_dir;

/// The token domain that the shipped routes name.
pub const DOMAIN: &str = "cards";

/// The shop's origin in the shipped templates.
const SHIPPED_ORIGIN: &str = "https://shop.example";

pub const SHOP_CONFIG: &str = "shop.json";
pub const AGENT_CONFIG: &str = "agent.toml";
pub const API_KEY: &str = "processor/api.secret";
pub const WEBHOOK_SECRET: &str = "processor/webhook.secret";
const AGENT_TOKEN: &str = "agent.token";
const PROCESSOR_CA: &str = "processor/ca.pem";
const PROFILE: &str = "shop/profile.toml";

/// How long the example waits for a payment's result. A day outlasts a challenge, and most delays of a webhook.
const GIVE_UP_SECONDS: u32 = 24 * 60 * 60;

/// The names and contents of files in a folder of the repository.
macro_rules! embed {
    ($folder:literal: $($name:literal),+) => {
        &[$(($name, include_str!(concat!("../../../../../", $folder, "/", $name)))),+]
    };
}

const EXAMPLE: &[(&str, &str)] = embed!("clients/examples/shop":
    "shop.py", "pages.py", "orders.py", "payments.py", "processors.py", "services.py", "checkout.js", "shop.css",
    "cards.py", "webhooks.py", "test_processor.py", "test_processor_books.py", "test_processor_cards.py",
    "test_processor_stripe.py", "test_processor_adyen.py", "test_processor_webhooks.py");

/// The templates of the shipped routes that the test processor serves.
const TEMPLATES: &[(&str, &str)] = embed!("policy/examples/cards":
    "routes/stripe-pay.form", "routes/stripe-pay-3ds.form", "routes/stripe-pay-saved.form", "routes/stripe-setup-3ds.form",
    "routes/adyen-pay.json", "routes/adyen-pay-3ds.json", "routes/adyen-pay-saved.json");

const ROUTES: &str = include_str!("../../../../../policy/examples/cards/routes.toml");

/// The servers' ports on 127.0.0.1.
#[derive(serde::Serialize, serde::Deserialize)]
pub struct Ports {
    pub shop: u16,
    pub collector: u16,
    pub agent: u16,
    pub processor: u16,
    /// The test processor's pages use plain HTTP, because a browser does not trust its CA.
    pub processor_pages: u16,
}

impl Ports {
    pub const COUNT: usize = 5;

    pub fn shop_url(&self) -> String {
        format!("http://127.0.0.1:{}", self.shop)
    }

    pub fn form_url(&self) -> String {
        format!("http://127.0.0.1:{}/shops/demo", self.collector)
    }

    fn processor_url(&self) -> String {
        format!("https://127.0.0.1:{}", self.processor)
    }
}

/// Fills an empty directory.
pub fn create(dir: &Path, ports: &Ports) -> anyhow::Result<()> {
    let cluster = Init { dir: dir.into(), nodes: init::SIGNERS, witnesses: 0, base_port: 0, tallyd: None };
    cluster.create_with(|dir, addresses| {
        cards::add_clients(dir, addresses)?;
        files::append(&dir.join("policy/policy.cedar"), include_str!("rules.cedar"))?;
        write_routes(&dir.join("policy"), ports)?;
        configure_processor(dir, ports.processor)
    })?;
    cards::configure_collector(dir, ports.collector, DOMAIN, &ports.shop_url())?;
    configure_agent(dir, ports)?;
    write_example(dir, ports)
}

/// Writes the shipped routes, with the test processor as their host and this shop as their return address.
fn write_routes(policy: &Path, ports: &Ports) -> anyhow::Result<()> {
    make_dir(&policy.join("routes"))?;
    let shipped: toml::Table = ROUTES.parse()?;
    let shipped = shipped.get("route").and_then(toml::Value::as_array).context("no routes are shipped")?;
    let mut routes = Vec::new();
    for &(path, template) in TEMPLATES {
        files::write(&policy.join(path), &template.replace(SHIPPED_ORIGIN, &ports.shop_url()), Mode::Public)?;
        let route = shipped.iter().find(|route| route.get("body").and_then(toml::Value::as_str) == Some(path));
        let mut route = route.with_context(|| format!("no shipped route uses {path}"))?.clone();
        let url = route.get_mut("url").context("a shipped route has no URL")?;
        let real: http::Uri = url.as_str().unwrap_or_default().parse()?;
        *url = (ports.processor_url() + real.path()).into();
        routes.push(route);
    }
    let table = toml::Table::from_iter([("route".to_owned(), routes.into())]);
    files::write(&policy.join("routes.toml"), &table.to_string(), Mode::Public)
}

/// Gives the test processor a CA of its own and an API key. The home node knows it under both vendors' names.
fn configure_processor(dir: &Path, port: u16) -> anyhow::Result<()> {
    let authority = Authority::create(&dir.join("processor"), &"test-processor".parse()?, DAYS_MAX)?;
    let subject = CertSubject::Node("test-processor".parse()?, vec!["127.0.0.1".into()]);
    init::issue_certificate(&dir.join("processor/tls"), &authority, &subject)?;
    files::write_random_secret(&dir.join(API_KEY))?;
    files::write_random_secret(&dir.join(WEBHOOK_SECRET))?;
    let shared = format!("ca = \"../{PROCESSOR_CA}\"\nsecret_file = \"../{API_KEY}\"");
    cards::add_processor(dir, "stripe", port, &format!("{shared}\nprefix = \"Bearer \""))?;
    cards::add_processor(dir, "adyen", port, &format!("{shared}\nheader = \"X-API-Key\""))
}

fn configure_agent(dir: &Path, ports: &Ports) -> anyhow::Result<()> {
    files::write_random_secret(&dir.join(AGENT_TOKEN))?;
    let text = format!(
        "profile = \"{PROFILE}\"\nlisten = \"127.0.0.1:{}\"\ntoken_file = \"{AGENT_TOKEN}\"\n\n[domains.{DOMAIN}]\n\
         ticket_audiences = [\"{}\"]\nforward = true\nlist = true\nshow = true\nupdate = true\ndelete = true\n",
        ports.agent,
        ports.form_url()
    );
    files::write(&dir.join(AGENT_CONFIG), &text, Mode::Public)
}

fn write_example(dir: &Path, ports: &Ports) -> anyhow::Result<()> {
    let folder = dir.join("example");
    make_dir(&folder)?;
    EXAMPLE.iter().try_for_each(|(name, text)| files::write(&folder.join(name), text, Mode::Public))?;
    let processor = json!({
        "url": ports.processor_url(), "secret_file": API_KEY, "webhook_secret_file": WEBHOOK_SECRET, "ca": PROCESSOR_CA,
    });
    let settings = json!({
        "port": ports.shop,
        "url": ports.shop_url(),
        "form": ports.form_url(),
        "domain": DOMAIN,
        "database": "orders.db",
        "give_up_seconds": GIVE_UP_SECONDS,
        "agent": { "url": format!("http://127.0.0.1:{}", ports.agent), "secret_file": AGENT_TOKEN },
        "stripe": processor,
        "adyen": processor,
    });
    files::write(&dir.join(SHOP_CONFIG), &format!("{settings:#}\n"), Mode::Public)
}
