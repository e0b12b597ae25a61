//! Sinks behind a proxy, and sinks that require a client certificate or have a certificate for another name.

use super::faults::{fault, send_failing_requests, start};
use crate::harness::certs::{Authority, write_secret};
use crate::harness::cluster::Cluster;
use crate::harness::sinks::{self, Receiver};
use crate::harness::wait::wait_for;
use std::sync::{Arc, Mutex};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};

/// The example of RFC 7617, and its encoding.
const CREDENTIALS: &str = "Aladdin:open sesame";
const ENCODED: &str = "QWxhZGRpbjpvcGVuIHNlc2FtZQ==";

const CLIENT: &str = "cert = \"client.pem\"\nkey = \"client.key\"\n";

/// Starts a proxy that connects every tunnel to `port`. Returns its URL and the requests that it has received.
async fn start_proxy(port: u16) -> (String, Arc<Mutex<String>>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let requests = Arc::<Mutex<String>>::default();
    let result = (format!("http://{}", listener.local_addr().unwrap()), requests.clone());
    tokio::spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            let requests = requests.clone();
            tokio::spawn(async move {
                let mut header = String::new();
                while !header.ends_with("\r\n\r\n") {
                    header.push(client.read_u8().await?.into());
                }
                requests.lock().unwrap().push_str(&header);
                if !header.contains(&format!("\r\nProxy-Authorization: Basic {ENCODED}\r\n")) {
                    return client.write_all(b"HTTP/1.1 407 No\r\nProxy-Authenticate: Basic\r\n\r\n").await;
                }
                client.write_all(b"HTTP/1.0 200 Connection established\r\n\r\n").await?;
                copy_bidirectional(&mut client, &mut TcpStream::connect(("127.0.0.1", port)).await?).await.map(drop)
            });
        }
    });
    result
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sinks_use_proxies_client_certificates_and_other_server_names() {
    let mut cluster = Cluster::prepare(3);
    let authority = &cluster.authority;
    let dir = &cluster.nodes[0].dir;
    let server = authority.renew_as("spiffe://test/x", &authority.issue("spiffe://test/x"), |params| {
        params.subject_alt_names = vec![rcgen::SanType::DnsName("ledger.invalid".try_into().unwrap())];
    });
    authority.issue("spiffe://test/sink").write(dir, "client");
    write_secret(&dir.join("proxy"), format!("{CREDENTIALS}\r\n").as_bytes());
    let receiver = Receiver::start_mutual(&server, &authority.pem()).await;
    let stranger = Receiver::start(Some(&Authority::new().issue("spiffe://other/x"))).await;
    let (proxy, proxy_requests) = start_proxy(receiver.port).await;
    let sink = |name: &str, more: &str| receiver.webhook(name, &format!("{CLIENT}{more}"));
    let login = format!("proxy = \"{proxy}\"\nproxy_credentials_file = \"proxy\"");
    let proxied = |name: &str, allow: &str| {
        let by_name = sink(name, &login).replace("https://127.0.0.1", "https://localhost");
        by_name.replace("\"127.0.0.0/8\"", allow)
    };
    let loopback = "\"127.0.0.0/8\", \"::1\"";
    let config = [
        sink("named", "server_name = \"ledger.invalid\""),
        sink("any-name", "verify = \"ca\""),
        proxied("proxied", loopback) + "server_name = \"ledger.invalid\"\n",
        sink("host-name", ""),
        sink("wrong-name", "server_name = \"other.invalid\""),
        stranger.webhook("wrong-ca", "verify = \"ca\""),
        receiver.webhook("no-cert", "verify = \"ca\""),
        sink("no-login", &format!("proxy = \"{proxy}\"")),
        proxied("private", ""),
        proxied("misdirected", loopback),
    ];
    sinks::configure(&cluster, 0, &config.concat());
    start(&mut cluster, 0).await;
    let emitted = send_failing_requests(&cluster, 1).await;

    for name in ["named", "any-name", "proxied"] {
        receiver.receive_until(name, emitted.last().unwrap()).await;
    }
    for (name, expected) in [
        ("host-name", "not valid for name"),
        ("wrong-name", "not valid for name"),
        ("wrong-ca", "invalid peer certificate"),
        // The server's TLS alert races with its closing of the connection, so the text varies.
        ("no-cert", ""),
        ("no-login", "407 Proxy Authentication Required: set or correct `proxy_credentials_file`"),
        ("private", "is a private address"),
        ("misdirected", "not valid for name"),
    ] {
        let fault = fault(&cluster, name).await;
        assert!(fault.contains(expected) && receiver.deliveries(name).is_empty(), "{name}: {fault}");
    }
    let requests = proxy_requests.lock().unwrap().clone();
    assert!(requests.contains(&format!("CONNECT localhost:{} HTTP/1.1\r\n", receiver.port)), "{requests}");
    assert!(!requests.contains("/proxied"), "{requests}");

    let plain = receiver.webhook("s", &login).replace("https://127.0.0.1", "http://localhost");
    for (wrong, expected) in [
        (sink("s", "verify = \"ca\"").replace("ca = \"../ca.pem\"", ""), "requires `ca`"),
        (sink("s", "").replace("key = \"client.key\"", ""), "must be set together"),
        (sink("s", "").replace("client.key", "../node-2/node.key"), "for the private key in `key`"),
        (sink("s", "").replace("client.key", "node.key"), "the node's own TLS key"),
        (sink("s", "").replace("https:", "http:"), "require an https://"),
        (sink("s", &login.replace("//", "//a:sesame@")), "must not contain a user name"),
        (sink("s", &login.replace("http:", "socks5:")), "http://host:port"),
        (plain, "how the proxy resolves"),
    ] {
        sinks::configure(&cluster, 0, &wrong);
        cluster.sighup(0);
        let refused = async || cluster.at(0).node().await.ok()?.work.reload?.1.filter(|fault| fault.contains(expected));
        wait_for(&format!("the reload is refused with {expected}"), refused).await;
    }
    assert!(!cluster.log_of(0).contains("sesame") && !cluster.log_of(0).contains(ENCODED));
}
