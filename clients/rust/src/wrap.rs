//! Calls on key-encryption keys (KEKs), and the commitment that binds a plaintext to a request.

use crate::client::Client;
use crate::error::ClientError;
use crate::liveness::ProbeTimeouts;
use crate::params::{SignedIntent, new_request_id};
use crate::profile::Profile;
use crate::response::{
    self, ChangedKek, CreatedKek, DataKey, KekInfo, Unwrapped, Wrapped, changed_kek, created_kek, data_key, kek,
    unwrapped,
};
use crate::timeouts::{CREATE_KEY, READ, Timeouts};
use crate::tokens::random_salt;
use tally_domain::digest::TaggedHash;
use tally_domain::wrap::{SALT_BYTES, commitment};
use tally_domain::{Digest, KeyName, RequestId, SecretBytes};
use tally_proto::v1;
use tally_proto::v1::key_wrap_service_client::KeyWrapServiceClient;
use zeroize::Zeroizing;

/// Wrapping normally takes a millisecond, but a hung HSM delays it until the HSM call's deadline.
const WRAP: Timeouts = Timeouts::new(10, 30, ProbeTimeouts::DEFAULT);

/// A plaintext to be wrapped, bound to one request. The intent holds only a salted hash of the plaintext, which is sent
/// in a separate field of the call.
pub struct BoundPlaintext {
    salt: Zeroizing<[u8; SALT_BYTES]>,
    plaintext: SecretBytes,
}

impl BoundPlaintext {
    /// Binds a plaintext to a request. The salt is derived from the intent key or retry secret. The same request
    /// therefore always produces the same commitment, and another process can repeat it.
    ///
    /// **Warning:** anyone who ever has both the intent key and the audit log can derive the salt too, and can then
    /// confirm a guess of the plaintext. Use [`BoundPlaintext::with_random_salt`] instead.
    ///
    /// # Errors
    /// [`ClientError::Order`] when the profile has no intent key.
    pub fn new(profile: &Profile, request: RequestId, plaintext: SecretBytes) -> Result<Self, ClientError> {
        let salt_input = TaggedHash::new("tally/v1/wrap-salt-for").field(&request.0).finish();
        let secret = profile.intent_key()?.secret_for(salt_input)?;
        let salt = TaggedHash::new("tally/v1/wrap-salt").field(secret.expose()).finish().0;
        Ok(Self { salt: Zeroizing::new(salt), plaintext })
    }

    /// Binds a plaintext with a random salt. Nobody can test guesses against the commitment once this value is dropped.
    /// A retry needs this same value.
    ///
    /// # Errors
    /// [`ClientError::Randomness`].
    pub fn with_random_salt(plaintext: SecretBytes) -> Result<Self, ClientError> {
        Ok(Self { salt: random_salt()?, plaintext })
    }

    /// Replaces the salt, so that another process can build the same commitment. The salt must be unpredictable. Store
    /// it only until the request ends: together with the audit log, it confirms a guess of the plaintext.
    #[must_use]
    pub fn with_salt(self, salt: [u8; SALT_BYTES]) -> Self {
        Self { salt: Zeroizing::new(salt), ..self }
    }

    /// The commitment that the intent holds.
    pub fn commitment(&self) -> Digest {
        commitment(&self.salt, self.plaintext.expose())
    }
}

impl Client {
    /// Generates a request ID with 112 random bits. It begins with two bytes of the clock, which saves the nodes work.
    ///
    /// # Errors
    /// [`ClientError::Randomness`].
    pub fn new_request_id(&self) -> Result<RequestId, ClientError> {
        new_request_id()
    }

    /// Generates a data key under a KEK. Resending the intent returns the same key.
    ///
    /// # Errors
    /// [`ClientError`]. After [`ClientError::Deadline`] or [`ClientError::Unreachable`], the call may still complete.
    /// This also applies to the calls below.
    ///
    /// # Examples
    /// ```
    /// use tally_client::RequestParams;
    /// use tally_domain::{EncryptionContext, KeyName};
    ///
    /// # async fn example(client: tally_client::Client)
    /// # -> Result<(), Box<dyn std::error::Error>> {
    /// let context = EncryptionContext::from_pairs([("app".to_owned(), "demo".to_owned())])?;
    /// let params = RequestParams::generate_data_key(KeyName::parse("vault")?, context, 32, true);
    /// let data_key = client.generate_data_key(&client.sign_intent(params)?).await?;
    /// # Ok(()) }
    /// ```
    pub async fn generate_data_key(&self, intent: &SignedIntent) -> Result<DataKey, ClientError> {
        let request = v1::GenerateDataKeyRequest { intent: Some(intent.to_wire()) };
        let send =
            |c, r: v1::GenerateDataKeyRequest| async move { KeyWrapServiceClient::new(c).generate_data_key(r).await };
        self.call_home(&intent.intent().key, WRAP, request, send, data_key).await
    }

    /// Wraps a plaintext under a KEK.
    ///
    /// # Errors
    /// [`ClientError`].
    ///
    /// # Examples
    /// ```
    /// use tally_client::{BoundPlaintext, RequestParams};
    /// use tally_domain::{EncryptionContext, KeyName};
    ///
    /// # async fn example(client: tally_client::Client, secret: tally_domain::SecretBytes)
    /// # -> Result<(), Box<dyn std::error::Error>> {
    /// let context = EncryptionContext::from_pairs([("app".to_owned(), "demo".to_owned())])?;
    /// let plaintext = BoundPlaintext::with_random_salt(secret)?;
    /// let params = RequestParams::wrap(KeyName::parse("vault")?, context, &plaintext);
    /// let blob = client.wrap(&client.sign_intent(params)?, &plaintext).await?.blob;
    /// # Ok(()) }
    /// ```
    pub async fn wrap(&self, intent: &SignedIntent, plain: &BoundPlaintext) -> Result<Wrapped, ClientError> {
        let request = v1::WrapRequest {
            intent: Some(intent.to_wire()),
            salt: plain.salt.to_vec(),
            plaintext: plain.plaintext.expose().to_vec(),
        };
        let send = |c, r: v1::WrapRequest| async move { KeyWrapServiceClient::new(c).wrap(r).await };
        self.call_home(&intent.intent().key, WRAP, request, send, response::wrapped).await
    }

    /// Unwraps a blob that the KEK wrapped.
    ///
    /// # Errors
    /// [`ClientError`].
    ///
    /// # Examples
    /// ```
    /// use tally_client::RequestParams;
    /// use tally_domain::{EncryptionContext, KeyName};
    ///
    /// # async fn example(client: tally_client::Client, blob: Vec<u8>)
    /// # -> Result<(), Box<dyn std::error::Error>> {
    /// // The context must be the one that the blob was wrapped with.
    /// let context = EncryptionContext::from_pairs([("app".to_owned(), "demo".to_owned())])?;
    /// let params = RequestParams::unwrap(KeyName::parse("vault")?, context, &blob);
    /// let secret = client.unwrap(&client.sign_intent(params)?, &blob).await?.plaintext;
    /// # Ok(()) }
    /// ```
    pub async fn unwrap(&self, intent: &SignedIntent, wrapped: &[u8]) -> Result<Unwrapped, ClientError> {
        let request = v1::UnwrapRequest { intent: Some(intent.to_wire()), wrapped: wrapped.to_vec() };
        let send = |c, r: v1::UnwrapRequest| async move { KeyWrapServiceClient::new(c).unwrap(r).await };
        self.call_home(&intent.intent().key, WRAP, request, send, unwrapped).await
    }

    /// Unwraps a blob and wraps it again under the same KEK.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn rewrap(&self, intent: &SignedIntent, wrapped: &[u8]) -> Result<Wrapped, ClientError> {
        let request = v1::RewrapRequest { intent: Some(intent.to_wire()), wrapped: wrapped.to_vec() };
        let send = |c, r: v1::RewrapRequest| async move { KeyWrapServiceClient::new(c).rewrap(r).await };
        self.call_home(&intent.intent().key, WRAP, request, send, response::rewrapped).await
    }

    /// Creates a KEK in the HSM of a node.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn create_kek(&self, intent: &SignedIntent) -> Result<CreatedKek, ClientError> {
        let request = v1::CreateKekRequest { intent: Some(intent.to_wire()) };
        let send = |c, r: v1::CreateKekRequest| async move { KeyWrapServiceClient::new(c).create_kek(r).await };
        self.call_home(&intent.intent().key, CREATE_KEY, request, send, created_kek).await
    }

    /// Rotates a KEK, or changes one of its versions.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn change_kek(&self, intent: &SignedIntent) -> Result<ChangedKek, ClientError> {
        let request = v1::ChangeKekRequest { intent: Some(intent.to_wire()) };
        let send = |c, r: v1::ChangeKekRequest| async move { KeyWrapServiceClient::new(c).change_kek(r).await };
        self.call_home(&intent.intent().key, WRAP, request, send, changed_kek).await
    }

    /// Returns one KEK and its versions, as reported by its home node.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn kek(&self, name: &KeyName) -> Result<KekInfo, ClientError> {
        let request = v1::GetKekRequest { name: name.to_string() };
        let send = |c, r: v1::GetKekRequest| async move { KeyWrapServiceClient::new(c).get_kek(r).await };
        self.call_home(name, READ, request, send, |r: v1::GetKekResponse| kek(r.kek)).await
    }

    /// Lists the tenant's KEKs at the first node that responds. Versions are included only where that node is the KEK's
    /// home node.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn keks(&self) -> Result<Vec<KekInfo>, ClientError> {
        let send = |c, r: v1::ListKeksRequest| async move {
            KeyWrapServiceClient::new(c).max_decoding_message_size(response::LIST_MAX_BYTES).list_keks(r).await
        };
        let read = |r: v1::ListKeksResponse| r.keks.into_iter().map(|k| kek(Some(k))).collect();
        self.call(READ, v1::ListKeksRequest {}, send, read).await
    }
}
