//! Stores signed intents next to the profile while their outcome is unknown. A request ID permanently identifies one
//! intent, including its timestamps. A retry with the same ID must therefore send exactly the same bytes.

mod salts;

use anyhow::Context as _;
use std::io::Write as _;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tally_cli_support::output::RequestFailure;
use tally_client::{Client, ClientError, Exit, RequestParams, SignedIntent};
use tally_domain::detached::CONTENT_MAX_BYTES;
use tally_domain::intent::ENVELOPE_MAX_BYTES;
use tally_domain::{Reason, RequestId, UnixMillis};

/// The name of the directory, which is next to the profile.
const DIR: &str = "intents";

/// The maximum size of a stored intent: its envelope plus its content.
const FILE_MAX_BYTES: u64 = (ENVELOPE_MAX_BYTES + CONTENT_MAX_BYTES) as u64;

/// How long an intent is stored after it expires. No node accepts it any more, but a user who returns the next morning
/// can still ask for its result.
const RETENTION_AFTER_EXPIRY: Duration = Duration::from_secs(24 * 60 * 60);

/// The directory that holds a profile's signed intents, one file per request ID.
pub struct IntentStore {
    dir: PathBuf,
}

/// An intent, and whether the user specified its request ID.
pub struct PreparedIntent {
    pub intent: SignedIntent,
    has_explicit_id: bool,
}

/// The options of an administrative request, which may need approval.
#[derive(Debug, Clone, clap::Args)]
pub struct RequestArgs {
    /// The request ID (idempotency key), as 32 hex digits or a UUID. Defaults to a new ID.
    ///
    /// A retry with the same ID resends the same signed intent. If the request needs approval, run the command again
    /// with the same ID after it is approved. The profile's intents/ directory stores each intent until one day after
    /// it expires. Reusing an ID with different content is an error.
    #[arg(long, value_parser = tally_cli_support::input::request_id, value_name = "HEX32")]
    pub request_id: Option<RequestId>,
    /// The validity period of the request, such as 30m or 8h. Defaults to 5m.
    ///
    /// Any approvals must arrive within this period. The maximum is 24h for a request that needs approval, and 10m for
    /// any other.
    #[arg(long, value_parser = tally_cli_support::input::span, value_name = "DURATION")]
    valid_for: Option<u64>,
    /// A free-text note to record with the request in the audit logs.
    #[arg(long, default_value = "")]
    note: String,
}

impl RequestArgs {
    /// Adds the validity period and the note to a request.
    pub fn apply(&self, params: RequestParams) -> RequestParams {
        self.valid_for.into_iter().fold(params, RequestParams::valid_for).note(&self.note)
    }

    /// As [`IntentStore::prepare`], with these options.
    pub fn prepare(
        &self,
        client: &Client,
        store: &IntentStore,
        params: RequestParams,
    ) -> anyhow::Result<PreparedIntent> {
        store.prepare(client, self.apply(params), self.request_id)
    }
}

impl IntentStore {
    /// Returns the store next to a profile.
    pub fn for_profile(profile: &Path) -> Self {
        Self { dir: profile.with_file_name(DIR) }
    }

    /// Returns the intent stored under `id` if it matches the request parameters. Otherwise signs a new intent.
    pub fn prepare(
        &self,
        client: &Client,
        params: RequestParams,
        id: Option<RequestId>,
    ) -> anyhow::Result<PreparedIntent> {
        self.prepare_with(client, params, id, |params| Ok(client.sign_intent(params)?))
    }

    /// Returns the matching stored intent, or calls `sign` to sign a new one.
    pub fn prepare_with(
        &self,
        client: &Client,
        params: RequestParams,
        id: Option<RequestId>,
        sign: impl FnOnce(RequestParams) -> anyhow::Result<SignedIntent>,
    ) -> anyhow::Result<PreparedIntent> {
        self.erase_expired_salts();
        let Some(id) = id else {
            let intent = sign(params)?;
            self.prune(client);
            // If this fails, the command cannot be retried. That is acceptable, because the user gave no request ID.
            let _ = self.store(&intent);
            return Ok(PreparedIntent { intent, has_explicit_id: false });
        };
        let params = params.request_id(id);
        if let Some(intent) = self.find(client, id)? {
            let intent = if params.matches_intent(&intent) { intent } else { sign(params)? };
            return Ok(PreparedIntent { intent, has_explicit_id: true });
        }
        let intent = sign(params.clone())?;
        self.prune(client);
        let intent = match self.store(&intent) {
            Ok(()) => intent,
            // Another command may have stored this ID meanwhile. Both must then send the same bytes.
            Err(error) => match self.find(client, id)? {
                Some(first) if params.matches_intent(&first) => first,
                Some(_) => return Err(salts::conflict(id).into()),
                None => return Err(error),
            },
        };
        Ok(PreparedIntent { intent, has_explicit_id: true })
    }

    pub fn find(&self, client: &Client, id: RequestId) -> anyhow::Result<Option<SignedIntent>> {
        if !self.path(id).exists() {
            return Ok(None);
        }
        Ok(Some(SignedIntent::from_bytes(
            &tally_cli_support::input::file(&self.path(id), FILE_MAX_BYTES)?,
            client.profile(),
        )?))
    }

    /// Deletes the stored intent after a final outcome, unless the user specified the ID in order to repeat the
    /// request. Its salt is erased in either case.
    ///
    /// An intent whose validity is too long is always deleted. Nodes never accept it, so a retry must sign a new one.
    pub fn finish<T>(&self, prepared: &PreparedIntent, outcome: Result<T, ClientError>) -> Result<T, RequestFailure> {
        let request_id = prepared.intent.request_id();
        // A request that is pending approval is resent once it has been approved.
        let is_retryable = |e: &ClientError| e.is_transient() || e.exit() == Exit::NeedsApproval;
        let retryable = outcome.as_ref().is_err_and(is_retryable);
        let path = self.path(request_id);
        let is_validity_too_long =
            outcome.as_ref().is_err_and(|e| e.refused().is_some_and(|r| r.reason == Reason::ValidityTooLong));
        if is_validity_too_long || (!prepared.has_explicit_id && !retryable) {
            // A leftover file is harmless.
            let _ = std::fs::remove_file(&path);
        }
        let is_pending = retryable || outcome.as_ref().is_err_and(|e| e.exit() == Exit::Unavailable);
        if !is_pending || !path.exists() {
            self.erase_salt(&prepared.intent);
        }
        outcome.map_err(|error| RequestFailure { request_id, can_retry: retryable && path.exists(), error })
    }

    /// Deletes an intent that no node has received, so that its ID can store a corrected one.
    pub fn discard(&self, id: RequestId) -> anyhow::Result<()> {
        let path = self.path(id);
        std::fs::remove_file(&path).with_context(|| format!("cannot delete {}", path.display()))
    }

    /// Writes and syncs the intent before anything is sent. Other commands see the whole file or none.
    fn store(&self, intent: &SignedIntent) -> anyhow::Result<()> {
        let path = self.path(intent.request_id());
        let write = || {
            std::fs::DirBuilder::new().recursive(true).mode(0o700).create(&self.dir)?;
            let mut file = tempfile::NamedTempFile::new_in(&self.dir)?;
            file.write_all(&intent.to_bytes())?;
            file.as_file().sync_all()?;
            file.persist_noclobber(&path)?;
            tally_cli_support::disk::sync_parent_dir(&path)
        };
        write().with_context(|| format!("cannot store the signed intent in {}", path.display()))
    }

    /// Removes intents that expired long ago. Files that are not this profile's intents stay.
    fn prune(&self, client: &Client) {
        let Ok(entries) = std::fs::read_dir(&self.dir) else { return };
        let now = SystemTime::now();
        let cutoff = UnixMillis(unix_millis(now)).minus(RETENTION_AFTER_EXPIRY.as_secs() * 1_000);
        for path in entries.flatten().map(|entry| entry.path()) {
            // A newer file cannot hold an intent that expired that long ago, so it need not be opened.
            let modified_at = path.metadata().and_then(|m| m.modified());
            if !modified_at.is_ok_and(|time| time + RETENTION_AFTER_EXPIRY < now) {
                continue;
            }
            let read = tally_cli_support::input::file(&path, FILE_MAX_BYTES).ok();
            let stored = read.and_then(|bytes| SignedIntent::from_bytes(&bytes, client.profile()).ok());
            if stored.is_some_and(|stored| stored.intent().expires_at < cutoff) {
                // A leftover file is harmless.
                let _ = std::fs::remove_file(&path);
            }
        }
    }

    fn path(&self, id: RequestId) -> PathBuf {
        self.dir.join(id.to_string())
    }
}

fn unix_millis(time: SystemTime) -> u64 {
    let since = time.duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
pub mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt as _;
    use tally_client::{Code, Profile, Refused};
    use tally_domain::KeyName;

    pub fn profile(dir: &Path) -> Profile {
        let text = "tenant = \"acme\"\nclient = \"payouts-1\"\ncluster = \"prod\"\nendpoints = [\"https://127.0.0.1:1\"]\n\
                    ca = \"ca\"\ncert = \"cert\"\nkey = \"key\"\nintent_key = \"intent.key\"\n";
        let intent_key = format!("ed25519:{}\n", "11".repeat(32));
        for (name, text) in
            [("profile.toml", text), ("ca", "-"), ("cert", "-"), ("key", "-"), ("intent.key", &intent_key)]
        {
            std::fs::write(dir.join(name), text).unwrap();
            std::fs::set_permissions(dir.join(name), std::fs::Permissions::from_mode(0o400)).unwrap();
        }
        Profile::load(&dir.join("profile.toml")).unwrap()
    }

    pub fn refused(reason: Reason) -> Result<(), ClientError> {
        let endpoint = "https://127.0.0.1:1".to_owned();
        let metadata = Default::default();
        let code = Code::InvalidArgument;
        let retry_after = None;
        Err(ClientError::Refused(Box::new(Refused { endpoint, reason, code, metadata, retry_after })))
    }

    #[test]
    fn intent_with_explicit_id_is_stored_for_retry_unless_its_validity_is_too_long() {
        let dir = tempfile::tempdir().unwrap();
        let stored = IntentStore::for_profile(&dir.path().join("profile.toml"));
        let params = RequestParams::sign_message(KeyName::parse("fast").unwrap(), b"hello".to_vec());
        let intent = params.seal(&profile(dir.path())).unwrap();
        let path = stored.path(intent.request_id());
        stored.store(&intent).unwrap();
        let prepared = PreparedIntent { intent, has_explicit_id: true };
        for reason in [Reason::Voters, Reason::ApprovalsRequired, Reason::PolicyDenied] {
            assert!(stored.finish(&prepared, refused(reason)).is_err() && path.exists(), "{reason:?}");
        }
        let failed = stored.finish(&prepared, refused(Reason::ValidityTooLong)).unwrap_err();
        assert!(!path.exists() && !failed.can_retry);
    }
}
