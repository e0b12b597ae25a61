//! Makes single nodes cast permanent votes under edition 3, so that a test can split the votes as 0.3.0 could.
//!
//! A node votes only on a ready proof, and honest nodes never supply one for each of several rivals. The test therefore
//! collects each proof from a copy of the nodes that it then discards.

use super::admins::{TestBundle, propose, veto};
use super::cluster::Cluster;
use super::raw;
use super::requests::reason;
use std::fs;
use std::process::Command;
use tally_domain::Reason;
use tally_proto::v1::{self, peer_service_client::PeerServiceClient};

const ROUND: u64 = 1;

/// A bundle with its ready proof. Every method needs a stopped cluster, and leaves it stopped.
pub struct Ballot<'a> {
    bundle: &'a TestBundle,
    proof: Vec<v1::Statement>,
}

impl<'a> Ballot<'a> {
    /// No node may have voted yet. Each runs alone, so no peer remembers the log entries that are discarded.
    pub async fn prepare(cluster: &mut Cluster, bundle: &'a TestBundle) -> Self {
        let mut proof = Vec::new();
        for i in 0..cluster.nodes.len() {
            let dir = cluster.nodes[i].dir.clone();
            let original = dir.with_extension("original");
            assert!(Command::new("cp").arg("-a").args([&dir, &original]).status().unwrap().success());

            let request = v1::TellBundleRequest { ready_round: ROUND, ..announcement(bundle) };
            proof.push(start_and_ask(cluster, i, bundle, request).await);
            cluster.stop(i);

            fs::remove_dir_all(&dir).unwrap();
            fs::rename(original, dir).unwrap();
        }
        Self { bundle, proof }
    }

    pub async fn vote(&self, cluster: &mut Cluster, i: usize) {
        self.start_and_vote(cluster, i).await;
        cluster.stop(i);
    }

    /// The veto keeps the other nodes from voting for the bundle. Returns the vote.
    pub async fn vote_and_veto(&self, cluster: &mut Cluster, i: usize) -> v1::Statement {
        let vote = self.start_and_vote(cluster, i).await;
        assert_eq!(reason(veto(cluster, i, self.bundle).await), Reason::Participants, "it is stored, but not final");
        cluster.stop(i);
        vote
    }

    async fn start_and_vote(&self, cluster: &mut Cluster, i: usize) -> v1::Statement {
        let proof = self.proof.clone();
        let request = v1::TellBundleRequest { vote_round: ROUND, proof, ..announcement(self.bundle) };
        start_and_ask(cluster, i, self.bundle, request).await
    }
}

/// Starts node `i`, gives it the bundle, and returns what it signs in answer to the request.
async fn start_and_ask(
    cluster: &mut Cluster,
    i: usize,
    bundle: &TestBundle,
    request: v1::TellBundleRequest,
) -> v1::Statement {
    cluster.launch(i, &[]);
    cluster.wait_serving(i).await;
    propose(&cluster.at(i), bundle).await.unwrap();

    let answer = tell(cluster, i, request).await.unwrap();
    answer.vote.unwrap_or_else(|| panic!("node {i} has signed nothing: {} {}", answer.reason, answer.detail))
}

/// Whether node `i` accepts these votes as the bundle's quorum certificate.
pub async fn accepts_certificate(cluster: &Cluster, i: usize, bundle: &TestBundle, votes: &[v1::Statement]) -> bool {
    let request = v1::TellBundleRequest { certificate: votes.to_vec(), ..announcement(bundle) };
    tell(cluster, i, request).await.is_ok()
}

fn announcement(bundle: &TestBundle) -> v1::TellBundleRequest {
    v1::TellBundleRequest { version: bundle.bundle.version(), digest: bundle.digest().0.into(), ..Default::default() }
}

/// Calls node `i` as the next node of the roster.
async fn tell(cluster: &Cluster, i: usize, request: v1::TellBundleRequest) -> tonic::Result<v1::TellBundleResponse> {
    let channel = raw::as_node(cluster, (i + 1) % cluster.nodes.len(), i).await;
    PeerServiceClient::new(channel).tell_bundle(request).await.map(tonic::Response::into_inner)
}
