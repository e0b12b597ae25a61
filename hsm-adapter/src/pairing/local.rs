//! One HSM of a pair, with its module in this process.

use super::{Met, Partner};
use crate::config::Config;
use crate::fault::Fault;
use crate::hsm::{FIRST_WORKER, log_in};
use crate::keys::Key;
use crate::probe::capabilities;
use crate::token::LoggedIn;
use crate::turn::Turn;
use crate::worker_session::{Proof, SharedState, Transport, Try, WorkerSession};
use std::sync::Arc;
use tally_domain::ports::hsm::HsmError;

/// A session on the HSM. Fields drop in order, so the session closes before the logout.
pub struct LocalPartner {
    worker: WorkerSession,
    turn: Turn,
    transport: Option<Transport>,
    _login: Option<LoggedIn>,
}

impl LocalPartner {
    /// Uses an HSM that its [`SharedState`] keeps logged in.
    pub fn at(shared: Arc<SharedState>, turn: Turn) -> Self {
        Self { worker: WorkerSession::new(FIRST_WORKER, shared), turn, transport: None, _login: None }
    }

    fn run<T>(&mut self, work: impl Fn(&WorkerSession) -> Result<T, Fault>) -> Result<T, HsmError> {
        self.worker.run(&self.turn, |worker, _| work(worker)).map_err(|fault| fault.error)
    }

    /// Logs in, and makes the identity key if there is none.
    pub fn open(config: Config, turn: Turn) -> Result<(Self, Met), Fault> {
        let (shared, login) = log_in(config, &turn)?;
        let mut partner = Self { _login: Some(login), ..Self::at(Arc::clone(&shared), turn) };
        let (seen, identity, is_paired) = partner.worker.run(&turn, |worker, _| {
            worker.ensure_identity()?;
            Ok((capabilities(worker)?, worker.identity()?, worker.is_paired()?))
        })?;
        shared.capabilities.get_or_init(|| seen);
        let met = Met {
            label: shared.token.label.clone(),
            serial: shared.token.serial.clone(),
            manufacturer: shared.token.manufacturer.clone(),
            identity,
            is_paired,
        };
        Ok((partner, met))
    }
}

impl Partner for LocalPartner {
    fn transport(&mut self) -> Result<Vec<u8>, HsmError> {
        let made = self.run(WorkerSession::transport)?;
        Ok(self.transport.insert(made).modulus.clone())
    }

    fn generate_transfer_key(&mut self, moduli: [&[u8]; 2]) -> Result<[Vec<u8>; 2], HsmError> {
        self.run(|worker| worker.generate_transfer_key(moduli))
    }

    fn take(&mut self, wrapped: &[u8]) -> Result<(), HsmError> {
        let missing = || Fault::broken("C_UnwrapKey", "no RSA key to unwrap with").error;
        let transport = self.transport.take().ok_or_else(missing)?;
        self.run(|worker| worker.take_transfer_key(&transport, wrapped))
    }

    fn forget(&mut self) -> Result<(), HsmError> {
        self.run(|worker| worker.destroy(Key::Transfer, Try::Again))
    }

    fn prove(&mut self) -> Result<Proof, HsmError> {
        self.run(WorkerSession::transfer_proof)
    }

    fn must_open(&mut self, proof: &Proof) -> Result<(), HsmError> {
        self.run(|worker| worker.must_open(proof))
    }
}
