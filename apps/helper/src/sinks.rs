//! Delivers events to webhooks, chats and NATS (docs/integrate/events.md), and checkpoints to log witnesses and
//! time-stamp authorities. The node keeps all lasting state, so this process may end at any time.

mod evidence;
mod http;
mod link;
mod nats;
mod publisher;
mod settings;
mod thread;

use crate::process::Process;
use evidence::Witnessing;
use settings::Settings;
use std::sync::Arc;
use tally_channel::sinks::{CheckSink, CosignSoon, RunSinks};
use tally_domain::{Reason, Refusal};
use tokio::sync::{Mutex, watch};
use tokio::task::JoinSet;

struct Sinks {
    process: Process,
    witnessing: Witnessing,
    running: Mutex<Running>,
}

/// The sinks of one [`RunSinks`].
#[derive(Default)]
struct Running {
    serial: u64,
    stop: watch::Sender<bool>,
    /// Each ends after its sink's thread.
    reporters: JoinSet<()>,
}

/// Serves the node's calls about sinks.
pub fn register(process: &Process) {
    let sinks =
        Arc::new(Sinks { process: process.clone(), witnessing: Witnessing::default(), running: Mutex::default() });
    process.handlers.on_blocking(&sinks, |sinks, CheckSink(sink)| {
        Ok(Settings::read(&sinks.process, &sink).map(drop).map_err(|error| format!("{error:#}")))
    });
    process.handlers.on(&sinks, replace);
    process.handlers.on(&sinks, |sinks, CosignSoon(size)| async move {
        sinks.witnessing.request(size);
        Ok(())
    });
}

async fn replace(sinks: Arc<Sinks>, call: RunSinks) -> Result<(), Refusal> {
    let mut running = sinks.running.lock().await;
    if call.serial < running.serial {
        return Ok(());
    }
    let old = std::mem::replace(&mut *running, Running { serial: call.serial, ..Running::default() });
    old.stop.send_replace(true);
    old.reporters.join_all().await;
    for sink in call.sinks {
        let link = link::Link::new(sinks.process.node.clone(), sink);
        running.reporters.spawn(link.reporter());
        if let Err(error) = thread::spawn(sinks.clone(), link, running.stop.subscribe()) {
            tracing::error!(%error, "cannot start the thread of a sink");
            return Err(Reason::Overloaded.into());
        }
    }
    Ok(())
}
