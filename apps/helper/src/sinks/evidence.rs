//! Sinks that have outsiders sign the public checkpoint: log witnesses and time-stamp authorities
//! (docs/operate/log-witnesses.md).

mod rounds;
mod timestamp;
mod witness;

pub(super) use rounds::Witnessing;

use super::http::HttpSink;
use super::link::Link;
use super::publisher::Failure;
use super::settings;
use crate::process::Process;
use anyhow::{Context as _, ensure};
use std::convert::Infallible;
use std::time::Duration;
use tally_audit::witness::{SignedNote, VerifierKey};
use tally_channel::sinks::config::{Sink, SinkKind};
use tally_channel::sinks::{Evidence, GetCheckpoint, StoreEvidence};
use zeroize::Zeroizing;

/// A sink for checkpoints, ready to run.
pub(super) struct EvidenceSink {
    http: HttpSink,
    interval: Duration,
    service: Service,
}

enum Service {
    Witness(Box<VerifierKey>),
    Timestamp,
}

impl EvidenceSink {
    /// Reads the sink's files and validates its settings.
    pub(super) fn read(process: &Process, sink: &Sink) -> anyhow::Result<Self> {
        let mut url = settings::url(process, sink)?;
        let service = if sink.kind == SinkKind::Witness {
            ensure!(!url.contains(['?', '#']), "the URL of a log witness must have no query or fragment");
            let prefix = url.trim_end_matches('/').trim_end_matches("/add-checkpoint");
            url = Zeroizing::new(format!("{prefix}/add-checkpoint"));
            let key = sink.verifier_key.as_deref();
            let key = key.context("a witness sink requires `verifier_key`, which the log witness publishes")?;
            Service::Witness(Box::new(VerifierKey::parse_witness(key.trim()).context("`verifier_key`")?))
        } else {
            Service::Timestamp
        };
        Ok(Self { http: HttpSink::new(process, sink, &url)?, interval: sink.checkpoint_interval()?, service })
    }

    /// Runs the sink until it fails.
    pub(super) async fn run(&self, link: &Link, witnessing: &Witnessing) -> Result<Infallible, Failure> {
        match &self.service {
            Service::Witness(key) => witness::run(self, link, witnessing, key).await,
            Service::Timestamp => timestamp::run(self, link).await,
        }
    }
}

/// A public checkpoint over the whole log.
async fn checkpoint(link: &Link) -> anyhow::Result<SignedNote> {
    let note = link.node.call(GetCheckpoint(link.sink.id)).await.context("this node cannot sign a checkpoint")?;
    Ok(SignedNote::parse(&note)?)
}

async fn store(link: &Link, checkpoint: &SignedNote, evidence: Evidence) -> anyhow::Result<()> {
    let call = StoreEvidence { sink: link.sink.id, checkpoint: checkpoint.to_string(), evidence };
    link.node.call(call).await.context("cannot store the response")
}
