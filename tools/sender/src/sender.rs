//! The calls of the command line and of the agent: add, look up and cancel payments.

use crate::assets::{Assets, Role, active_bundle};
use crate::cluster::Cluster;
use crate::driver::{Driver, Duty, Plan, Running};
use crate::outbox::Outbox;
use crate::payment::{Order, Payment, Rejection, Status, Terms, Transfer};
use crate::settings::Settings;
use parking_lot::Mutex;
use std::path::Path;
use std::sync::Arc;
use tally_client::{Client, RequestParams};
use tally_domain::{DerivationPath, Digest, KeyName};
use tally_reload::{Live, Part};

/// An open outbox. The errors of its calls include [`Rejection`] and [`tally_client::ClientError`].
pub struct Sender {
    pub(crate) settings: Live<Settings>,
    pub(crate) reloads: tally_reload::Status,
    outbox: Arc<Mutex<Outbox>>,
    /// The assets of the bundle that was last seen active.
    assets: tokio::sync::Mutex<Option<(Digest, Assets)>>,
    /// Set once [`Self::check_first_use`] has passed.
    checked: tokio::sync::OnceCell<()>,
}

impl Sender {
    /// Reads the configuration and opens the outbox, without contacting anyone. It needs a Tokio runtime.
    ///
    /// # Errors
    /// If the configuration or one of its files is invalid.
    pub fn open(config: &Path) -> anyhow::Result<Self> {
        let settings = Settings::load(config)?;
        let identity = settings.config.identity(settings.client.profile());
        Ok(Self {
            outbox: Arc::new(Mutex::new(Outbox::open(&settings.config.state, &identity)?)),
            settings: Live::new(settings),
            reloads: tally_reload::Status::default(),
            assets: tokio::sync::Mutex::default(),
            checked: tokio::sync::OnceCell::new(),
        })
    }

    /// The certificates and the endpoints' files, for a reloader.
    pub fn parts(&self) -> Vec<Part> {
        let settings = self.settings.get();
        vec![Part::client("the sender", &settings.client), settings.chain.part("`rpc`")]
    }

    /// Replaces the configuration. A running driver keeps its lock, and uses the new one from its next pass.
    ///
    /// # Errors
    /// If the configuration is invalid, or its change needs a restart. The old one then stays in use.
    pub async fn reconfigure(&self, config: &Path) -> anyhow::Result<()> {
        self.settings.set(self.settings.get().successor(config).await?);
        Ok(())
    }

    /// The client and the key that sign the payments.
    pub fn signer(&self) -> (Client, KeyName) {
        let settings = self.settings.get();
        (settings.client.clone(), settings.config.key.clone())
    }

    /// Starts to send the outbox's payments. `log` receives warnings, and each change of the problem that holds them up.
    ///
    /// # Errors
    /// If no thread can be started.
    pub fn start(&self, log: impl Fn(&str) + Send + 'static) -> std::io::Result<Running> {
        Running::start(self.settings.clone(), Duty::PayAndSweep, log)
    }

    /// Adds a payment durably, or returns the one that has the same ID and content.
    ///
    /// # Errors
    /// If the order is invalid, its ID has other content, or the nodes cannot say what its asset is.
    pub async fn add(&self, order: Order) -> anyhow::Result<Status> {
        let terms = self.terms(order).await?;
        if let Some(status) = self.repeated(&terms).await? {
            return Ok(status);
        }
        let transfer = self.transfer(&terms).await?;
        let new = terms.clone();
        self.checked.get_or_try_init(|| self.check_first_use()).await?;
        self.with_outbox(move |outbox| outbox.write("add", |write| write.add(&new, &transfer))).await?;
        // Another process may have added the ID first.
        Ok(self.repeated(&terms).await?.ok_or(Rejection::NotFound)?)
    }

    /// Looks up a payment.
    ///
    /// # Errors
    /// [`Rejection::NotFound`].
    pub async fn status(&self, id: &str) -> anyhow::Result<Status> {
        Ok(self.find(id).await?.ok_or(Rejection::NotFound)?)
    }

    /// Asks the driver to stop a payment. The payment's final state shows whether that was in time.
    ///
    /// # Errors
    /// [`Rejection::NotFound`].
    pub async fn cancel(&self, id: &str) -> anyhow::Result<Status> {
        let owned = id.to_owned();
        self.with_outbox(move |outbox| outbox.write("cancel", |write| write.cancel(&owned))).await?;
        self.status(id).await
    }

    /// Plans a payment without adding it. The inner error is the payment that already has this ID and content.
    pub(crate) async fn preview(&self, order: Order) -> anyhow::Result<Result<Plan, Status>> {
        let terms = self.terms(order).await?;
        if let Some(status) = self.repeated(&terms).await? {
            return Ok(Err(status));
        }
        let transfer = self.transfer(&terms).await?;
        let mut payment = Payment::unsaved(terms, transfer);
        self.with_driver(move |driver| driver.preview(&mut payment)).await.map(Ok)
    }

    /// An open payment ties the outbox to the key and the chain, so a mistyped one must be found before the first.
    async fn check_first_use(&self) -> anyhow::Result<()> {
        if self.with_outbox(Outbox::is_unused).await? {
            self.with_driver(|driver| driver.check_key_and_chain()).await?;
        }
        Ok(())
    }

    /// Lends a driver that does not hold the lock, and so must change nothing.
    async fn with_driver<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Driver) -> anyhow::Result<T> + Send + 'static,
    ) -> anyhow::Result<T> {
        let settings = self.settings.get();
        let run = move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            work(&mut Driver::open(&settings, &runtime)?)
        };
        tokio::task::spawn_blocking(run).await?
    }

    /// Keeps waits for the disk off the runtime's threads.
    pub(crate) async fn with_outbox<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Outbox) -> anyhow::Result<T> + Send + 'static,
    ) -> anyhow::Result<T> {
        let outbox = self.outbox.clone();
        tokio::task::spawn_blocking(move || work(&outbox.lock())).await?
    }

    async fn find(&self, id: &str) -> anyhow::Result<Option<Status>> {
        let id = id.to_owned();
        self.with_outbox(move |outbox| {
            let sender_problem = outbox.problem()?;
            Ok(outbox.find(&id)?.map(|payment| Status { payment, sender_problem }))
        })
        .await
    }

    async fn terms(&self, mut order: Order) -> anyhow::Result<Terms> {
        let settings = self.settings.get();
        for (name, path) in [("from_path", &mut order.from_path), ("to_path", &mut order.to_path)] {
            let parsed = path.as_deref().map(DerivationPath::parse).transpose();
            let parsed = parsed.map_err(|cause| Rejection::Invalid(format!("`{name}`: {cause}")))?;
            *path = parsed.map(|path| path.to_string());
        }
        let own_payee = match &order.to_path {
            Some(path) => Some(Cluster::new(&settings).address(path).await?),
            None => None,
        };
        Ok(Terms::of(order, settings.config.chain_id, own_payee)?)
    }

    async fn repeated(&self, terms: &Terms) -> anyhow::Result<Option<Status>> {
        let earlier = self.find(&terms.id).await?;
        earlier.iter().try_for_each(|earlier| terms.check_repeats(&earlier.payment.terms))?;
        Ok(earlier)
    }

    async fn transfer(&self, terms: &Terms) -> anyhow::Result<Transfer> {
        let Settings { config, client, .. } = &*self.settings.get();
        let chain = config.chain();
        // The SDK checks the note now, so that it cannot fail when the payment is sent.
        client.sign_intent(RequestParams::sign_evm(config.key.clone(), &chain, Vec::new()).note(&terms.note))?;
        let digest = active_bundle(client).await?;
        let mut cache = self.assets.lock().await;
        let (_, assets) = match cache.take().filter(|(cached, _)| *cached == digest) {
            Some(cached) => cache.insert(cached),
            None => cache.insert((digest, Assets::fetch(client, digest).await?)),
        };
        for path in [&terms.from_path, &terms.to_path].into_iter().flatten() {
            if !config.names(path) && assets.role(&config.key, &DerivationPath::parse(path)?)? == Role::Undeclared {
                let detail = format!("declare {path} as a treasury or deposit path of {} in wallets.toml", config.key);
                return Err(Rejection::Invalid(detail).into());
            }
        }
        Ok(assets.transfer(&chain, terms)?)
    }
}
