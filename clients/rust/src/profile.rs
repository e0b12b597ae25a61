//! A client profile: the nodes' endpoints and the client's identity.

use crate::error::ClientError;
use crate::intent_key::IntentKey;
use std::fs::File;
use std::io::Read as _;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tally_domain::dsse::SigningKey;
use tally_domain::secret::is_systemd_or_kubernetes_secret;
use tally_domain::{ClientId, ClusterId, SecretBytes, Tenant};
use zeroize::Zeroizing;

/// Maximum number of endpoints in a profile, equal to the maximum number of share holders of a key.
pub const ENDPOINTS_MAX: usize = 16;

/// Largest file that a profile names; certificates and keys are a few kilobytes.
const FILE_MAX_BYTES: u64 = 256 * 1024;

/// Modes that a file with a private key may have: readable by its owner alone.
const SECRET_MODES: [u32; 2] = [0o400, 0o600];

/// Endpoints, certificates and keys of one client.
pub struct Profile {
    /// The tenant whose requests it makes.
    pub tenant: Tenant,
    /// The name of this client.
    pub client: ClientId,
    /// The cluster that it calls.
    pub cluster: ClusterId,
    /// `https://host:port` of nodes; the first one is asked first.
    pub endpoints: Vec<String>,
    /// The files as they were loaded. A client may have replaced them since.
    pub(crate) tls: Arc<TlsFiles>,
    pub(crate) intent_key: Option<IntentKey>,
}

/// The content of a profile's `ca`, `cert` and `key`.
pub(crate) struct TlsFiles {
    pub(crate) paths: TlsPaths,
    pub(crate) ca: Vec<u8>,
    pub(crate) cert: Vec<u8>,
    pub(crate) key: SecretBytes,
}

#[derive(Clone, Default)]
pub(crate) struct TlsPaths {
    ca: PathBuf,
    pub(crate) cert: PathBuf,
    key: PathBuf,
}

impl TlsFiles {
    fn read(paths: &TlsPaths) -> Result<Self, ProfileError> {
        // The program may change its directory before the files are read again.
        let absolute = |path: &PathBuf| std::path::absolute(path).unwrap_or_else(|_| path.clone());
        Ok(Self {
            paths: TlsPaths { ca: absolute(&paths.ca), cert: absolute(&paths.cert), key: absolute(&paths.key) },
            ca: read(&paths.ca, Secrecy::Public)?.to_vec(),
            cert: read(&paths.cert, Secrecy::Public)?.to_vec(),
            key: SecretBytes::new(read(&paths.key, Secrecy::Secret)?.to_vec()),
        })
    }

    pub(crate) fn read_if_changed(&self) -> Result<Option<Self>, ProfileError> {
        let TlsPaths { ca, cert, key } = &self.paths;
        // A second read of a pipe could wait for ever.
        if [ca, cert, key].iter().any(|path| path.metadata().is_ok_and(|file| file.file_type().is_fifo())) {
            return Ok(None);
        }
        let files = Self::read(&self.paths)?;
        Ok((!files.has_same_content(self)).then_some(files))
    }

    pub(crate) fn has_same_content(&self, other: &Self) -> bool {
        self.ca == other.ca && self.cert == other.cert && self.key.expose() == other.key.expose()
    }
}

/// Why a profile cannot be used.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ProfileError {
    /// A file cannot be read.
    #[error("cannot read `{}`: {source}", .path.display())]
    Read {
        /// The file's path.
        path: PathBuf,
        /// The I/O error.
        source: std::io::Error,
    },
    /// A file exceeds the size limit.
    #[error("`{}` is larger than {} bytes; it is not a certificate, key or profile", .path.display(), FILE_MAX_BYTES)]
    TooLarge {
        /// The file's path.
        path: PathBuf,
    },
    /// A private key that others can read.
    #[error(
        "`{}` holds a private key but has mode {mode:04o}; restrict it to its owner: chmod 0400 {}",
        .path.display(), .path.display()
    )]
    Exposed {
        /// The file's path.
        path: PathBuf,
        /// Its mode.
        mode: u32,
    },
    /// Not TOML, or a field that is unknown, missing or not valid.
    #[error("`{}` is not a valid profile: {message}", .path.display())]
    Toml {
        /// The file's path.
        path: PathBuf,
        /// The parser's error message.
        message: String,
    },
    /// No endpoint, too many, or one that is not `https`.
    #[error("`{}`: endpoints must be 1 to {} addresses such as \"https://127.0.0.1:7101\"", .path.display(), ENDPOINTS_MAX)]
    Endpoints {
        /// The profile's path.
        path: PathBuf,
    },
    /// The file of an intent key or another private key does not hold one key.
    #[error("`{}` must hold one line: `ed25519:` or `p256:` and 64 hex digits", .path.display())]
    IntentKey {
        /// The file's path.
        path: PathBuf,
    },
    /// The certificates and key do not form a valid TLS identity.
    #[error("the profile's `ca`, `cert` and `key` do not form a valid TLS identity: {what}")]
    Tls {
        /// A description of the problem.
        what: String,
    },
    /// New certificates would fail calls that those in use can make.
    #[error("cannot use the certificate `{}`: {cause}", .path.display())]
    Replacement {
        /// The client certificate's path.
        path: PathBuf,
        /// A description of the problem.
        cause: String,
    },
    /// A newly loaded profile is not that of the running client.
    #[error("a change of the profile's `cluster`, `tenant`, `client` or intent key needs a restart")]
    OtherClient,
}

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ProfileToml {
    tenant: Tenant,
    client: ClientId,
    cluster: ClusterId,
    endpoints: Vec<String>,
    ca: PathBuf,
    cert: PathBuf,
    key: PathBuf,
    /// Absent in a profile that only reads and approves.
    intent_key: Option<PathBuf>,
}

impl Profile {
    /// Reads a profile and the files that it names; their paths are relative to the profile.
    ///
    /// # Errors
    /// [`ProfileError`], including when other users can read a private key.
    pub fn load(path: &Path) -> Result<Self, ProfileError> {
        let file = parse(&read(path, Secrecy::Public)?, path)?;
        let resolve = |named: &Path| resolve(path, named);
        let tls = TlsPaths { ca: resolve(&file.ca), cert: resolve(&file.cert), key: resolve(&file.key) };
        Ok(Self {
            tenant: file.tenant,
            client: file.client,
            cluster: file.cluster,
            endpoints: file.endpoints,
            tls: Arc::new(TlsFiles::read(&tls)?),
            intent_key: file.intent_key.map(|key| signing_key(&resolve(&key))).transpose()?.map(IntentKey::Local),
        })
    }
}

impl Profile {
    /// The key that signs intents.
    ///
    /// # Errors
    /// [`ClientError::Order`] when the profile has none.
    pub(crate) fn intent_key(&self) -> Result<&IntentKey, ClientError> {
        let want =
            "set `intent_key` in the profile; without it, a client can read and approve but cannot submit requests";
        self.intent_key.as_ref().ok_or(ClientError::Order { field: "profile", want })
    }
}

/// Reads a profile's text, and none of the files that it names.
pub(crate) fn parse(text: &[u8], path: &Path) -> Result<ProfileToml, ProfileError> {
    let toml_error = |message: String| ProfileError::Toml { path: path.into(), message };
    let text = std::str::from_utf8(text).map_err(|_| toml_error("it is not UTF-8 text".into()))?;
    let file: ProfileToml = toml::from_str(text).map_err(|e| {
        let lookalike = e.span().and_then(|span| tally_domain::text::describe_lookalike(text, span.start));
        toml_error(lookalike.unwrap_or_else(|| e.to_string().trim_end().to_owned()))
    })?;
    let fits = (1..=ENDPOINTS_MAX).contains(&file.endpoints.len());
    if !fits || file.endpoints.iter().any(|e| !e.starts_with("https://")) {
        return Err(ProfileError::Endpoints { path: path.into() });
    }
    Ok(file)
}

/// Paths in a profile are relative to it.
fn resolve(path: &Path, named: &Path) -> PathBuf {
    path.parent().unwrap_or(Path::new("")).join(named)
}

#[cfg(feature = "testing")]
impl ProfileToml {
    /// Returns the paths of the files that the profile refers to.
    pub(crate) fn files(&self, path: &Path) -> Vec<PathBuf> {
        let named = [&self.ca, &self.cert, &self.key].into_iter().chain(&self.intent_key);
        named.map(|named| resolve(path, named)).collect()
    }
}

enum Secrecy {
    Public,
    Secret,
}

fn read(path: &Path, secrecy: Secrecy) -> Result<Zeroizing<Vec<u8>>, ProfileError> {
    let failed = |source| ProfileError::Read { path: path.into(), source };
    let file = File::open(path).map_err(failed)?;
    // Check the open file, because the path could refer to another file by now.
    let (mode, owner) = file.metadata().map(|file| (file.mode() & 0o7777, file.uid())).map_err(failed)?;
    if matches!(secrecy, Secrecy::Secret)
        && !SECRET_MODES.contains(&mode)
        && !is_systemd_or_kubernetes_secret(mode, owner)
    {
        return Err(ProfileError::Exposed { path: path.into(), mode });
    }
    let mut bytes = Zeroizing::new(Vec::new());
    file.take(FILE_MAX_BYTES + 1).read_to_end(&mut bytes).map_err(failed)?;
    if bytes.len() as u64 > FILE_MAX_BYTES {
        return Err(ProfileError::TooLarge { path: path.into() });
    }
    Ok(bytes)
}

/// Reads a private key that signs intents, approvals or bundles: one line in a file that only its owner can read.
///
/// # Errors
/// [`ProfileError`].
pub fn signing_key(path: &Path) -> Result<SigningKey, ProfileError> {
    let bytes = read(path, Secrecy::Secret)?;
    SigningKey::from_line(&bytes).ok_or_else(|| ProfileError::IntentKey { path: path.into() })
}
