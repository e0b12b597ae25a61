//! The types that the other crates share.
//!
//! The modules form groups, and each group uses only those before it: `base`, `crypto`, `facts`, `request`, `cluster`,
//! `limits`, `keys` and `signing`. Other crates import the modules from the crate's root.
//!
//! The crate does no I/O. It uses no clock, operating system randomness, sockets or files.

// The macros of `coded_text` name this crate.
extern crate self as tally_domain;

mod base;
mod cluster;
mod crypto;
pub mod facts;
mod keys;
mod limits;
pub mod records;
mod request;
mod signing;

pub use base::{
    algorithm, backoff, chain, coded_text, decimal, digest, edition, freeze_name, ids, network, next_step, path,
    scheme, secret, share, text, threshold, time,
};
pub use cluster::{activation, boot, freeze, health, quorum, restored, roster};
pub use crypto::{dsse, ed25519, jwk, spki};
pub use facts::{account, currency};
pub use keys::{backup_image, hsm_key, hsm_object, kek, key, token, wrap};
pub use limits::{limit, reservation};
pub use request::{
    approval, cancel, detached, inherited, intent, jwt, passkey, reason, signatures, solana, source, transaction,
};
pub use signing::{balances, evidence, outcome, vote};

pub use account::{Account, Agent};
pub use approval::Approval;
pub use base::exact_scheme::{ExactHsmScheme, ExactPurpose};
pub use base::hsm_level::HsmLevel;
pub use base::time::UnixMillis;
pub use chain::{ChainFamily, ExactNetwork, WalletFormat};
pub use coded_text::{Coded, Phrase, Text, coded, phrase};
pub use crypto::exact_key::ExactPublicKey;
pub use crypto::hsm_public_key::{HsmPublicKey, digest_info};
pub use currency::Currency;
pub use digest::Digest;
pub use edition::{Edition, EditionRule};
pub use freeze::Freeze;
pub use freeze_name::{FreezeId, FreezeName, Scope};
pub use hsm_key::{HsmKeyRecord, HsmKeySpec, Material};
pub use ids::{
    ApproverName, Attempt, ClientId, ClusterId, DomainName, Epoch, Incarnation, KeyName, LimitId, ModelName, NodeName,
    PartyIndex, ProcessorName, RecipientName, RequestId, RiskProviderName, RouteName, SinkName, Subject, Tenant,
    VerdictName,
};
pub use intent::{Action, ActionKind, ContentKind, ExactAction, Intent, KeySpec, PayloadKind, WalletKind};
pub use kek::{KekChange, KekEvent, KekNumber, KekSpec, KekState, KekVersion};
pub use keys::hsm_key_spec::{BadHsmKeySpec, ExactHsmKeySpec};
pub use limit::{BucketId, Charge};
pub use network::Network;
pub use path::DerivationPath;
pub use quorum::Quorum;
pub use reason::{ExactReason, Reason, Refusal};
pub use reservation::{BucketReservation, Interval, Reservations};
pub use scheme::{Backing, EcdsaEngine, HsmScheme, Purpose, Scheme};
pub use secret::SecretBytes;
pub use spki::PublicKey;
pub use threshold::{SignerSet, Threshold};
pub use wrap::{EncryptionContext, WrapCall, WrapFacts, WrapKind, WrapLabel, WrapSpec, WrappedKey};

pub use ids::{PersonName, SourceName};
pub use limit::LineId;
/// Deprecated name of [`reservation`].
pub use reservation as claim;
