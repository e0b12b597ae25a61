use super::*;
use std::io::{ErrorKind, Write as _};
use std::thread::JoinHandle;

fn start_server(log: Result<(), String>) -> (UnixStream, JoinHandle<std::io::Result<()>>) {
    let (node_socket, hsmd_socket) = UnixStream::pair().unwrap();
    (node_socket, std::thread::spawn(move || serve(hsmd_socket, |_, _| log)))
}

fn hello(version: &str, pin: &str) -> Hello {
    let settings = HsmSettings {
        module: "/nowhere/module.so".into(),
        token_label: "node-1".into(),
        token_serial: None,
        pin: tally_hsm_adapter::PinSource::File(pin.into()),
        workers: 1,
        deadline_ms: 1_000,
        role: tally_hsm_adapter::Role::Only,
        recoverable: false,
        level: tally_hsm_adapter::Level::Full,
        modifiable_keys: false,
        mode: tally_hsm_adapter::Mode::Production,
        profile: None,
    };
    Hello { version: version.into(), task: ProcessTask::Serve(settings), log_level: "info".into(), log_json: false }
}

/// Sends a hello that must be rejected, checks that the connection closes, and returns the error message.
fn rejection_message(hello: &Hello, log: Result<(), String>) -> String {
    let (mut node_socket, server_thread) = start_server(log);
    node_socket.write_all(&wire::frame(7, hello).unwrap()).unwrap();
    let (id, body) = wire::read(&mut node_socket).unwrap().unwrap();
    let error = wire::outcome::<()>(&body).unwrap().unwrap_err();
    assert_eq!(id, 7);
    assert!(wire::read(&mut node_socket).unwrap().is_none());
    server_thread.join().unwrap().unwrap();
    error.to_string()
}

#[test]
fn version_mismatch_is_reported_to_the_node_before_anything_is_parsed() {
    let error = rejection_message(&hello("0.0.9", "/nowhere/pin"), Ok(()));
    assert!(error.contains("0.0.9") && error.contains("install both together"), "{error}");
    let error = rejection_message(&hello(env!("CARGO_PKG_VERSION"), "/nowhere/pin"), Ok(()));
    assert!(error.contains("/nowhere/pin"), "{error}");
    assert_eq!(rejection_message(&hello(env!("CARGO_PKG_VERSION"), ""), Err("no such level".into())), "no such level");
}

#[test]
fn invalid_hello_closes_the_connection() {
    for bytes in [&[0xff; 64][..], &[9, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 77], &[12, 0, 0, 0, 1]] {
        let (mut node_socket, server_thread) = start_server(Ok(()));
        node_socket.write_all(bytes).unwrap();
        node_socket.shutdown(std::net::Shutdown::Write).unwrap();
        let error_kind = server_thread.join().unwrap().unwrap_err().kind();
        assert!(matches!(error_kind, ErrorKind::InvalidData | ErrorKind::UnexpectedEof), "{error_kind}");
    }
    let (node_socket, server_thread) = start_server(Ok(()));
    drop(node_socket);
    server_thread.join().unwrap().unwrap();
}
