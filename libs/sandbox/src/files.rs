//! The files that a confined process can open.

use crate::{Landlock, Profile};
use landlock::{
    ABI, Access as _, AccessFs, Ruleset, RulesetAttr as _, RulesetCreatedAttr as _, RulesetError, RulesetStatus, Scope,
    make_bitflags, path_beneath_rules,
};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

/// The environment variables that replace the system's CA certificates.
pub const CA_VARIABLES: [&str; 2] = ["SSL_CERT_FILE", "SSL_CERT_DIR"];

/// The newest version of Landlock that is used. An older kernel enforces a part, and the system call filter the rest.
const VERSION: ABI = ABI::V9;

/// The loader, the libraries, and the modules that nsswitch.conf names.
const LIBRARIES: [&str; 6] = ["/etc/ld.so.cache", "/lib", "/lib64", "/usr/lib", "/usr/lib64", "/nix/store"];

/// SQLite and AWS-LC seed their generators from these.
const DEVICES: [&str; 2] = ["/dev/urandom", "/dev/sysgenid"];

/// The files that the C library reads to resolve a host name.
const RESOLVER: [&str; 5] = ["/etc/resolv.conf", "/etc/hosts", "/etc/nsswitch.conf", "/etc/host.conf", "/etc/gai.conf"];

/// Where distributions keep CA certificates. The parent folders also hold private keys.
const CA_CERTIFICATES: [&str; 9] = [
    "/etc/ssl/cert.pem",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/certs",
    "/etc/pki/tls/certs",
    "/etc/pki/ca-trust",
    "/etc/ca-certificates",
    "/var/lib/ca-certificates",
    "/usr/share/ca-certificates",
    "/usr/local/share/ca-certificates",
];

/// Identifies the system's settings that a profile can read. Landlock's rules name inodes, so a process cannot read a
/// file that has been replaced since its start, as DHCP clients do. It needs a restart when this value changes.
#[derive(PartialEq, Eq)]
pub struct Inodes(Vec<Option<(u64, u64)>>);

impl Profile {
    /// The current state of the files.
    pub fn inodes(self) -> Inodes {
        Inodes(self.settings().iter().map(|path| path.metadata().ok().map(|file| (file.dev(), file.ino()))).collect())
    }

    /// Whether `path` is among the system's files that stay readable.
    pub fn can_read(self, path: &Path) -> bool {
        let readable = with_linked_files(self.settings()).into_iter().chain(LIBRARIES.map(PathBuf::from));
        path.canonicalize().is_ok_and(|path| readable.flat_map(std::fs::canonicalize).any(|one| path.starts_with(one)))
    }

    fn settings(self) -> Vec<PathBuf> {
        let mut paths = Vec::new();
        if self != Self::Console {
            paths.extend(RESOLVER.map(PathBuf::from));
        }
        if self == Self::Outgoing {
            paths.extend(CA_CERTIFICATES.map(PathBuf::from));
            for list in CA_VARIABLES.into_iter().filter_map(std::env::var_os) {
                paths.extend(std::env::split_paths(&list));
            }
        }
        paths
    }
}

/// Adds the links to files in these folders, because a folder's rule does not cover their targets.
fn with_linked_files(mut paths: Vec<PathBuf>) -> Vec<PathBuf> {
    let entries = paths.iter().flat_map(std::fs::read_dir).flatten().flatten().map(|entry| entry.path());
    let links: Vec<_> = entries.filter(|path| path.is_symlink() && path.is_file()).collect();
    paths.extend(links);
    paths
}

/// Returns how much the kernel enforces. In any case, `exec` no longer grants privileges.
pub(crate) fn restrict(
    profile: Profile,
    program: Option<&Path>,
    folder: Option<&Path>,
) -> Result<Landlock, RulesetError> {
    let read = AccessFs::ReadFile | AccessFs::ReadDir;
    let execute = AccessFs::ReadFile | AccessFs::Execute;
    let write = make_bitflags!(AccessFs::{WriteFile | Truncate | MakeReg | MakeDir | RemoveFile | RemoveDir});
    let status = Ruleset::default()
        .handle_access(AccessFs::from_all(VERSION))?
        .scope(Scope::from_all(VERSION))?
        .create()?
        .add_rules(path_beneath_rules(LIBRARIES, execute))?
        .add_rules(path_beneath_rules(program, execute))?
        .add_rules(path_beneath_rules(DEVICES, read))?
        .add_rules(path_beneath_rules(with_linked_files(profile.settings()), read))?
        .add_rules(path_beneath_rules(folder, read | write))?
        .restrict_self()?;
    Ok(match status.ruleset {
        RulesetStatus::NotEnforced => Landlock::Absent,
        RulesetStatus::PartiallyEnforced => Landlock::Partial,
        RulesetStatus::FullyEnforced => Landlock::Complete,
    })
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    #[test]
    fn a_linked_certificate_is_added_but_no_linked_folder() {
        let dir = tempfile::tempdir().unwrap();
        let path = |name| dir.path().join(name);
        std::fs::create_dir(path("certs")).unwrap();
        std::fs::write(path("company.pem"), "").unwrap();
        symlink(path("company.pem"), path("certs/hash.0")).unwrap();
        symlink(dir.path(), path("certs/parent")).unwrap();
        assert_eq!(super::with_linked_files(vec![path("certs")]), ["certs", "certs/hash.0"].map(path));
    }
}
