//! The main loop of `hsmd`. It serves one [`Pkcs11Hsm`] to one node until the node disconnects.

mod tasks;
mod vault;

use crate::config::Config;
use crate::deadline::OpDeadline;
use crate::fault::config_error;
use crate::hsm::{Pkcs11Hsm, provision};
use crate::pairing::{LocalPartner, PAIRING, PAIRING_TIMEOUT, Partner as _};
use crate::wire::{
    self, Bytes, Frame, Hello, HsmSettings, Malformed, PairingRequest, ProcessTask, Pulse, Request, Response,
    WireError, WireResult,
};
use serde::Serialize;
use std::io::Write as _;
use std::os::unix::net::UnixStream;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tally_domain::ports::Pending;
use tally_domain::ports::hsm::{Hsm, HsmError, KekId, ObjectId, SealingKeyId};
use tally_domain::{HsmScheme, SecretBytes};
use tasks::Tasks;

/// Serves requests from `socket`. When the other end disconnects, logs out of the HSM and returns.
///
/// `start_log` is given the filter of the log, and whether to write JSON.
///
/// # Errors
/// If the other end violates the protocol, or the socket cannot be read.
pub fn serve(socket: UnixStream, start_log: impl FnOnce(&str, bool) -> Result<(), String>) -> std::io::Result<()> {
    let mut incoming = socket.try_clone()?;
    let out = Arc::new(ResponseWriter(Mutex::new(socket)));
    let Some((id, frame)) = wire::read(&mut incoming)? else { return Ok(()) };
    let hello: Hello = wire::body(&frame).map_err(malformed)?;
    if let Err(why) = start_log(&hello.log_level, hello.log_json) {
        out.send::<()>(id, &Err(config_error(why)));
        return Ok(());
    }
    match check_version(&hello.version).map(|()| hello.opening) {
        Err(refused) => out.send::<()>(id, &Err(refused)),
        Ok(ProcessTask::Serve(settings)) => match load_config(settings).and_then(Pkcs11Hsm::connect) {
            Err(refused) => out.send::<()>(id, &Err(refused)),
            Ok(hsm) => {
                out.send(id, &Ok(hsm.identity()));
                let result = serve_requests(&mut incoming, &hsm, &out);
                hsm.shutdown();
                return result;
            }
        },
        Ok(ProcessTask::Provision(settings)) => out.send(id, &load_config(settings).and_then(provision)),
        Ok(ProcessTask::Pair(settings)) => {
            // The node ends this process when pairing takes too long.
            let op_deadline = OpDeadline::new(PAIRING, PAIRING_TIMEOUT);
            match load_config(settings)
                .and_then(|settings| LocalPartner::open(settings, op_deadline).map_err(|fault| fault.error))
            {
                Err(refused) => out.send::<()>(id, &Err(refused)),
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
    let what =
        format!("this `hsmd` is version {own_version}, but the node is version {node_version}: install both together");
    Err(config_error(what))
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
    })
}

/// Performs the steps of pairing this HSM with another, as the node requests them.
fn serve_pairing(incoming: &mut UnixStream, mut partner: LocalPartner, out: &ResponseWriter) -> std::io::Result<()> {
    while let Some((id, frame)) = wire::read(incoming)? {
        match wire::body(&frame).map_err(malformed)? {
            PairingRequest::Transport => out.send(id, &partner.generate_transport_key()),
            PairingRequest::Bear { one, other } => out.send(id, &partner.generate_transfer_key([one.0, other.0])),
            PairingRequest::Take { wrapped } => out.send(id, &partner.import_transfer_key(wrapped.0)),
            PairingRequest::Forget => out.send(id, &partner.destroy_transfer_key()),
            PairingRequest::Prove => out.send(id, &partner.create_proof()),
            PairingRequest::MustOpen(proof) => out.send(id, &partner.verify_proof(&proof.into())),
        }
    }
    Ok(())
}

/// Serves requests until the node disconnects. Responses are sent as they become ready, in any order.
fn serve_requests(incoming: &mut UnixStream, hsm: &Pkcs11Hsm, out: &Arc<ResponseWriter>) -> std::io::Result<()> {
    let tasks = Tasks::start()?;
    while let Some((id, frame)) = wire::read(incoming)? {
        let request = wire::body(&frame).map_err(malformed)?;
        match request {
            Request::Pulse => {
                let (hung, workers) = hsm.hung();
                out.send(id, &Ok(Pulse { hung: u32::try_from(hung).unwrap_or(u32::MAX), stuck: hung >= workers }));
            }
            request => tasks.spawn(dispatch(hsm, id, request, Arc::clone(out)).map_err(malformed)?),
        }
    }
    Ok(())
}

/// Begins an operation; the future sends its answer.
fn dispatch(hsm: &dyn Hsm, id: u64, request: Request<'_>, out: Arc<ResponseWriter>) -> Result<Pending<()>, Malformed> {
    let bytes = |bytes: Bytes<'_>| bytes.0.to_vec();
    let secret = |bytes: Bytes<'_>| SecretBytes::new(bytes.0.to_vec());
    let parse_scheme = |scheme: u32| HsmScheme::from_number(scheme).ok_or(Malformed);
    let (sealing, object) = (SealingKeyId, ObjectId);
    Ok(match request {
        Request::SignIdentity { message } => respond_when_ready(hsm.sign_identity(bytes(message)), id, out),
        Request::CreateSealingKey { id: key } => respond_when_ready(hsm.create_sealing_key(sealing(key)), id, out),
        Request::Seal { id: key, aad, plaintext } => {
            respond_when_ready(hsm.seal(sealing(key), bytes(aad), secret(plaintext)), id, out)
        }
        Request::Open { id: key, aad, sealed } => {
            respond_when_ready(hsm.unseal(sealing(key), bytes(aad), bytes(sealed)), id, out)
        }
        Request::DestroySealingKey { id: key } => respond_when_ready(hsm.destroy_sealing_key(sealing(key)), id, out),
        Request::CreateSigningKey { id: key, scheme } => {
            respond_when_ready(hsm.create_signing_key(object(key), parse_scheme(scheme)?), id, out)
        }
        Request::DestroySigningKey { id: key, scheme } => {
            respond_when_ready(hsm.destroy_signing_key(object(key), parse_scheme(scheme)?), id, out)
        }
        Request::Sign { id: key, scheme, to_sign } => {
            respond_when_ready(hsm.sign(object(key), parse_scheme(scheme)?, bytes(to_sign)), id, out)
        }
        Request::CreateKek { id: key } => respond_when_ready(hsm.create_kek(KekId(key)), id, out),
        Request::ReplicateKek { id: key, transfer } => {
            respond_when_ready(hsm.replicate_kek(KekId(key), bytes(transfer)), id, out)
        }
        Request::GenerateDataKey { bytes, under } => respond_when_ready(
            hsm.generate_data_key(usize::try_from(bytes).unwrap_or(usize::MAX), under.into()),
            id,
            out,
        ),
        Request::Wrap { under, plaintext } => respond_when_ready(hsm.wrap(under.into(), secret(plaintext)), id, out),
        Request::Unwrap { under, sealed } => respond_when_ready(hsm.unwrap(under.into(), bytes(sealed)), id, out),
        Request::Rewrap { from, sealed, to } => {
            respond_when_ready(hsm.rewrap(from.into(), bytes(sealed), to.into()), id, out)
        }
        Request::DestroyKek { id: key } => respond_when_ready(hsm.destroy_kek(KekId(key)), id, out),
        Request::CreateRecoverable { key, modulus } => {
            respond_when_ready(hsm.create_recoverable(key.try_into()?, bytes(modulus)), id, out)
        }
        Request::RestoreKey { key, carrier, wrapped } => {
            respond_when_ready(hsm.restore_key(key.try_into()?, secret(carrier), bytes(wrapped)), id, out)
        }
        Request::Vault(request) => vault::dispatch(hsm, id, request, out),
        Request::Status => {
            let status = hsm.status();
            respond_when_ready(Box::pin(async move { Ok(status.await) }), id, out)
        }
        // `answer_all` handles liveness probes itself, without the HSM.
        Request::Pulse => return Err(Malformed),
    })
}

fn respond_when_ready<T: WireResult>(
    outcome: Pending<Result<T, HsmError>>,
    id: u64,
    out: Arc<ResponseWriter>,
) -> Pending<()> {
    Box::pin(async move { out.send(id, &outcome.await) })
}

/// The socket that takes answers to the node.
struct ResponseWriter(Mutex<UnixStream>);

impl ResponseWriter {
    fn send<T: WireResult>(&self, id: u64, outcome: &Result<T, HsmError>) {
        self.write(match outcome {
            Ok(result) => encode_response(id, &result.pack()),
            Err(error) => encode_response(id, &Response::Failed(WireError::from(error))),
        });
    }

    fn write(&self, frame: Option<Frame>) {
        let mut socket = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        // The write fails if the node has disconnected. The read loop notices that and exits.
        if let Some(frame) = frame
            && let Err(e) = socket.write_all(&frame)
        {
            tracing::debug!(error = %e, "cannot send a response to the node");
        }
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
