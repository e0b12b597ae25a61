//! A client's signed summary of what its tenant's keys hold. Nodes read no chain, so they cannot check it. They only
//! display it, and no policy decision depends on it.

use crate::base::ids::{ClientId, ClusterId, KeyName, Tenant};
use crate::base::time::UnixMillis;
use crate::cluster::roster::Roster;
use crate::crypto::dsse::{Envelope, SigningKey};
use crate::request::intent::decode_canonical;
use prost::Message as _;
use tally_formats::{BalanceBody, BalancesBody};

/// DSSE payload type of a summary of balances.
pub const BALANCES_TYPE: &str = "application/vnd.tally.balances.v1+protobuf";

/// The most balances in one summary: four assets for each of a thousand keys.
pub const BALANCES_MAX: usize = 4_096;

/// The largest summary. It allows 128 bytes for each balance; a usual one has about 60.
pub const BALANCES_MAX_BYTES: usize = 128 * BALANCES_MAX;

/// The longest chain, asset name or amount. A sum of 256-bit amounts has about 90 digits.
const TEXT_MAX_BYTES: usize = 100;

/// The total of one asset on the watched addresses of one key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Balance {
    /// The key.
    pub key: KeyName,
    /// The chain, in CAIP-2 form.
    pub chain: String,
    /// The asset's name, such as `USDC`.
    pub asset: String,
    /// The exact amount in whole units, such as `0.05`. `None` if it is unknown.
    pub amount: Option<String>,
    /// The number of the block at which it was read.
    pub block: u64,
    /// The time of that block.
    pub block_time: UnixMillis,
    /// The number of addresses that the amount covers.
    pub addresses: u64,
}

/// A client's summary of balances.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Balances {
    /// The cluster.
    pub cluster: ClusterId,
    /// The tenant of the keys.
    pub tenant: Tenant,
    /// The reporting client.
    pub client: ClientId,
    /// The time of the summary, by the client's clock. The latest summary takes precedence.
    pub at: UnixMillis,
    /// The balances, in ascending order of [`Balance::subject`], without repetition.
    pub balances: Vec<Balance>,
}

impl Balance {
    /// The key, chain and asset, by which a summary is sorted.
    pub fn subject(&self) -> (&KeyName, &str, &str) {
        (&self.key, &self.chain, &self.asset)
    }

    fn to_body(&self) -> BalanceBody {
        BalanceBody {
            key: self.key.as_str().into(),
            chain: self.chain.clone(),
            asset: self.asset.clone(),
            amount: self.amount.clone().unwrap_or_default(),
            block: self.block,
            block_time_ms: self.block_time.0,
            addresses: self.addresses,
        }
    }

    fn from_body(body: BalanceBody) -> Option<Self> {
        let amount = Some(body.amount).filter(|amount| !amount.is_empty());
        let is_valid = is_name(&body.chain) && is_name(&body.asset) && amount.as_deref().is_none_or(is_amount);
        is_valid.then_some(Self {
            key: KeyName::parse(&body.key).ok()?,
            chain: body.chain,
            asset: body.asset,
            amount,
            block: body.block,
            block_time: UnixMillis(body.block_time_ms),
            addresses: body.addresses,
        })
    }
}

fn is_name(text: &str) -> bool {
    (1..=TEXT_MAX_BYTES).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_graphic())
}

fn is_amount(text: &str) -> bool {
    let is_digits = |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
    text.len() <= TEXT_MAX_BYTES && text.splitn(2, '.').all(is_digits)
}

impl Balances {
    /// The canonical bytes that the client signs.
    pub fn to_bytes(&self) -> Vec<u8> {
        BalancesBody {
            cluster: self.cluster.as_str().into(),
            tenant: self.tenant.as_str().into(),
            client: self.client.as_str().into(),
            at_ms: self.at.0,
            balances: self.balances.iter().map(Balance::to_body).collect(),
        }
        .encode_to_vec()
    }

    /// Signs it.
    pub fn sign(&self, key: &SigningKey) -> Envelope {
        key.seal(BALANCES_TYPE, self.to_bytes())
    }

    /// Decodes a summary without verifying its signature. Returns `None` unless the bytes are canonical and valid.
    pub fn read_unverified(envelope: &Envelope) -> Option<Self> {
        let payload = Some(&envelope.payload).filter(|payload| payload.len() <= BALANCES_MAX_BYTES)?;
        let body: BalancesBody = decode_canonical(payload).ok()?;
        let balances = body.balances.into_iter().map(Balance::from_body).collect::<Option<Vec<_>>>()?;
        let is_valid = balances.len() <= BALANCES_MAX && balances.is_sorted_by(|a, b| a.subject() < b.subject());
        is_valid.then_some(Self {
            cluster: ClusterId::parse(&body.cluster).ok()?,
            tenant: Tenant::parse(&body.tenant).ok()?,
            client: ClientId::parse(&body.client).ok()?,
            at: UnixMillis(body.at_ms),
            balances,
        })
    }

    /// Decodes a summary, and verifies that a client in the roster signed it for its own tenant and this cluster.
    pub fn verify(envelope: &Envelope, roster: &Roster) -> Option<Self> {
        let summary = Self::read_unverified(envelope)?;
        let client = roster.client(&summary.client)?;
        client.intent_key.verify_envelope(envelope, BALANCES_TYPE).ok()?;
        (summary.tenant == client.tenant && summary.cluster == roster.cluster).then_some(summary)
    }
}
