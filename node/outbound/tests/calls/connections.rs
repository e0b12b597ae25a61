use super::rig::{Rig, der, route, secret, send, wait_for};
use crate::test_processor::{Behavior, TestProcessor, Tls};
use tally_outbound::{NotConfigured, NotSent};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{JoinHandle, JoinSet};

async fn assert_fails(rig: &Rig, expected: &str) {
    let failure = rig.not_sent().await;
    assert!(matches!(&failure, NotSent::Failed(detail) if detail.contains(expected)), "{failure}");
}

#[tokio::test]
async fn credentials_are_bound_to_their_host_and_port() {
    let rig = Rig::unconfigured(Tls::Modern).await;
    assert_eq!(rig.outbound.check(&rig.route), Err(NotConfigured::UnknownName));
    rig.configure(|_, _| {});
    let other = TestProcessor::start(Tls::Modern).unwrap();
    for route in [route("localhost", rig.server.port, "60s"), route("127.0.0.1", other.port, "60s")] {
        assert_eq!(rig.outbound.check(&route), Err(NotConfigured::OtherHost));
        assert_eq!(rig.outbound.connect(&route).await.err(), Some(NotConfigured::OtherHost.into()));
    }
    assert_eq!(rig.outbound.check(&rig.route), Ok(()));
}

#[tokio::test]
async fn a_private_address_an_unknown_authority_and_a_failed_handshake_send_nothing() {
    let mut rig = Rig::start().await;
    rig.server.set(Behavior::Refuse);
    assert_fails(&rig, "TLS handshake").await;
    rig.server.set(Behavior::Approve);
    let stranger = TestProcessor::start(Tls::Modern).unwrap();
    rig.configure(|settings, _| settings.tls.roots = vec![der(&stranger.ca)]);
    assert_fails(&rig, "invalid peer certificate").await;

    let refused = rig.processor(|settings, _| settings.allow.clear()).err().unwrap();
    assert!(refused.to_string().contains("add \"127.0.0.1/32\" to `allow`"), "{refused}");
    rig.configure(|settings, _| (settings.host, settings.allow) = ("LocalHost".into(), Vec::new()));
    rig.route = route("localhost", rig.server.port, "60s");
    assert_fails(&rig, "is a private address").await;
    assert_eq!(rig.server.count(), 0);
}

/// A proxy for one connection, which it answers with `status` and then joins to `port`. Returns its URL and the request.
async fn proxy(status: u16, port: u16) -> (String, JoinHandle<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let serve = async move {
        let mut client = listener.accept().await.unwrap().0;
        let mut request = String::new();
        while !request.ends_with("\r\n\r\n") {
            request.push(client.read_u8().await.unwrap().into());
        }
        client.write_all(format!("HTTP/1.1 {status} Test\r\n\r\n").as_bytes()).await.unwrap();
        let mut server = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
        drop(tokio::io::copy_bidirectional(&mut client, &mut server).await);
        request
    };
    (url, tokio::spawn(serve))
}

#[tokio::test]
async fn a_proxy_gets_the_name_and_cannot_divert_the_request() {
    let mut rig = Rig::unconfigured(Tls::Modern).await;
    let port = rig.server.port;
    let impostor = TestProcessor::start(Tls::Modern).unwrap();
    rig.route = route("localhost", port, "60s");
    let use_proxy = |url| {
        rig.configure(|settings, secrets| {
            settings.host = "localhost".into();
            settings.allow = Vec::new();
            settings.proxy = Some(url);
            secrets.proxy = secret("Aladdin:open sesame");
        });
    };
    let (url, request) = proxy(200, port).await;
    use_proxy(url);
    assert_eq!(rig.forward().await.unwrap().status, 200);
    let expected = format!(
        "CONNECT localhost:{port} HTTP/1.1\r\nHost: localhost:{port}\r\n\
         Proxy-Authorization: Basic QWxhZGRpbjpvcGVuIHNlc2FtZQ==\r\n\r\n"
    );
    assert_eq!(request.await.unwrap(), expected);
    assert!(!rig.server.received()[0].headers.contains_key("proxy-authorization"));

    use_proxy(proxy(407, port).await.0);
    assert_fails(&rig, "`proxy_credentials_file`").await;
    use_proxy(proxy(200, impostor.port).await.0);
    assert_fails(&rig, "invalid peer certificate").await;
    assert_eq!((rig.server.count(), impostor.count()), (1, 0));
}

#[tokio::test]
async fn slots_bound_concurrent_calls_and_a_dropped_connection_sends_nothing() {
    let rig = Rig::unconfigured(Tls::Modern).await;
    rig.configure(|settings, _| settings.slots = 201);
    rig.server.set(Behavior::Stall);
    let mut calls = JoinSet::new();
    for _ in 0..200 {
        calls.spawn(send(rig.connect().await, rig.route.clone()));
    }
    let unused = rig.connect().await;
    assert_eq!(rig.not_sent().await, NotSent::Busy);
    drop(unused);
    wait_for(|| (rig.server.closed_unused() == 1).then_some(())).await;
    calls.spawn(send(rig.connect().await, rig.route.clone()));
    rig.wait_for_requests(201).await;

    // A reload neither frees the slots nor disturbs the calls.
    rig.configure(|settings, _| settings.slots = 201);
    assert_eq!(rig.not_sent().await, NotSent::Busy);
    rig.server.set(Behavior::Approve);
    let ids = calls.join_all().await.into_iter().map(|response| response.unwrap().filtered.fields["id"].clone());
    assert_eq!(ids.collect::<std::collections::BTreeSet<_>>().len(), 201);
    assert_eq!(rig.forward().await.unwrap().filtered.fields["id"], "ch_202");
}
