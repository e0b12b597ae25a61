//! A program written against the Rust SDK 0.2.0 (commit d9e3a64c). Every later version must compile and run it unchanged.
//!
//! Do not edit this folder to make the build pass: an error here is an error in a user's program.
//! `docs/sdk-compatibility.md` says how to extend the SDK instead.
//!
//! The macros below turn the lists in `types.rs` and `signatures.rs` into code that only has to compile. [`run`] uses
//! a cluster.
#![allow(warnings, unused_must_use, clippy::all, clippy::restriction, reason = "released code does not follow later lints")]

use std::collections::BTreeSet;
use std::error::Error;
use std::marker::PhantomData;
use std::path::Path;
use tally_client::{
    BoundCard, Client, ClientError, CreatedKey, Exit, KeyBacking, KeyInfo, Order, Plain, Profile, Refused, RequestState,
    SealedIntent,
};
use tally_domain::token::{Reuse, TokenDomain};
use tally_domain::{
    Action, Backing, ContentKind, DomainName, EncryptionContext, HsmKeySpec, HsmScheme, KeyName, KeySpec, NodeName,
    Purpose, Reason, Scheme, SecretBytes, Threshold,
};
use tally_tokenization::pan::Form;
use tally_tokenization::spec::{Keeping, Mode};
use tally_tokenization::{Call, DomainSpec, Format};

/// Stands for a value of any type in code that never runs.
fn any<T>() -> T {
    unreachable!()
}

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

/// Also builds each struct with a literal, which must name every field.
macro_rules! exhaustive_structs {
    ($($name:ident $(<$of:ty>)? { $($field:tt: $type:ty),* $(,)? })*) => {$(
        open_structs! { $name $(<$of>)? { $($field: $type),* } }
        const _: fn() -> $name $(<$of>)? = || $name { $($field: super::any()),* };
    )*};
}

/// Builds each variant with a literal, and reads each of its fields as its type. `{ 0: T }` is a tuple variant.
macro_rules! open_enums {
    ($($name:ident { $($variant:ident $({ $($field:tt: $type:ty),* $(,)? })?),* $(,)? })*) => {$($(
        const _: fn() -> $name = || $name::$variant $({ $($field: super::any()),* })?;
        $($(const _: fn(&$name) = |value| {
            if let $name::$variant { $field: field, .. } = value {
                let _: std::marker::PhantomData<$type> = super::type_of(field);
            }
        };)*)?
    )*)*};
}

/// Also matches each enum without a wildcard arm and without `..`.
macro_rules! exhaustive_enums {
    ($($name:ident { $($variant:ident $({ $($field:tt: $type:ty),* $(,)? })?),* $(,)? })*) => {$(
        open_enums! { $name { $($variant $({ $($field: $type),* })?),* } }
        const _: fn(&$name) = |value| match value {
            $($name::$variant $({ $($field: _),* })? => {})*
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

/// Requires the traits in brackets of each type in braces.
macro_rules! implement {
    ($([$($traits:tt)*] { $($type:ty),* $(,)? })*) => {$(
        const _: () = {
            const fn check<T: $($traits)*>() {}
            $(check::<$type>();)*
        };
    )*};
}

mod signatures;
mod types;

type Outcome = Result<(), Box<dyn Error>>;

/// Signs, wraps and tokenizes, and is denied once.
///
/// The cluster has three nodes, one of them `node-1`, and the rules of `node/tests/e2e/harness/policy.cedar`. `profile`
/// is that of a client in the groups `payouts` and `operators`.
pub async fn run(profile: &Path) -> Outcome {
    let client = Client::new(Profile::load(profile)?)?;
    let home = NodeName::parse("node-1")?;
    sign_with_a_threshold_key(&client).await?;
    be_denied(&client, &home).await?;
    wrap_and_unwrap(&client, &home).await?;
    tokenize_and_reveal(&client, &home).await
}

async fn sign_with_a_threshold_key(client: &Client) -> Outcome {
    let name = KeyName::parse("sdk-messages")?;
    let spec = KeySpec { scheme: Scheme::Ed25519, threshold: Threshold::new(2, 3)?, purpose: Purpose::Message };
    let CreatedKey { key, rule } = client.create_key(&client.seal(Order::create_key(name.clone(), spec))?).await?;
    assert_eq!((rule.as_str(), key.purpose, key.backing.kind()), ("make-keys", Purpose::Message, Backing::Threshold));
    assert!(client.keys().await?.iter().any(|listed| listed.name == name));

    let sealed = client.seal(Order::sign_message(name, b"hello".to_vec()))?;
    assert_eq!((sealed.intent().action, sealed.intent().kind), (Action::Sign, ContentKind::Message));
    let signed = client.sign(&sealed).await?;
    key.to_public_key().ok_or("the key has no public key")?.verify(b"hello", &signed.signature)?;

    let stored = SealedIntent::from_bytes(&sealed.to_bytes(), client.profile())?;
    assert_eq!(client.sign(&stored).await?.signature, signed.signature);
    let request = client.find_request(sealed.request_id()).await?;
    assert_eq!((request.action.as_str(), request.intent_digest), ("sign", sealed.intent().digest()));
    match request.state {
        RequestState::Completed(result) => assert_eq!(result.map(|result| result.signature), Some(signed.signature)),
        RequestState::Received | RequestState::AwaitingApproval(_) | RequestState::Refused(_) => {
            panic!("the request is not completed")
        }
    }
    Ok(())
}

/// No rule permits raw digests with this key.
async fn be_denied(client: &Client, home: &NodeName) -> Outcome {
    let name = KeyName::parse("sdk-raw")?;
    let spec = HsmKeySpec { scheme: HsmScheme::EcdsaP256, purpose: Purpose::Raw, home: home.clone() };
    let KeyInfo { backing, .. } = client.create_key(&client.seal(Order::create_hsm_key(name.clone(), &spec))?).await?.key;
    match backing {
        KeyBacking::Hsm { public_key, home } => assert_eq!((public_key.scheme(), home), (spec.scheme, spec.home)),
        KeyBacking::Threshold { .. } | KeyBacking::Kek { .. } => panic!("the key is not in an HSM"),
    }

    let error = client.sign(&client.seal(Order::sign_raw(name, [7; 32]))?).await.err().ok_or("it was signed")?;
    assert_eq!((error.exit(), error.is_transient()), (Exit::Denied, false));
    let ClientError::Refused(refused) = error else { return Err(error.into()) };
    let Refused { endpoint: _, reason, code, metadata: _, retry_after } = *refused;
    assert_eq!((reason, code, retry_after), (Reason::PolicyDenied, tally_client::Code::PermissionDenied, None));
    Ok(())
}

async fn wrap_and_unwrap(client: &Client, home: &NodeName) -> Outcome {
    let name = KeyName::parse("sdk-kek")?;
    client.create_kek(&client.seal(Order::create_kek(name.clone(), home.clone()))?).await?;
    let context = EncryptionContext::from_pairs([("app".to_owned(), "ledger".to_owned())])?;
    let id = client.draw_request_id()?;
    let plain = Plain::new(client.profile(), id, SecretBytes::new(vec![7; 32]))?;
    let sealed = client.seal(Order::wrap(name.clone(), context.clone(), &plain).request_id(id))?;
    let blob = client.wrap(&sealed, &plain).await?.blob;
    let unwrapped = client.unwrap(&client.seal(Order::unwrap(name, context, &blob))?, &blob).await?;
    assert_eq!(unwrapped.plaintext.expose(), [7; 32]);
    Ok(())
}

async fn tokenize_and_reveal(client: &Client, home: &NodeName) -> Outcome {
    const TEST_CARD: &[u8] = b"4242424242424242";
    let name = KeyName::parse("sdk-cards")?;
    let spec = DomainSpec {
        domain: TokenDomain { tenant: client.profile().tenant.clone(), name: DomainName::parse(name.as_str())? },
        home: home.clone(),
        format: Format::Opaque,
        reuse: Reuse::PerDomain,
        keeping: Keeping::Reversible { mode: Mode::Hybrid, uses: None },
        life_s: None,
        brands: BTreeSet::new(),
    };
    client.create_domain(&client.seal(Order::create_domain(&spec)?)?).await?;
    let id = client.draw_request_id()?;
    let card = BoundCard::new(client.profile(), id, SecretBytes::new(TEST_CARD.to_vec()), None)?;
    let order = Order::tokens(name.clone(), "", Call::Tokenize { card: card.commitment() }).request_id(id);
    let token = client.tokenize(&client.seal(order)?, &card).await?.token;
    let order = Order::tokens(name, "refund", Call::Reveal { token, form: Form::Full });
    assert_eq!(client.reveal(&client.seal(order)?).await?.value.expose(), TEST_CARD);
    Ok(())
}
