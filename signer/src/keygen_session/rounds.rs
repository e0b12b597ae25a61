//! The rounds that produce a key's first shares: distributed key generation, or the reshare of an imported key.

use super::{CreatedKey, KeygenInputs, KeygenSession};
use crate::boot::BootIdentity;
use crate::import::ImportKey;
use crate::request::ClearedPermit;
use crate::session::{Action, Members};
use rand_core::CryptoRng;
use std::collections::BTreeMap;
use std::sync::Arc;
use tally_domain::{Attempt, DerivationPath, Epoch, KeySpec, PartyIndex};
use tally_mpc::import::DealtShare;
use tally_mpc::{Fault, Keygen, KeygenOutput, Outgoing, Progress, Protocol, Reshare, SessionContext, SessionId};
use tally_policy::Bundle;

pub struct ImportInputs {
    /// This node's own permit.
    pub permit: ClearedPermit<ImportKey>,
    /// This node's share of the permitted import, from [`crate::import::check_share`].
    pub share: DealtShare,
    /// This node's identity for the current start.
    pub boot: Arc<BootIdentity>,
    /// The bundle that permitted the request.
    pub bundle: Arc<Bundle>,
    /// All share-holders, with names.
    pub members: Members,
}

impl KeygenSession {
    /// Starts the session of an import. The session is bound to the intent's digest, which covers all public data.
    pub fn start_import<R: CryptoRng>(inputs: ImportInputs, rng: &mut R) -> (Self, Vec<Action<CreatedKey>>) {
        let ImportInputs { permit, share, boot, bundle, members } = inputs;
        let spec = permit.operation().params().target.spec;
        let (session, actions) =
            Self::start(KeygenInputs { permit: permit.with_operation(spec), boot, bundle, members }, rng);
        (Self { is_import: true, dealt_share: Some(share), ..session }, actions)
    }
}

pub(super) enum Rounds {
    Generate(Box<Keygen>),
    Import(Box<Reshare>),
}

impl Rounds {
    pub(super) fn start<R: CryptoRng>(
        spec: KeySpec,
        dealt_share: Option<DealtShare>,
        me: PartyIndex,
        session: SessionId,
        rng: &mut R,
    ) -> Result<(Self, Vec<Outgoing>), Fault> {
        match dealt_share {
            Some(share) => share.reshare(session, rng).map(|(machine, out)| (Self::Import(Box::new(machine)), out)),
            None => Keygen::start(spec.scheme, spec.threshold, me, session, rng)
                .map(|(machine, out)| (Self::Generate(Box::new(machine)), out)),
        }
    }

    pub(super) fn message<R: CryptoRng>(
        &mut self,
        from: PartyIndex,
        bytes: &[u8],
        rng: &mut R,
    ) -> Result<Progress<KeygenOutput>, Fault> {
        match self {
            Self::Generate(machine) => machine.message(from, bytes, rng),
            Self::Import(machine) => machine.message(from, bytes),
        }
    }

    pub(super) fn missing(&self) -> Vec<PartyIndex> {
        match self {
            Self::Generate(machine) => machine.missing(),
            Self::Import(machine) => machine.missing(),
        }
    }
}

pub(super) fn context(inputs: &KeygenInputs, nonces: BTreeMap<PartyIndex, [u8; 32]>) -> SessionContext {
    let intent = inputs.permit.intent();
    let spec = inputs.permit.operation();
    SessionContext {
        protocol: Protocol::Keygen,
        scheme: spec.scheme,
        engine: inputs.bundle.ecdsa_engine(),
        cluster: inputs.boot.cluster.clone(),
        key: intent.key.clone(),
        epoch: Epoch(1),
        threshold: spec.threshold,
        parties: inputs.members.pairs(),
        tenant: intent.tenant.clone(),
        request: intent.request_id,
        attempt: Attempt(1),
        digest: inputs.permit.verified().digest(),
        path: DerivationPath::default(),
        bundle: inputs.permit.bundle(),
        nonces,
    }
}
