//! One HSM of a pair, with its module in a separate process.
//!
//! Pairing installs the transfer key in both HSMs. The transfer key is an AES key that a node's primary and standby
//! HSMs share. Other keys are wrapped under it to be copied from the primary to the standby. A transport key is the
//! temporary RSA key under which one HSM receives the transfer key.

use super::child::Process;
use super::link::Link;
use super::supervisor::{await_response, stop_and_explain};
use super::{RESPONSE_GRACE, RemoteConfig, RemoteHsm};
use crate::config::Role;
use crate::pairing::{PAIRING, PAIRING_TIMEOUT, PairedHsmInfo, Partner, pair_up, verify_same_transfer_key};
use crate::wire::{Bytes, ProcessTask, Request, WireResult};
use crate::worker_session::Proof;
use std::sync::Arc;
use tally_domain::dsse::VerifyingKey;
use tally_ports::hsm::HsmError;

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
    let (mut primary, primary_info) = RemotePartner::open(primary, Role::Primary)?;
    let (mut standby, standby_info) = RemotePartner::open(standby, Role::Standby)?;
    let identity = pair_up((&mut primary, &primary_info), (&mut standby, &standby_info))?;
    primary.shut_down();
    standby.shut_down();
    Ok(identity)
}

/// Fails unless the two HSMs are paired with each other. Blocks.
pub fn compare_pair_remote(primary: &RemoteConfig, standby: &RemoteConfig) -> Result<(), HsmError> {
    let (mut primary, _) = RemotePartner::open(primary, Role::Primary)?;
    let (mut standby, _) = RemotePartner::open(standby, Role::Standby)?;
    verify_same_transfer_key(&mut primary, &mut standby)?;
    primary.shut_down();
    standby.shut_down();
    Ok(())
}

impl RemoteHsm {
    /// Fails unless a process serves with a PIN that has not been refused, so that another one may log in.
    pub(crate) fn require_login(&self) -> Result<(), HsmError> {
        if self.supervisor.link()?.is_pin_refused() { Err(HsmError::PinRefused) } else { Ok(()) }
    }
}

impl RemotePartner {
    fn open(config: &RemoteConfig, role: Role) -> Result<(Self, PairedHsmInfo), HsmError> {
        let (process, socket) = Process::start(config)?;
        let link = Link::new(socket)?;
        let response = link.call(
            PAIRING,
            PAIRING_TIMEOUT + RESPONSE_GRACE,
            &config.hello(ProcessTask::Pair(config.settings(role))),
        );
        match await_response(&link, response, || false) {
            Ok(info) => Ok((Self { process, link }, info)),
            Err(e) => Err(stop_and_explain(e, config, process, &link)),
        }
    }

    fn call<T: WireResult>(&self, request: &Request<'_>) -> Result<T, HsmError> {
        await_response(&self.link, self.link.call(PAIRING, PAIRING_TIMEOUT + RESPONSE_GRACE, request), || false)
    }

    /// Lets the process log out and end.
    fn shut_down(mut self) {
        self.link.shutdown_write();
        self.process.wait(RESPONSE_GRACE);
    }
}

impl Partner for RemotePartner {
    fn generate_transport_key(&mut self) -> Result<Vec<u8>, HsmError> {
        self.call(&Request::GenerateTransportKey)
    }

    fn generate_transfer_key(&mut self, moduli: [&[u8]; 2]) -> Result<[Vec<u8>; 2], HsmError> {
        self.call(&Request::GenerateTransferKey { moduli: moduli.map(Bytes) })
    }

    fn import_transfer_key(&mut self, wrapped: &[u8]) -> Result<(), HsmError> {
        self.call(&Request::ImportTransferKey { wrapped: Bytes(wrapped) })
    }

    fn destroy_transfer_key(&mut self) -> Result<(), HsmError> {
        self.call(&Request::DestroyTransferKey)
    }

    fn create_proof(&mut self) -> Result<Proof, HsmError> {
        self.call(&Request::CreateProof)
    }

    fn verify_proof(&mut self, proof: &Proof) -> Result<(), HsmError> {
        self.call(&Request::VerifyProof(proof.clone()))
    }
}
