//! [`BundleEvent`] as protobuf.

use super::fields::{parse_digest, parse_node};
use crate::event::{BadLogEntry, BundleEvent};
use crate::schema::bundle_body::Kind;
use crate::schema::{Activated, BundleBody, MachineLeft, RoundStep, Seen};

impl From<&BundleEvent> for BundleBody {
    fn from(event: &BundleEvent) -> Self {
        let kind = match event.clone() {
            BundleEvent::Pinned { envelope } => Kind::Pinned(envelope),
            BundleEvent::Seen { envelope, restrictive } => Kind::Seen(Seen { envelope, restrictive }),
            BundleEvent::Voted { message } => Kind::Voted(message),
            BundleEvent::Ready { message, proof } => Kind::Ready(RoundStep { message: Some(message), proof }),
            BundleEvent::VotedInRound { message, proof } => {
                Kind::VotedInRound(RoundStep { message: Some(message), proof })
            }
            BundleEvent::VotesAnnulled { previous } => Kind::VotesAnnulled(previous.0.to_vec()),
            BundleEvent::Vetoed { message } => Kind::Vetoed(message),
            BundleEvent::Activated { certificate, envelope } => {
                Kind::Activated(Activated { certificate: Some(certificate), envelope })
            }
            BundleEvent::MachineLeft { node, size, root } => {
                Kind::MachineLeft(MachineLeft { node: node.to_string(), size, root: root.0.to_vec() })
            }
            BundleEvent::Forked { envelope } => Kind::Forked(envelope),
        };
        Self { kind: Some(kind) }
    }
}

impl TryFrom<BundleBody> for BundleEvent {
    type Error = BadLogEntry;

    fn try_from(body: BundleBody) -> Result<Self, BadLogEntry> {
        Ok(match body.kind.ok_or(BadLogEntry::Field("bundle"))? {
            Kind::Pinned(envelope) => Self::Pinned { envelope },
            Kind::Seen(Seen { envelope, restrictive }) => Self::Seen { envelope, restrictive },
            Kind::Voted(message) => Self::Voted { message },
            Kind::Ready(RoundStep { message, proof }) => {
                Self::Ready { message: message.ok_or(BadLogEntry::Field("message"))?, proof }
            }
            Kind::VotedInRound(RoundStep { message, proof }) => {
                Self::VotedInRound { message: message.ok_or(BadLogEntry::Field("message"))?, proof }
            }
            Kind::VotesAnnulled(previous) => Self::VotesAnnulled { previous: parse_digest("previous", &previous)? },
            Kind::Vetoed(message) => Self::Vetoed { message },
            Kind::Activated(Activated { certificate, envelope }) => {
                Self::Activated { certificate: certificate.ok_or(BadLogEntry::Field("certificate"))?, envelope }
            }
            Kind::MachineLeft(left) => Self::MachineLeft {
                node: parse_node("node", &left.node)?,
                size: left.size,
                root: parse_digest("root", &left.root)?,
            },
            Kind::Forked(envelope) => Self::Forked { envelope },
        })
    }
}
