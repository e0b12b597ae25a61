//! The report of a freeze, when nodes disagree.

use crate::files::Files;
use crate::servers::{Script, start};
use tally_client::{Acknowledgements, Client, FreezeInfo, Frozen, Profile};
use tally_domain::{Digest, FreezeId, FreezeName, KeyName, NodeName, Scope, UnixMillis};
use tally_proto::v1;
use tally_proto::v1::freeze_service_server::FreezeService;
use tonic::{Request, Response, Status};

/// Each node names nothing, and says whether that is complete.
async fn is_all_stopped(answers: &[bool]) -> bool {
    let script = |&complete: &bool| Script {
        unstopped: v1::ListUnstoppedResponse { complete, ..Default::default() },
        ..Script::default()
    };
    is_stopped(answers.iter().map(script).collect(), Scope::All, &["node-2", "node-3"]).await
}

async fn is_stopped(scripts: Vec<Script>, scope: Scope, waiting: &[&str]) -> bool {
    let files = Files::new(&[]);
    let mut endpoints = Vec::new();
    for script in &scripts {
        endpoints.push(start(&files, script).await);
    }
    files.profile(&endpoints);
    let client = Client::new(Profile::load(&files.path()).unwrap()).unwrap();
    let node = |name| NodeName::parse(name).unwrap();
    let name = FreezeName { by: node("node-1"), id: FreezeId([1; 16]) };
    let freeze = FreezeInfo { name, scope, time: UnixMillis(1), intent_digest: Digest([2; 32]) };
    let told = Acknowledgements { acknowledged: Vec::new(), waiting: waiting.iter().copied().map(node).collect() };
    client.unstopped(&Frozen { freeze, rule: None, told }).await.is_all_stopped()
}

#[tokio::test]
async fn one_node_cannot_give_the_all_clear_against_the_others() {
    assert!(!is_all_stopped(&[false, true]).await);
    assert!(!is_all_stopped(&[true, false, false]).await);
    assert!(is_all_stopped(&[true, false, true]).await);
    assert!(is_all_stopped(&[true]).await);
}

#[tokio::test]
async fn one_nodes_list_cannot_give_the_all_clear_for_a_key() {
    let script = |lists_key: bool| {
        let script = Script::default();
        *script.key.lock().unwrap() = lists_key.then(|| v1::Key {
            name: "fast".into(),
            backing: "threshold".into(),
            scheme: "ed25519".into(),
            purpose: "message".into(),
            t: 2,
            n: 3,
            ..Default::default()
        });
        script
    };
    let scope = Scope::Key(KeyName::parse("fast").unwrap());
    assert!(!is_stopped(vec![script(true), script(false)], scope.clone(), &["node-3"]).await);
    assert!(is_stopped(vec![script(true), script(true)], scope, &["node-3"]).await);
}

#[tonic::async_trait]
impl FreezeService for Script {
    async fn list_unstopped(
        &self,
        _: Request<v1::ListUnstoppedRequest>,
    ) -> Result<Response<v1::ListUnstoppedResponse>, Status> {
        Ok(Response::new(self.unstopped.clone()))
    }

    async fn freeze(&self, _: Request<v1::FreezeRequest>) -> Result<Response<v1::FreezeResponse>, Status> {
        Err(Status::unimplemented(""))
    }

    async fn unfreeze(&self, _: Request<v1::UnfreezeRequest>) -> Result<Response<v1::UnfreezeResponse>, Status> {
        Err(Status::unimplemented(""))
    }

    async fn list_freezes(
        &self,
        _: Request<v1::ListFreezesRequest>,
    ) -> Result<Response<v1::ListFreezesResponse>, Status> {
        Err(Status::unimplemented(""))
    }
}
