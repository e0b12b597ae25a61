//! The client: one method for each call, all with the same failover rules.
//!
//! A *link* is the connection to one node. A node *hangs* if it does not answer a liveness probe while another node
//! does.

use crate::certificates::Certificates;
use crate::channel::{self, Link, TimedChannel};
use crate::clock;
use crate::content::{SUMMARY_MAX_BYTES, upload};
use crate::error::ClientError;
use crate::exact_key::known_schemes;
use crate::expiry;
use crate::homes::HomeCache;
use crate::lanes::{Lane, Lanes};
use crate::liveness::{HungNodes, ProbeTimeouts, detect_hang, is_disk_stall};
use crate::params::{RequestParams, SignedIntent};
use crate::profile::Profile;
use crate::response::{self, BadField, Child, CreatedKey, KeyInfo, NodeInfo, RequestPage, Signed};
use crate::retry::{ATTEMPTS_MAX, RetryPlan};
use crate::timeouts::{CREATE_KEY, READ, Timeouts};
use crate::witnesses::Witnesses;
use std::sync::Arc;
use tally_domain::{ContentKind, DerivationPath, ExactHsmKeySpec, ExactReason, KeyName, Reason};
use tally_proto::v1;
use tally_proto::v1::key_service_client::KeyServiceClient;
use tally_proto::v1::node_service_client::NodeServiceClient;
use tally_proto::v1::signing_service_client::SigningServiceClient;
use tokio::time::Instant;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::{HealthCheckRequest, HealthCheckResponse, health_client::HealthClient};

/// The call fails once this many nodes report too few voters. One such node may be partitioned from the rest, but two
/// are assumed not to be.
const QUORUM_FAILURES_MAX: u32 = 2;

/// The call fails once a key's home node has hung this many times. No other node can serve the key.
const HOME_HANGS_MAX: u32 = 2;

/// A client of a cluster. Cheap to clone; clones share connections.
#[derive(Clone)]
pub struct Client {
    profile: Arc<Profile>,
    pub(crate) links: Vec<Link>,
    /// All endpoints of the profile, including those that this client does not call. A response from another node shows
    /// that the called one hangs.
    all_links: Arc<[Link]>,
    pub(crate) certificates: Arc<Certificates>,
    pub(crate) lanes: Lanes,
    homes: HomeCache,
    witnesses: Witnesses,
    hung: HungNodes,
    attempts_max: u32,
}

impl Client {
    /// Creates a client with this profile. It connects on first use.
    ///
    /// # Errors
    /// [`ClientError::Profile`] if the profile has no valid TLS identity, or [`ClientError::NoRuntime`].
    ///
    /// # Examples
    /// ```
    /// use tally_client::{Client, Profile};
    ///
    /// # async fn example()
    /// # -> Result<(), Box<dyn std::error::Error>> {
    /// let client = Client::new(Profile::load("client/profile.toml".as_ref())?)?;
    /// for key in client.keys().await? {
    ///     println!("{}", key.name);
    /// }
    /// # Ok(()) }
    /// ```
    pub fn new(profile: Profile) -> Result<Self, ClientError> {
        let links = channel::links(&profile.endpoints, &profile.tls)?;
        Ok(Self {
            certificates: Arc::new(Certificates::new(profile.tls.clone(), links.clone())),
            profile: Arc::new(profile),
            all_links: links.clone().into(),
            links,
            lanes: Lanes::default(),
            homes: HomeCache::default(),
            witnesses: Witnesses::default(),
            hung: HungNodes::default(),
            attempts_max: ATTEMPTS_MAX,
        })
    }

    /// The profile of this client.
    pub fn profile(&self) -> &Profile {
        &self.profile
    }

    /// The endpoints that this client asks, in that order.
    pub fn endpoints(&self) -> impl Iterator<Item = &str> {
        self.links.iter().map(|link| &*link.endpoint)
    }

    /// Returns a client that calls only the endpoint at `index`, or `None` if there is no such endpoint.
    pub fn only(&self, index: usize) -> Option<Self> {
        let links = vec![self.links.get(index)?.clone()];
        Some(Self { links, ..self.clone() })
    }

    /// Returns a client whose endpoint order is rotated by `by`. Use it to spread the leader role across the nodes.
    #[must_use]
    pub fn rotated(&self, by: usize) -> Self {
        let mut links = self.links.clone();
        let count = links.len().max(1);
        links.rotate_left(by % count);
        Self { links, ..self.clone() }
    }

    /// Returns a client that does not retry. Use it to inspect a node's state, not for operations that must succeed.
    #[must_use]
    pub fn once(&self) -> Self {
        Self { attempts_max: 1, ..self.clone() }
    }

    /// A client that sends each call once to the endpoint at `index`, and waits for the answer until the call's
    /// deadline. By contrast, with [`Client::only`] and [`Client::once`], a node that is slower than the others counts
    /// as hung within a second.
    pub fn pinned(&self, index: usize) -> Option<Self> {
        let node_client = self.only(index)?.once();
        Some(Self { all_links: node_client.links.clone().into(), ..node_client })
    }

    /// A client for each endpoint, which calls it once.
    pub(crate) fn each_node(&self) -> impl Iterator<Item = Self> {
        (0..).map_while(|index| Some(self.only(index)?.once()))
    }

    /// Returns a client that skips known witnesses, which do not sign. If all endpoints are witnesses, it keeps them,
    /// so that the caller gets `NOT_A_SIGNER`.
    pub(crate) fn signers(&self) -> Self {
        let mut links = self.links.clone();
        links.retain(|link| !self.witnesses.contains(&link.endpoint));
        if links.is_empty() { self.clone() } else { Self { links, ..self.clone() } }
    }

    /// Signs an intent for the request parameters. Sets its times, and generates a request ID if none was given.
    ///
    /// # Errors
    /// [`ClientError::Order`], [`ClientError::Randomness`], [`ClientError::IntentSigner`].
    pub fn sign_intent(&self, params: RequestParams) -> Result<SignedIntent, ClientError> {
        params.sign(&self.profile)
    }

    /// Requests a signature. Repeating the call with the same intent returns the same signature.
    ///
    /// # Errors
    /// [`ClientError`]; after [`ClientError::Deadline`] or [`ClientError::Unreachable`] the request may still complete.
    ///
    /// # Examples
    /// ```
    /// use tally_client::RequestParams;
    /// use tally_domain::{KeyName, Reason};
    ///
    /// # async fn example(client: tally_client::Client)
    /// # -> Result<(), Box<dyn std::error::Error>> {
    /// let params = RequestParams::sign_message(KeyName::parse("fast")?, b"hello".to_vec());
    /// let intent = client.sign_intent(params)?;
    /// match client.sign(&intent).await {
    ///     Ok(signed) => println!("{:02x?}", signed.signature),
    ///     Err(error) if error.refused().is_some_and(|refused| refused.reason == Reason::PolicyDenied) => {
    ///         println!("denied: {error}");
    ///     }
    ///     // After any other error, sending the same intent again cannot produce a second signature.
    ///     Err(error) => return Err(error.into()),
    /// }
    /// # Ok(()) }
    /// ```
    pub async fn sign(&self, intent: &SignedIntent) -> Result<Signed, ClientError> {
        let request = v1::SignRequest { intent: Some(intent.to_wire()), ..Default::default() };
        let send = |c, r: v1::SignRequest| async move {
            upload(&c, intent.intent()).await?;
            SigningServiceClient::new(c).max_decoding_message_size(SUMMARY_MAX_BYTES).sign(r).await
        };
        let key = &intent.intent().key;
        let signers = self.signers();
        let timeouts = Timeouts::for_signing(intent.intent());
        let (signed, endpoint) =
            signers.call_from(signers.cached_home_index(key), timeouts, request, send, response::signed).await?;
        if signed.home.is_some() {
            self.homes.insert(key, &endpoint);
        }
        Ok(signed)
    }

    /// Creates a threshold key with all of its nodes, or an HSM key on one node.
    ///
    /// # Errors
    /// [`ClientError`], as for [`Client::sign`].
    ///
    /// # Examples
    /// ```
    /// use tally_client::RequestParams;
    /// use tally_domain::{KeyName, KeySpec, Purpose, Scheme, Threshold};
    ///
    /// # async fn example(client: tally_client::Client)
    /// # -> Result<(), Box<dyn std::error::Error>> {
    /// let spec = KeySpec { scheme: Scheme::Ed25519, threshold: Threshold::new(2, 3)?, purpose: Purpose::Message };
    /// let intent = client.sign_intent(RequestParams::create_key(KeyName::parse("fast")?, spec))?;
    /// let key = client.create_key(&intent).await?.key;
    /// # Ok(()) }
    /// ```
    pub async fn create_key(&self, intent: &SignedIntent) -> Result<CreatedKey, ClientError> {
        // The key would be created, and then could not be returned.
        let spec = ExactHsmKeySpec::from_bytes(&intent.intent().content);
        if intent.intent().kind == ContentKind::HsmKeySpec && spec.is_ok_and(|spec| !spec.scheme.fits_category()) {
            return Err(ClientError::Order { field: "scheme", want: "this scheme needs `Client::create_exact_key`" });
        }
        let request = v1::CreateKeyRequest { intent: Some(intent.to_wire()) };
        let send = |c, r: v1::CreateKeyRequest| async move { KeyServiceClient::new(c).create_key(r).await };
        let read = |r: v1::CreateKeyResponse| Ok(CreatedKey { key: response::key(r.key)?, rule: r.rule });
        self.signers().call(CREATE_KEY, request, send, read).await
    }

    /// The tenant's requests, newest first, from `page` on.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn requests(&self, limit: u32, page: Option<&str>) -> Result<RequestPage, ClientError> {
        let page_token = page.unwrap_or_default().to_owned();
        let request = v1::ListRequestsRequest {
            tenant: self.tenant(),
            page_size: limit,
            page_token,
            known_schemes: known_schemes(),
        };
        let send = |c, r: v1::ListRequestsRequest| async move {
            SigningServiceClient::new(c).max_decoding_message_size(SUMMARY_MAX_BYTES).list_requests(r).await
        };
        self.call(READ, request, send, response::page).await
    }

    /// One key. Fails for P-384, RSA-2048 and RSA-4096, which need [`Client::exact_key`].
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn key(&self, name: &KeyName) -> Result<KeyInfo, ClientError> {
        self.get_frozen_key(name, response::key).await
    }

    /// The keys that [`Client::key`] can read. [`Client::exact_keys`] lists the others too.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn keys(&self) -> Result<Vec<KeyInfo>, ClientError> {
        let send = |c, r: v1::ListKeysRequest| async move {
            KeyServiceClient::new(c).max_decoding_message_size(response::LIST_MAX_BYTES).list_keys(r).await
        };
        let read = |r: v1::ListKeysResponse| r.keys.into_iter().map(|k| response::key(Some(k))).collect();
        self.signers().call(READ, v1::ListKeysRequest::default(), send, read).await
    }

    /// Returns the public key and address of the child key at a derivation path.
    ///
    /// # Errors
    /// [`ClientError`].
    ///
    /// # Examples
    /// ```
    /// use tally_domain::{DerivationPath, KeyName};
    ///
    /// # async fn example(client: tally_client::Client)
    /// # -> Result<(), Box<dyn std::error::Error>> {
    /// let child = client.derive(&KeyName::parse("hot")?, &DerivationPath::parse("m/0/7")?).await?;
    /// # Ok(()) }
    /// ```
    pub async fn derive(&self, name: &KeyName, path: &DerivationPath) -> Result<Child, ClientError> {
        let request = v1::DeriveKeyRequest { name: name.to_string(), path: path.steps().to_vec() };
        let send = |c, r: v1::DeriveKeyRequest| async move { KeyServiceClient::new(c).derive_key(r).await };
        self.signers().call(READ, request, send, |r| Ok(response::child(r))).await
    }

    /// Returns the status of the first node that responds. Use [`Client::only`] to select a node.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn node(&self) -> Result<NodeInfo, ClientError> {
        let send = |c, r: v1::GetStatusRequest| async move { NodeServiceClient::new(c).get_status(r).await };
        self.call(READ, v1::GetStatusRequest {}, send, response::node).await
    }

    /// Returns whether the first node that responds is serving (`grpc.health.v1`).
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn healthy(&self) -> Result<bool, ClientError> {
        let send = |c, r: HealthCheckRequest| async move { HealthClient::new(c).check(r).await };
        let read = |r: HealthCheckResponse| Ok(r.status() == ServingStatus::Serving);
        self.call(READ, HealthCheckRequest { service: String::new() }, send, read).await
    }

    fn tenant(&self) -> String {
        self.profile.tenant.to_string()
    }

    /// Returns a client that calls the same nodes over separate connections. Keep the lane until the call has ended.
    pub(crate) fn for_slow_call(&self) -> Result<(Self, Lane), ClientError> {
        let lane = self.lanes.take(|| channel::links(&self.profile.endpoints, &self.certificates.in_use()))?;
        let in_lane = |own: &Link| lane.iter().find(|link| link.endpoint == own.endpoint).cloned();
        Ok((Self { links: self.links.iter().filter_map(in_lane).collect(), ..self.clone() }, lane))
    }

    /// Sends a call to each node in turn, until one returns a result or a non-transient error.
    pub(crate) async fn call<Q, W, T, Answer>(
        &self,
        timeouts: Timeouts,
        request: Q,
        send: impl Fn(TimedChannel, Q) -> Answer,
        read: impl Fn(W) -> Result<T, BadField>,
    ) -> Result<T, ClientError>
    where
        Q: Clone,
        Answer: Future<Output = Result<tonic::Response<W>, tonic::Status>>,
    {
        self.call_from(None, timeouts, request, send, read).await.map(|(response, _)| response)
    }

    /// As [`Client::call`], for a key in an HSM: begins with the node that last answered for the key, and remembers
    /// which one answers.
    pub(crate) async fn call_home<Q, W, T, Answer>(
        &self,
        key: &KeyName,
        timeouts: Timeouts,
        request: Q,
        send: impl Fn(TimedChannel, Q) -> Answer,
        read: impl Fn(W) -> Result<T, BadField>,
    ) -> Result<T, ClientError>
    where
        Q: Clone,
        Answer: Future<Output = Result<tonic::Response<W>, tonic::Status>>,
    {
        let (response, endpoint) = self.call_from(self.cached_home_index(key), timeouts, request, send, read).await?;
        self.homes.insert(key, &endpoint);
        Ok(response)
    }

    /// All nodes, beginning with the one that answered for a key before.
    pub(crate) fn links_from_home(&self, key: &KeyName) -> Vec<Link> {
        let mut links = self.links.clone();
        if let Some(home) = self.cached_home_index(key) {
            links.rotate_left(home);
        }
        links
    }

    /// Returns a client that calls only the home node of a key or token domain, as [`Client::pinned`] does. It is `None`
    /// until that node has answered a call for this name.
    pub fn at_home_of(&self, name: &KeyName) -> Option<Self> {
        self.pinned(self.cached_home_index(name)?)
    }

    /// The endpoint that answered for a key before.
    fn cached_home_index(&self, key: &KeyName) -> Option<usize> {
        let home = self.homes.get(key)?;
        self.links.iter().position(|link| link.endpoint == home)
    }

    /// Like [`Client::call`], but starts at the node `home` if given, and also returns the endpoint that responded.
    /// Once a node names the key's home node, only that node is called.
    async fn call_from<Q, W, T, Answer>(
        &self,
        mut home: Option<usize>,
        timeouts: Timeouts,
        request: Q,
        send: impl Fn(TimedChannel, Q) -> Answer,
        read: impl Fn(W) -> Result<T, BadField>,
    ) -> Result<(T, Arc<str>), ClientError>
    where
        Q: Clone,
        Answer: Future<Output = Result<tonic::Response<W>, tonic::Status>>,
    {
        let until = Instant::now() + timeouts.total;
        let mut plan = RetryPlan::new(self.links.len(), self.attempts_max);
        let order = self.hung.call_order(&self.links);
        let mut failure: Option<ClientError> = None;
        let mut quorum_failures = 0;
        let mut home_hangs = 0;
        // A call skips at most one stalled disk and then waits, because all disks may be slow together.
        let mut may_skip = self.links.len() > 1 && self.attempts_max > 1 && timeouts.probe != ProbeTimeouts::LONG;
        while let Some(next) = plan.next(getrandom::u32().map_err(|_| ClientError::Randomness)?) {
            let link_index = home.or_else(|| order.get(next.endpoint).copied());
            let Some(link) = link_index.and_then(|link_index| self.links.get(link_index)) else { break };
            if Instant::now() + next.pause >= until {
                break;
            }
            // Even a zero-length sleep lasts until the timer's next millisecond.
            if !next.pause.is_zero() {
                tokio::time::sleep(next.pause).await;
            }
            let deadline = until.min(Instant::now() + timeouts.attempt);
            let channel = link.timed(deadline.saturating_duration_since(Instant::now()));
            let response = send(channel.with_failover(may_skip && home.is_none()), request.clone());
            let result = tokio::select! {
                biased;
                result = tokio::time::timeout_at(deadline, response) => result.map_err(|_| link.deadline_error()),
                () = self.detect_hang(link, if home.is_some() { ProbeTimeouts::LONG } else { timeouts.probe }) => {
                    self.hung.mark(link);
                    home_hangs += u32::from(home.is_some());
                    if home_hangs == HOME_HANGS_MAX {
                        return Err(link.deadline_error());
                    }
                    Err(link.deadline_error())
                }
            };
            match result {
                Ok(Ok(response)) => {
                    self.hung.clear(link);
                    let response = read(response.into_inner()).map_err(|BadField(field)| link.invalid_field(field))?;
                    return Ok((response, link.endpoint.clone()));
                }
                Ok(Err(status)) => match ClientError::from_status(&link.endpoint, &status) {
                    e if may_skip && is_disk_stall(&e) => {
                        may_skip = false;
                        self.hung.mark(link);
                        plan.add_attempt();
                        failure = Some(more_informative(failure, e));
                    }
                    e if has_reason(&e, Reason::HomeNode) => {
                        home = self.redirect_target(&e);
                        failure = failure.or(Some(e));
                    }
                    // A later attempt may send the forward and lose the response. This error must not outlive that.
                    e if e.is_exact(ExactReason::NOT_SENT) => return Err(e),
                    e if e.retry_after().is_some_and(|after| plan.record_overload(after)) => {
                        failure = Some(more_informative(failure, e))
                    }
                    e if e.is_transient() => {
                        quorum_failures += u32::from(has_reason(&e, Reason::Voters));
                        if quorum_failures == QUORUM_FAILURES_MAX {
                            return Err(e);
                        }
                        if has_reason(&e, Reason::NotASigner) {
                            self.witnesses.insert(&link.endpoint);
                        }
                        failure = Some(more_informative(failure, e));
                    }
                    e => return Err(clock::explain(e)),
                },
                Err(timeout_error) => failure = Some(more_informative(failure, timeout_error)),
            }
        }
        let failure = failure.unwrap_or(ClientError::Deadline { endpoint: "the cluster".into() });
        Err(expiry::explain(failure, &self.certificates.in_use()))
    }

    /// Returns the index of the home node that an error names. `None` if this client has no such endpoint, in which
    /// case it tries all of them.
    fn redirect_target(&self, error: &ClientError) -> Option<usize> {
        let address = error.refused()?.home_address()?;
        self.links.iter().position(|link| link.endpoint.strip_prefix("https://") == Some(address))
    }

    /// Completes when the called node is found to hang. Never completes if there is no node to fail over to, unless
    /// this client sends each call only once.
    pub(crate) async fn detect_hang(&self, link: &Link, probe: ProbeTimeouts) {
        if self.links.len() == 1 && self.attempts_max > 1 {
            return std::future::pending().await;
        }
        let others: Vec<_> = self.all_links.iter().filter(|other| other.endpoint != link.endpoint).cloned().collect();
        detect_hang(link, &others, probe).await;
    }

    /// Temporarily moves this node to the end of the call order.
    pub(crate) fn mark_hung(&self, link: &Link) {
        self.hung.mark(link);
    }

    /// Returns all nodes in call order, with those that recently hung last.
    pub(crate) fn links_in_call_order(&self) -> impl Iterator<Item = &Link> {
        self.hung.call_order(&self.links).into_iter().filter_map(|at| self.links.get(at))
    }

    pub(crate) fn first_link(&self) -> Option<&Link> {
        self.links.first()
    }
}

pub(crate) fn has_reason(error: &ClientError, reason: Reason) -> bool {
    error.refused().is_some_and(|refused| refused.reason == reason)
}

/// Returns the more informative of two errors. A node's error outranks a connection failure, in either order. However,
/// the reason why the home node did not respond outranks `HOME_NODE`, and `NOT_A_SIGNER` ranks lowest.
fn more_informative(previous: Option<ClientError>, latest: ClientError) -> ClientError {
    match previous {
        Some(previous) if has_reason(&previous, Reason::HomeNode) => latest,
        Some(previous) if has_reason(&previous, Reason::NotASigner) => latest,
        Some(previous) if has_reason(&latest, Reason::NotASigner) => previous,
        Some(previous @ ClientError::Refused(_)) if latest.refused().is_none() => previous,
        _ => latest,
    }
}
