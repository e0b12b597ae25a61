//! The invariants that must hold after a run, and the procedure that drives its requests to completion. Labels such as
//! I1 name the invariants that the [crate documentation](crate) lists.

use crate::approvers::BundleApprovers;
use crate::cluster::Cluster;
use crate::faults::Faults;
use crate::genesis::Genesis;
use crate::heartbeat::checkpoint;
use crate::journal::RequestKey;
use crate::shares::CHANGE_ID;
use prost::Message as _;
use secp256k1::{XOnlyPublicKey, schnorr};
use std::collections::{BTreeMap, BTreeSet};
use tally_audit_verify::verify::{BundleRules, ExportedLog, Report, TrustedInputs, verify_log, verify_partial};
use tally_domain::dsse::{Envelope, VerifyingKey};
use tally_domain::evidence::overlapping_bucket;
use tally_domain::key::KeyState;
use tally_domain::vote::{QuorumCertificate, VoteBody};
use tally_domain::{Intent, NodeName, Reason, Refusal, Scheme};
use tally_ports::store::{AttemptRow, AttemptState};
use tally_signer::admit;
use tally_signer::result::check;
use tally_signer::session::Failure;

/// Maximum number of calls for one request after the faults have stopped. Each call may find one more attempt that was
/// left unfinished.
const RETRIES_MAX: usize = 8;

impl Cluster {
    /// Checks all invariants that hold when the cluster is at rest. `honest` selects the nodes whose disks are checked.
    pub fn verify(&mut self, genesis: &Genesis, requests: &[Envelope], honest: impl Fn(&NodeName) -> bool) {
        let honest: BTreeSet<NodeName> = self.world.names.iter().filter(|n| honest(n)).cloned().collect();
        self.verify_certificates(&honest);
        self.verify_reservations(&honest);
        self.history.verify_limit();
        self.verify_results(genesis, requests, &honest);
        for name in &honest {
            let banned = self.journal(name).bans().find(|peer| honest.contains(*peer)).cloned();
            if let Some(peer) = banned {
                self.history.record_violation(format!("I13: {name} has banned the honest {peer}"));
            }
        }
    }

    /// Records a failed session. Its ban is checked immediately (I13), because a crash may keep it from the disk.
    pub(crate) fn record_failure(&mut self, node: &NodeName, error: &dyn std::fmt::Debug, failure: &Failure) {
        self.history.record_failure(node, error, failure);
        if let Some(ban) = failure.ban().filter(|ban| !self.is_malicious(node) && !self.is_malicious(&ban.peer)) {
            self.history.record_violation(format!("I13: {node} bans the honest {}: {}", ban.peer, ban.check));
        }
    }

    /// Checks that a request has one digest (I1) and that no nonce is reused (I3), over all quorum certificates on
    /// honest nodes' disks.
    fn verify_certificates(&mut self, honest: &BTreeSet<NodeName>) {
        let mut digests = BTreeMap::new();
        let mut nonces: BTreeMap<_, VoteBody> = BTreeMap::new();
        let mut violations = Vec::new();
        for (name, journal) in honest.iter().map(|n| (n, self.journal(n))) {
            for (request, row) in journal.all_attempts().filter(|(request, _)| is_signature(request)) {
                let AttemptState::Released { certificate, .. } = &row.state else { continue };
                let certificate = QuorumCertificate::decode(certificate.as_slice()).expect("a stored certificate");
                let Ok(body) =
                    self.world.bundle.roster().verify_with_history(|past_roster| certificate.open(past_roster))
                else {
                    violations.push(format!("I7: {name} released under an invalid quorum certificate"));
                    continue;
                };
                if (&body.tenant, body.request_id, body.attempt) != (&request.0, request.1, row.attempt) {
                    violations.push(format!("I7: {name} released under another attempt's quorum certificate"));
                }
                let first = digests.entry(request.clone()).or_insert((body.digest, body.intent_digest));
                if *first != (body.digest, body.intent_digest) {
                    violations.push(format!("I1: request {} is certified for two digests", request.1));
                }
                let first = nonces.entry(body.nonce_binding).or_insert_with(|| body.clone());
                if *first != body {
                    violations.push(format!("I3: a nonce of request {} is in two certificates", request.1));
                }
            }
        }
        self.history.violations.extend(violations);
        self.verify_attempt_order(honest);
    }

    /// I4: two requests never have certified reservations for overlapping ranges of a limit bucket, unless the earlier
    /// reservation has expired or both are for the same one-time effect.
    fn verify_reservations(&mut self, honest: &BTreeSet<NodeName>) {
        let mut certified: Vec<VoteBody> = Vec::new();
        for journal in honest.iter().map(|n| self.journal(n)) {
            for (_, row) in journal.all_attempts() {
                let AttemptState::Released { certificate, .. } = &row.state else { continue };
                let certificate = QuorumCertificate::decode(certificate.as_slice()).expect("a stored certificate");
                // `verify_certificates` reports those that fail verification.
                certified.extend(
                    self.world.bundle.roster().verify_with_history(|past_roster| certificate.open(past_roster)),
                );
            }
        }
        let violations: Vec<_> = (certified.iter().enumerate())
            .flat_map(|(i, a)| certified.iter().skip(i + 1).map(move |b| (a, b)))
            .filter(|(a, b)| overlapping_bucket(a, b).is_some())
            .map(|(a, b)| {
                format!("I4: requests {} and {} reserved the same unit of the limit", a.request_id, b.request_id)
            })
            .collect();
        self.history.violations.extend(violations);
    }

    /// G4: an honest node releases a partial signature in a later attempt only if a signer of the earlier attempt has
    /// abandoned it.
    fn verify_attempt_order(&mut self, honest: &BTreeSet<NodeName>) {
        let mut violations = Vec::new();
        let has_abandoned = |n: &NodeName, request: &RequestKey, attempt| {
            let former = self.replaced_disks.iter().filter(|(node, _)| node == n).map(|(_, journal)| journal);
            let mut rows = former.chain([self.journal(n)]).flat_map(|journal| journal.all_attempts());
            rows.any(|(key, r)| key == request && r.attempt == attempt && matches!(r.state, AttemptState::Abandoned(_)))
        };
        for name in honest {
            let mut before: BTreeMap<&RequestKey, VoteBody> = BTreeMap::new();
            let released = |row: &AttemptRow| matches!(row.state, AttemptState::Released { .. });
            for (request, row) in self.journal(name).all_attempts().filter(|(r, row)| is_signature(r) && released(row))
            {
                let vote = row.vote_body.as_deref().expect("a release needs a vote");
                let vote = VoteBody::from_bytes(vote).expect("an own vote");
                if let Some(earlier) = before.insert(request, vote)
                    && !earlier.signers.iter().any(|n| has_abandoned(n, request, earlier.attempt))
                {
                    violations.push(format!("G4: {name} released twice for request {}", request.1));
                }
            }
        }
        self.history.violations.extend(violations);
    }

    /// I14: all honest nodes that have a result for a request have the same one, and its signatures verify.
    fn verify_results(&mut self, genesis: &Genesis, requests: &[Envelope], honest: &BTreeSet<NodeName>) {
        let keygen_id = genesis.created.record.request_id;
        let mut results: BTreeMap<_, Vec<u8>> = BTreeMap::new();
        let mut violations = Vec::new();
        for (name, journal) in honest.iter().map(|n| (n, self.journal(n))) {
            for (request, bytes) in journal.results().filter(|(r, _)| is_signature(r) && r.1 != keygen_id) {
                let first = results.entry(request.clone()).or_insert_with(|| bytes.to_vec());
                if first != bytes {
                    violations.push(format!("I14: {name} has another result for request {}", request.1));
                }
            }
        }
        for (request, bytes) in &results {
            let matching = requests.iter().filter(|e| envelope_request_id(e) == request.1);
            if !matching.into_iter().any(|envelope| self.verifies(genesis, envelope, bytes)) {
                violations.push(format!("the result of request {} does not verify", request.1));
            }
        }
        self.history.violations.extend(violations);
    }

    /// Whether the result belongs to the request and an independent verifier accepts it.
    fn verifies(&self, genesis: &Genesis, envelope: &Envelope, bytes: &[u8]) -> bool {
        let record = &genesis.created.record;
        let verified = admit::verify_intent(&self.world.bundle, envelope.clone()).expect("an honest intent");
        let sign_request =
            admit::decode_sign_request(verified, Some((record, KeyState::Active))).expect("an honest intent");
        let Ok(result) = check(bytes, &sign_request, self.world.bundle.roster()) else { return false };
        sign_request.jobs().iter().zip(result.iter_signatures()).all(|(job, (signature, public_key, _))| {
            match record.scheme {
                Scheme::Ed25519 => VerifyingKey::ed25519(public_key)
                    .is_ok_and(|key| key.verify(job.to_sign.message(), &signature.bytes).is_ok()),
                // The audit verifier checks these again, together with the logs.
                Scheme::EcdsaSecp256k1 => !result.signed_payload.is_empty(),
                Scheme::Taproot => bip340_verifies(public_key, job.to_sign.message(), &signature.bytes),
            }
        })
    }

    /// Stops all faults and retries every request until it is done. A request may stay in doubt while a node that may
    /// have released its partial signature stays down.
    pub fn settle(&mut self, requests: &[Envelope], stay_down: Option<&NodeName>) {
        self.set_faults(Faults::NONE);
        self.heal(stay_down);
        self.run();
        for envelope in requests {
            let mut last = None;
            for retry in 0..RETRIES_MAX {
                let up: Vec<_> = self.world.names.iter().filter(|n| self.is_up(n)).cloned().collect();
                let call = self.call(&up[retry % up.len()], envelope);
                self.run();
                last = self.response(call).cloned();
                if is_final(last.as_ref()) {
                    break;
                }
            }
            let is_in_doubt = |down: &NodeName| match &last {
                Some(Err(refusal)) => {
                    refusal.reason == Reason::InDoubt
                        && refusal.metadata.get("node").is_some_and(|n| n.split(',').any(|n| n == down.as_str()))
                }
                _ => false,
            };
            if !is_final(last.as_ref()) && !stay_down.is_some_and(is_in_doubt) {
                let violation = format!("liveness: request {} ends as {last:?}", envelope_request_id(envelope));
                self.history.record_violation(violation);
            }
            self.replay(envelope, last.and_then(Result::ok));
        }
    }

    /// I14: every running signer returns the same bytes from then on. A witness may not have received the result.
    fn replay(&mut self, envelope: &Envelope, first: Option<Vec<u8>>) {
        let Some(first) = first else { return };
        let signers = self.world.names[..self.world.signers].to_vec();
        for name in signers.iter().filter(|n| self.is_up(n)).cloned().collect::<Vec<_>>() {
            let call = self.call(&name, envelope);
            self.run();
            if self.response(call) != Some(&Ok(first.clone())) {
                let violation = format!("I14: {name} does not return the result that was returned before");
                self.history.record_violation(violation);
            }
        }
    }

    /// I15: the logs of these nodes verify, each by itself and all together; returns the reports on them.
    pub fn verify_logs(&mut self, honest: impl Fn(&NodeName) -> bool) -> Vec<Report> {
        let names: Vec<_> = self.world.names.iter().filter(|n| honest(n)).cloned().collect();
        let logs: Vec<_> = names.iter().map(|n| export(self, n)).collect();
        let bundle_approvers = BundleApprovers(&self.world.bundle);
        let approvers: [&dyn BundleRules; 1] = [&bundle_approvers];
        let trusted_inputs = TrustedInputs::from(self.world.bundle.roster()).with_rules(&approvers);
        let mut findings = Vec::new();
        for log in &logs {
            findings.extend(
                verify_log(trusted_inputs, &log.node, &log.entries, &log.checkpoint).err().into_iter().flatten(),
            );
        }
        let reports = verify_partial(trusted_inputs, &logs).unwrap_or_else(|found| {
            findings.extend(found);
            Vec::new()
        });
        self.history.violations.extend(findings.iter().map(|f| format!("I15: {f}")));
        reports
    }
}

/// A change of shares stores its vote as an attempt too, but has no quorum certificate there.
fn is_signature(request: &RequestKey) -> bool {
    request.1.0 != [CHANGE_ID; 16]
}

/// Whether the call ended with a result or with an exhausted limit.
fn is_final(response: Option<&Result<Vec<u8>, Refusal>>) -> bool {
    response.is_some_and(|response| {
        response.as_ref().map_or_else(|refusal| refusal.reason == Reason::VelocityLimit, |_| true)
    })
}

/// The request that an envelope names.
fn envelope_request_id(envelope: &Envelope) -> tally_domain::RequestId {
    Intent::read_unverified(envelope).expect("an honest intent").request_id
}

fn export(cluster: &Cluster, name: &NodeName) -> ExportedLog {
    let entries = cluster.journal(name).entries();
    let (_, checkpoint) = checkpoint(cluster, name, entries);
    ExportedLog { node: name.clone(), entries: entries.to_vec(), checkpoint }
}

/// Verifies with libsecp256k1 under the output key. The audit checks that this is the key of the record.
fn bip340_verifies(output_key: &[u8], digest: &[u8], signature: &[u8]) -> bool {
    let Ok(key) = output_key.try_into().map(XOnlyPublicKey::from_byte_array) else { return false };
    let Ok(signature) = signature.try_into().map(schnorr::Signature::from_byte_array) else { return false };
    key.is_ok_and(|key| signature.verify(digest, &key).is_ok())
}
