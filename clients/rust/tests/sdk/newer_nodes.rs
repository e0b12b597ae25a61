//! Nodes of a later version, which have reasons, actions and purposes that this SDK does not know.

use crate::files::Files;
use crate::servers::{Script, start};
use tally_client::{Client, Exit, Profile, RequestParams, RequestState, SignedIntent};
use tally_domain::{Action, ExactAction, KeyName, Purpose, Reason, RequestId};
use tally_proto::v1;
use tally_proto::v1::key_service_server::KeyService;
use tonic::{Code, Request, Response, Status};

async fn client(files: &Files, scripts: &[&Script]) -> Client {
    let mut endpoints = Vec::new();
    for script in scripts {
        endpoints.push(start(files, script).await);
    }
    files.profile(&endpoints);
    Client::new(Profile::load(&files.path()).unwrap()).unwrap()
}

fn name() -> KeyName {
    KeyName::parse("fast").unwrap()
}

fn refusing(code: Code, category: Reason, exact: Option<&str>) -> Script {
    let script = Script::default();
    script.refusals.lock().unwrap().push_back((code, category));
    script.metadata.lock().unwrap().extend(exact.map(|word| ("exact_reason".to_owned(), word.to_owned())));
    script
}

#[tokio::test]
async fn an_unknown_reason_is_reported_as_its_category_with_the_exact_word() {
    let files = Files::new(&[]);
    for (sent, reported) in
        [(Some("ROUTE_CLOSED"), "ROUTE_CLOSED"), (None, "POLICY_DENIED"), (Some("not\na word"), "POLICY_DENIED")]
    {
        let denying = refusing(Code::PermissionDenied, Reason::PolicyDenied, sent);
        let next = Script::default();
        let client = client(&files, &[&denying, &next]).await;
        let error =
            client.sign(&client.sign_intent(RequestParams::sign_message(name(), vec![1])).unwrap()).await.unwrap_err();
        let refused = error.refused().unwrap();
        assert_eq!((refused.reason, refused.exact_reason()), (Reason::PolicyDenied, reported));
        assert_eq!(error.to_string(), format!("{reported}: {}", Reason::PolicyDenied.sentence()));
        assert_eq!(error.exit(), Exit::Denied);
        assert!(next.seen.lock().unwrap().is_empty(), "a denial is not sent to the next node");
    }
}

#[tokio::test]
async fn an_unknown_reason_in_a_transient_category_is_retried_at_the_next_node() {
    let files = Files::new(&[]);
    let unavailable = refusing(Code::Unavailable, Reason::Hsm, Some("HSM_WARMING_UP"));
    let next = Script::default();
    let client = client(&files, &[&unavailable, &next]).await;
    client.sign(&client.sign_intent(RequestParams::sign_message(name(), vec![1])).unwrap()).await.unwrap();
    assert_eq!((unavailable.seen.lock().unwrap().len(), next.seen.lock().unwrap().len()), (1, 1));
}

#[tokio::test]
async fn a_request_with_an_unknown_action_is_read() {
    let files = Files::new(&[]);
    let script = Script::default();
    *script.stored_request.lock().unwrap() = Some(v1::Request {
        tenant: "acme".into(),
        request_id: vec![7; 16],
        client: "payouts".into(),
        key: "cards".into(),
        action: "later".into(),
        intent_digest: vec![1; 32],
        state: v1::RequestState::Completed.into(),
        ..Default::default()
    });
    let request = client(&files, &[&script]).await.request(RequestId([7; 16])).await.unwrap();
    assert_eq!((request.action.as_str(), request.state), ("later", RequestState::Completed(None)));
}

#[test]
fn a_stored_intent_keeps_its_exact_action() {
    let profile = Profile::load(&Files::new(&["https://127.0.0.1:7101".into()]).path()).unwrap();
    let params =
        |word| RequestParams::exact(ExactAction::new(word, Action::Reveal), name(), Purpose::Tokenize, vec![1]);
    let stored = params("later").sign(&profile).unwrap().to_bytes();
    let sealed = SignedIntent::from_bytes(&stored, &profile).unwrap();
    assert_eq!((sealed.intent().action, sealed.intent().exact_action().as_str()), (Action::Reveal, "later"));
    assert!(params("later").matches_intent(&sealed) && !params("other").is_asked_by(&sealed));
}

#[tokio::test]
async fn a_key_with_an_unknown_purpose_is_listed_under_its_category() {
    let files = Files::new(&[]);
    let script = Script::default();
    let client = client(&files, &[&script]).await;
    for (sent, reported) in [("later", "later"), ("", "message")] {
        *script.key.lock().unwrap() = Some(v1::Key {
            name: "fast".into(),
            backing: "threshold".into(),
            scheme: "ed25519".into(),
            purpose: "message".into(),
            exact_purpose: sent.into(),
            t: 2,
            n: 3,
            ..Default::default()
        });
        let details = client.key_details(&name()).await.unwrap();
        assert_eq!((details.key.purpose, details.exact_purpose.as_str()), (Purpose::Message, reported));
        assert_eq!(client.keys().await.unwrap(), [details.key]);
    }
}

#[tokio::test]
async fn a_key_with_an_unknown_scheme_is_listed_but_verifies_nothing() {
    let files = Files::new(&[]);
    let script = Script::default();
    let client = client(&files, &[&script]).await;
    let public_key = tally_domain::PublicKey::from_key(tally_domain::HsmScheme::Rsa3072, &[0xff; 384]).unwrap();
    for (sent, usable) in [("", Some("rsa-3072")), ("rsa-3072-pkcs1", Some("rsa-3072-pkcs1")), ("later", None)] {
        *script.key.lock().unwrap() = Some(v1::Key {
            name: "fast".into(),
            backing: "hsm".into(),
            home: "node-1".into(),
            scheme: "rsa-3072".into(),
            exact_scheme: sent.into(),
            purpose: "raw".into(),
            public_key: public_key.to_spki(),
            ..Default::default()
        });
        let details = client.key_details(&name()).await.unwrap();
        assert_eq!(details.hsm_public_key().map(|key| key.scheme().as_str()), usable);
        assert_eq!(client.keys().await.unwrap(), [details.key]);
    }
}

#[tokio::test]
async fn a_list_of_keys_may_exceed_the_default_message_size() {
    let files = Files::new(&[]);
    let script = Script::default();
    let client = client(&files, &[&script]).await;
    let public_key = tally_domain::PublicKey::from_key(tally_domain::HsmScheme::Rsa3072, &[0xff; 384]).unwrap();
    *script.key.lock().unwrap() = Some(v1::Key {
        name: "fast".into(),
        backing: "hsm".into(),
        home: "node-1".into(),
        scheme: "rsa-3072".into(),
        purpose: "raw".into(),
        public_key: public_key.to_spki(),
        pem: " ".repeat(5 << 20),
        ..Default::default()
    });
    assert_eq!(client.keys().await.unwrap().len(), 1);
    assert_eq!(client.exact_keys().await.unwrap().len(), 1);
}

type RpcResult<T> = Result<Response<T>, Status>;

#[tonic::async_trait]
impl KeyService for Script {
    async fn get_key(&self, _: Request<v1::GetKeyRequest>) -> RpcResult<v1::GetKeyResponse> {
        Ok(Response::new(v1::GetKeyResponse { key: self.key.lock().unwrap().clone() }))
    }

    async fn list_keys(&self, _: Request<v1::ListKeysRequest>) -> RpcResult<v1::ListKeysResponse> {
        Ok(Response::new(v1::ListKeysResponse { keys: self.key.lock().unwrap().iter().cloned().collect() }))
    }

    async fn create_key(&self, _: Request<v1::CreateKeyRequest>) -> RpcResult<v1::CreateKeyResponse> {
        Err(Status::unimplemented("not here"))
    }

    async fn prepare_import(&self, _: Request<v1::PrepareImportRequest>) -> RpcResult<v1::PrepareImportResponse> {
        Err(Status::unimplemented("not here"))
    }

    async fn list_one_time_keys(
        &self,
        _: Request<v1::ListOneTimeKeysRequest>,
    ) -> RpcResult<v1::ListOneTimeKeysResponse> {
        Err(Status::unimplemented("not here"))
    }

    async fn check_import(&self, _: Request<v1::CheckImportRequest>) -> RpcResult<v1::CheckImportResponse> {
        Err(Status::unimplemented("not here"))
    }

    async fn import_key(&self, _: Request<v1::ImportKeyRequest>) -> RpcResult<v1::ImportKeyResponse> {
        Err(Status::unimplemented("not here"))
    }

    async fn derive_key(&self, _: Request<v1::DeriveKeyRequest>) -> RpcResult<v1::DeriveKeyResponse> {
        Err(Status::unimplemented("not here"))
    }

    async fn change_shares(&self, _: Request<v1::ChangeSharesRequest>) -> RpcResult<v1::ChangeSharesResponse> {
        Err(Status::unimplemented("not here"))
    }

    async fn retire_key(&self, _: Request<v1::RetireKeyRequest>) -> RpcResult<v1::RetireKeyResponse> {
        Err(Status::unimplemented("not here"))
    }

    async fn destroy_key(&self, _: Request<v1::DestroyKeyRequest>) -> RpcResult<v1::DestroyKeyResponse> {
        Err(Status::unimplemented("not here"))
    }
}
