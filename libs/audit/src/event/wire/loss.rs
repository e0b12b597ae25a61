//! Converts an accepted loss to and from protobuf.

use super::fields::parse_key;
use crate::event::{BadLogEntry, LossAccepted, Lost};
use crate::schema::loss_accepted::Lost as WireLost;
use crate::schema::{self, LostChanges};
use tally_domain::UnixMillis;

impl From<&LossAccepted> for schema::LossAccepted {
    fn from(loss: &LossAccepted) -> Self {
        let lost = match loss.lost {
            Lost::Key(ref key) => WireLost::Key(key.as_str().into()),
            Lost::Changes { store_generation, backup_generation } => {
                WireLost::Changes(LostChanges { store_generation, backup_generation })
            }
        };
        Self { accepted_at_ms: loss.accepted_at.0, lost: Some(lost) }
    }
}

impl TryFrom<schema::LossAccepted> for LossAccepted {
    type Error = BadLogEntry;

    fn try_from(loss: schema::LossAccepted) -> Result<Self, BadLogEntry> {
        let lost = match loss.lost.ok_or(BadLogEntry::Field("lost"))? {
            WireLost::Key(key) => Lost::Key(parse_key(&key)?),
            WireLost::Changes(LostChanges { store_generation, backup_generation }) => {
                Lost::Changes { store_generation, backup_generation }
            }
        };
        Ok(Self { accepted_at: UnixMillis(loss.accepted_at_ms), lost })
    }
}
