//! Sends one intent for each idempotency key, however often the call is repeated.
//!
//! The request ID is a hash of the idempotency key, and the nodes bind it to the digest of the first intent. A retry
//! must therefore send that same intent, including its times. The ledger supplies them. If the ledger has lost them,
//! the agent asks the nodes for the first intent's times, and builds it again. Matching digests prove that the content
//! is the same. A restored node has lost those times too, so the caller of a forward can name the first one itself.

use super::body::Body;
use super::earlier::Earlier;
use super::ledger::{Entry, Stamp};
use crate::Agent;
use crate::problem::Problem;
use http::header::HeaderName;
use http::{HeaderMap, StatusCode};
use tally_cli_support::clock::now;
use tally_client::{Client, ClientError, Exit, RequestParams, SignedIntent};
use tally_domain::digest::TaggedHash;
use tally_domain::{KeyName, Reason, RequestId, UnixMillis};
use zeroize::Zeroizing;

pub(super) const IDEMPOTENCY_KEY: HeaderName = HeaderName::from_static("idempotency-key");

/// The longest idempotency key that payment APIs commonly accept.
const KEY_MAX_BYTES: usize = 255;

/// From enough time for one attempt, to the longest approval window that a rule can have.
const VALID_FOR_SECONDS: std::ops::RangeInclusive<u64> = 10..=7 * 24 * 60 * 60;

/// How far an intent's time may lie from its arrival at a node, if no node reports that time. It covers the longest
/// validity without approvals, and any clock error that nodes tolerate.
const SEARCH_SECONDS: u64 = 10 * 60;

const KEY_REUSED: &str = "IDEMPOTENCY_KEY_REUSED";

const SECOND_MS: u64 = 1_000;

pub(super) enum IdempotencyKey {
    Given(String),
    /// The caller has sent none. It gets this one in the response, and can use it to repeat the call.
    Generated(String),
}

impl IdempotencyKey {
    pub(super) fn of(headers: &HeaderMap) -> Result<Self, Problem> {
        let mut values = headers.get_all(IDEMPOTENCY_KEY).iter();
        let Some(value) = values.next() else { return Ok(Self::Generated(hex::encode(*random::<16>()?))) };
        let text = value.to_str().ok().filter(|_| values.next().is_none());
        Self::given(text.unwrap_or_default())
    }

    /// A key names the same request in every API of the agent.
    pub(super) fn given(text: &str) -> Result<Self, Problem> {
        // The IETF draft puts the key in quotes, and most clients do not.
        let key = text.strip_prefix('"').and_then(|text| text.strip_suffix('"')).unwrap_or(text);
        let is_printable = key.bytes().all(|byte| matches!(byte, b' '..=b'~' | b'\t'));
        if (1..=KEY_MAX_BYTES).contains(&key.len()) && is_printable {
            Ok(Self::Given(key.into()))
        } else {
            Err(Problem::invalid("send one Idempotency-Key of 1 to 255 ASCII characters, such as a UUID"))
        }
    }

    pub(super) fn as_str(&self) -> &str {
        let (Self::Given(key) | Self::Generated(key)) = self;
        key
    }

    fn request_id(&self, agent: &Agent) -> RequestId {
        let hash = TaggedHash::new("tally/v1/agent-request-id")
            .field(agent.client.profile().client.as_str().as_bytes())
            .field(self.as_str().as_bytes());
        RequestId(hash.finish().0.first_chunk().copied().unwrap_or_default())
    }

    /// Refuses a retry of a call that went to another version of a key.
    pub(super) async fn check_other_versions(&self, agent: &Agent, name: &str) -> Result<(), Problem> {
        let (Self::Given(_), Ok(name)) = (self, KeyName::parse(name)) else { return Ok(()) };
        let id = self.request_id(agent);
        match agent.went_to_another_version(&name, id).await {
            Ok(false) => Ok(()),
            Ok(true) => Err(key_reused().for_request(id)),
            Err(problem) => Err(problem.for_request(id)),
        }
    }
}

/// A call that sends an intent.
pub(super) struct Call<'a> {
    pub(super) agent: &'a Agent,
    /// The key or token domain.
    pub(super) name: KeyName,
    pub(super) id: RequestId,
    pub(super) idempotency_key: &'a IdempotencyKey,
    /// The time of the intent, if the caller has fixed it.
    pub(super) first_attempt_at: Option<UnixMillis>,
    note: String,
    valid_for_seconds: Option<u64>,
    asks_approval: bool,
}

/// A signed intent, and the values that are sent beside it.
struct Built<Attached> {
    stamp: Stamp,
    intent: SignedIntent,
    attached: Attached,
}

impl<'a> Call<'a> {
    /// Takes the members that all such calls have out of the body.
    pub(super) fn new(
        agent: &'a Agent,
        name: KeyName,
        idempotency_key: &'a IdempotencyKey,
        body: &mut Body,
    ) -> Result<Self, Problem> {
        let id = idempotency_key.request_id(agent);
        let note = body.text("note")?.map(|note| note.to_string()).unwrap_or_default();
        let valid_for_seconds = body.integer("valid_for_seconds", VALID_FOR_SECONDS)?;
        let asks_approval = body.boolean("ask_approval")?.unwrap_or(false);
        Ok(Self { agent, name, id, idempotency_key, first_attempt_at: None, note, valid_for_seconds, asks_approval })
    }

    /// Builds the intent, sends it, and passes the response to `verify`. For the same stamp, `build` must always return
    /// the same parameters.
    pub(super) async fn run<Attached, Reply, Verified>(
        &self,
        build: impl Fn(&Stamp) -> Result<(RequestParams, Attached), ClientError>,
        send: impl AsyncFn(&Client, &SignedIntent, &Attached) -> Result<Reply, ClientError>,
        verify: impl FnOnce(&SignedIntent, Reply) -> Result<Verified, Problem>,
    ) -> Result<Verified, Problem> {
        let client = &self.agent.client;
        let ledger = &self.agent.ledger;
        let sign = |stamp: Stamp| {
            let stamp = Stamp { issued_at: self.first_attempt_at.map_or(stamp.issued_at, whole_second), ..stamp };
            let (params, attached) = build(&stamp)?;
            let params = self.valid_for_seconds.into_iter().fold(params, |params, s| params.valid_for(s * SECOND_MS));
            let params = if self.asks_approval { params.ask_approval() } else { params };
            let intent = client.sign_intent(params.note(&self.note).request_id(self.id).issued_at(stamp.issued_at))?;
            Ok::<_, ClientError>(Built { stamp, intent, attached })
        };
        // Nothing is awaited between reading and writing the ledger, and the agent has one thread. Concurrent
        // duplicates therefore get the same stamp.
        let known = ledger.get(self.id, now());
        let mut built = sign(match &known {
            Some(entry) => entry.stamp.clone(),
            None => Stamp { issued_at: whole_second(now()), salt: random()? },
        })?;
        let outcome = async {
            match known {
                Some(entry) if entry.intent_digest != built.intent.intent().digest() => return Err(key_reused()),
                Some(_) => (),
                None => self.remember(&built),
            }
            let mut reply = Box::pin(send(client, &built.intent, &built.attached)).await;
            if let Err(error) = &reply
                && let Some(earlier) = Box::pin(self.earlier_request(&built.intent, error)).await?
            {
                if let Some(rebuilt) = Box::pin(rebuild(client, &earlier, &built, &sign)).await {
                    built = rebuilt;
                    self.remember(&built);
                    reply = Box::pin(send(&client.rotated(earlier.node), &built.intent, &built.attached)).await;
                } else if !has_reason(error, Reason::ApprovalsRequired) {
                    // One node's report must not end a pending request. Otherwise the entry goes, so that a retry with
                    // the right body is not compared with this one.
                    ledger.forget(self.id);
                    if has_reason(error, Reason::RequestIdConflict) {
                        return Err(key_reused());
                    }
                }
            }
            // Nodes release the ID in this case, so that the caller can ask for a shorter validity.
            if reply.as_ref().is_err_and(|error| has_reason(error, Reason::ValidityTooLong)) {
                ledger.forget(self.id);
            }
            verify(&built.intent, reply?)
        };
        outcome.await.map_err(|problem| problem.for_request(self.id))
    }

    /// Whether the call has failed because its ID belongs to an intent whose salt this agent does not have.
    pub(super) fn has_lost_salt(&self, problem: &Problem) -> bool {
        problem.reason == KEY_REUSED && self.agent.ledger.get(self.id, now()).is_none()
    }

    fn remember<Attached>(&self, Built { stamp, intent, .. }: &Built<Attached>) {
        let intent = intent.intent();
        let entry = Entry { stamp: stamp.clone(), intent_digest: intent.digest(), expires_at: intent.expires_at };
        self.agent.ledger.put(self.id, entry);
    }

    /// After an error, looks for an earlier request with this ID.
    ///
    /// A conflict is not the only sign of one. A node that has missed the earlier request judges the new intent by
    /// itself, and could report an exceeded limit for a payment that is already signed.
    async fn earlier_request(&self, sent: &SignedIntent, error: &ClientError) -> Result<Option<Earlier>, Problem> {
        let is_conflict = has_reason(error, Reason::RequestIdConflict);
        let is_given = matches!(self.idempotency_key, IdempotencyKey::Given(_));
        if !is_given || error.refused().is_none() || error.exit() == Exit::Unavailable {
            return Ok(None);
        }
        Earlier::find(&self.agent.client, sent, is_conflict).await
    }
}

/// Finds the stamp that gives the intent of an earlier request. There is none if the content differs.
async fn rebuild<Attached>(
    client: &Client,
    earlier: &Earlier,
    sent: &Built<Attached>,
    sign: &impl Fn(Stamp) -> Result<Built<Attached>, ClientError>,
) -> Option<Built<Attached>> {
    let validity_ms = sent.intent.intent().expires_at.0.saturating_sub(sent.stamp.issued_at.0);
    let mut times = vec![sent.stamp.issued_at];
    times.extend(earlier.expiries.iter().map(|expiry| expiry.minus(validity_ms)));
    if earlier.expiries.is_empty() {
        times.extend(earlier.likely_expiry(client).await.map(|expiry| expiry.minus(validity_ms)));
        let arrival = whole_second(earlier.request.received_at);
        let nearby = |s: u64| [arrival.minus(s * SECOND_MS), arrival.plus((s + 1) * SECOND_MS)];
        times.extend((0..=SEARCH_SECONDS).flat_map(nearby));
    }
    for issued_at in times {
        let rebuilt = sign(Stamp { issued_at, salt: sent.stamp.salt.clone() }).ok();
        if let Some(built) = rebuilt.filter(|built| built.intent.intent().digest() == earlier.request.intent_digest) {
            return Some(built);
        }
        tokio::task::yield_now().await;
    }
    None
}

fn key_reused() -> Problem {
    let detail = "This Idempotency-Key belongs to a request with other content or for another version of the key, or \
         to a card call whose salt the agent no longer has. That request may have been carried out: look it up by \
         `request_id`. Use a new key only if carrying out both is harmless, or after cancelling that request has \
         succeeded.";
    Problem::new(StatusCode::UNPROCESSABLE_ENTITY, KEY_REUSED, detail)
}

fn has_reason(error: &ClientError, reason: Reason) -> bool {
    error.refused().is_some_and(|refused| refused.reason == reason)
}

fn whole_second(time: UnixMillis) -> UnixMillis {
    UnixMillis(time.0 - time.0 % SECOND_MS)
}

fn random<const BYTES: usize>() -> Result<Zeroizing<[u8; BYTES]>, ClientError> {
    let mut bytes = Zeroizing::new([0; BYTES]);
    getrandom::fill(bytes.as_mut_slice()).map_err(|_| ClientError::Randomness)?;
    Ok(bytes)
}
