//! Why a signing key cannot be read, and what to do about it.

/// The cause of a failure to read a signing key. No text quotes the file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum SigningKeyError {
    #[error("the file has more than {} KiB: check that it is the key's file", crate::KEY_FILE_MAX_BYTES / 1024)]
    TooLarge,
    #[error("the file is empty: copy or export it again")]
    Empty,
    #[error(
        "the file is not PKCS#12, and has no PKCS#8, PKCS#1 or SEC1 key in PEM or DER: export the key in one of these \
         formats. If the file is Base64 without a BEGIN line, decode it"
    )]
    UnknownFormat,
    #[error("the file is damaged or incomplete: copy or export it again")]
    Damaged,
    #[error("the file has no private key, only certificates or other public data: export it with its private key")]
    NoKey,
    #[error(
        "the file has {0} private keys: copy the one to import into a file of its own. For PKCS#12, use \
         `keytool -importkeystore -srckeystore FILE -srcalias NAME -destkeystore one.p12`"
    )]
    SeveralKeys(usize),
    #[error("the file is encrypted: give its password")]
    NeedsPassword,
    #[error("the password is wrong, or the file is damaged: check the password, including its case and any spaces")]
    WrongPassword,
    #[error("the file's encryption or encoding is not supported: {CONVERT}")]
    UnsupportedProtection,
    #[error("the file needs more than {} iterations of password hashing: {CONVERT}", super::decrypt::ITERATIONS_MAX)]
    TooManyIterations,
    #[error(
        "the key has OpenSSH's format: convert a copy of an RSA or ECDSA key with `ssh-keygen -p -m PKCS8 -f COPY`, \
         and an Ed25519 key with a tool that writes PKCS#8"
    )]
    OpenSsh,
    #[error(
        "the file is a JKS or JCEKS keystore: convert it with `keytool -importkeystore -srckeystore FILE -srcalias \
         NAME -destkeystore new.p12 -deststoretype pkcs12`"
    )]
    JavaKeystore,
    #[error("the key is not a plain RSA, ECDSA or Ed25519 key, and cannot be imported: create a new key")]
    Algorithm,
    #[error(
        "the key does not name the curve P-256, P-384 or secp256k1: create a new key. If it spells out the parameters \
         of one of them, convert it with `openssl pkey -in FILE -ec_param_enc named_curve -aes256 -out new.pem`"
    )]
    Curve,
    #[error("the RSA key has {0} bits, but only 2048, 3072 and 4096 are supported: create a new key")]
    RsaSize(usize),
    #[error("only RSA keys with two primes and the public exponent 65537 are supported: create a new key")]
    RsaParameters,
}

const CONVERT: &str = "convert it with `openssl pkcs12 -legacy -in FILE -out new.pem` if it is PKCS#12, and otherwise \
                       with `openssl pkcs8 -topk8 -provider default -provider legacy -in FILE -out new.pem`";

impl From<der::Error> for SigningKeyError {
    fn from(_: der::Error) -> Self {
        Self::Damaged
    }
}

impl From<aws_lc_rs::error::KeyRejected> for SigningKeyError {
    fn from(_: aws_lc_rs::error::KeyRejected) -> Self {
        Self::Damaged
    }
}

impl From<aws_lc_rs::error::Unspecified> for SigningKeyError {
    fn from(_: aws_lc_rs::error::Unspecified) -> Self {
        Self::Damaged
    }
}
