//! The collector's probes, metrics and log.

use super::{URL, configure, http, submission_by};
use crate::harness::cluster::{Cluster, KillOnDrop};
use crate::harness::requests::key;
use crate::harness::wait::wait_blocking;
use crate::harness::{ports, programs};
use std::io::Write as _;
use std::net::TcpStream;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::process::Command;

pub(super) fn probes_are_private_and_a_blocked_log_stops_nothing(cluster: &Cluster) {
    for (domain, readiness, stored) in
        [("cards", (200, "ready"), 200), ("shared", (503, "key_unusable"), 503), ("none", (503, "key_unusable"), 503)]
    {
        let public = format!("127.0.0.1:{}", ports::free());
        let monitor = format!("127.0.0.1:{}", ports::free());
        let settings = format!("listen = \"{public}\"\nmonitor_listen = \"{monitor}\"\nurl = \"{URL}\"");
        let config = configure(cluster, "health.toml", &settings, &format!("[{domain:?}]"), "https://tea.example.com");
        let (_unread, log) = full_socket();
        let mut command = Command::new(programs::path("tally-collect"));
        let _process = KillOnDrop(command.args(["serve", "--config"]).arg(config).stderr(log).spawn().unwrap());
        wait_blocking("the collector listens", || TcpStream::connect(&monitor).ok());

        assert_eq!(http(&monitor, "GET /healthz", "", "").0, 200);
        wait_blocking(readiness.1, || {
            let (status, _, body) = http(&monitor, "GET /readyz", "", "");
            ((status, body.trim()) == readiness).then_some(())
        });
        let card = submission_by(cluster, "shop", |ticket| ticket.domain = key(domain)).to_string();
        assert_eq!(http(&public, "POST /shops/tea/cards", "content-type: application/json\r\n", &card).0, stored);
        let metrics = http(&monitor, "GET /metrics", "", "").2;
        assert!(
            metrics.contains(&format!(r#"tally_collect_calls_total{{api="cards",status="{stored}"}} 1"#)),
            "{metrics}"
        );
        assert_eq!(["GET /metrics", "GET /readyz"].map(|request| http(&public, request, "", "").0), [404; 2]);
    }
}

/// Returns the reading end, and a writing end on which every write blocks.
fn full_socket() -> (UnixStream, OwnedFd) {
    let (reader, mut writer) = UnixStream::pair().unwrap();
    writer.set_nonblocking(true).unwrap();
    while writer.write_all(&[0; 1024]).is_ok() {}
    writer.set_nonblocking(false).unwrap();
    (reader, writer.into())
}
