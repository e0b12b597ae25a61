//! Reloading TLS certificates while the node runs.

mod sdk;

use crate::harness::certs::{Authority, IssuedCert};
use crate::harness::cluster::{CLUSTER, Cluster, TENANT, bundle_toml};
use crate::harness::raw;
use crate::harness::states::wait_for_clock;
use crate::harness::telemetry;
use crate::harness::wait::{wait_for, wait_until};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, HandshakeKind, RootCertStore};
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use tally_domain::{Reason, UnixMillis};
use tally_proto::v1;
use tokio::io::AsyncReadExt as _;
use tonic::transport::Channel;
use tonic_types::StatusExt as _;

async fn status(channel: &Channel) -> Result<v1::GetStatusResponse, tonic::Status> {
    let mut service = v1::node_service_client::NodeServiceClient::new(channel.clone());
    service.get_status(v1::GetStatusRequest {}).await.map(tonic::Response::into_inner)
}

/// Makes the node reload its files, and returns the error that it reports, or an empty string.
async fn reload_files(cluster: &Cluster, channel: &Channel) -> String {
    let before = status(channel).await.unwrap().reload.map(|r| r.at_ms);
    // Reloads are told apart by their times.
    wait_for_clock(UnixMillis(before.unwrap_or(0))).await;
    cluster.sighup(0);
    let newer = async || status(channel).await.unwrap().reload.filter(|reload| Some(reload.at_ms) != before);
    wait_for("the node reloads", newer).await.fault
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn certificates_are_reloaded_and_invalid_ones_change_nothing() {
    let mut cluster = Cluster::prepare(1);
    cluster.launch(0, &[]);
    cluster.wait_serving(0).await;
    let old = raw::as_client(&cluster, 0).await;
    assert!(status(&old).await.unwrap().reload.is_none());

    let dir = cluster.nodes[0].dir.clone();
    let new = Authority::new();
    let node = new.renew(&format!("spiffe://{CLUSTER}/node/node-1"), &cluster.nodes[0].tls);
    let client = new.renew(&format!("spiffe://{CLUSTER}/client/payouts-1"), &cluster.clients["payouts-1"].tls);

    // Half of a CA change: the node's certificate is not from the configured CA.
    std::fs::write(dir.join("node.pem"), &node.cert).unwrap();
    let fault = reload_files(&cluster, &old).await;
    assert!(fault.contains("node.pem is not valid now under"), "{fault}");
    let failed = || telemetry::metric_value(&cluster, 0, "tally_reload_failed");
    assert!(cluster.log_of(0).contains("reload refused") && failed() == 1.0);
    status(&raw::as_client(&cluster, 0).await).await.unwrap();
    std::fs::write(dir.join("node.pem"), "nonsense").unwrap();
    assert!(reload_files(&cluster, &old).await.contains("holds no certificate"));

    // Complete the change. New connections work under the new CA but not the old one, and existing connections stay
    // open.
    std::fs::write(dir.join("node.pem"), &node.cert).unwrap();
    std::fs::write(cluster.dir.path().join("ca.pem"), new.pem()).unwrap();
    assert_eq!(reload_files(&cluster, &old).await, "");
    assert_eq!(failed(), 0.0);
    let fresh = raw::connect_with_ca(&new, &cluster, 0, &client).await.unwrap();
    assert_eq!(status(&fresh).await.unwrap().node, "node-1");
    assert!(raw::connect_with_ca(&cluster.authority, &cluster, 0, &client).await.is_err());
    status(&old).await.unwrap();

    // Editing the policy directory and reloading does not change the policy.
    let bundle = cluster.dir.path().join("policy/bundle.toml");
    std::fs::write(&bundle, bundle_toml(2)).unwrap();
    let fault = reload_files(&cluster, &old).await;
    assert!(fault.contains("policy propose") && status(&old).await.unwrap().bundle_version == 1, "{fault}");
    expired_tls_certificate_is_rejected(&cluster, &new, &client).await;
}

/// An expired certificate is rejected on open connections and in running streams, and TLS session resumption cannot
/// extend it.
async fn expired_tls_certificate_is_rejected(cluster: &Cluster, authority: &Authority, client: &IssuedCert) {
    let ends = SystemTime::now() + Duration::from_secs(10);
    let uri = format!("spiffe://{CLUSTER}/client/payouts-1");
    let short = authority.renew_as(&uri, client, |params| params.not_after = ends.into());
    let open = raw::connect_with_ca(authority, cluster, 0, &short).await.unwrap();
    status(&open).await.unwrap();
    let mut service = v1::signing_service_client::SigningServiceClient::new(open.clone());
    let request = v1::WatchRequestsRequest { tenant: TENANT.into(), cursor: String::new() };
    let mut watched = service.watch_requests(request).await.unwrap().into_inner();
    assert!(watched.message().await.unwrap().is_some());
    assert_eq!(connect_twice(cluster, authority, &short).await, [HandshakeKind::Full; 2]);

    let ended = watched.message().await.unwrap_err();
    for refused in [ended, status(&open).await.unwrap_err()] {
        let detail = refused.get_details_error_info().unwrap().metadata["detail"].clone();
        assert!(detail.contains("the TLS certificate of this connection expired at"), "{detail}");
        assert_eq!(raw::reason_and_code::<()>(Err(refused)).1, Reason::UnknownClient);
    }
    // The node soon closes the connection. Otherwise a client with a renewed certificate would never present it.
    let is_closed = async || status(&open).await.unwrap_err().get_details_error_info().is_none();
    wait_until("the node closes the connection", is_closed).await;
    // New connections fail, and the SDK reports why.
    std::fs::write(cluster.dir.path().join("payouts-1/client.pem"), &short.cert).unwrap();
    let reported = cluster.at(0).node().await.unwrap_err().to_string();
    assert!(reported.contains("the profile's TLS certificate expired"), "{reported}");
}

/// Connects twice with a client that stores session tickets, and returns the kind of each handshake.
async fn connect_twice(cluster: &Cluster, authority: &Authority, client_cert: &IssuedCert) -> [HandshakeKind; 2] {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_slice(authority.pem().as_bytes()).unwrap()).unwrap();
    let chain = vec![CertificateDer::from_pem_slice(client_cert.cert.as_bytes()).unwrap()];
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let config = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions().unwrap();
    let config = config.with_root_certificates(roots);
    let key = PrivateKeyDer::from_pem_slice(client_cert.key.as_bytes()).unwrap();
    let mut config = config.with_client_auth_cert(chain, key).unwrap();
    config.alpn_protocols = vec![b"h2".to_vec()];
    let connector = tokio_rustls::TlsConnector::from(Arc::new(config));
    let shake = async || {
        let tcp = tokio::net::TcpStream::connect(("127.0.0.1", cluster.nodes[0].port)).await.unwrap();
        let mut stream = connector.connect("localhost".try_into().unwrap(), tcp).await.unwrap();
        // Session tickets would arrive before the first HTTP/2 bytes.
        stream.read_u8().await.unwrap();
        stream.get_ref().1.handshake_kind().unwrap()
    };
    [shake().await, shake().await]
}

/// cert-manager writes RSA as PKCS#1 unless told otherwise, and P-256 as SEC1; certbot writes PKCS#8. Kubernetes and
/// certbot both give links into a folder, and renew by pointing a link at another one.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tls_keys_written_and_renewed_by_cert_manager_and_certbot_are_accepted() {
    let mut cluster = Cluster::prepare(1);
    let dir = cluster.nodes[0].dir.clone();
    let uri = format!("spiffe://{CLUSTER}/node/node-1");
    let roster = std::fs::read_to_string(cluster.file("policy/roster.toml")).unwrap();
    let link = |name: &str, to: &str| {
        std::os::unix::fs::symlink(to, dir.join("..new")).unwrap();
        std::fs::rename(dir.join("..new"), dir.join(name)).unwrap();
    };
    link("node.key", "..data/tls.key");
    link("node.pem", "..data/tls.pem");
    for (form, phrase) in [
        ("RSA PRIVATE KEY", "genrsa -traditional 2048"),
        ("EC PRIVATE KEY", "ecparam -genkey -noout -name prime256v1"),
        ("PRIVATE KEY", "genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256"),
    ] {
        let created = std::process::Command::new("openssl").args(phrase.split(' ')).output().unwrap();
        let key = String::from_utf8(created.stdout).unwrap();
        assert!(key.starts_with(&format!("-----BEGIN {form}-----")), "{phrase}");
        let issue = |folder: String| {
            let issued = cluster
                .authority
                .renew(&uri, &IssuedCert { cert: String::new(), key: key.clone(), spki: String::new() });
            std::fs::create_dir(dir.join(&folder)).unwrap();
            IssuedCert { cert: issued.cert + &cluster.authority.pem(), key: key.clone(), spki: String::new() }
                .write(&dir.join(&folder), "tls");
            (folder, issued.spki)
        };
        let (first, spki) = issue(format!("..{form} 1"));
        let (renewed, _) = issue(format!("..{form} 2"));
        std::fs::write(cluster.file("policy/roster.toml"), roster.replace(&cluster.nodes[0].tls.spki, &spki)).unwrap();
        link("..data", &first);
        cluster.launch(0, &[]);
        cluster.wait_serving(0).await;
        link("..data", &renewed);
        std::fs::remove_dir_all(dir.join(first)).unwrap();
        assert_eq!(reload_files(&cluster, &raw::as_client(&cluster, 0).await).await, "", "{form}");
        status(&raw::as_client(&cluster, 0).await).await.unwrap();
        cluster.stop(0);
    }
}
