//! Submits each round's checkpoint to one log witness (c2sp.org/tlog-witness), and stores its cosignature.
//!
//! An unchanged checkpoint is submitted too. Only a recent cosignature shows an auditor that the log witness has seen
//! no longer log.

use super::rounds::{Round, Witnessing};
use super::{EvidenceSink, checkpoint, store};
use crate::sinks::http::HttpConnection;
use crate::sinks::link::Link;
use crate::sinks::publisher::{Failure, IDLE_MAX};
use anyhow::{Context as _, anyhow};
use std::convert::Infallible;
use tally_audit::witness::VerifierKey;
use tally_audit_verify::witness::protocol::{self, Reply};
use tally_channel::sinks::{Evidence, ProveConsistency};
use tally_domain::Digest;
use tally_event_delivery::response;

/// Requests for one checkpoint: one to learn the size that the log witness knows, one with the proof, and one more in
/// case an earlier request arrives in between.
const REQUESTS_MAX: usize = 3;

/// Runs the sink until it fails.
pub(super) async fn run(
    sink: &EvidenceSink,
    link: &Link,
    shared: &Witnessing,
    key: &VerifierKey,
) -> Result<Infallible, Failure> {
    let mut session = Session { link, key, connection: sink.http.connection(), known_size: 0 };
    loop {
        let round = shared.join(sink.interval, checkpoint(link)).await?;
        session.submit(&round).await?;
        if sink.interval > IDLE_MAX {
            session.connection = sink.http.connection();
        }
        shared.wait_until_over(&round, sink.interval).await;
    }
}

struct Session<'a> {
    link: &'a Link,
    key: &'a VerifierKey,
    connection: HttpConnection<'a>,
    /// The size that the log witness is assumed to know. It corrects a wrong one.
    known_size: u64,
}

impl Session<'_> {
    async fn submit(&mut self, round: &Round) -> Result<(), Failure> {
        let size = round.size();
        for _ in 0..REQUESTS_MAX {
            let old_size = self.known_size;
            let proof = if (1..size).contains(&old_size) {
                let proof = self.link.node.call(ProveConsistency(self.link.sink.id, old_size..size)).await;
                proof.context("cannot compute the consistency proof")?.into_iter().map(Digest).collect()
            } else {
                Vec::new()
            };
            let request = protocol::request(old_size, &proof, &round.checkpoint);
            let reply = self.connection.call("text/plain; charset=utf-8", request.as_bytes()).await?;
            match Reply::read(reply.status().as_u16(), reply.body(), old_size, size) {
                Reply::Cosigned(lines) => return self.store(round, lines).await,
                Reply::KnownSize(known) => self.known_size = known,
                // Anyone may submit a checkpoint, and clients get newer ones with their proofs.
                Reply::Conflict(known) if known > size && known <= checkpoint(self.link).await?.unverified().size => {
                    return Err(anyhow!("the log witness already has a newer checkpoint, of {known} entries").into());
                }
                Reply::Conflict(known) => return self.raise_alarm(round, known).await,
                Reply::NotRegistered => {
                    let failure = self.connection.failure(&reply, response::reason);
                    let advice = "check the URL, and register the key that `tally audit origin` prints";
                    return Err(Failure { fault: format!("{}; {advice}", failure.fault), ..failure });
                }
                Reply::Failed => return Err(self.connection.failure(&reply, response::reason)),
            }
        }
        Err(anyhow!("the log witness reports another size of the log after each request").into())
    }

    async fn store(&mut self, round: &Round, lines: &str) -> Result<(), Failure> {
        let added = round.cosigned.lock().add_cosignature(self.key, lines);
        added.context("the response has no valid cosignature (check `url` and `verifier_key`)")?;
        // The node gets only verified lines, in their canonical form.
        let cosigned = round.cosigned.lock().to_string();
        let (_, verified) = cosigned.rsplit_once("\n\n").unwrap_or_default();
        let evidence = Evidence::Cosignatures { lines: verified.into(), from_size: self.known_size };
        store(self.link, &round.checkpoint, evidence).await?;
        self.known_size = round.size();
        self.link.record_delivery(None);
        Ok(())
    }

    /// Always fails.
    async fn raise_alarm(&self, round: &Round, witnessed_size: u64) -> Result<(), Failure> {
        store(self.link, &round.checkpoint, Evidence::Conflict(witnessed_size)).await?;
        let which = if witnessed_size > round.size() { "longer" } else { "different" };
        Err(anyhow!("the log witness has seen a {which} log, of {witnessed_size} entries").into())
    }
}
