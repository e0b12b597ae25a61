use super::*;
use tally_domain::SecretBytes;
use tally_ports::hsm::{BreakerState, HsmError, HsmStatus, Isolation, Latency, PinState};

fn encode_response<T: WireResult>(result: &T) -> Vec<u8> {
    postcard::to_stdvec(&result.pack()).unwrap()
}

#[test]
fn frames_round_trip_and_stream_ends_at_a_frame_boundary() {
    let frames = [frame(7, &Request::Status).unwrap(), frame(u64::MAX, &Response::Bytes(Bytes(&[5; 300]))).unwrap()];
    let all = frames.iter().flat_map(|f| f.iter().copied()).collect::<Vec<_>>();
    let mut from = all.as_slice();
    let (id, first) = read(&mut from).unwrap().unwrap();
    assert!(id == 7 && matches!(body(&first), Ok(Request::Status)));
    let (id, second) = read(&mut from).unwrap().unwrap();
    assert!(id == u64::MAX && outcome::<Vec<u8>>(&second).unwrap() == Ok(vec![5; 300]));
    assert!(read(&mut from).unwrap().is_none());
    for cut in (1..frames[0].len()).chain(frames[0].len() + 1..all.len()) {
        let mut from = &all[..cut];
        let last = std::iter::from_fn(|| read(&mut from).transpose()).last();
        assert!(last.is_some_and(|end| end.is_err()), "cut after {cut} bytes");
    }
}

#[test]
fn a_frame_that_is_too_long_or_too_short_is_not_read_and_not_written() {
    let too_long = u32::try_from(FRAME_MAX_BYTES + 1).unwrap();
    for length in [0, 7, too_long, u32::MAX] {
        let bytes = [&length.to_le_bytes()[..], &[0; 64]].concat();
        assert_eq!(read(&mut bytes.as_slice()).unwrap_err().kind(), ErrorKind::InvalidData, "{length}");
    }
    let most = vec![0; FRAME_MAX_BYTES];
    assert!(frame(1, &Response::Bytes(Bytes(&most))).is_none());
    assert!(frame(1, &Response::Bytes(Bytes(&most[..FRAME_MAX_BYTES - 100]))).is_some());
}

#[test]
fn truncated_body_wrong_type_and_trailing_bytes_are_rejected() {
    let whole = encode_response(&SecretBytes::new(b"secret".to_vec()));
    assert_eq!(outcome::<SecretBytes>(&whole).unwrap().unwrap().expose(), b"secret");
    for cut in 0..whole.len() {
        assert_eq!(outcome::<Vec<u8>>(&whole[..cut]), Err(Malformed));
    }
    assert_eq!(outcome::<Vec<u8>>(&[whole.as_slice(), &[0]].concat()), Err(Malformed));
    // A response of the wrong type for the request.
    assert_eq!(outcome::<()>(&whole), Err(Malformed));
    assert_eq!(outcome::<Vec<u8>>(&encode_response(&())), Err(Malformed));
    assert!(outcome::<()>(&[0xff; 16]).is_err());
}

#[test]
fn errors_and_status_round_trip() {
    let errors = [
        HsmError::Integrity,
        HsmError::KeyNotFound { detail: "a".into() },
        HsmError::KeyExists { detail: "b".into() },
        HsmError::Configuration { detail: "c".into() },
        HsmError::PinRefused,
        HsmError::Device { operation: "C_Sign", code: "CKR_DEVICE_ERROR".into() },
        HsmError::Deadline { operation: "signing", started: true },
        HsmError::Deadline { operation: "signing", started: false },
        HsmError::Down { detail: "d".into() },
        HsmError::Busy,
        HsmError::Unsupported { detail: "e".into() },
    ];
    for error in errors {
        let bytes = postcard::to_stdvec(&Response::Failed(WireError::from(&error))).unwrap();
        assert_eq!(outcome::<()>(&bytes).unwrap(), Err(error));
    }
    for (breaker, pin) in [
        (BreakerState::Closed, PinState::Good),
        (BreakerState::Open, PinState::CountLow),
        (BreakerState::HalfOpen, PinState::FinalTry),
        (BreakerState::Closed, PinState::Refused),
        (BreakerState::Closed, PinState::Locked),
    ] {
        let status = HsmStatus {
            module: "/m.so".into(),
            model: "ACME vault".into(),
            label: "node-1".into(),
            serial: "01".into(),
            hardware: "1.0".into(),
            firmware: "2.6".into(),
            cryptoki: "2.40".into(),
            isolation: Isolation::Process,
            process: None,
            restarts: 0,
            capabilities: "many".into(),
            warnings: vec!["a warning".into()],
            sessions: 4,
            hung_workers: 1,
            queued: 9,
            breaker,
            pin,
            fault: Some(HsmError::Busy),
            last_signed_ms_ago: Some(3),
            latencies: vec![Latency { operation: "signing", count: 8, p50_us: 10, p99_us: 90 }],
            standby: None,
        };
        assert_eq!(outcome::<HsmStatus>(&encode_response(&status)).unwrap().unwrap(), status);
    }
}

#[test]
fn malformed_input_is_rejected_without_a_panic() {
    // Every small body, and bodies that claim long contents.
    for first in 0..=u8::MAX {
        for second in 0..=u8::MAX {
            for rest in [&[][..], &[0xff; 9], &[0; 40]] {
                let bytes = [&[first, second], rest].concat();
                drop(outcome::<HsmStatus>(&bytes));
                drop(body::<Request<'_>>(&bytes));
                drop(body::<Hello>(&bytes));
            }
        }
    }
}

#[test]
fn error_that_reports_a_version_mismatch_keeps_its_encoding() {
    assert_eq!(outcome::<()>(&[0, 3, 1, b'v']), Ok(Err(HsmError::Configuration { detail: "v".into() })));
}
