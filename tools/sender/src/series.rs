//! Finds the next request ID of a payment's series, and makes sure that no other outbox has used the series.
//!
//! A request that was never signed may be known to one node only, so a series has gaps while that node is down. A
//! signed request is known to t holders, and any n - t + 1 holders with complete records include one of them.

use crate::cluster::Cluster;
use crate::payment::Payment;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tally_client::{ClientError, Exit, HolderSet, RequestState, UsedIds};
use tally_domain::{NodeName, RequestId};

/// How many IDs are checked beyond the outbox's last one. An outage uses up one in five minutes, so this covers five
/// hours. [`Cluster::end_gap`] keeps a gap from growing longer.
const GAP_MAX: u64 = 64;

/// How long each further node is awaited once enough have answered. It may be the only one that knows a refused
/// request, but a node that hangs must not stop payments.
const STRAGGLER_WAIT: Duration = Duration::from_secs(1);

/// The request ID for a payment's next intent.
pub(crate) enum NextRequest {
    Index(u64),
    /// The cluster has a request for the payment that the outbox has not made.
    Foreign(RequestId),
}

/// The node that last answered at each endpoint. It tells whether a silent endpoint is a holder.
#[derive(Default)]
pub(crate) struct SeriesCache(Mutex<BTreeMap<String, NodeName>>);

/// The answers of the profile's nodes to one question.
struct Survey {
    answers: Vec<UsedIds>,
    /// The endpoints without an answer, each with its node if that is known.
    silent: BTreeMap<String, Option<NodeName>>,
    errors: Vec<ClientError>,
}

impl Survey {
    fn holder_sets(&self) -> impl Iterator<Item = &HolderSet> {
        self.answers.iter().flat_map(|answer| &answer.holder_sets)
    }

    fn answer_of(&self, node: &NodeName) -> Option<&UsedIds> {
        self.answers.iter().find(|answer| answer.node == *node)
    }

    /// The number of silent endpoints that may belong to these holders.
    fn silent_holders(&self, set: &HolderSet) -> usize {
        self.silent.values().filter(|node| node.as_ref().is_none_or(|node| set.nodes.contains(node))).count()
    }

    /// Whether the answers would show a signature by these holders, or none of them is left to ask.
    fn covers(&self, set: &HolderSet) -> bool {
        let answers: Vec<_> = set.nodes.iter().filter_map(|node| self.answer_of(node)).collect();
        let complete = answers.iter().filter(|answer| !answer.restored).count();
        // A profile may lack the former holders. The sender then waits until their request IDs are copied.
        let profile_has_too_few = !set.former && self.silent_holders(set) == 0 && answers.len() < set.needed;
        complete >= set.needed || answers.len() == set.nodes.len() || profile_has_too_few
    }

    fn is_conclusive(&self) -> bool {
        match self.holder_sets().next() {
            Some(_) => self.holder_sets().all(|set| self.covers(set)),
            None => self.silent.is_empty(),
        }
    }

    /// Explains why the survey is not conclusive.
    fn into_error(self) -> ClientError {
        let holders = self.holder_sets().flat_map(|set| &set.nodes);
        let missing: BTreeSet<_> = holders.filter(|node| self.answer_of(node).is_none()).collect();
        let silent: Vec<_> = if missing.is_empty() {
            self.silent.keys().cloned().collect()
        } else {
            missing.iter().map(ToString::to_string).collect()
        };
        let mut details = vec!["too few of the key's holders have confirmed that the payment was not made".to_owned()];
        let restored = self.answers.iter().filter(|answer| answer.restored);
        details.extend(restored.map(|answer| format!("{} was restored, and does not count", answer.node)));
        if self.errors.is_empty() {
            details.push("add the silent nodes to the profile".into());
        }
        // Sorted, so that the notice does not change with the order of the answers.
        details.extend(self.errors.iter().map(ToString::to_string).collect::<BTreeSet<_>>());
        if let Some(permanent) = self.errors.into_iter().find(|error| error.exit() != Exit::Unavailable) {
            return permanent;
        }
        ClientError::request_unknown(&silent, &details.join("; "))
    }
}

impl Cluster {
    /// Returns the outbox's last position in the series if no node knows that ID, and otherwise the next one. Two
    /// outboxes with the same payment therefore compete for one ID.
    pub(crate) async fn next_request(&self, payment: &Payment) -> Result<NextRequest, ClientError> {
        let own = &payment.progress.intents;
        let last = own.last().map_or(0, |intent| intent.index);
        let ids: Vec<_> = (last..=last + GAP_MAX).map(|index| self.request_id(payment, index)).collect();
        let survey = self.survey(&ids).await;
        let mut next = last;
        for (index, id) in (last..).zip(ids) {
            for (_, digest) in survey.answers.iter().flat_map(|answer| &answer.used).filter(|(used, _)| *used == id) {
                // A node has no digest if it has heard of two intents, as after this outbox has used an ID again.
                let mut at_index = own.iter().filter(|intent| intent.index == index);
                if !at_index.any(|intent| digest.is_none_or(|digest| digest.0 == intent.digest.0.0)) {
                    return Ok(NextRequest::Foreign(id));
                }
                next = index + 1;
            }
        }
        if !survey.is_conclusive() {
            return Err(survey.into_error());
        }
        if let Some(index) = (next - next % GAP_MAX).checked_sub(1) {
            self.end_gap(self.request_id(payment, index)).await?;
        }
        Ok(NextRequest::Index(next))
    }

    /// Returns a warning if the profile lists too few holders to rule out that a payment was made before.
    pub(crate) async fn profile_warning(&self) -> Option<String> {
        let survey = self.survey(&[]).await;
        let set = survey.holder_sets().find(|set| !set.former)?;
        let answered = set.nodes.iter().filter_map(|node| survey.answer_of(node)).count();
        let listed = answered + survey.silent_holders(set);
        (listed < set.needed).then(|| {
            format!(
                "the profile lists only {listed} of the {} holders of {}, and {} are needed to be sure that a payment \
                 is new; after a lost outbox, a payment could be made twice, so add the other holders to the profile",
                set.nodes.len(),
                self.config.key,
                set.needed
            )
        })
    }

    /// Makes a superseded request known to all running nodes by cancelling it, unless it is signed.
    async fn end_gap(&self, id: RequestId) -> Result<(), ClientError> {
        let outcome = match self.client.find_request(id).await {
            Ok(request) if !matches!(request.state, RequestState::Completed(_)) => self.client.cancel_request(id).await,
            found => found,
        };
        match outcome {
            Err(error) if error.exit() == Exit::Unavailable => Err(error),
            // Any other refusal is permanent, for example because the request is signed or archived.
            Ok(_) | Err(_) => Ok(()),
        }
    }

    /// Asks all nodes of the profile at once.
    async fn survey(&self, ids: &[RequestId]) -> Survey {
        let mut survey = Survey { answers: Vec::new(), silent: BTreeMap::new(), errors: Vec::new() };
        let mut calls = FuturesUnordered::new();
        for (index, endpoint) in self.client.endpoints().enumerate() {
            let Some(node) = self.client.only(index) else { continue };
            survey.silent.insert(endpoint.to_owned(), self.series.0.lock().get(endpoint).cloned());
            calls.push(async move { (endpoint, node.used_ids(&self.config.key, ids).await) });
        }
        loop {
            let next = if survey.is_conclusive() {
                tokio::time::timeout(STRAGGLER_WAIT, calls.next()).await.unwrap_or(None)
            } else {
                calls.next().await
            };
            match next {
                Some((endpoint, Ok(answer))) => {
                    self.series.0.lock().insert(endpoint.to_owned(), answer.node.clone());
                    survey.silent.remove(endpoint);
                    survey.answers.push(answer);
                }
                Some((_, Err(error))) => survey.errors.push(error),
                None => return survey,
            }
        }
    }
}
