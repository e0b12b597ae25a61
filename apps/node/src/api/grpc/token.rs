//! `TokenService`. A card number (PAN) is moved out of its request immediately, and put into a response as the last
//! step.

use super::serve::{RunMode, SignedRequest, decode_response, serve, span};
use super::service::service;
use super::visibility::{Visibility, visibility};
use super::{FROZEN, client, is_frozen, refused};
use crate::features::key;
use crate::features::vault::call::{AttachedCard, CardReply};
use crate::features::vault::state::LoadedDomain;
use crate::features::vault::stream::CardStream;
use crate::features::vault::{self, domain_for_record, rotations};
use crate::net::wire::reply::status;
use crate::net::{deadline, wire};
use crate::node::Node;
use crate::pipeline::Call;
use crate::state::hsm_keys::HsmKeyEntry;
use futures_util::{Stream, StreamExt as _};
use std::pin::Pin;
use std::sync::Arc;
use tally_domain::intent::ENVELOPE_MAX_BYTES;
use tally_domain::key::KeyState;
use tally_domain::token::DomainState;
use tally_domain::{Action, ActionKind, KeyName, Reason, Refusal};
use tally_ports::store::tokens::{RotationKind, RotationState};
use tally_proto::v1;
use tally_proto::v1::token_service_server::{TokenService, TokenServiceServer};
use tally_signer::hsm_sign::check_is_home;
use tally_tokenization::card::CardDetails;
use tally_tokenization::spec::{Mode, Reversibility};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

/// Largest message: an intent, or 256 rows of at most 512 bytes.
const MESSAGE_MAX_BYTES: usize = 2 * ENVELOPE_MAX_BYTES;

/// The number of responses buffered for a client that is not reading.
const RESPONSES_MAX: usize = 4;

/// The number of messages per stream that the HSM processes while the previous one is being stored.
const PREPARING_MAX: usize = 2;

/// The state shown for a token domain with another home node. This node knows only that the domain exists.
const REMOTE_DOMAIN_STATE: &str = "at its home";

pub struct TokenApi(Arc<Node>);

pub fn service(node: Arc<Node>) -> TokenServiceServer<TokenApi> {
    TokenServiceServer::new(TokenApi(node)).max_decoding_message_size(MESSAGE_MAX_BYTES)
}

type ResponseStream<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

impl TokenApi {
    /// Opens a stream of rows whose first message carries the intent. Returns the stream's state and its remaining
    /// messages.
    async fn open<M>(
        &self,
        request: Request<Streaming<M>>,
        action: Action,
        envelope: impl FnOnce(M) -> Option<v1::Envelope>,
    ) -> Result<(CardStream, Streaming<M>), Status> {
        let client = client(&self.0, &request)?.id;
        self.0.check_can_participate().map_err(|r| status(&r))?;
        let mut inbound = request.into_inner();
        let first = inbound.message().await?.ok_or_else(|| refused(Reason::Malformed))?;
        let envelope = wire::envelope_from_proto(envelope(first)).map_err(|r| status(&r))?;
        let call = Call { ctx: self.0.pipeline.clone(), client, envelope };
        let batch = CardStream::open(&self.0.vault, call, action).await.map_err(|r| status(&r))?;
        Ok((batch, inbound))
    }

    /// Handles a unary call. `attached` extracts the data that accompanies the intent.
    async fn call<M: SignedRequest>(
        &self,
        request: Request<M>,
        action: Action,
        attached: fn(M) -> AttachedCard,
    ) -> Result<CardReply, Status> {
        let work = |call, message| vault::call::call(self.0.vault.clone(), call, action, attached(message));
        serve(&self.0, request, span!("token", action), RunMode::UntilDeadline, work).await.map(Response::into_inner)
    }

    fn domain_to_proto(&self, key_entry: &HsmKeyEntry) -> Result<v1::TokenDomain, Status> {
        domain_to_proto(&self.0, key_entry).map_err(|r| status(&r))
    }

    fn find_visible(&self, name: &str, visibility: &Visibility) -> Result<HsmKeyEntry, Status> {
        let key_entry = KeyName::parse(name).ok().and_then(|name| self.0.hsm_keys.get(&name));
        let visible = key_entry
            .filter(|key_entry| key_entry.is_domain() && visibility.sees_tenant(Some(&key_entry.record.tenant)));
        visible.ok_or_else(|| refused(Reason::DomainNotFound))
    }
}

/// A token domain as clients see it. Includes its keys if this is its home node.
pub fn domain_to_proto(node: &Node, key_entry: &HsmKeyEntry) -> Result<v1::TokenDomain, Refusal> {
    let mut out = v1::TokenDomain {
        name: key_entry.record.name.to_string(),
        home: key_entry.record.home.to_string(),
        state: key_entry.state().as_str().into(),
        ..v1::TokenDomain::default()
    };
    if key_entry.record.home == *node.name() {
        let domain = domain_for_record(&key_entry.record)?;
        // Read in the order in which a shredding writes. Otherwise it could look finished while an old key remains.
        let in_progress = rotations(&node.vault, &domain)?;
        node.vault.vaults().invalidate_record(&domain);
        let loaded = node.vault.vaults().load(&domain)?;
        add_domain_details(&mut out, &loaded);
        out.rotations = in_progress.iter().map(rotation_to_proto).collect();
        let pending_destruction = node.vault.vaults().store.keys_to_destroy()?;
        out.doomed_keys = u32::try_from(pending_destruction.len()).unwrap_or(u32::MAX);
    } else if key_entry.state() == KeyState::Active {
        out.state = REMOTE_DOMAIN_STATE.into();
    }
    if is_frozen(node, &key_entry.record.name, &out.state) {
        out.state = FROZEN.into();
    }
    Ok(out)
}

fn add_domain_details(out: &mut v1::TokenDomain, loaded: &LoadedDomain) {
    let spec = loaded.checked_spec.spec();
    if loaded.state != DomainState::Active {
        out.state = loaded.state.as_str().into();
    }
    out.format = spec.format.as_str().into();
    out.reuse = spec.reuse.as_str().into();
    let (mode, uses) = match spec.keeping {
        Reversibility::Reversible { mode: Mode::Strict, uses } => ("strict", uses),
        Reversibility::Reversible { mode: Mode::Hybrid, uses } => ("hybrid", uses),
        Reversibility::OneWay => ("one-way", None),
    };
    out.mode = mode.into();
    out.uses = uses.map_or(0, std::num::NonZeroU32::get);
    out.life_s = spec.life_s.map_or(0, std::num::NonZeroU32::get);
    out.brands = spec.brands.iter().map(|brand| brand.as_str().into()).collect();
    let key = |key: &str, version, state: &str, created_at: tally_domain::UnixMillis| v1::DomainKey {
        key: key.into(),
        version,
        state: state.into(),
        dependents: 0,
        made_at_ms: created_at.0,
        sealed: 0,
    };
    let keks = loaded
        .keks
        .iter()
        .map(|k| v1::DomainKey { dependents: k.data_keys, ..key("kek", k.number.0, k.state.as_str(), k.created_at) });
    let data = loaded.data_keys.iter().map(|k| v1::DomainKey {
        dependents: k.tokens,
        sealed: k.seal_count,
        ..key("data", k.number.0, k.state.as_str(), k.created_at)
    });
    let index = loaded.index_keys.iter().map(|k| key("index", k.number.0, k.state.as_str(), k.created_at));
    out.keys = keks.chain(data).chain(index).collect();
}

fn rotation_to_proto(row: &tally_ports::store::tokens::RotationRow) -> v1::DomainRotation {
    let state = match row.state {
        RotationState::Running => "running",
        RotationState::Paused => "paused",
        RotationState::Finished => "finished",
    };
    let key = match row.kind {
        RotationKind::DataKey => "data",
        RotationKind::IndexKey => "index",
    };
    v1::DomainRotation {
        key: key.into(),
        to_version: row.target_version,
        state: state.into(),
        done: row.tokens_done,
        shred: row.shred,
    }
}

fn nothing_attached<M>(_: M) -> AttachedCard {
    AttachedCard::new(Vec::new(), Vec::new(), String::new())
}

service!(TokenService for TokenApi {
    create_domain(v1::CreateDomainRequest) -> v1::CreateDomainResponse;
    change_domain(v1::ChangeDomainRequest) -> v1::ChangeDomainResponse;
    get_domain(v1::GetDomainRequest) -> v1::GetDomainResponse;
    list_domains(v1::ListDomainsRequest) -> v1::ListDomainsResponse;
    tokenize(v1::TokenizeRequest) -> v1::TokenizeResponse;
    update_card(v1::UpdateCardRequest) -> v1::UpdateCardResponse;
    reveal(v1::RevealRequest) -> v1::RevealResponse;
    search(v1::SearchRequest) -> v1::SearchResponse;
    get_token(v1::GetTokenRequest) -> v1::GetTokenResponse;
    list_tokens(v1::ListTokensRequest) -> v1::ListTokensResponse;
    suspend_token(v1::SuspendTokenRequest) -> v1::SuspendTokenResponse;
    resume_token(v1::ResumeTokenRequest) -> v1::ResumeTokenResponse;
    delete_token(v1::DeleteTokenRequest) -> v1::DeleteTokenResponse;
    batch_tokenize(Streaming<v1::BatchTokenizeRequest>) -> ResponseStream<v1::BatchTokenizeResponse>;
    batch_reveal(Streaming<v1::BatchRevealRequest>) -> ResponseStream<v1::BatchRevealResponse>;
} with {
    type BatchTokenizeStream = ResponseStream<v1::BatchTokenizeResponse>;
    type BatchRevealStream = ResponseStream<v1::BatchRevealResponse>;
});

impl TokenApi {
    async fn create_domain(
        &self,
        request: Request<v1::CreateDomainRequest>,
    ) -> Result<Response<v1::CreateDomainResponse>, Status> {
        let ctx = self.0.key.clone();
        let work = |call: Call, _| async { key::hsm::create(ctx, call.verify(ActionKind::CreateDomain).await?).await };
        let (key_entry, rule) =
            serve(&self.0, request, span!("token", Action::CreateDomain), RunMode::UntilDeadline, work)
                .await?
                .into_inner();
        Ok(Response::new(v1::CreateDomainResponse { domain: Some(self.domain_to_proto(&key_entry)?), rule }))
    }

    async fn change_domain(
        &self,
        request: Request<v1::ChangeDomainRequest>,
    ) -> Result<Response<v1::ChangeDomainResponse>, Status> {
        let work = |call, _| vault::domain::change(self.0.vault.clone(), call);
        let result =
            serve(&self.0, request, span!("token", Action::ChangeDomain), RunMode::UntilDeadline, work).await?;
        decode_response(result.get_ref())
    }

    async fn get_domain(
        &self,
        request: Request<v1::GetDomainRequest>,
    ) -> Result<Response<v1::GetDomainResponse>, Status> {
        let key_entry = self.find_visible(&request.get_ref().name, &visibility(&self.0, &request)?)?;
        check_is_home(&key_entry.record.home, self.0.name(), self.0.bundle().roster()).map_err(|r| status(&r))?;
        Ok(Response::new(v1::GetDomainResponse { domain: Some(self.domain_to_proto(&key_entry)?) }))
    }

    async fn list_domains(
        &self,
        request: Request<v1::ListDomainsRequest>,
    ) -> Result<Response<v1::ListDomainsResponse>, Status> {
        let visibility = visibility(&self.0, &request)?;
        let all = self.0.hsm_keys.all().into_iter();
        let visible =
            all.filter(|key_entry| key_entry.is_domain() && visibility.sees_tenant(Some(&key_entry.record.tenant)));
        let domains = visible.map(|key_entry| self.domain_to_proto(&key_entry)).collect::<Result<_, _>>()?;
        Ok(Response::new(v1::ListDomainsResponse { domains }))
    }

    async fn tokenize(&self, request: Request<v1::TokenizeRequest>) -> Result<Response<v1::TokenizeResponse>, Status> {
        decode_response(&self.call(request, Action::Tokenize, AttachedCard::to_store).await?.message)
    }

    async fn update_card(
        &self,
        request: Request<v1::UpdateCardRequest>,
    ) -> Result<Response<v1::UpdateCardResponse>, Status> {
        let work = |call, message| vault::update::update(self.0.vault.clone(), call, message);
        decode_response(serve(&self.0, request, span!("update_card"), RunMode::UntilDeadline, work).await?.get_ref())
    }

    async fn reveal(&self, request: Request<v1::RevealRequest>) -> Result<Response<v1::RevealResponse>, Status> {
        let reply = self.call(request, Action::Reveal, nothing_attached).await?;
        let (digits, details) = reply.revealed.ok_or_else(|| refused(Reason::Bug))?;
        // The transport frees these copies without erasing them.
        let value = digits.expose().to_vec();
        let details = (!details.is_empty()).then(|| vault::details::to_proto(&details));
        Ok(decode_response(&reply.message)?.map(|stored| v1::RevealResponse { value, details, ..stored }))
    }

    async fn search(&self, request: Request<v1::SearchRequest>) -> Result<Response<v1::SearchResponse>, Status> {
        decode_response(
            &self.call(request, Action::SearchToken, |r| AttachedCard::new(r.salt, r.card, r.subject)).await?.message,
        )
    }

    async fn get_token(&self, request: Request<v1::GetTokenRequest>) -> Result<Response<v1::GetTokenResponse>, Status> {
        decode_response(&self.call(request, Action::ShowToken, nothing_attached).await?.message)
    }

    async fn list_tokens(
        &self,
        request: Request<v1::ListTokensRequest>,
    ) -> Result<Response<v1::ListTokensResponse>, Status> {
        let work = |call, message| vault::list::list(self.0.vault.clone(), call, message);
        serve(&self.0, request, span!("list_tokens"), RunMode::UntilDeadline, work).await
    }

    async fn suspend_token(
        &self,
        request: Request<v1::SuspendTokenRequest>,
    ) -> Result<Response<v1::SuspendTokenResponse>, Status> {
        decode_response(&self.call(request, Action::SuspendToken, nothing_attached).await?.message)
    }

    async fn resume_token(
        &self,
        request: Request<v1::ResumeTokenRequest>,
    ) -> Result<Response<v1::ResumeTokenResponse>, Status> {
        decode_response(&self.call(request, Action::ResumeToken, nothing_attached).await?.message)
    }

    async fn delete_token(
        &self,
        request: Request<v1::DeleteTokenRequest>,
    ) -> Result<Response<v1::DeleteTokenResponse>, Status> {
        decode_response(&self.call(request, Action::DeleteToken, AttachedCard::to_delete).await?.message)
    }

    async fn batch_tokenize(
        &self,
        request: Request<Streaming<v1::BatchTokenizeRequest>>,
    ) -> Result<Response<ResponseStream<v1::BatchTokenizeResponse>>, Status> {
        let (batch, inbound) = self.open(request, Action::TokenizeMany, |first| first.intent).await?;
        let node = self.0.clone();
        let (responses, outbound) = mpsc::channel(RESPONSES_MAX);
        tokio::spawn(deadline::hold_slot(async move {
            if let Err(failed) = tokenize_all(&node, batch, inbound, &responses).await {
                // A client that has hung up gets no answer.
                drop(responses.send(Err(failed)).await);
            }
        }));
        Ok(Response::new(Box::pin(ReceiverStream::new(outbound))))
    }

    async fn batch_reveal(
        &self,
        request: Request<Streaming<v1::BatchRevealRequest>>,
    ) -> Result<Response<ResponseStream<v1::BatchRevealResponse>>, Status> {
        let (batch, inbound) = self.open(request, Action::RevealMany, |first| first.intent).await?;
        let node = self.0.clone();
        let (responses, outbound) = mpsc::channel(RESPONSES_MAX);
        tokio::spawn(deadline::hold_slot(async move {
            if let Err(failed) = reveal_all(&node, batch, inbound, &responses).await {
                drop(responses.send(Err(failed)).await);
            }
        }));
        Ok(Response::new(Box::pin(ReceiverStream::new(outbound))))
    }
}

async fn tokenize_all(
    node: &Arc<Node>,
    mut batch: CardStream,
    mut inbound: Streaming<v1::BatchTokenizeRequest>,
    responses: &mpsc::Sender<Result<v1::BatchTokenizeResponse, Status>>,
) -> Result<(), Status> {
    let rule = batch.rule();
    let home = node.name().to_string();
    let lines_done = batch.lines_done();
    let accepts_details = batch.accepts(&node.vault, &CardDetails::new());
    let accepts_transaction_link_id = batch.accepts(&node.vault, &CardDetails::new().transaction_link_id(""));
    let rows = Vec::new();
    let opened =
        v1::BatchTokenizeResponse { rule, home, rows, lines_done, accepts_details, accepts_transaction_link_id };
    let mut disconnected = responses.send(Ok(opened)).await.is_err();
    let mut preparing = futures_util::stream::FuturesOrdered::new();
    let mut ended = false;
    while !(disconnected || ended && preparing.is_empty()) {
        let prepared = tokio::select! {
            message = inbound.message(), if !ended && preparing.len() < PREPARING_MAX => {
                match message? {
                    Some(message) => {
                        let first = batch.count_rows(message.cards.len()).map_err(|r| status(&r))?;
                        // This starts immediately, while the previous message is being stored.
                        preparing.push_back(tokio::spawn(batch.prepare(&node.vault, first, message.cards)));
                    }
                    None => ended = true,
                }
                continue;
            }
            Some(prepared) = preparing.next(), if !preparing.is_empty() => prepared,
        };
        let prepared = prepared.map_err(|_| refused(Reason::Bug))?.map_err(|r| status(&r))?;
        let rows = batch.store(&node.vault, prepared).await.map_err(|r| status(&r))?;
        let response = v1::BatchTokenizeResponse { rows, ..v1::BatchTokenizeResponse::default() };
        disconnected = responses.send(Ok(response)).await.is_err();
    }
    Ok(())
}

async fn reveal_all(
    node: &Arc<Node>,
    mut batch: CardStream,
    mut inbound: Streaming<v1::BatchRevealRequest>,
    responses: &mpsc::Sender<Result<v1::BatchRevealResponse, Status>>,
) -> Result<(), Status> {
    let opened = v1::BatchRevealResponse { rule: batch.rule(), home: node.name().to_string(), rows: Vec::new() };
    if responses.send(Ok(opened)).await.is_err() {
        return Ok(());
    }
    while let Some(message) = inbound.message().await? {
        let first = batch.count_rows(message.tokens.len()).map_err(|r| status(&r))?;
        let rows = batch.reveal(&node.vault, first, message.tokens).await.map_err(|r| status(&r))?;
        let response = v1::BatchRevealResponse { rows, ..v1::BatchRevealResponse::default() };
        if responses.send(Ok(response)).await.is_err() {
            return Ok(());
        }
    }
    Ok(())
}
