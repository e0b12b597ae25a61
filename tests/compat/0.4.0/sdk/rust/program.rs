//! A program written against the Rust SDK 0.4.0 (commit f4a483b7). Every later version must compile and run it unchanged.
//!
//! The macros below turn the lists in `signatures.rs` into code that only has to compile. [`run`] uses a cluster.
#![allow(warnings, unused_must_use, clippy::all, clippy::restriction, reason = "released code does not follow later lints")]

use std::error::Error;
use std::marker::PhantomData;
use std::path::Path;
use tally_client::{Client, IntentSigner, Profile, RequestParams, signing_key};
use tally_domain::{ExactHsmKeySpec, ExactHsmScheme, ExactPurpose, KeyName, NodeName};

/// The exact type of a value. A plain `let` with a type would accept coercions.
fn type_of<T>(_: &T) -> PhantomData<T> {
    PhantomData
}

/// Accepts a future with this output that can be spawned.
fn spawnable<T>(_: impl Future<Output = T> + Send) {}

/// Reads each field as its type.
macro_rules! open_structs {
    ($($name:ident $(<$of:ty>)? { $($field:tt: $type:ty),* $(,)? })*) => {$(
        const _: fn(&$name $(<$of>)?) = |value| {
            $(let _: std::marker::PhantomData<$type> = super::type_of(&value.$field);)*
        };
    )*};
}

/// Calls each function with arguments of these types, and checks the type of its result.
macro_rules! functions {
    ($($($path:ident)::+ ($($argument:ident: $type:ty),*) -> $result:ty;)*) => {$(
        const _: () = {
            fn call($($argument: $type),*) {
                let _: std::marker::PhantomData<$result> = super::type_of(&$($path)::+($($argument),*));
            }
        };
    )*};
}

/// The same for `async` functions.
macro_rules! async_functions {
    ($($($path:ident)::+ ($($argument:ident: $type:ty),*) -> $result:ty;)*) => {$(
        const _: () = {
            fn call($($argument: $type),*) {
                super::spawnable::<$result>($($path)::+($($argument),*));
            }
        };
    )*};
}

mod signatures;

type Outcome = Result<(), Box<dyn Error>>;

/// Signs with a P-384 key, looks the request up, and asks for approval. A callback signs all intents.
///
/// The cluster has three nodes, the first of them `node-1`, and the rules of `tests/e2e/harness/policy.cedar`. `profile`
/// is that of a client in the groups `payouts` and `operators`, with the file `intent.key` beside it.
pub async fn run(profile: &Path) -> Outcome {
    let key = signing_key(&profile.with_file_name("intent.key"))?;
    let signer = IntentSigner::new(key.verifying_key(), move |message| Ok::<_, std::io::Error>(key.sign(message)));
    let client = Client::new(Profile::load(profile)?.with_intent_signer(signer))?;
    assert!(client.certificate_expiry().is_some());
    assert!(!client.reload_certificates().await?);

    let name = KeyName::parse("sdk-p384")?;
    let spec = ExactHsmKeySpec::new(ExactHsmScheme::EcdsaP384, ExactPurpose::Message, NodeName::parse("node-1")?);
    let params = RequestParams::create_exact_hsm_key(name.clone(), &spec.unwrap());
    let created = client.create_exact_key(&client.sign_intent(params)?).await?;
    assert_eq!(created.key.backing.scheme(), "ecdsa-p384");
    assert_eq!(client.exact_keys().await?.len(), 1);

    sign_and_look_up(&client, &name).await?;
    ask_for_approval(&client, &name).await
}

async fn sign_and_look_up(client: &Client, name: &KeyName) -> Outcome {
    let intent = client.sign_intent(RequestParams::sign_message(name.clone(), b"hello".to_vec()))?;
    let signed = client.sign(&intent).await?;
    let details = client.exact_key(name).await?;
    let public_key = details.key.backing.hsm_public_key().ok_or("the key has no public key")?;
    public_key.verify_message(b"hello", &signed.signature)?;

    let id = intent.request_id();
    assert_eq!(client.request_report(id).await?.request.request_id, id);
    let answer = client.used_ids(name, &[id, client.new_request_id()?]).await?;
    assert_eq!(answer.used, [(id, Some(intent.intent().digest()))]);
    Ok(())
}

/// The rule that permits this key's messages has no approvers, so it does not count for a request that asks for them.
async fn ask_for_approval(client: &Client, name: &KeyName) -> Outcome {
    let intent = client.sign_intent(RequestParams::sign_message(name.clone(), b"hello".to_vec()).ask_approval())?;
    let error = client.sign(&intent).await.err().ok_or("it was signed")?;
    let refused = error.refused().ok_or("no node refused it")?;
    assert_eq!(refused.exact_reason(), "POLICY_DENIED");
    assert!(!refused.may_ask_approval());
    Ok(())
}
