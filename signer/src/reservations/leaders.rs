//! Tracks whether this node is the *sole leader* of a client's requests for a key.
//!
//! Two leaders that both [vote early](super::holds) for one request reserve its budget twice. A leader therefore asks
//! the other share-holders first, which costs a round trip. One node can omit the question, as long as all others ask
//! it. Most clients keep to one node, so that node is chosen. A wrong belief wastes budget, but cannot break a limit.

use super::holds::SUSPENSION_MS;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use tally_domain::{ClientId, Intent, KeyName, UnixMillis};

/// Maximum number of pairs of a client and a key, which keeps the table within a few megabytes. A forgotten pair costs
/// one more question.
const PAIRS_MAX: usize = 16_384;

enum Leadership {
    /// This node has asked the others, and none of them has led since.
    Sole,
    /// Another node led a request at this time.
    Shared(UnixMillis),
}

/// Who leads the requests of each client for each key.
#[derive(Default)]
pub(crate) struct Leaders(Mutex<BTreeMap<(ClientId, KeyName), Leadership>>);

impl Leaders {
    pub(crate) fn is_sole(&self, intent: &Intent) -> bool {
        matches!(self.0.lock().get(&pair(intent)), Some(Leadership::Sole))
    }

    /// Records that another node leads this request.
    pub(crate) fn note_other(&self, intent: &Intent, now: UnixMillis) {
        self.update(intent, |_| Leadership::Shared(now));
    }

    /// Records that the other share-holders know this node as a leader. It becomes the sole one, unless another
    /// leader's reservations may still be on their way.
    pub(crate) fn note_asked(&self, intent: &Intent, now: UnixMillis) {
        self.update(intent, |known| match known {
            Some(Leadership::Shared(at)) if at.0.abs_diff(now.0) < SUSPENSION_MS => Leadership::Shared(at),
            _ => Leadership::Sole,
        });
    }

    fn update(&self, intent: &Intent, change: impl FnOnce(Option<Leadership>) -> Leadership) {
        let mut pairs = self.0.lock();
        let pair = pair(intent);
        let leadership = change(pairs.remove(&pair));

        if pairs.len() >= PAIRS_MAX {
            pairs.clear();
        }
        pairs.insert(pair, leadership);
    }
}

fn pair(intent: &Intent) -> (ClientId, KeyName) {
    (intent.client.clone(), intent.key.clone())
}
