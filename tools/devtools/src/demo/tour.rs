//! The steps of the demo and their shared state.

use super::Store;
use super::collector::Collector;
use super::replicas::Replicas;
use super::{
    approve, behaviour, ceremony, checkout, children, console, freeze, jwt, limit, logs, lost_node, outage, policy,
    proof, risk, search, sign, token, wallets, wrap,
};
use crate::dev::cluster::Cluster;
use crate::dev::init::{Init, SIGNERS, WITNESSES};
use crate::dev::processor::{TestProcessor, Tls};
use anyhow::{Context as _, bail, ensure};
use std::path::PathBuf;
use std::time::Instant;
use tally_cli_support::{crosscheck, profile};
use tally_client::{Client, KeyBacking, KeyInfo, RequestParams, Signed, SignedIntent};
use tally_domain::{DerivationPath, KeyName, KeySpec, Purpose, Scheme, Threshold};

/// The report lines of a step. An error means that an expectation did not hold.
pub type StepReport = anyhow::Result<Vec<String>>;

#[derive(Debug, Clone, Copy)]
pub enum Step {
    Start,
    Keys,
    Transfers,
    Message,
    Children,
    Jwt,
    Wrap,
    Card,
    Checkout,
    OverAmount,
    OpaqueCall,
    Retry,
    Proof,
    Approve,
    Bitcoin,
    Solana,
    Ceremony,
    OldAddress,
    Risk,
    Behaviour,
    Limit,
    Freeze,
    Policy,
    OneDown,
    TwoDown,
    HsmOutage,
    Restart,
    Logs,
    Search,
    MachineLost,
    Console,
}

impl Step {
    /// All steps in order. Each builds on the earlier ones.
    pub const ALL: &[Self] = &[
        Self::Start,
        Self::Keys,
        Self::Transfers,
        Self::Message,
        Self::Children,
        Self::Jwt,
        Self::Wrap,
        Self::Card,
        Self::Checkout,
        Self::OverAmount,
        Self::OpaqueCall,
        Self::Retry,
        Self::Proof,
        Self::Approve,
        Self::Bitcoin,
        Self::Solana,
        Self::Ceremony,
        Self::OldAddress,
        Self::Risk,
        Self::Behaviour,
        Self::Limit,
        Self::Freeze,
        Self::Policy,
        Self::OneDown,
        Self::TwoDown,
        Self::HsmOutage,
        Self::Restart,
        Self::Logs,
        Self::Search,
        Self::MachineLost,
        Self::Console,
    ];

    /// Describes what the step demonstrates.
    pub fn title(self) -> &'static str {
        match self {
            Self::Start => "three signers and two witnesses start, each with its own HSM, database and audit log",
            Self::Keys => "the signers generate two threshold keys; no machine ever holds a whole key",
            Self::Transfers => "transfers that policy permits are signed",
            Self::Message => "a message is signed with Ed25519",
            Self::Children => "Ed25519 and Taproot child keys sign; independent libraries derive the same keys",
            Self::Jwt => "a key in one node's HSM signs a JWT that a stock JOSE library verifies",
            Self::Wrap => "a data key is wrapped in an HSM, rewrapped after a rotation, and unwrapped",
            Self::Card => {
                "a card is tokenized, found, revealed for a stated purpose, re-encrypted and shredded; no file \
                 contains it"
            }
            Self::Checkout => "a shop charges a card twice, is stopped by a limit, and never has the card number",
            Self::OverAmount => "the same transfer for 5000 USDC is denied",
            Self::OpaqueCall => "a contract call that the nodes cannot decode is denied",
            Self::Retry => "a retry returns the same bytes at any node; its request ID cannot be reused",
            Self::Proof => "a small file proves offline that a transfer's signature is in a node's audit log",
            Self::Approve => "a large transfer is signed after two approvals; another is rejected permanently",
            Self::Bitcoin => {
                "one Bitcoin transaction pays two vendors; the same with its change sent elsewhere is denied"
            }
            Self::Solana => "a USDC transfer on Solana is signed after two approvals",
            Self::Ceremony => "a key ceremony imports a BIP-39 test wallet; its transcript is verified and printed",
            Self::OldAddress => "the imported wallet pays from its old address",
            Self::Risk => {
                "a payment is refused for its risk score and permitted with a better one; a webhook is notified"
            }
            Self::Behaviour => "a risk provider learns a payee from the logs; a lookalike is denied and reported",
            Self::Limit => "concurrent small transfers through three leaders stop exactly at a velocity limit",
            Self::Freeze => "one node freezes a key across the cluster; a majority unfreezes it, and it signs again",
            Self::Policy => {
                "a restrictive policy change applies immediately; a permissive one is time-locked and vetoed"
            }
            Self::OneDown => "with one node stopped the others still sign",
            Self::TwoDown => "with two nodes stopped nothing is signed, and the request can be retried",
            Self::HsmOutage => "a node loses its HSM, keeps signing with the shares in its memory, and reconnects",
            Self::Restart => "after a restart the same keys sign from their sealed shares",
            Self::Logs => "the logs are exported and verified offline; one flipped byte is found",
            Self::Search => "the card number appears in no database, log, trace or metric",
            Self::MachineLost => "one of three signers (no witnesses) is lost; its keys and cards are recovered",
            Self::Console => "a payment is left pending one more approval, in a node's console",
        }
    }
}

/// A signed transfer, stored so that later steps can repeat the request.
pub struct SignedTransfer {
    pub intent: SignedIntent,
    pub signed: Signed,
}

/// The state shared by all steps.
pub struct Tour {
    pub dir: PathBuf,
    tallyd: Option<PathBuf>,
    running: Option<(Cluster, Client)>,
    store: Store,
    replicas: Option<Replicas>,
    collector: Option<Collector>,
    processor: Option<TestProcessor>,
    hot_key: Option<KeyInfo>,
    pub transfer: Option<SignedTransfer>,
}

impl Tour {
    /// A tour whose cluster will be in `dir`.
    pub(super) fn new(dir: PathBuf, tallyd: Option<PathBuf>, store: Store) -> Self {
        Self {
            dir,
            tallyd,
            running: None,
            store,
            replicas: None,
            collector: None,
            processor: None,
            hot_key: None,
            transfer: None,
        }
    }

    pub async fn run_step(&mut self, step: Step) -> StepReport {
        match step {
            Step::Start => self.start().await,
            Step::Keys => self.keys().await,
            Step::Transfers => sign::transfers(self).await,
            Step::Message => sign::message(self).await,
            Step::Children => children::run(self).await,
            Step::Jwt => jwt::run(self).await,
            Step::Wrap => wrap::run(self).await,
            Step::Card => token::run(self).await,
            Step::Checkout => checkout::run(self).await,
            Step::OverAmount => sign::over_amount(self).await,
            Step::OpaqueCall => sign::opaque_call(self).await,
            Step::Retry => sign::retry(self).await,
            Step::Proof => proof::run(self).await,
            Step::Approve => approve::run(self).await,
            Step::Bitcoin => Ok([self.kill_owner().await?, wallets::bitcoin(self).await?].concat()),
            Step::Solana => wallets::solana(self).await,
            Step::Ceremony => ceremony::run(self).await,
            Step::OldAddress => ceremony::pay_from_old_address(self).await,
            Step::Risk => risk::run(self).await,
            Step::Behaviour => behaviour::run(self).await,
            Step::Limit => limit::run(self).await,
            Step::Freeze => freeze::run(self).await,
            Step::Policy => policy::run(self).await,
            Step::OneDown => outage::one_down(self).await,
            Step::TwoDown => outage::two_down(self).await,
            Step::HsmOutage => outage::hsm_outage(self).await,
            Step::Restart => outage::restart(self).await,
            Step::Logs => logs::run(self).await,
            Step::Search => search::search_all_outputs(self).await,
            Step::MachineLost => lost_node::replace_node(&self.dir.join("three-signers"), self.tallyd.as_deref()).await,
            Step::Console => console::leave_pending(self).await,
        }
    }

    /// Leaves the nodes running, and returns the output of `hints`.
    pub fn keep_running(self, hints: impl FnOnce(&Client) -> String) -> anyhow::Result<String> {
        let (cluster, client) = self.running.context("no node is running")?;
        cluster.detach();
        Ok(hints(&client))
    }

    pub fn client(&self) -> anyhow::Result<&Client> {
        Ok(&self.running.as_ref().context("no node is running")?.1)
    }

    /// The nodes and the client.
    pub fn cluster(&mut self) -> anyhow::Result<(&mut Cluster, &Client)> {
        let (cluster, client) = self.running.as_mut().context("no node is running")?;
        Ok((cluster, client))
    }

    /// The collector that receives the nodes' traces.
    pub fn collector(&self) -> anyhow::Result<&Collector> {
        self.collector.as_ref().context("the trace collector is not running")
    }

    /// The payment processor to which node-1 forwards cards.
    pub fn processor(&self) -> anyhow::Result<&TestProcessor> {
        self.processor.as_ref().context("the payment processor is not running")
    }

    /// The demo's ECDSA threshold key for EVM transactions, which is named `hot`.
    pub fn hot_key(&self) -> anyhow::Result<&KeyInfo> {
        self.hot_key.as_ref().context("there is no key `hot`")
    }

    async fn start(&mut self) -> StepReport {
        let init = Init {
            dir: self.dir.clone(),
            nodes: SIGNERS,
            witnesses: WITNESSES,
            base_port: 0,
            tallyd: self.tallyd.clone(),
        };
        let processor = self.processor.insert(TestProcessor::start(Tls::Modern)?);
        let addresses = init.create_with(|dir, addresses| {
            console::name_second_vendor(dir)?;
            checkout::prepare(dir, addresses, processor)
        })?;
        let collector = Collector::start().await?;
        search::enable_telemetry(&self.dir, &collector)?;
        self.collector = Some(collector);
        let mut cluster = Cluster::open(&self.dir, self.tallyd.as_deref())?;
        let client = profile::client(&self.dir.join(profile::DEFAULT))?;
        let mut lines = vec![addresses.join(", ")];
        if self.store == Store::Postgres {
            let (replicas, line) = Replicas::start(&cluster, &addresses).await?;
            self.replicas = Some(replicas);
            lines.push(line);
        }
        cluster.start_all()?;
        cluster.wait_ready(&client).await?;
        self.running = Some((cluster, client));
        Ok(lines)
    }

    /// Kills node-1's owner replica, and waits for the other replica to take over. Does nothing unless node-1 has
    /// replicas.
    async fn kill_owner(&mut self) -> StepReport {
        let (Some(replicas), Some((cluster, client))) = (&mut self.replicas, &mut self.running) else {
            return Ok(Vec::new());
        };
        search::wait_for_traces(self.collector.as_ref().context("the trace collector is not running")?).await?;
        let lines = replicas.kill_owner(client).await?;
        cluster.wait_ready(client).await.map(|()| lines)
    }

    async fn keys(&mut self) -> StepReport {
        let client = self.client()?;
        let (hot, hot_line) = create_threshold_key(client, "hot", Scheme::EcdsaSecp256k1, Purpose::Transaction).await?;
        let (_, fast_line) = create_threshold_key(client, "fast", Scheme::Ed25519, Purpose::Message).await?;
        let child_line = check_child_key(client, &hot).await?;
        self.hot_key = Some(hot);
        Ok(vec![hot_line, fast_line, child_line])
    }
}

pub async fn create_threshold_key(
    client: &Client,
    name: &str,
    scheme: Scheme,
    purpose: Purpose,
) -> anyhow::Result<(KeyInfo, String)> {
    let start_time = Instant::now();
    let spec = KeySpec { scheme, threshold: Threshold::new(2, 3)?, purpose };
    let intent = client.sign_intent(RequestParams::create_key(KeyName::parse(name)?, spec).note("demo"))?;
    let created = client.create_key(&intent).await?;
    let key = created.key;
    let KeyBacking::Threshold { scheme: actual_scheme, threshold, .. } = &key.backing else {
        bail!("this demo step needs the threshold key from an earlier step, but none was created")
    };
    ensure!(
        *actual_scheme == scheme && key.purpose == purpose && *threshold == spec.threshold,
        "the new key does not have the requested scheme, purpose and threshold"
    );
    ensure!(key.state == "active", "the key is {} and not active", key.state);
    let public = key.evm_address.clone().unwrap_or_else(|| hex::encode(&key.public_key));
    let seconds = start_time.elapsed().as_secs_f64();
    let line = format!("{name}: {scheme} 2 of 3 by rule {}, {public}, in {seconds:.2} s", created.rule);
    Ok((key, line))
}

/// Checks that a node derives the same child key as the `bip32` crate does from the extended public key alone.
async fn check_child_key(client: &Client, hot: &KeyInfo) -> anyhow::Result<String> {
    let path = DerivationPath::parse("m/0/7")?;
    let child = client.derive(&hot.name, &path).await?;
    let xpub = hot.xpub().context("the key has no extended public key")?;
    let expected = crosscheck::bip32_child(xpub, path.steps())?;
    ensure!(child.public_key == expected, "the bip32 crate derives another key at {path}");
    let address = child.evm_address.context("the child has no address")?;
    ensure!(address == tally_chains::evm_address(&expected)?, "the address at {path} is another key's");
    Ok(format!("hot {path}: {address}, which the bip32 crate derives from {xpub} too"))
}
