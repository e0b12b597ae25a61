//! A program written against the Rust SDK 0.3.0 (commit 9a175fc2). Every later version must compile and run it unchanged.
//!
//! The macros below turn the lists in `signatures.rs` into code that only has to compile. [`run`] uses a cluster.
#![allow(warnings, unused_must_use, clippy::all, clippy::restriction, reason = "released code does not follow later lints")]

use std::error::Error;
use std::marker::PhantomData;
use std::path::Path;
use std::time::Duration;
use tally_client::{Client, Exit, Profile, ProofOptions, RequestParams, SignedIntent};
use tally_domain::{HsmKeySpec, HsmScheme, KeyName, KeySpec, NodeName, Purpose, Scheme, Threshold};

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

/// Signs, fetches a proof, is denied once, and reads a node's status.
///
/// The cluster has three nodes, one of them `node-1`, and the rules of `tests/e2e/harness/policy.cedar`. `profile` is
/// that of a client in the groups `payouts` and `operators`.
pub async fn run(profile: &Path) -> Outcome {
    let client = Client::new(Profile::load(profile)?)?;
    sign_and_prove(&client).await?;
    be_denied(&client).await?;
    let status = client.pinned(0).ok_or("the profile has no endpoint")?.node_status().await?;
    assert!(status.program_sha256.is_some());
    Ok(())
}

async fn sign_and_prove(client: &Client) -> Outcome {
    let name = KeyName::parse("sdk-messages")?;
    let spec = KeySpec { scheme: Scheme::Ed25519, threshold: Threshold::new(2, 3)?, purpose: Purpose::Message };
    client.create_key(&client.sign_intent(RequestParams::create_key(name.clone(), spec))?).await?;
    let details = client.key_details(&name).await?;
    assert_eq!((details.exact_purpose.as_str(), details.imported), ("message", false));

    let id = client.new_request_id()?;
    let intent = RequestParams::sign_message(name, b"hello".to_vec()).request_id(id).sign(client.profile())?;
    let signed = client.sign(&intent).await?;
    details.key.to_public_key().ok_or("the key has no public key")?.verify(b"hello", &signed.signature)?;
    let stored = SignedIntent::from_bytes(&intent.to_bytes(), client.profile())?;
    assert_eq!(client.sign(&stored).await?.signature, signed.signature);

    let proof = client.proof(id, ProofOptions::default().wait(Duration::from_secs(120))).await?;
    assert!(proof.text.contains("tlog-proof") && proof.intent.is_some());
    Ok(())
}

/// No rule permits raw digests with this key.
async fn be_denied(client: &Client) -> Outcome {
    let name = KeyName::parse("sdk-raw")?;
    let spec = HsmKeySpec { scheme: HsmScheme::EcdsaP256, purpose: Purpose::Raw, home: NodeName::parse("node-1")? };
    client.create_key(&client.sign_intent(RequestParams::create_hsm_key(name.clone(), &spec))?).await?;
    assert!(client.key_details(&name).await?.hsm_public_key().is_some());

    let intent = client.sign_intent(RequestParams::sign_digest(name, &[7; 32]))?;
    let error = client.sign(&intent).await.err().ok_or("it was signed")?;
    let refused = error.refused().ok_or("no node refused it")?;
    assert_eq!((refused.exact_reason(), Exit::of_refused(refused)), ("POLICY_DENIED", Exit::Denied));
    Ok(())
}
