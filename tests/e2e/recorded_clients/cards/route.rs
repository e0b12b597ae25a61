//! The recorded routes, and the processor behind them.

use crate::harness::cluster::Cluster;
use crate::harness::processor::{self, DOMAIN, FORWARD_RULE, TestProcessor, Tls};
use crate::harness::recorded::replace;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};

pub fn prepare(cluster: &Cluster, processor: &TestProcessor) {
    processor::append(&cluster.file("policy/policy.cedar"), FORWARD_RULE);
    processor::write_routes(&cluster.file("policy"), DOMAIN, processor);
    processor::configure(cluster, "test", processor);
}

/// Starts a new processor for the recorded routes. The signed bundle names the former processor's port, which may be
/// taken now, so the nodes get a proxy that leads to the new one.
pub async fn reconnect(cluster: &Cluster) -> TestProcessor {
    let processor = TestProcessor::start(Tls::Modern).unwrap();
    let proxy = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let table = format!("[[processor]]\nproxy = \"http://{}\"", proxy.local_addr().unwrap());
    for node in &cluster.nodes {
        std::fs::write(node.dir.join("test-ca.pem"), &processor.ca).unwrap();
        replace(&node.dir.join("node.toml"), "[[processor]]", &table);
    }
    let port = processor.port;
    tokio::spawn(async move {
        while let Ok((node, _)) = proxy.accept().await {
            tokio::spawn(tunnel(node, port));
        }
    });
    processor
}

async fn tunnel(mut node: TcpStream, port: u16) -> std::io::Result<()> {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(node.read_u8().await?);
    }
    node.write_all(b"HTTP/1.1 200 Connection established\r\n\r\n").await?;
    copy_bidirectional(&mut node, &mut TcpStream::connect(("127.0.0.1", port)).await?).await.map(drop)
}
