//! The connection to a standby HSM. One that fails at startup is tried again in the background.

use crate::module::is_pin_refusal;
use parking_lot::Mutex;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tally_domain::backoff::ExponentialBackoff;
use tally_ports::hsm::{Hsm, HsmError, HsmStatus};

/// The delay before another attempt. It is long, because an attempt may read every key and load the primary too.
const BACKOFF: ExponentialBackoff =
    ExponentialBackoff { initial: Duration::from_secs(5), max: Duration::from_secs(60) };

/// A standby that has passed every check, or the reason why it cannot be used now.
pub type Connection = Result<Arc<dyn Hsm>, HsmError>;

/// The standby's connection state.
#[derive(Clone)]
pub enum Standby {
    Connected(Arc<dyn Hsm>),
    /// The last attempt to connect failed.
    Unreachable(Box<HsmStatus>, HsmError),
}

/// Calls `connect` until it succeeds, an HSM refuses its PIN, or the pair is dropped.
pub fn keep_trying(standby: &Weak<Mutex<Standby>>, connect: impl Fn() -> Connection) {
    let mut delay = BACKOFF.initial;
    while let Some(Standby::Unreachable(status, error)) = standby.upgrade().map(|standby| standby.lock().clone()) {
        if is_pin_refusal(&error) {
            tracing::error!(token = status.label, %error, "the standby HSM will not be used until the node restarts");
            return;
        }
        tracing::error!(token = status.label, %error, "cannot use the standby HSM; retrying in the background");
        std::thread::sleep(delay);
        delay = BACKOFF.after(delay);

        let Some(standby) = standby.upgrade() else { return };
        let connection = connect().inspect(|_| tracing::info!("the standby HSM is now in use"));
        *standby.lock() = connection.map_or_else(|error| Standby::Unreachable(status, error), Standby::Connected);
    }
}
