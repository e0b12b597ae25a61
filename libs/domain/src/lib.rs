//! The types that the other crates share.
//!
//! The crate defines IDs, thresholds, schemes, intents and their envelopes, votes and quorum certificates, key records,
//! freezes, facts, public keys and signatures, error reasons and secrets. It also defines the ports: traits that the
//! HSM adapter and the store implement.
//!
//! It does no I/O. It uses no clock, operating system randomness, sockets or files.

pub mod account;
pub mod activation;
pub mod approval;
pub mod boot;
pub mod cancel;
pub mod currency;
pub mod detached;
pub mod digest;
pub mod dsse;
pub mod edition;
pub mod evidence;
pub mod facts;
pub mod freeze;
pub mod hsm_key;
pub mod ids;
pub mod inherited;
pub mod intent;
pub mod kek;
pub mod key;
pub mod limit;
pub mod network;
pub mod outcome;
pub mod passkey;
pub mod path;
pub mod ports;
pub mod quorum;
pub mod reason;
pub mod reservation;
pub mod restored;
pub mod roster;
pub mod scheme;
pub mod secret;
pub mod share;
pub mod signatures;
pub mod solana;
pub mod source;
pub mod spki;
pub mod text;
pub mod threshold;
pub mod time;
pub mod token;
pub mod vote;
pub mod wrap;

pub use account::{Account, Agent};
pub use approval::Approval;
pub use currency::Currency;
pub use digest::Digest;
pub use edition::Edition;
pub use freeze::{Freeze, FreezeId, FreezeName, Scope};
pub use hsm_key::{HsmKeyRecord, HsmKeySpec, Material};
pub use ids::{
    ApproverName, Attempt, ClientId, ClusterId, DomainName, Epoch, Incarnation, KeyName, LimitId, ModelName, NodeName,
    PartyIndex, RequestId, RiskProviderName, SinkName, Subject, Tenant, VerdictName,
};
pub use intent::{Action, ContentKind, ExactAction, Intent, KeySpec, PayloadKind, WalletKind};
pub use kek::{KekChange, KekEvent, KekNumber, KekSpec, KekState, KekVersion};
pub use limit::{BucketId, Charge};
pub use network::Network;
pub use path::DerivationPath;
pub use quorum::Quorum;
pub use reason::{ExactReason, Reason, Refusal};
pub use reservation::{BucketReservation, Interval, Reservations};
pub use scheme::{Backing, HsmScheme, Purpose, Scheme};
pub use secret::SecretBytes;
pub use spki::PublicKey;
pub use threshold::{SignerSet, Threshold};
pub use time::UnixMillis;
pub use wrap::{EncryptionContext, WrapCall, WrapFacts, WrapKind, WrapLabel, WrapSpec, WrappedKey};

pub use ids::{PersonName, SourceName};
pub use limit::LineId;
/// Deprecated name of [`reservation`].
pub use reservation as claim;
