//! The sender's calls to the nodes, and what their answers mean for a transaction.

use crate::assets::{Assets, active_bundle};
use crate::config::Config;
use crate::payment::{Asking, Kind, Notice, Payment, Terms};
use crate::series::SeriesCache;
use crate::settings::Settings;
use crate::slot::{Draft, Place, Signature, Slot, Version};
use alloy_primitives::{Address, B256, Bytes, keccak256};
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tally_cli_support::clock::now;
use tally_cli_support::crosscheck;
use tally_cli_support::output::{UsageError, error_chain};
use tally_cli_support::risk_provider::{self, Unattended};
use tally_client::{
    Client, ClientError, Code, PendingInfo, Refused, RequestParams, RequestState, Signed, SignedIntent,
};
use tally_domain::digest::TaggedHash;
use tally_domain::source::Attestation;
use tally_domain::{DerivationPath, Digest, Reason, RequestId};

/// The reasons that refuse one transaction. Any other error, such as a freeze or an expired certificate, says nothing
/// about the payment, which therefore waits.
const DENIALS: [Reason; 9] = [
    Reason::PolicyDenied,
    Reason::TxOpaque,
    Reason::StatementMissing,
    Reason::VelocityLimit,
    Reason::ValidityTooLong,
    Reason::Rejected,
    Reason::Cancelled,
    Reason::RequestIdConflict,
    Reason::KeyRetired,
];

/// How many missing IDs in a row end the search for a signature in a series. Only a node that has lost its records
/// leaves a gap here, and a longer one leaves the payment `unknown`.
const SEARCH_GAP_MAX: u64 = 4;

/// No payment has this many versions, so a node that invents requests cannot prolong that search.
const SEARCH_MAX: u64 = 1_024;

/// How long each further node may take to report a freeze once enough have answered. A longer wait for a node that hangs
/// would make the other answers stale.
const FREEZE_STRAGGLER_WAIT: Duration = Duration::from_millis(100);

/// The driver waits while a risk provider works, so this is well below the time between Ethereum's blocks.
const PROVIDER_TIME_LIMIT: Duration = Duration::from_secs(5);

/// An attestation this close to its expiry may have expired by a node's clock.
const CLOCK_MARGIN_MS: u64 = 2_000;

/// How often in a row an expired attestation is replaced. A provider's attestations may never last long enough.
const RENEWALS_MAX: usize = 3;

pub(crate) const PROVIDER_FAILED: &str = "PROVIDER_FAILED";
pub(crate) const PROVIDER_PAUSED: &str = "PROVIDER_PAUSED";

/// A request, its sending path, and whether it asks for approval.
type CheckKey = (RequestId, String, bool);

pub(crate) struct Cluster {
    pub(crate) client: Client,
    pub(crate) config: Arc<Config>,
    pub(crate) series: SeriesCache,
    /// When a risk provider last used up its time.
    provider_timeout: Mutex<Option<Instant>>,
    /// The attested intents of queued payments that are over a limit, until they expire. A provider may count an
    /// attestation for each further nonce as more outflow, so these are simulated again instead.
    over_limit: Mutex<BTreeMap<CheckKey, SignedIntent>>,
    /// The last answer of [`Self::has_limit_unless_asked`], and its bundle.
    limit_unless_asked: Option<(Digest, bool)>,
}

/// A transaction's request, and the simulated decision on it.
pub(crate) struct Prepared {
    params: RequestParams,
    pub(crate) intent: SignedIntent,
    pub(crate) verdict: Verdict,
}

/// The simulated decision on a transaction.
pub(crate) enum Verdict {
    Permit,
    NeedsApproval,
    OverLimit(Excess, Notice),
    Deny(Notice),
    Wait(Notice),
}

/// What a transaction exceeds.
pub(crate) enum Excess {
    /// The budget that is left now, as far as the nodes say.
    Budget,
    WholeLimit,
}

/// The outcome of a request for a signature.
pub(crate) enum Answer {
    /// The raw transaction, which has been verified.
    Signed(Bytes),
    Pending,
    Denied(Notice),
    /// Denied by a limit that does not count requests that ask for approval.
    MayAsk(Notice),
    /// The intent or one of its attestations is no longer valid, and a new one is needed.
    Lapsed,
    Wait(Notice),
}

/// Returns the first answer that two nodes give, or the answer of the profile's only node.
pub(crate) async fn agreed<T: PartialEq>(
    client: &Client,
    subject: &str,
    ask: impl AsyncFn(Client) -> Result<T, ClientError>,
) -> Result<T, ClientError> {
    // A node that the profile lists twice must not agree with itself.
    let endpoints = client.endpoints().map(|endpoint| endpoint.trim_end_matches('/'));
    let nodes: BTreeMap<_, _> = endpoints.zip((0..).map_while(|index| client.pinned(index))).collect();
    let mut calls: FuturesUnordered<_> = nodes.values().map(|node| ask(node.clone())).collect();
    let mut answers = Vec::new();
    let mut errors = Vec::new();
    while let Some(answer) = calls.next().await {
        match answer {
            Ok(answer) if nodes.len() == 1 || answers.contains(&answer) => return Ok(answer),
            Ok(answer) => answers.push(answer),
            Err(error) => errors.push(error),
        }
    }
    Err(errors.into_iter().min_by_key(ClientError::is_transient).unwrap_or_else(|| ClientError::Status {
        endpoint: "the cluster".into(),
        code: Code::Unavailable,
        message: format!("no two nodes agree on {subject}; try again, and check `tally node status`"),
    }))
}

impl Cluster {
    pub(crate) fn new(Settings { client, config, .. }: &Settings) -> Self {
        let series = SeriesCache::default();
        Self {
            client: client.clone(),
            config: config.clone(),
            series,
            provider_timeout: Mutex::default(),
            over_limit: Mutex::default(),
            limit_unless_asked: None,
        }
    }

    pub(crate) async fn address(&self, path: &str) -> anyhow::Result<Address> {
        let key = &self.config.key;
        let steps = DerivationPath::parse(path)?;
        let derive = async |node: Client| Ok(node.derive(key, &steps).await?.evm_address);
        let address = match agreed(&self.client, "the sending address", derive).await {
            Err(error) if error.refused().is_some_and(|refused| refused.reason == Reason::KeyNotFound) => None,
            // An HSM key has an address, and no children to derive.
            Err(error) if steps.is_root() && !error.is_transient() => {
                let root = async |node: Client| Ok(node.key(key).await?.evm_address);
                agreed(&self.client, "the sending address", root).await?
            }
            address => address?,
        };
        let advice = || format!("the cluster has no key {key} with an EVM address at {path}; check `tally key list`");
        Ok(address.and_then(|address| address.parse().ok()).ok_or_else(|| UsageError(advice()))?)
    }

    /// A payment's request IDs form a series. The client is not part of it, so that it survives a change of profile.
    pub(crate) fn request_id(&self, payment: &Payment, index: u64) -> RequestId {
        let hash = TaggedHash::new("tally/v1/send-request-id")
            .field(self.config.key.as_str().as_bytes())
            .number(self.config.chain_id)
            .field(payment.terms.id.as_bytes())
            .number(index);
        RequestId(hash.finish().0.first_chunk().copied().unwrap_or_default())
    }

    /// Finds the request of the payment's series whose result is this transaction. Its signature may never have reached
    /// the sender, or the outbox may be an old copy.
    pub(crate) async fn request_of(&self, payment: &Payment, hash: B256) -> Result<Option<RequestId>, ClientError> {
        let mut last_known = payment.progress.intents.last().map_or(0, |intent| intent.index);
        let mut failure = None;
        for index in 0..SEARCH_MAX {
            if index > last_known + SEARCH_GAP_MAX {
                break;
            }
            let id = self.request_id(payment, index);
            match self.client.find_request(id).await.map(|request| request.state) {
                Ok(RequestState::Completed(Some(signed))) if keccak256(&signed.signed_payload) == hash => {
                    return Ok(Some(id));
                }
                Ok(_) => last_known = last_known.max(index),
                Err(error) if reason(&error) == Some(Reason::RequestNotFound) => (),
                Err(error) => failure = Some(error),
            }
        }
        failure.map_or(Ok(None), Err)
    }

    /// Succeeds if no node reports a freeze of the key, and at least half of the profile's nodes answer. A node that is
    /// cut off from the others may have missed a freeze.
    pub(crate) async fn check_unfrozen(&self) -> Result<(), Notice> {
        let nodes: Vec<_> = (0..).map_while(|index| self.client.only(index)).map(|node| node.once()).collect();
        let mut errors = Vec::new();
        let mut calls: FuturesUnordered<_> = nodes.iter().map(Client::freezes).collect();
        let mut missing = nodes.len().div_ceil(2);
        loop {
            let answer = match missing {
                0 => tokio::time::timeout(FREEZE_STRAGGLER_WAIT, calls.next()).await.unwrap_or(None),
                _ => calls.next().await,
            };
            match answer {
                Some(Ok(freezes)) if freezes.iter().any(|freeze| freeze.scope.covers(&self.config.key)) => {
                    return Err(Notice::frozen());
                }
                Some(Ok(_)) => missing = missing.saturating_sub(1),
                Some(Err(error)) => errors.push(error.to_string()),
                None if missing == 0 => return Ok(()),
                None => break,
            }
        }
        let detail = "Too few nodes say whether the key is frozen, so the transaction is not broadcast";
        Err(Notice::new("NODES_UNAVAILABLE", format!("{detail}: {}", errors.join("; "))))
    }

    /// Whether the active bundle has a limit that does not count requests that ask for approval.
    /// The nodes' list of limits would lack those that count other tenants too.
    pub(crate) async fn has_limit_unless_asked(&mut self) -> anyhow::Result<bool> {
        let digest = active_bundle(&self.client).await?;
        let has_limit = match self.limit_unless_asked {
            Some((known, has_limit)) if known == digest => has_limit,
            _ => Assets::fetch(&self.client, digest).await?.has_limit_unless_asked()?,
        };
        self.limit_unless_asked = Some((digest, has_limit));
        Ok(has_limit)
    }

    /// Builds the intent of a transaction, and simulates the decision on it. `request` is the payment and the position
    /// in its series of request IDs, or `None` for a filler.
    pub(crate) async fn prepare(
        &self,
        place: &Place,
        draft: &Draft,
        request: Option<(&Payment, u64)>,
    ) -> anyhow::Result<Prepared> {
        let Config { key, chain_id, .. } = &*self.config;
        let params = RequestParams::sign_evm(key.clone(), &self.config.chain(), draft.unsigned(*chain_id, place.nonce));
        let params = params.path(DerivationPath::parse(&place.path)?);
        let params = match request {
            None => params.note(&format!("filler for nonce {}", place.nonce)),
            Some((payment, index)) => {
                let to_path = payment.terms.to_path.as_deref().map(DerivationPath::parse).transpose()?;
                let params = params.receiving_paths(to_path)?;
                let params = if payment.progress.asking == Asking::Yes { params.ask_approval() } else { params };
                self.with_note(params.request_id(self.request_id(payment, index)), &payment.terms)
            }
        };
        // No provider is asked during a freeze, or about the sender's own transactions if the policy needs no answer.
        let is_own = request.is_none_or(|(payment, _)| payment.terms.kind != Kind::Payment);
        let plain = self.check(&params, self.client.sign_intent(params.clone())?).await?;
        let is_decided = matches!((&plain.verdict, is_own), (Verdict::Permit, true) | (Verdict::Wait(_), _));
        if is_decided || self.config.risk_providers.is_empty() {
            return Ok(plain);
        }
        if is_own || request.is_some_and(|(payment, _)| payment.progress.holds_nonce) {
            return Ok(self.check(&params, self.attested(params.clone())?).await?);
        }
        self.check_queued(plain, place).await
    }

    /// Simulates a queued payment with attestations. It gets no new ones while the earlier ones show it over a limit.
    async fn check_queued(&self, Prepared { params, intent, .. }: Prepared, place: &Place) -> anyhow::Result<Prepared> {
        let key = (intent.request_id(), place.path.clone(), intent.intent().asks_for_approval());
        self.over_limit.lock().retain(|_, earlier| now() < earlier.intent().expires_at);
        let earlier = self.over_limit.lock().get(&key).cloned();
        if let Some(earlier) = earlier
            && let verdict @ Verdict::OverLimit(..) = self.simulate(&earlier).await?
        {
            return Ok(Prepared { params, intent, verdict });
        }
        let prepared = self.check(&params, self.attested(params.clone())?).await?;
        if matches!(prepared.verdict, Verdict::OverLimit(..)) {
            self.over_limit.lock().insert(key, prepared.intent.clone());
        }
        Ok(prepared)
    }

    async fn check(&self, params: &RequestParams, intent: SignedIntent) -> Result<Prepared, ClientError> {
        Ok(Prepared { params: params.clone(), verdict: self.simulate(&intent).await?, intent })
    }

    /// Gives approvers their time. A mere check has a short validity, so that its attestations soon stop counting.
    pub(crate) fn extend(&self, prepared: &mut Prepared) -> anyhow::Result<()> {
        // Nodes accept a long validity only for a request that needs approval.
        if matches!(prepared.verdict, Verdict::NeedsApproval) || prepared.intent.intent().asks_for_approval() {
            let validity_ms = self.config.approval_time.as_secs() * 1_000;
            prepared.intent = self.attested(prepared.params.clone().valid_for(validity_ms))?;
        }
        Ok(())
    }

    /// Signs an intent with the attestations of the risk providers. Their failure is a [`Notice`].
    fn attested(&self, params: RequestParams) -> anyhow::Result<SignedIntent> {
        let Config { risk_providers, folder, .. } = &*self.config;
        if risk_providers.is_empty() {
            return Ok(self.client.sign_intent(params)?);
        }
        if self.provider_timeout.lock().is_some_and(|at| at.elapsed() < self.config.slow_interval()) {
            let detail = "A risk provider has not answered in time. The sender asks again after a pause.";
            return Err(Notice::new(PROVIDER_PAUSED, detail).into());
        }
        let started = Instant::now();
        let unattended = Unattended { folder, time_limit: PROVIDER_TIME_LIMIT };
        risk_provider::sign_intent(&self.client, params, risk_providers, Some(unattended)).map_err(|error| {
            *self.provider_timeout.lock() = (started.elapsed() >= PROVIDER_TIME_LIMIT).then(Instant::now);
            Notice::new(PROVIDER_FAILED, error_chain(&error)).into()
        })
    }

    /// Without a note of the caller's, the payment ID lets people match the request to the payment.
    fn with_note(&self, params: RequestParams, terms: &Terms) -> RequestParams {
        if !terms.note.is_empty() {
            return params.note(&terms.note);
        }
        // A note must not contain anything like a card number, but a payment ID may.
        let named = params.clone().note(&format!("payment {}", terms.id));
        if self.client.sign_intent(named.clone()).is_ok() { named } else { params }
    }

    async fn simulate(&self, intent: &SignedIntent) -> Result<Verdict, ClientError> {
        let decision = self.client.simulate(intent, None).await?;
        let code = decision.reason.unwrap_or_default();
        let reason = Reason::parse(&code);
        // Nodes add details only if the limit can never allow the payment.
        let is_final = decision.verdict == "deny" && !decision.errors.is_empty();
        let excess = if is_final { Excess::WholeLimit } else { Excess::Budget };
        let parts = reason.map(|reason| reason.sentence().to_owned()).into_iter().chain(decision.errors);
        let notice = Notice::new(&code, parts.collect::<Vec<_>>().join(" "));
        Ok(match decision.verdict.as_str() {
            "permit" => Verdict::Permit,
            _ if reason == Some(Reason::VelocityLimit) => Verdict::OverLimit(excess, notice),
            "needs-approval" => Verdict::NeedsApproval,
            _ if reason == Some(Reason::Frozen) => Verdict::Wait(Notice::frozen()),
            _ if reason.is_some_and(|reason| DENIALS.contains(&reason)) => Verdict::Deny(notice),
            _ => Verdict::Wait(notice),
        })
    }

    /// Asks for a version's signature. Nodes log every refused request, so a retry first checks whether it can succeed.
    pub(crate) async fn sign(&self, slot: &Slot, version: &Version) -> Answer {
        // Another profile has made the intent, and nodes accept it only from that client.
        let Ok(intent) = SignedIntent::from_bytes(&version.intent.0, self.client.profile()) else {
            return Answer::Lapsed;
        };
        let is_pending = version.signature == Signature::AwaitingApproval;
        let has_expired = intent.intent().expires_at < now();
        let may_renew = has_expired_attestation(&intent) && slot.abandoned_in_a_row() < RENEWALS_MAX;
        if is_pending && let Some(pending) = undecided(&self.client, intent.request_id()).await {
            // A new request discards the approvals, so it is made only if they are of no use.
            if may_renew && !has_expired && matches!(self.simulate(&intent).await, Ok(Verdict::Deny(_))) {
                return Answer::Lapsed;
            }
            let lacks_budget = pending.reason.as_deref() == Some(Reason::VelocityLimit.as_str());
            return if lacks_budget { Answer::Wait(Notice::approved_without_budget()) } else { Answer::Pending };
        }
        if slot.pace.sign_at.is_some()
            && !has_expired
            && let Ok(Verdict::Wait(notice)) = self.simulate(&intent).await
        {
            return Answer::Wait(notice);
        }
        let error = match self.client.sign(&intent).await {
            Ok(signed) => return verified(&intent, slot.place.from.0, signed),
            Err(error) => error,
        };
        let notice = match error.refused() {
            Some(refused) => {
                let causes = ["rule", "condition", "limit", "rejected_by", "detail", "clock"].into_iter();
                let causes = causes.filter_map(|name| Some(format!(" ({name}: {})", refused.metadata.get(name)?)));
                // The nodes' sentences and warnings add advice on request IDs, which the sender manages itself.
                let sentence = match refused.reason {
                    Reason::Rejected => "An approver has rejected the payment.",
                    Reason::Cancelled => "The payment's request has been cancelled.",
                    _ => refused.sentence(),
                };
                Notice::new(refused.reason.as_str(), sentence.to_owned() + &causes.collect::<String>())
            }
            None => Notice::new("NODES_UNAVAILABLE", error.to_string()),
        };
        match reason(&error) {
            Some(Reason::StatementMissing | Reason::PolicyDenied) if may_renew => Answer::Lapsed,
            Some(Reason::ApprovalsRequired) if may_renew && !is_pending => Answer::Lapsed,
            Some(Reason::ApprovalsRequired) => Answer::Pending,
            Some(Reason::AlreadySigned) => Answer::Lapsed,
            Some(Reason::Expired) if is_pending => Answer::Denied(notice),
            // Nodes sign an approved request as soon as there is budget.
            Some(Reason::VelocityLimit) if is_pending && !has_expired => {
                Answer::Wait(Notice::approved_without_budget())
            }
            _ if !is_pending && error.refused().is_some_and(Refused::may_ask_approval) => Answer::MayAsk(notice),
            Some(reason) if DENIALS.contains(&reason) => Answer::Denied(notice),
            // An outage must not discard approvals.
            _ if has_expired && !is_pending => Answer::Lapsed,
            Some(Reason::Frozen) => Answer::Wait(Notice::frozen()),
            _ => Answer::Wait(notice),
        }
    }
}

/// A request that waits for approval, or is approved and not signed yet.
pub(crate) async fn undecided(client: &Client, id: RequestId) -> Option<Box<PendingInfo>> {
    let RequestState::AwaitingApproval(pending) = client.find_request(id).await.ok()?.state else { return None };
    pending.filter(|pending| matches!(pending.state.as_str(), "waiting" | "approved"))
}

fn has_expired_attestation(intent: &SignedIntent) -> bool {
    let mut attestations = intent.intent().attestations().filter_map(Attestation::claimed);
    attestations.any(|attestation| attestation.expires_at.minus(CLOCK_MARGIN_MS) <= now())
}

fn verified(intent: &SignedIntent, from: Address, signed: Signed) -> Answer {
    let cause = match crosscheck::verify(intent.intent(), &signed) {
        Ok(verified) if verified.sender == Some(from.to_string()) => {
            return Answer::Signed(signed.signed_payload.into());
        }
        Ok(_) => format!("the signature is not by {from}"),
        Err(error) => format!("{error:#}"),
    };
    let detail = format!("The sender has discarded a node's response: {cause}. Tell the cluster's operators.");
    Answer::Wait(Notice::new("WRONG_ANSWER", detail))
}

fn reason(error: &ClientError) -> Option<Reason> {
    error.refused().map(|refused| refused.reason)
}
