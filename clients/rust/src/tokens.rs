//! Calls on token domains, and the commitment that binds a card number to a request.

use crate::cards::to_wire;
use crate::client::Client;
use crate::error::ClientError;
use crate::liveness::ProbeTimeouts;
use crate::params::{CARD_NUMBER_HINT, SignedIntent};
use crate::profile::Profile;
use crate::response::{
    self, Deleted, DomainInfo, DoneBy, FoundTokens, Revealed, TokenInfo, Tokenized, deleted, domain, done_by, found,
    token_info, tokenized,
};
use crate::timeouts::{CREATE_KEY, READ, Timeouts};
use tally_domain::digest::TaggedHash;
use tally_domain::{Digest, KeyName, RequestId, SecretBytes, Subject};
use tally_proto::v1;
use tally_proto::v1::token_service_client::TokenServiceClient;
use tally_tokenization::call::{SALT_BYTES, commitment};
use tally_tokenization::card::{CardDetails, details_commitment};
use tally_tokenization::plaintext::contains_pan;
use zeroize::Zeroizing;

/// A call normally takes a millisecond, but a hung HSM delays it until the HSM call's deadline.
pub(crate) const CALL: Timeouts = Timeouts::new(12, 30, ProbeTimeouts::DEFAULT);

/// A domain change creates or destroys keys in the HSM.
const CHANGE: Timeouts = Timeouts::new(35, 70, ProbeTimeouts::LONG);

/// A card number and its subject (the cardholder's identifier), bound to one request. The intent holds only a salted
/// hash of them. The values themselves are sent in separate fields of the call.
pub struct BoundCard {
    salt: Zeroizing<[u8; SALT_BYTES]>,
    number: SecretBytes,
    subject: Option<Subject>,
    details: CardDetails,
}

impl BoundCard {
    /// Binds a card number to a request. The salt is derived from the intent key or retry secret. The same request
    /// therefore always produces the same commitment, and another process can repeat it.
    ///
    /// **Warning:** anyone who ever has both the intent key and the audit log can derive the salt too, and can then
    /// find the card number by guessing. Use [`BoundCard::with_random_salt`] instead.
    ///
    /// # Errors
    /// [`ClientError::Order`] when the subject looks like a card number, because subjects are not protected as card
    /// numbers are; or when the profile has no intent key.
    pub fn new(
        profile: &Profile,
        request: RequestId,
        number: SecretBytes,
        subject: Option<Subject>,
    ) -> Result<Self, ClientError> {
        check_subject(subject.as_ref())?;
        Ok(Self { salt: derived_salt(profile, request)?, number, subject, details: CardDetails::new() })
    }

    /// Binds a card number with a random salt. Nobody can test guesses against the commitment once this value is
    /// dropped. A retry needs this same value.
    ///
    /// # Errors
    /// [`ClientError::Order`] when the subject looks like a card number; [`ClientError::Randomness`].
    pub fn with_random_salt(number: SecretBytes, subject: Option<Subject>) -> Result<Self, ClientError> {
        Self::with_details(number, subject, CardDetails::new())
    }

    /// Binds a card number and its details for [`Client::tokenize`], with a random salt.
    ///
    /// If the card already has a card token, the node changes nothing and drops the CVV. [`Tokenized::created`] is then
    /// false, and [`Client::update_card`] can store the details.
    ///
    /// # Errors
    /// As [`BoundCard::with_random_salt`].
    pub fn with_details(
        number: SecretBytes,
        subject: Option<Subject>,
        details: CardDetails,
    ) -> Result<Self, ClientError> {
        check_subject(subject.as_ref())?;
        Ok(Self { salt: random_salt()?, number, subject, details })
    }

    /// Replaces the salt, so that another process can build the same commitment. The salt must be unpredictable.
    /// Together with the audit log, it lets anyone find the card number and the CVV by guessing. Store it only until
    /// the request ends, and never for a card with a CVV.
    #[must_use]
    pub fn with_salt(self, salt: [u8; SALT_BYTES]) -> Self {
        Self { salt: Zeroizing::new(salt), ..self }
    }

    /// Binds a subject without a card number, for deleting all of that subject's cards.
    ///
    /// **Warning:** the salt is derived as in [`BoundCard::new`], so the intent key and the audit log confirm a guessed
    /// subject. To avoid that, pass an empty number to [`BoundCard::with_random_salt`].
    ///
    /// # Errors
    /// As [`BoundCard::new`].
    pub fn of_subject(profile: &Profile, request: RequestId, subject: Subject) -> Result<Self, ClientError> {
        Self::new(profile, request, SecretBytes::new(Vec::new()), Some(subject))
    }

    /// The commitment that the intent holds.
    pub fn commitment(&self) -> Digest {
        let number = self.number.expose();
        let subject = self.subject.as_ref();
        if self.details.is_empty() {
            commitment(&self.salt, number, subject)
        } else {
            details_commitment(&self.salt, number, subject, &self.details)
        }
    }

    fn subject(&self) -> String {
        self.subject.as_ref().map(ToString::to_string).unwrap_or_default()
    }
}

pub(crate) fn check_subject(subject: Option<&Subject>) -> Result<(), ClientError> {
    if subject.is_some_and(|subject| contains_pan(subject.as_str().as_bytes())) {
        return Err(ClientError::Order { field: "subject", want: CARD_NUMBER_HINT });
    }
    Ok(())
}

pub(crate) fn random_salt() -> Result<Zeroizing<[u8; SALT_BYTES]>, ClientError> {
    let mut salt = Zeroizing::new([0; SALT_BYTES]);
    getrandom::fill(salt.as_mut_slice()).map_err(|_| ClientError::Randomness)?;
    Ok(salt)
}

fn derived_salt(profile: &Profile, request: RequestId) -> Result<Zeroizing<[u8; SALT_BYTES]>, ClientError> {
    let salt_input = TaggedHash::new("tally/v1/card-salt-for").field(&request.0).finish();
    let secret = profile.intent_key()?.secret_for(salt_input)?;
    Ok(Zeroizing::new(TaggedHash::new("tally/v1/card-salt").field(secret.expose()).finish().0))
}

impl Client {
    /// Makes a token domain in the HSM of a node.
    ///
    /// # Errors
    /// [`ClientError`]. After [`ClientError::Deadline`] or [`ClientError::Unreachable`], the call may still complete.
    /// This also applies to the calls below.
    pub async fn create_domain(&self, intent: &SignedIntent) -> Result<(DomainInfo, String), ClientError> {
        let request = v1::CreateDomainRequest { intent: Some(intent.to_wire()) };
        let send = |c, r: v1::CreateDomainRequest| async move { TokenServiceClient::new(c).create_domain(r).await };
        let read = |r: v1::CreateDomainResponse| Ok((domain(r.domain)?, r.rule));
        self.call_home(&intent.intent().key, CREATE_KEY, request, send, read).await
    }

    /// Changes a token domain.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn change_domain(&self, intent: &SignedIntent) -> Result<DoneBy, ClientError> {
        let request = v1::ChangeDomainRequest { intent: Some(intent.to_wire()) };
        let send = |c, r: v1::ChangeDomainRequest| async move { TokenServiceClient::new(c).change_domain(r).await };
        let read = |r: v1::ChangeDomainResponse| done_by(r.rule, &r.home);
        self.call_home(&intent.intent().key, CHANGE, request, send, read).await
    }

    /// Returns one domain and its keys, as reported by its home node.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn domain(&self, name: &KeyName) -> Result<DomainInfo, ClientError> {
        let request = v1::GetDomainRequest { name: name.to_string() };
        let send = |c, r: v1::GetDomainRequest| async move {
            TokenServiceClient::new(c).max_decoding_message_size(response::LIST_MAX_BYTES).get_domain(r).await
        };
        self.call_home(name, READ, request, send, |r: v1::GetDomainResponse| domain(r.domain)).await
    }

    /// The tenant's domains as the first node that answers knows them.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn domains(&self) -> Result<Vec<DomainInfo>, ClientError> {
        let send = |c, r: v1::ListDomainsRequest| async move {
            TokenServiceClient::new(c).max_decoding_message_size(response::LIST_MAX_BYTES).list_domains(r).await
        };
        let read = |r: v1::ListDomainsResponse| r.domains.into_iter().map(|d| domain(Some(d))).collect();
        self.call(READ, v1::ListDomainsRequest {}, send, read).await
    }

    /// Stores a card number and returns a card token for it. Resending the intent returns the same card token.
    ///
    /// # Errors
    /// [`ClientError`].
    ///
    /// # Examples
    /// ```
    /// use tally_client::{BoundCard, RequestParams};
    /// use tally_domain::{KeyName, SecretBytes};
    /// use tally_tokenization::Call;
    ///
    /// # async fn example(client: tally_client::Client)
    /// # -> Result<(), Box<dyn std::error::Error>> {
    /// let card = BoundCard::with_random_salt(SecretBytes::new(b"4242424242424242".to_vec()), None)?;
    /// let call = Call::Tokenize { card: card.commitment() };
    /// let params = RequestParams::tokens(KeyName::parse("cards")?, "", call);
    /// let token = client.tokenize(&client.sign_intent(params)?, &card).await?.token;
    /// # Ok(()) }
    /// ```
    pub async fn tokenize(&self, intent: &SignedIntent, card: &BoundCard) -> Result<Tokenized, ClientError> {
        // The wire message holds a plain copy of the card number, and is cloned for each attempt.
        let make = || v1::TokenizeRequest {
            intent: Some(intent.to_wire()),
            salt: card.salt.to_vec(),
            card: card.number.expose().to_vec(),
            subject: card.subject(),
            details: to_wire(&card.details),
        };
        let send = |c, r: v1::TokenizeRequest| async move { TokenServiceClient::new(c).tokenize(r).await };
        self.call_home(&intent.intent().key, CALL, make(), send, tokenized).await
    }

    /// Reveals all or part of the card number behind a card token.
    ///
    /// # Errors
    /// [`ClientError`].
    ///
    /// # Examples
    /// ```
    /// use tally_client::RequestParams;
    /// use tally_domain::KeyName;
    /// use tally_tokenization::{Call, pan::Form};
    ///
    /// # async fn example(client: tally_client::Client, token: tally_domain::token::CardToken)
    /// # -> Result<(), Box<dyn std::error::Error>> {
    /// let call = Call::Reveal { token, form: Form::Full };
    /// let params = RequestParams::tokens(KeyName::parse("cards")?, "refund", call);
    /// let number = client.reveal(&client.sign_intent(params)?).await?.value;
    /// # Ok(()) }
    /// ```
    pub async fn reveal(&self, intent: &SignedIntent) -> Result<Revealed, ClientError> {
        Ok(self.reveal_card(intent).await?.number)
    }

    /// Finds the card tokens of a card number.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn search(&self, intent: &SignedIntent, card: &BoundCard) -> Result<FoundTokens, ClientError> {
        let request = v1::SearchRequest {
            intent: Some(intent.to_wire()),
            salt: card.salt.to_vec(),
            card: card.number.expose().to_vec(),
            subject: card.subject(),
        };
        let send = |c, r: v1::SearchRequest| async move { TokenServiceClient::new(c).search(r).await };
        self.call_home(&intent.intent().key, CALL, request, send, found).await
    }

    /// Returns the non-secret properties of a card token.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn token(&self, intent: &SignedIntent) -> Result<(TokenInfo, DoneBy), ClientError> {
        let request = v1::GetTokenRequest { intent: Some(intent.to_wire()) };
        let send = |c, r: v1::GetTokenRequest| async move { TokenServiceClient::new(c).get_token(r).await };
        self.call_home(&intent.intent().key, CALL, request, send, token_info).await
    }

    /// Suspends a card token, so that it cannot be revealed until it is resumed. Returns its state.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn suspend_token(&self, intent: &SignedIntent) -> Result<(String, DoneBy), ClientError> {
        let request = v1::SuspendTokenRequest { intent: Some(intent.to_wire()) };
        let send = |c, r: v1::SuspendTokenRequest| async move { TokenServiceClient::new(c).suspend_token(r).await };
        let read = |r: v1::SuspendTokenResponse| Ok((r.state, done_by(r.rule, &r.home)?));
        self.call_home(&intent.intent().key, CALL, request, send, read).await
    }

    /// Resumes a suspended card token. Returns its state.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn resume_token(&self, intent: &SignedIntent) -> Result<(String, DoneBy), ClientError> {
        let request = v1::ResumeTokenRequest { intent: Some(intent.to_wire()) };
        let send = |c, r: v1::ResumeTokenRequest| async move { TokenServiceClient::new(c).resume_token(r).await };
        let read = |r: v1::ResumeTokenResponse| Ok((r.state, done_by(r.rule, &r.home)?));
        self.call_home(&intent.intent().key, CALL, request, send, read).await
    }

    /// Destroys the card number behind a card token or, given a bound subject, all card numbers of that subject.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn delete_token(
        &self,
        intent: &SignedIntent,
        bound_subject: Option<&BoundCard>,
    ) -> Result<Deleted, ClientError> {
        let request = v1::DeleteTokenRequest {
            intent: Some(intent.to_wire()),
            salt: bound_subject.map(|bound_subject| bound_subject.salt.to_vec()).unwrap_or_default(),
            subject: bound_subject.map(BoundCard::subject).unwrap_or_default(),
            purge: None,
        };
        let send = |c, r: v1::DeleteTokenRequest| async move { TokenServiceClient::new(c).delete_token(r).await };
        self.call_home(&intent.intent().key, CALL, request, send, deleted).await
    }
}
