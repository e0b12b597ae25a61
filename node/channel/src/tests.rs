use crate::console::{Submit, Submitted};
use crate::frame::{Body, Frame, Head};
use crate::process::{LogLine, Ping};
use crate::{Call, Channel, Handlers, MESSAGE_MAX_BYTES, Proto, is_unavailable};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt as _, StreamExt as _};
use std::io::{self, ErrorKind};
use std::sync::Arc;
use tally_domain::dsse::Envelope;
use tally_domain::{Reason, Refusal};
use tokio::io::AsyncWriteExt as _;
use tokio::net::UnixStream;
use tokio::sync::Semaphore;
use tokio::task::JoinHandle;

struct Side {
    channel: Channel,
    handlers: Handlers,
    driver: JoinHandle<io::Result<()>>,
}

fn side(socket: UnixStream) -> Side {
    let (channel, driver) = Channel::new();
    let handlers = Handlers::default();
    Side {
        channel,
        handlers: handlers.clone(),
        driver: tokio::spawn(async move { driver.run(socket, &handlers).await }),
    }
}

fn pair() -> [Side; 2] {
    <[UnixStream; 2]>::from(UnixStream::pair().unwrap()).map(side)
}

#[tokio::test]
async fn a_handler_can_call_back_and_errors_keep_their_details() {
    let [node, helper] = pair();
    helper.handlers.on(&Arc::new(helper.channel.clone()), |node, _: Ping| async move {
        node.call(LogLine::Info("text".into())).await.map(|()| "logged".to_owned())
    });
    assert!(is_unavailable(&helper.channel.call(Ping).await.unwrap_err()), "each side serves only its own calls");
    node.handlers.on_blocking(&Arc::new(()), |_, _: LogLine| Err(Refusal::malformed("line")));
    assert_eq!(node.channel.call(Ping).await, Err(Refusal::malformed("line")));
    node.handlers.on_blocking(&Arc::new(()), |_, _: LogLine| Ok(()));
    let reply = tokio::task::spawn_blocking(move || node.channel.call_blocking(Ping));
    assert_eq!(reply.await.unwrap().unwrap(), "logged");
}

#[tokio::test]
async fn closing_fails_waiting_and_later_calls() {
    let (socket, mut other) = UnixStream::pair().unwrap();
    let node = side(socket);
    let close = async move { drop(Frame::read(&mut other).await.unwrap()) };
    let (outcome, ()) = tokio::join!(node.channel.call(Ping), close);
    assert!(is_unavailable(&outcome.unwrap_err()));
    node.channel.closed().await;
    assert!(is_unavailable(&node.channel.call_blocking(Ping).unwrap_err()));
}

#[tokio::test]
async fn calls_beyond_the_slots_are_refused_and_the_others_complete() {
    let [node, helper] = pair();
    let gate = Arc::new(Semaphore::new(0));
    helper.handlers.on(&gate, |gate, _: Ping| async move {
        drop(gate.acquire().await);
        Ok(String::new())
    });
    let mut calls: FuturesUnordered<_> = (0..65).map(|_| node.channel.call(Ping)).collect();
    assert_eq!(calls.next().await.unwrap().unwrap_err().reason, Reason::Overloaded);
    gate.close();
    assert_eq!(calls.collect::<Vec<_>>().await, vec![Ok(String::new()); 64]);
    node.channel.call(Ping).await.unwrap();
}

#[tokio::test]
async fn the_queue_to_a_side_that_reads_nothing_is_bounded() {
    let (channel, _driver) = Channel::new();
    let first_outcome = (0..1000).find_map(|_| channel.call(Ping).now_or_never());
    assert_eq!(first_outcome.unwrap().unwrap_err().reason, Reason::Overloaded);
    assert_eq!(channel.wait_for_room().now_or_never(), None);
}

#[tokio::test]
async fn a_malformed_or_oversized_frame_ends_the_channel() {
    let too_long = u32::try_from(MESSAGE_MAX_BYTES + 1).unwrap().to_le_bytes();
    let long_body = [[2, 0, 0, 0, 1, 0].as_slice(), &too_long].concat();
    for bytes in [vec![0, 0, 1, 0], vec![2, 0, 0, 0, 9, 0], vec![3, 0, 0, 0, 1, 0, 0], long_body] {
        let (socket, mut other) = UnixStream::pair().unwrap();
        let node = side(socket);
        other.write_all(&bytes).await.unwrap();
        assert_eq!(node.driver.await.unwrap().unwrap_err().kind(), ErrorKind::InvalidData);
        assert!(node.channel.is_closed());
    }
}

#[tokio::test]
async fn a_malformed_body_fails_only_its_own_call() {
    let (socket, mut other) = UnixStream::pair().unwrap();
    let node = side(socket);
    node.handlers.on_blocking(&Arc::new(()), |_, _: LogLine| Ok(()));
    let garbage = |head| Frame { head, body: Body::new(vec![0xff]) };
    garbage(Head::Reply { id: 99 }).write(&mut other).await.unwrap();
    garbage(Head::Call { id: 7, name: LogLine::NAME.into() }).write(&mut other).await.unwrap();
    assert!(matches!(Frame::read(&mut other).await.unwrap().head, Head::Refusal { id: 7 }));
    for head in [Head::Reply { id: 0 }, Head::Refusal { id: 1 }] {
        let answer = async {
            Frame::read(&mut other).await.unwrap();
            garbage(head).write(&mut other).await.unwrap();
        };
        assert!(is_unavailable(&tokio::join!(node.channel.call(Ping), answer).0.unwrap_err()));
    }
    assert!(!node.channel.is_closed());
}

#[tokio::test]
async fn an_envelope_of_countless_empty_signatures_reaches_no_handler() {
    let [node, helper] = pair();
    node.handlers.on_blocking(&Arc::new(()), |_, _: Submit| Ok(Submitted::default()));
    for (count, expected) in [(1, None), (Submit::MAX_BYTES / 2, Some(Reason::Oversized))] {
        let mut envelope = Envelope::default();
        envelope.signatures.resize_with(count, Default::default);
        let refusal = helper.channel.call(Submit(Proto(envelope))).await.err();
        assert_eq!(refusal.map(|refusal| refusal.reason), expected);
    }
}
