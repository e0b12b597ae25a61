//! Reads and writes the frames between a node and `hsmd`, for tests with malformed frames.

use crate::wire::{self, Bytes, Hello, Liveness, Request, Response, WireRowCiphertext};
use serde::{Deserialize, Serialize};

/// All frames at the beginning of `bytes`, and whether nothing follows them.
pub fn read_all(mut bytes: &[u8]) -> (Vec<(u64, Vec<u8>)>, bool) {
    let mut frames = Vec::new();
    loop {
        match wire::read(&mut bytes) {
            Ok(Some((id, body))) => frames.push((id, body.to_vec())),
            Ok(None) => return (frames, true),
            Err(_) => return (frames, false),
        }
    }
}

/// A frame with these bytes as its body.
pub fn encode_frame(id: u64, body: &[u8]) -> Vec<u8> {
    /// Bytes without a length before them.
    struct Raw<'a>(&'a [u8]);
    impl Serialize for Raw<'_> {
        fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
            use serde::ser::SerializeTuple as _;
            let mut tuple = serializer.serialize_tuple(self.0.len())?;
            self.0.iter().try_for_each(|byte| tuple.serialize_element(byte))?;
            tuple.end()
        }
    }
    wire::frame(id, &Raw(body)).map(|frame| frame.to_vec()).unwrap_or_default()
}

/// Decodes a body as the message type selected by `kind`, and encodes it again.
pub fn round_trip(kind: u8, body: &[u8]) -> Option<Vec<u8>> {
    match kind {
        0 => reencode::<Hello>(body),
        1 => reencode::<Request<'_>>(body),
        2 => reencode::<Response<'_>>(body),
        _ => None,
    }
}

fn reencode<'a, T: Serialize + Deserialize<'a>>(body: &'a [u8]) -> Option<Vec<u8>> {
    wire::body::<T>(body).ok().and_then(|read| postcard::to_stdvec(&read).ok())
}

/// Example bodies, each with its kind for [`round_trip`].
pub fn examples() -> Vec<(u8, Vec<u8>)> {
    let row_seal = WireRowCiphertext { iv: [1; 12], ciphertext: Bytes(b"sealed") };
    let requests = [
        Request::Seal { id: [1; 16], aad: Bytes(b"aad"), plaintext: Bytes(b"share") },
        Request::Sign { id: [2; 16], scheme: 1, to_sign: Bytes(&[3; 32]) },
        Request::ReplicateKek { id: [4; 16], transfer: Bytes(b"wrapped") },
        Request::Fingerprints { key: [5; 16], inputs: vec![Bytes(b"4111"), Bytes(b"")] },
        Request::Status,
        Request::GenerateTransferKey { moduli: [Bytes(b"one"), Bytes(b"other")] },
    ];
    let responses = [
        Response::Done,
        Response::Bytes(Bytes(b"bytes")),
        Response::Identity("ed25519:00".into()),
        Response::DataKey { plaintext: Bytes(&[1; 32]), sealed: Bytes(b"sealed") },
        Response::WrappedTransferKeys([b"one".to_vec(), b"two".to_vec()]),
        Response::Fingerprints(vec![[6; 32]; 2]),
        Response::SealedRows(vec![row_seal]),
        Response::UnsealedRows(vec![None, Some(Bytes(b"4111"))]),
        Response::Liveness(Liveness { stuck: false, stays_down: true, pin_refused: false }),
    ];
    let bytes = |kind, body: Result<Vec<u8>, _>| body.ok().map(|body: Vec<u8>| (kind, body));
    let requests = requests.iter().filter_map(|request| bytes(1, postcard::to_stdvec(request)));
    let responses = responses.iter().filter_map(|response| bytes(2, postcard::to_stdvec(response)));
    requests.chain(responses).collect()
}
