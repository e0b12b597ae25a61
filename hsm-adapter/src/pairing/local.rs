//! One HSM of a pair, with its module in this process.
//!
//! Pairing installs the transfer key in both HSMs. The transfer key is an AES key that a node's primary and standby
//! HSMs share. Other keys are wrapped under it to be copied from the primary to the standby. A transport key is the
//! temporary RSA key under which one HSM receives the transfer key.

use super::{PairedHsmInfo, Partner};
use crate::config::Config;
use crate::deadline::OpDeadline;
use crate::fault::Fault;
use crate::hsm::{STARTUP_WORKER, log_in};
use crate::keys::Key;
use crate::module::LoginGuard;
use crate::probe::capabilities;
use crate::worker_session::{Attempt, Proof, SharedState, TransportKey, WorkerSession};
use std::sync::Arc;
use tally_ports::hsm::HsmError;

/// A session on the HSM. Fields drop in order, so the session closes before the logout.
pub struct LocalPartner {
    worker: WorkerSession,
    op_deadline: OpDeadline,
    transport: Option<TransportKey>,
    _login: Option<LoginGuard>,
}

impl LocalPartner {
    /// Uses an HSM that its [`SharedState`] keeps logged in.
    pub fn from_shared(shared: Arc<SharedState>, op_deadline: OpDeadline) -> Self {
        Self { worker: WorkerSession::new(STARTUP_WORKER, shared), op_deadline, transport: None, _login: None }
    }

    fn run<T>(&mut self, work: impl Fn(&WorkerSession) -> Result<T, Fault>) -> Result<T, HsmError> {
        self.worker.run(&self.op_deadline, |worker, _| work(worker)).map_err(|fault| fault.error)
    }

    /// Logs in, and makes the identity key if there is none.
    pub fn open(config: Config, op_deadline: OpDeadline) -> Result<(Self, PairedHsmInfo), Fault> {
        let (shared, login) = log_in(config, &op_deadline)?;
        let mut partner = Self { _login: Some(login), ..Self::from_shared(Arc::clone(&shared), op_deadline) };
        let (probed, identity, is_paired) = partner.worker.run(&op_deadline, |worker, _| {
            worker.ensure_identity()?;
            Ok((capabilities(worker)?, worker.identity()?, worker.is_paired()?))
        })?;
        shared.capabilities.get_or_init(|| probed);
        let info = PairedHsmInfo {
            label: shared.token.label.clone(),
            serial: shared.token.serial.clone(),
            manufacturer: shared.token.manufacturer.clone(),
            identity,
            is_paired,
        };
        Ok((partner, info))
    }
}

impl Partner for LocalPartner {
    fn generate_transport_key(&mut self) -> Result<Vec<u8>, HsmError> {
        let created = self.run(WorkerSession::generate_transport_key)?;
        Ok(self.transport.insert(created).modulus.clone())
    }

    fn generate_transfer_key(&mut self, moduli: [&[u8]; 2]) -> Result<[Vec<u8>; 2], HsmError> {
        self.run(|worker| worker.generate_transfer_key(moduli))
    }

    fn import_transfer_key(&mut self, wrapped: &[u8]) -> Result<(), HsmError> {
        let missing = || Fault::bad_result("C_UnwrapKey", "no RSA key to unwrap with").error;
        let transport = self.transport.take().ok_or_else(missing)?;
        self.run(|worker| worker.import_transfer_key(&transport, wrapped))
    }

    fn destroy_transfer_key(&mut self) -> Result<(), HsmError> {
        self.run(|worker| worker.destroy(Key::Transfer, Attempt::Retry))
    }

    fn create_proof(&mut self) -> Result<Proof, HsmError> {
        self.run(WorkerSession::transfer_proof)
    }

    fn verify_proof(&mut self, proof: &Proof) -> Result<(), HsmError> {
        self.run(|worker| worker.verify_proof(proof))
    }
}
