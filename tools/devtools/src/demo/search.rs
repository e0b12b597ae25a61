//! Searches traces, metrics and files for the deleted card number. Also checks that the traces include the tokenization
//! call, so that the search cannot pass merely because nothing was recorded.

use super::collector::Collector;
use super::token::CARD;
use super::tour::{StepReport, Tour};
use crate::dev::cluster::NODE_LOG;
use anyhow::{Context as _, ensure};
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

/// The text that precedes the metrics address in a node's log.
const METRICS_LOG_PREFIX: &str = "shows metrics address=";

/// The span name of the call that submitted the card number.
const TOKENIZE_SPAN: &str = "TokenService/Tokenize";

/// The metric label of the same call.
const TOKENIZE_LABEL: &str = "method=\"Tokenize\"";

/// Timeout for the metrics page, which a node serves immediately.
const METRICS_TIMEOUT: Duration = Duration::from_secs(10);

/// Longest wait for spans, which nodes send every five seconds.
const SPANS_TIMEOUT: Duration = Duration::from_secs(30);

/// Configures every node in a directory to serve metrics and export spans. Call this before the nodes start.
pub fn enable_telemetry(dir: &Path, collector: &Collector) -> anyhow::Result<()> {
    for node in nodes(dir)? {
        let added =
            format!("\n[metrics]\nlisten = \"127.0.0.1:0\"\n\n[traces]\nendpoint = \"{}\"\n", collector.endpoint());
        crate::dev::files::append(&node.join("node.toml"), &added)?;
    }
    Ok(())
}

/// Waits until the collector has the span of the `Tokenize` call. Call this before killing a node, because a node that
/// is killed does not send its last spans.
pub async fn wait_for_traces(collector: &Collector) -> anyhow::Result<()> {
    let waiting = async {
        while !contains_text(&collector.bytes()?, TOKENIZE_SPAN) {
            tokio::time::sleep(SPANS_TIMEOUT / 300).await;
        }
        Ok(())
    };
    tokio::time::timeout(SPANS_TIMEOUT, waiting).await.context("the traces do not have the calls with the card")?
}

/// Searches everything that the demo has produced. Runs after the nodes have sent their last spans and restarted.
pub async fn search_all_outputs(tour: &Tour) -> StepReport {
    let traces = tour.collector()?.bytes()?;
    ensure!(contains_text(&traces, TOKENIZE_SPAN), "the traces do not have the calls with the card");
    ensure!(!contains_text(&traces, CARD), "the card number is in the traces");
    let mut line = format!("{} bytes of traces", traces.len());
    let (pages, _) = metrics(&tour.dir).await?;
    let files = files(&tour.dir)?;
    // Writing to a string does not fail.
    let _ = write!(line, ", {pages} pages of metrics, {files} files of databases, logs and HSMs");
    Ok(vec![format!("{line} searched for the card number: 0 hits")])
}

/// Searches each node's metrics. Returns the number of pages, and whether any of them counted the `Tokenize` call.
pub async fn metrics(dir: &Path) -> anyhow::Result<(usize, bool)> {
    let nodes = nodes(dir)?;
    let mut has_tokenize_metric = false;
    for node in &nodes {
        let page =
            tokio::time::timeout(METRICS_TIMEOUT, page(node)).await.context("a node does not show its metrics")??;
        ensure!(contains_text(&page, "tally_build_info"), "{} shows no metrics", node.display());
        ensure!(!contains_text(&page, CARD), "the card number is in the metrics of {}", node.display());
        has_tokenize_metric |= contains_text(&page, TOKENIZE_LABEL);
    }
    Ok((nodes.len(), has_tokenize_metric))
}

/// Checks that no file contains the card number, and returns the number of files searched.
pub fn files(dir: &Path) -> anyhow::Result<usize> {
    let mut dirs = vec![dir.to_owned()];
    let mut files = 0;
    let mut hits = Vec::new();
    while let Some(dir) = dirs.pop() {
        for entry in std::fs::read_dir(dir)? {
            let path = entry?.path();
            if path.is_dir() {
                dirs.push(path);
                continue;
            }
            // A file, such as a write-ahead log, may disappear during the search.
            let Ok(content) = std::fs::read(&path) else { continue };
            files += 1;
            if contains_text(&content, CARD) {
                hits.push(path);
            }
        }
    }
    ensure!(hits.is_empty(), "the card number is in {hits:?}");
    Ok(files)
}

/// Returns a node's response to `GET /metrics`, using the most recent address in its log.
async fn page(node: &Path) -> anyhow::Result<Vec<u8>> {
    let log = std::fs::read_to_string(node.join(NODE_LOG)).context("cannot read a node's log")?;
    let address = log.lines().rev().find_map(|line| line.split_once(METRICS_LOG_PREFIX));
    let (_, address) = address.with_context(|| format!("{} shows no metrics", node.display()))?;
    let address = address.trim();
    let mut stream = TcpStream::connect(address).await.context("cannot reach a node's metrics")?;
    let request = format!("GET /metrics HTTP/1.1\r\nhost: {address}\r\nconnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await?;
    let mut page = Vec::new();
    stream.read_to_end(&mut page).await?;
    Ok(page)
}

fn nodes(dir: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let all = std::fs::read_dir(dir)?.flatten().map(|entry| entry.path());
    let mut nodes: Vec<_> = all.filter(|path| path.join("node.toml").exists()).collect();
    nodes.sort();
    Ok(nodes)
}

pub fn contains_text(haystack: &[u8], text: &str) -> bool {
    haystack.windows(text.len()).any(|window| window == text.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn card_number_is_found_anywhere_in_a_file() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::create_dir(dir.path().join("node-1")).unwrap();
        std::fs::write(dir.path().join("node-1/tally.db"), [&[0, 255], CARD.as_bytes(), &[7]].concat()).unwrap();
        let found = files(dir.path()).unwrap_err().to_string();
        assert!(found.contains("tally.db"), "{found}");
        std::fs::write(dir.path().join("node-1/tally.db"), &CARD.as_bytes()[1..]).unwrap();
        assert_eq!(files(dir.path()).unwrap(), 1);
    }
}
