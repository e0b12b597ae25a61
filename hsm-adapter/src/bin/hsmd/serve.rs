//! The main loop of `hsmd`. It serves one [`Pkcs11Hsm`] to one node until the node disconnects.
//!
//! Each operation is documented at its method in the HSM traits of `tally_ports`, or in `pairing::Partner`. The
//! transfer key is an AES key that a node's primary and standby HSMs share. Other keys are wrapped under it to be
//! copied from the primary to the standby. A key's backup is wrapped under a single-use AES key, the carrier key. The
//! carrier key is in turn encrypted to the RSA recovery key.

mod tasks;

use serde::Serialize;
use std::io::Read;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::time::Duration;
use tally_domain::ExactHsmScheme;
use tally_hsm_adapter::internals::wire::{
    self, Bytes, Frame, Hello, HsmSettings, Incoming, Malformed, Outgoing, PolledSocket, ProcessTask, Request,
    Response, WireError, WireResult,
};
use tally_hsm_adapter::internals::{LocalPartner, OpDeadline, PAIRING, PAIRING_TIMEOUT, Partner as _, config_error};
use tally_hsm_adapter::{Config, Pkcs11Hsm};
use tally_ports::Pending;
use tally_ports::hsm::{
    BackupHsm, Hsm, HsmError, ImportHsm, IndexKeyId, KekId, ObjectId, OneTimeKeyId, PlainRow, SealedRow, SealingKeyId,
    VaultHsm,
};
use tasks::Tasks;

/// Serves requests from `socket`. When the other end disconnects, logs out of the HSM and returns.
///
/// `start_log` is given the filter of the log, and whether to write JSON.
///
/// # Errors
/// If the other end violates the protocol, or the socket cannot be read.
pub fn serve(socket: UnixStream, start_log: impl FnOnce(&str, bool) -> Result<(), String>) -> std::io::Result<()> {
    let mut incoming = Incoming::new(PolledSocket(socket.try_clone()?));
    let out = Arc::new(ResponseWriter::start(socket)?);
    let Some((id, frame)) = wire::read(&mut incoming)? else { return Ok(()) };
    // Another version may encode the rest of the frame differently.
    if let Some(Err(error)) = wire::version(&frame).map(check_version) {
        out.send::<()>(id, &Err(error));
        return Ok(());
    }

    let hello: Hello = wire::body(&frame).map_err(malformed)?;
    if let Err(reason) = start_log(&hello.log_level, hello.log_json) {
        out.send::<()>(id, &Err(config_error(reason)));
        return Ok(());
    }
    let on_progress = || out.send(Response::PROGRESS_ID, &Ok(()));
    let connect = |config| Pkcs11Hsm::connect_reporting(config, &on_progress);
    let provision = |config| Pkcs11Hsm::provision_reporting(config, &on_progress);
    match hello.task {
        ProcessTask::Serve(settings) => match load_config(settings).and_then(connect) {
            Err(error) => out.send::<()>(id, &Err(error)),
            Ok(hsm) => {
                out.send(id, &Ok(hsm.identity()));
                let result = serve_requests(&mut incoming, &hsm, &out);
                hsm.shutdown();
                return result;
            }
        },
        ProcessTask::Provision(settings) => out.send(id, &load_config(settings).and_then(provision)),
        ProcessTask::Pair(settings) => {
            // The node ends this process when pairing takes too long.
            let op_deadline = OpDeadline::new(PAIRING, PAIRING_TIMEOUT);
            match load_config(settings)
                .and_then(|settings| LocalPartner::open(settings, op_deadline).map_err(|fault| fault.error))
            {
                Err(error) => out.send::<()>(id, &Err(error)),
                Ok((partner, info)) => {
                    out.send(id, &Ok(info));
                    return serve_pairing(&mut incoming, partner, &out);
                }
            }
        }
    }
    Ok(())
}

fn malformed(e: Malformed) -> std::io::Error {
    std::io::Error::new(std::io::ErrorKind::InvalidData, e)
}

/// Rejects a node whose version differs from this program's.
fn check_version(node_version: &str) -> Result<(), HsmError> {
    let own_version = env!("CARGO_PKG_VERSION");
    if node_version == own_version {
        return Ok(());
    }
    let detail =
        format!("this `hsmd` is version {own_version}, but the node is version {node_version}: install both together");
    Err(config_error(detail))
}

/// Reads the PIN and builds the HSM's configuration.
fn load_config(settings: HsmSettings) -> Result<Config, HsmError> {
    Ok(Config {
        module: settings.module,
        token_label: settings.token_label,
        token_serial: settings.token_serial,
        pin: settings.pin.read()?,
        workers: settings.workers,
        deadline: Duration::from_millis(settings.deadline_ms),
        role: settings.role,
        recoverable: settings.recoverable,
        mode: settings.mode,
        profile: settings.profile,
        level: settings.level,
        modifiable_keys: settings.modifiable_keys,
    })
}

/// Performs the steps of pairing this HSM with another, as the node requests them.
fn serve_pairing(incoming: &mut impl Read, mut partner: LocalPartner, out: &ResponseWriter) -> std::io::Result<()> {
    while let Some((id, frame)) = wire::read(incoming)? {
        match wire::body(&frame).map_err(malformed)? {
            Request::GenerateTransportKey => out.send(id, &partner.generate_transport_key()),
            Request::GenerateTransferKey { moduli } => {
                out.send(id, &partner.generate_transfer_key(moduli.map(|modulus| modulus.0)))
            }
            Request::ImportTransferKey { wrapped } => out.send(id, &partner.import_transfer_key(wrapped.0)),
            Request::DestroyTransferKey => out.send(id, &partner.destroy_transfer_key()),
            Request::CreateProof => out.send(id, &partner.create_proof()),
            Request::VerifyProof(proof) => out.send(id, &partner.verify_proof(&proof)),
            _ => return Err(malformed(Malformed)),
        }
    }
    Ok(())
}

/// Serves requests until the node disconnects. Responses are sent as they become ready, in any order.
fn serve_requests(incoming: &mut impl Read, hsm: &Pkcs11Hsm, out: &Arc<ResponseWriter>) -> std::io::Result<()> {
    let tasks = Tasks::start()?;
    while let Some((id, frame)) = wire::read(incoming)? {
        let request = wire::body(&frame).map_err(malformed)?;
        // The status reads the worker pool's state, which the thread that wakes it may have locked. Every other future
        // only encodes and sends a result.
        let takes_locks = matches!(request, Request::Status);
        let respond = dispatch(hsm, request, Reply { id, out: Arc::clone(out) }).map_err(malformed)?;
        if takes_locks { tasks.spawn(respond) } else { tasks::spawn_inline(respond) }
    }
    Ok(())
}

/// Begins an operation. The returned future sends its response.
fn dispatch(hsm: &Pkcs11Hsm, request: Request<'_>, reply: Reply) -> Result<Pending<()>, Malformed> {
    let parse_scheme = |scheme: u32| ExactHsmScheme::from_number(scheme).ok_or(Malformed);
    Ok(match request {
        Request::SignIdentity { message } => reply.send_when_ready(hsm.sign_identity(message.to_vec())),
        Request::CreateSealingKey { id } => reply.send_when_ready(hsm.create_sealing_key(SealingKeyId(id))),
        Request::Seal { id, aad, plaintext } => {
            reply.send_when_ready(hsm.seal(SealingKeyId(id), aad.to_vec(), plaintext.to_secret()))
        }
        Request::Unseal { id, aad, sealed } => {
            reply.send_when_ready(hsm.unseal(SealingKeyId(id), aad.to_vec(), sealed.to_vec()))
        }
        Request::DestroySealingKey { id } => reply.send_when_ready(hsm.destroy_sealing_key(SealingKeyId(id))),
        Request::CreateSigningKey { id, scheme } => {
            reply.send_when_ready(hsm.create_signing_key(ObjectId(id), parse_scheme(scheme)?))
        }
        Request::Sign { id, scheme, to_sign } => {
            reply.send_when_ready(hsm.sign(ObjectId(id), parse_scheme(scheme)?, to_sign.to_vec()))
        }
        Request::DestroySigningKey { id, scheme } => {
            reply.send_when_ready(hsm.destroy_signing_key(ObjectId(id), parse_scheme(scheme)?))
        }
        Request::CreateKek { id } => reply.send_when_ready(hsm.create_kek(KekId(id))),
        Request::ReplicateKek { id, transfer } => {
            reply.send_when_ready(hsm.replicate_kek(KekId(id), transfer.to_vec()))
        }
        Request::GenerateDataKey { bytes, params } => {
            reply.send_when_ready(hsm.generate_data_key(usize::try_from(bytes).unwrap_or(usize::MAX), params.into()))
        }
        Request::Wrap { params, plaintext } => reply.send_when_ready(hsm.wrap(params.into(), plaintext.to_secret())),
        Request::Unwrap { params, sealed } => reply.send_when_ready(hsm.unwrap(params.into(), sealed.to_vec())),
        Request::Rewrap { from, sealed, to } => {
            reply.send_when_ready(hsm.rewrap(from.into(), sealed.to_vec(), to.into()))
        }
        Request::DestroyKek { id } => reply.send_when_ready(hsm.destroy_kek(KekId(id))),
        Request::CreateVaultKey(key) => reply.send_when_ready(hsm.create_vault_key(key.into())),
        Request::ReplicateVaultKey { key, transfer } => {
            reply.send_when_ready(hsm.replicate_vault_key(key.into(), transfer.to_vec()))
        }
        Request::DestroyVaultKey(key) => reply.send_when_ready(hsm.destroy_vault_key(key.into())),
        Request::Fingerprints { key, inputs } => {
            reply.send_when_ready(hsm.fingerprints(IndexKeyId(key), inputs.into_iter().map(Bytes::to_secret).collect()))
        }
        Request::CreateStrictKey { kek } => reply.send_when_ready(hsm.create_strict_key(KekId(kek))),
        Request::RewrapStrictKey { key, to } => reply.send_when_ready(hsm.rewrap_strict_key(key.into(), KekId(to))),
        Request::EvictStrictKeys => reply.send_when_ready(hsm.evict_strict_keys()),
        Request::CreateRecoverable { key, modulus } => {
            reply.send_when_ready(hsm.create_recoverable(key.try_into()?, modulus.to_vec()))
        }
        Request::RestoreKey { key, carrier, wrapped } => {
            reply.send_when_ready(hsm.restore_key(key.try_into()?, carrier.to_secret(), wrapped.to_vec()))
        }
        Request::CreateOneTimeKey { id, scheme } => {
            reply.send_when_ready(hsm.create_one_time_key(OneTimeKeyId(id), parse_scheme(scheme)?))
        }
        Request::OneTimeKeys => reply.send_when_ready(hsm.one_time_keys()),
        Request::DestroyOneTimeKey { id } => reply.send_when_ready(hsm.destroy_one_time_key(OneTimeKeyId(id))),
        Request::CheckWrappedKey(key) => reply.send_when_ready(hsm.check_wrapped_key(key.try_into()?)),
        Request::ImportSigningKey { id, key, modulus } => {
            reply.send_when_ready(hsm.import_signing_key(ObjectId(id), key.try_into()?, modulus.to_vec()))
        }
        Request::SealRows { key, rows } => {
            let rows = rows.into_iter().map(|(aad, row)| PlainRow { aad: aad.to_vec(), plaintext: row.to_secret() });
            reply.send_when_ready(hsm.seal_rows(key.into(), rows.collect()))
        }
        Request::UnsealRows { key, rows } => {
            let rows = rows.into_iter().map(|(aad, seal)| SealedRow { aad: aad.to_vec(), encrypted: seal.into() });
            reply.send_when_ready(hsm.unseal_rows(key.into(), rows.collect()))
        }
        Request::Status => {
            let status = hsm.status();
            reply.send_when_ready(async move { Ok(status.await) })
        }
        Request::Liveness => reply.send_when_ready(std::future::ready(Ok(hsm.liveness()))),
        // A serving process must never replace or destroy the transfer key.
        Request::GenerateTransportKey
        | Request::GenerateTransferKey { .. }
        | Request::ImportTransferKey { .. }
        | Request::DestroyTransferKey
        | Request::CreateProof
        | Request::VerifyProof(_) => return Err(Malformed),
    })
}

/// The destination of one request's response.
struct Reply {
    id: u64,
    out: Arc<ResponseWriter>,
}

impl Reply {
    fn send_when_ready<T: WireResult>(
        self,
        outcome: impl Future<Output = Result<T, HsmError>> + Send + 'static,
    ) -> Pending<()> {
        Box::pin(async move { self.out.send(self.id, &outcome.await) })
    }
}

/// The socket that carries responses to the node. Sending never blocks, so a node that is slow to read cannot make a
/// worker appear hung.
struct ResponseWriter(Arc<Outgoing>);

impl ResponseWriter {
    fn start(socket: UnixStream) -> std::io::Result<Self> {
        // The backlog has one response for each request, and the node bounds the number of its calls in flight.
        let outgoing = Arc::new(Outgoing::new(socket, usize::MAX));
        let flushing = Arc::clone(&outgoing);
        std::thread::Builder::new().name("hsmd-out".into()).spawn(move || flushing.send_backlog())?;
        Ok(Self(outgoing))
    }

    fn send<T: WireResult>(&self, id: u64, outcome: &Result<T, HsmError>) {
        let frame = match outcome {
            Ok(result) => encode_response(id, &result.pack()),
            Err(error) => encode_response(id, &Response::Failed(WireError::from(error))),
        };
        if frame.is_some_and(|frame| self.0.push(id, frame)) {
            self.0.flush();
        }
    }
}

impl Drop for ResponseWriter {
    fn drop(&mut self) {
        self.0.stop();
    }
}

/// Encodes a response frame, or an error frame if the response is too long.
fn encode_response(id: u64, response: &(impl Serialize + ?Sized)) -> Option<Frame> {
    wire::frame(id, &response).or_else(|| {
        let code = "a response that is too long".into();
        wire::frame(id, &Response::Failed(WireError::Device { operation: "an operation".into(), code }))
    })
}

#[cfg(test)]
mod tests;
