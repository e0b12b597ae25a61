//! One HSM of a pair, with its module in a separate process.

use super::child::Process;
use super::keeper::{attend, blamed};
use super::link::Link;
use super::{GRACE, RemoteConfig};
use crate::config::Role;
use crate::pairing::{Met, PAIR_MAX, PAIRING, Partner, compare, join};
use crate::wire::{Bytes, Carried, Opening, Part};
use crate::worker_session::Proof;
use std::sync::Arc;
use tally_domain::dsse::VerifyingKey;
use tally_domain::ports::hsm::HsmError;

/// An HSM whose module runs in a separate process, which lives as long as this value.
struct RemotePartner {
    process: Process,
    link: Arc<Link>,
}

/// As [`crate::provision_pair`], each module in a process of its own. Blocks.
///
/// # Errors
/// [`HsmError`].
pub fn provision_pair_remote(primary: &RemoteConfig, standby: &RemoteConfig) -> Result<VerifyingKey, HsmError> {
    let (mut primary, one) = RemotePartner::open(primary, Role::Primary)?;
    let (mut standby, other) = RemotePartner::open(standby, Role::Standby)?;
    let identity = join((&mut primary, &one), (&mut standby, &other))?;
    primary.leave();
    standby.leave();
    Ok(identity)
}

/// Fails unless the two HSMs are paired with each other. Blocks.
pub fn compare_pair_remote(primary: &RemoteConfig, standby: &RemoteConfig) -> Result<(), HsmError> {
    let (mut primary, _) = RemotePartner::open(primary, Role::Primary)?;
    let (mut standby, _) = RemotePartner::open(standby, Role::Standby)?;
    compare(&mut primary, &mut standby)?;
    primary.leave();
    standby.leave();
    Ok(())
}

impl RemotePartner {
    fn open(config: &RemoteConfig, role: Role) -> Result<(Self, Met), HsmError> {
        let (process, socket) = Process::start(config)?;
        let link = Link::over(socket)?;
        let answer = link.call(PAIRING, PAIR_MAX + GRACE, &config.hello(Opening::Pair(config.chosen(role))));
        match attend(&link, answer, || false) {
            Ok(met) => Ok((Self { process, link }, met)),
            Err(e) => Err(blamed(e, config, process, &link)),
        }
    }

    fn ask<T: Carried>(&self, part: &Part<'_>) -> Result<T, HsmError> {
        attend(&self.link, self.link.call(PAIRING, PAIR_MAX + GRACE, part), || false)
    }

    /// Lets the process log out and end.
    fn leave(mut self) {
        self.link.say_farewell();
        self.process.wait(GRACE);
    }
}

impl Partner for RemotePartner {
    fn transport(&mut self) -> Result<Vec<u8>, HsmError> {
        self.ask(&Part::Transport)
    }

    fn generate_transfer_key(&mut self, moduli: [&[u8]; 2]) -> Result<[Vec<u8>; 2], HsmError> {
        let [one, other] = moduli.map(Bytes);
        self.ask(&Part::Bear { one, other })
    }

    fn take(&mut self, wrapped: &[u8]) -> Result<(), HsmError> {
        self.ask(&Part::Take { wrapped: Bytes(wrapped) })
    }

    fn forget(&mut self) -> Result<(), HsmError> {
        self.ask(&Part::Forget)
    }

    fn prove(&mut self) -> Result<Proof, HsmError> {
        self.ask(&Part::Prove)
    }

    fn must_open(&mut self, proof: &Proof) -> Result<(), HsmError> {
        self.ask(&Part::MustOpen(proof.into()))
    }
}
