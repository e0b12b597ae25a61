//! The wire format of the write batches that a follower prepares and sends to the owner.
//!
//! A batch covers one HSM signature, one use of a KEK, or one card stored or revealed. No other write has an encoding
//! here, so a follower cannot submit one.

use prost::Message;
use tally_domain::token::{Bin, Brand, DataKeyNumber, Fingerprint, IndexKeyNumber, Last4, TokenDomain};
use tally_domain::{Action, Digest, DomainName, KekNumber, KeyName, RequestId, Subject, Tenant, UnixMillis};
use tally_domain::{ClientId, token::CardToken};
use tally_ports::store::tokens::{CardFacts, NewToken, SealedCard, VaultWrite};
use tally_ports::store::{ApprovalWrite, BundleWrite, FreezeWrite, KekWrite, ReserveId, Write, WriteBatch};

/// The payload of one `CommitSteps` call.
#[derive(Clone, PartialEq, Message)]
pub struct BatchGroup {
    /// The time on the follower's clock, on which it based its decisions.
    #[prost(uint64, tag = "1")]
    pub time_ms: u64,
    /// The follower's software version.
    #[prost(string, tag = "2")]
    pub version: String,
    #[prost(message, repeated, tag = "3")]
    pub batches: Vec<PreparedBatch>,
}

/// One write batch of one request.
#[derive(Clone, PartialEq, Message)]
pub struct PreparedBatch {
    /// The store's change counter at the time when the follower loaded its keys, freezes and bundle.
    #[prost(uint64, tag = "1")]
    pub revision: u64,
    #[prost(string, tag = "2")]
    tenant: String,
    #[prost(bytes, tag = "3")]
    request: Vec<u8>,
    #[prost(message, repeated, tag = "4")]
    writes: Vec<EncodedWrite>,
    #[prost(bytes, repeated, tag = "5")]
    log_entries: Vec<Vec<u8>>,
}

#[derive(Clone, PartialEq, Message)]
struct EncodedWrite {
    #[prost(uint64, tag = "1")]
    at: u64,
    /// The name of the key, KEK or token domain.
    #[prost(string, tag = "2")]
    name: String,
    #[prost(oneof = "Kind", tags = "3, 4, 5, 6, 7, 8, 9, 10")]
    kind: Option<Kind>,
}

#[derive(Clone, PartialEq, prost::Oneof)]
enum Kind {
    #[prost(message, tag = "3")]
    Reserve(Reserve),
    #[prost(bytes, tag = "4")]
    Complete(Vec<u8>),
    #[prost(message, tag = "5")]
    Unfrozen(()),
    #[prost(message, tag = "6")]
    NotRejected(()),
    #[prost(bytes, tag = "7")]
    StillActive(Vec<u8>),
    #[prost(message, tag = "8")]
    UseKek(UseKek),
    #[prost(string, tag = "9")]
    UseToken(String),
    #[prost(message, boxed, tag = "10")]
    PutToken(Box<PutToken>),
}

#[derive(Clone, PartialEq, Message)]
struct Reserve {
    #[prost(bytes, tag = "1")]
    intent_digest: Vec<u8>,
    #[prost(string, tag = "2")]
    client: String,
    #[prost(uint32, tag = "3")]
    action: u32,
    #[prost(uint64, optional, tag = "4")]
    expirable_since: Option<u64>,
}

#[derive(Clone, PartialEq, Message)]
struct UseKek {
    #[prost(uint32, tag = "1")]
    number: u32,
    #[prost(bool, tag = "2")]
    wrapped: bool,
}

#[derive(Clone, PartialEq, Message)]
struct PutToken {
    #[prost(string, tag = "1")]
    token: String,
    /// The data key's number, and IV with ciphertext.
    #[prost(message, optional, tag = "2")]
    sealed: Option<VersionedBytes>,
    #[prost(message, repeated, tag = "3")]
    fingerprints: Vec<VersionedBytes>,
    #[prost(string, tag = "4")]
    brand: String,
    #[prost(string, tag = "5")]
    bin: String,
    #[prost(string, tag = "6")]
    last4: String,
    #[prost(uint32, tag = "7")]
    digits: u32,
    #[prost(string, optional, tag = "8")]
    subject: Option<String>,
    #[prost(uint64, optional, tag = "9")]
    expires_at: Option<u64>,
    #[prost(uint32, optional, tag = "10")]
    uses_left: Option<u32>,
    #[prost(string, optional, tag = "11")]
    bucket: Option<String>,
    #[prost(uint64, tag = "12")]
    bucket_tokens_max: u64,
}

#[derive(Clone, PartialEq, Message)]
struct VersionedBytes {
    #[prost(uint32, tag = "1")]
    number: u32,
    #[prost(bytes, tag = "2")]
    bytes: Vec<u8>,
}

impl PreparedBatch {
    /// Encodes a write batch. Returns `None` if a follower may not prepare it.
    pub fn from_batch(batch: &WriteBatch, revision: u64) -> Option<Self> {
        let (tenant, request) = batch.writes.iter().find_map(|write| match write {
            Write::ReserveId(ReserveId { tenant, request, .. }) | Write::Complete { tenant, request, .. } => {
                Some((tenant, request))
            }
            _ => None,
        })?;
        let writes = batch.writes.iter().map(write_to_proto).collect::<Option<_>>()?;
        let tenant = tenant.to_string();
        let request = request.0.to_vec();
        let prepared = Self { revision, tenant, request, writes, log_entries: batch.log_entries.clone() };
        // The tenant and request ID are sent once, so all writes must agree on them. The round trip also proves that no
        // field is lost.
        (prepared.writes()? == batch.writes).then_some(prepared)
    }

    /// The request that the write batch belongs to.
    pub fn request(&self) -> Option<(Tenant, RequestId)> {
        Some((Tenant::parse(&self.tenant).ok()?, RequestId::from_slice(&self.request)?))
    }

    /// Decodes the write batch. Returns `None` if it is malformed.
    pub fn into_batch(self) -> Option<WriteBatch> {
        Some(WriteBatch { writes: self.writes()?, log_entries: self.log_entries })
    }

    fn writes(&self) -> Option<Vec<Write>> {
        let (tenant, request) = self.request()?;
        self.writes.iter().map(|write| write_from_proto(write, tenant.clone(), request)).collect()
    }
}

fn write_to_proto(write: &Write) -> Option<EncodedWrite> {
    let no_time = &UnixMillis(0);
    let (at, name, kind) = match write {
        Write::ReserveId(ReserveId { intent_digest, client, key, action, at, expirable_since, .. }) => {
            let intent_digest = intent_digest.0.to_vec();
            let client = client.to_string();
            let expirable_since = expirable_since.map(|time| time.0);
            (
                at,
                key.as_str(),
                Kind::Reserve(Reserve { intent_digest, client, action: action.number(), expirable_since }),
            )
        }
        Write::Complete { result, at, .. } => (at, "", Kind::Complete(result.clone())),
        Write::Freeze(FreezeWrite::NotFrozen { key }) => (no_time, key.as_str(), Kind::Unfrozen(())),
        Write::Approval(ApprovalWrite::NotRejected { .. }) => (no_time, "", Kind::NotRejected(())),
        Write::Bundle(BundleWrite::StillActive { digest }) => (no_time, "", Kind::StillActive(digest.0.to_vec())),
        Write::Kek(KekWrite::Use { kek, number, wrapped }) => {
            (no_time, kek.as_str(), Kind::UseKek(UseKek { number: number.0, wrapped: *wrapped }))
        }
        Write::Vault(VaultWrite::Use { domain, token, at }) => {
            (at, domain.name.as_str(), Kind::UseToken(token.as_str().into()))
        }
        Write::Vault(VaultWrite::PutTokens { domain, tokens, at }) => {
            let [token] = &tokens[..] else { return None };
            (at, domain.name.as_str(), Kind::PutToken(Box::new(token_to_proto(token))))
        }
        _ => return None,
    };
    Some(EncodedWrite { at: at.0, name: name.into(), kind: Some(kind) })
}

fn write_from_proto(
    EncodedWrite { at, name, kind }: &EncodedWrite,
    tenant: Tenant,
    request: RequestId,
) -> Option<Write> {
    let at = UnixMillis(*at);
    let key = || KeyName::parse(name).ok();
    let domain = |tenant| Some(TokenDomain { tenant, name: DomainName::parse(name).ok()? });
    Some(match kind.as_ref()? {
        Kind::Reserve(Reserve { intent_digest, client, action, expirable_since }) => Write::ReserveId(ReserveId {
            tenant,
            request,
            intent_digest: Digest::from_slice(intent_digest)?,
            client: ClientId::parse(client).ok()?,
            key: key()?,
            action: Action::from_number(*action)?,
            at,
            expirable_since: expirable_since.map(UnixMillis),
        }),
        Kind::Complete(result) => Write::Complete { tenant, request, result: result.clone(), at },
        Kind::Unfrozen(()) => Write::Freeze(FreezeWrite::NotFrozen { key: key()? }),
        Kind::NotRejected(()) => Write::Approval(ApprovalWrite::NotRejected { tenant, request }),
        Kind::StillActive(digest) => Write::Bundle(BundleWrite::StillActive { digest: Digest::from_slice(digest)? }),
        Kind::UseKek(UseKek { number, wrapped }) => {
            Write::Kek(KekWrite::Use { kek: key()?, number: KekNumber(*number), wrapped: *wrapped })
        }
        Kind::UseToken(token) => {
            Write::Vault(VaultWrite::Use { domain: domain(tenant)?, token: CardToken::parse(token).ok()?, at })
        }
        Kind::PutToken(token) => {
            Write::Vault(VaultWrite::PutTokens { domain: domain(tenant)?, tokens: vec![token_from_proto(token)?], at })
        }
    })
}

fn token_to_proto(new: &NewToken) -> PutToken {
    let sealed = |sealed: &SealedCard| VersionedBytes {
        number: sealed.key.0,
        bytes: [&sealed.iv[..], &sealed.ciphertext].concat(),
    };
    let (bucket, tokens_max) = new.bucket.clone().unzip();
    PutToken {
        token: new.token.as_str().into(),
        sealed: new.sealed.as_ref().map(sealed),
        fingerprints: new
            .fingerprints
            .iter()
            .map(|(key, fingerprint)| VersionedBytes { number: key.0, bytes: fingerprint.0.to_vec() })
            .collect(),
        brand: new.facts.brand.as_str().into(),
        bin: new.facts.bin.as_str().into(),
        last4: new.facts.last4.as_str().into(),
        digits: new.facts.digits.into(),
        subject: new.subject.as_ref().map(|subject| subject.as_str().into()),
        expires_at: new.expires_at.map(|at| at.0),
        uses_left: new.uses_left,
        bucket,
        bucket_tokens_max: tokens_max.unwrap_or_default(),
    }
}

fn token_from_proto(put: &PutToken) -> Option<NewToken> {
    let sealed = match &put.sealed {
        None => None,
        Some(VersionedBytes { number, bytes }) => {
            let (iv, ciphertext) = bytes.split_first_chunk()?;
            Some(SealedCard { key: DataKeyNumber(*number), iv: *iv, ciphertext: ciphertext.to_vec() })
        }
    };
    let fingerprint = |fingerprint: &VersionedBytes| {
        Some((IndexKeyNumber(fingerprint.number), Fingerprint(fingerprint.bytes[..].try_into().ok()?)))
    };
    Some(NewToken {
        token: CardToken::parse(&put.token).ok()?,
        sealed,
        fingerprints: put.fingerprints.iter().map(fingerprint).collect::<Option<_>>()?,
        facts: CardFacts {
            brand: Brand::parse(&put.brand)?,
            bin: Bin::parse(&put.bin)?,
            last4: Last4::parse(&put.last4)?,
            digits: put.digits.try_into().ok()?,
        },
        subject: put.subject.as_deref().map(Subject::parse).transpose().ok()?,
        expires_at: put.expires_at.map(UnixMillis),
        uses_left: put.uses_left,
        bucket: put.bucket.clone().map(|name| (name, put.bucket_tokens_max)),
    })
}
