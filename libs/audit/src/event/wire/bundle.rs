//! [`BundleEvent`] as protobuf.

use super::fields::{digest, node};
use crate::event::{BadLogEntry, BundleEvent};
use tally_domain::activation::BundleCertificate;
use tally_domain::boot::SignedMessage;

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct BundleBody {
    #[prost(oneof = "Kind", tags = "1, 2, 3, 4, 5, 6, 7")]
    kind: Option<Kind>,
}

#[derive(Clone, PartialEq, prost::Oneof)]
enum Kind {
    #[prost(bytes = "vec", tag = "1")]
    Pinned(Vec<u8>),
    #[prost(message, tag = "2")]
    Seen(Seen),
    #[prost(message, tag = "3")]
    Voted(SignedMessage),
    #[prost(message, tag = "4")]
    Vetoed(SignedMessage),
    #[prost(message, tag = "5")]
    Activated(Activated),
    #[prost(bytes = "vec", tag = "6")]
    Forked(Vec<u8>),
    #[prost(message, tag = "7")]
    MachineLeft(MachineLeft),
}

#[derive(Clone, PartialEq, prost::Message)]
struct MachineLeft {
    #[prost(string, tag = "1")]
    node: String,
    #[prost(uint64, tag = "2")]
    size: u64,
    #[prost(bytes = "vec", tag = "3")]
    root: Vec<u8>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Seen {
    #[prost(bytes = "vec", tag = "1")]
    envelope: Vec<u8>,
    #[prost(bool, tag = "2")]
    restrictive: bool,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Activated {
    #[prost(message, optional, tag = "1")]
    certificate: Option<BundleCertificate>,
    #[prost(bytes = "vec", tag = "2")]
    envelope: Vec<u8>,
}

impl From<&BundleEvent> for BundleBody {
    fn from(event: &BundleEvent) -> Self {
        let kind = match event.clone() {
            BundleEvent::Pinned { envelope } => Kind::Pinned(envelope),
            BundleEvent::Seen { envelope, restrictive } => Kind::Seen(Seen { envelope, restrictive }),
            BundleEvent::Voted { message } => Kind::Voted(message),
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
            Kind::Vetoed(message) => Self::Vetoed { message },
            Kind::Activated(Activated { certificate, envelope }) => {
                Self::Activated { certificate: certificate.ok_or(BadLogEntry::Field("certificate"))?, envelope }
            }
            Kind::MachineLeft(left) => Self::MachineLeft {
                node: node("node", &left.node)?,
                size: left.size,
                root: digest("root", &left.root)?,
            },
            Kind::Forked(envelope) => Self::Forked { envelope },
        })
    }
}
