//! Stores signed drafts in the helper's working directory.

use crate::clock::now;
use std::path::{Path, PathBuf};
use tally_domain::{Digest, Reason, Refusal};
use tally_policy::{Bundle, SignedBundle};

/// The directory for signed drafts, and their maximum number. Drafts become obsolete when
/// their predecessor is replaced.
const DRAFTS_DIR: &str = "drafts";
const DRAFTS_MAX: usize = 32;

fn path(digest: Digest) -> PathBuf {
    Path::new(DRAFTS_DIR).join(format!("{digest}.bundle"))
}

pub struct StoredDraft {
    pub digest: Digest,
    pub signed: SignedBundle,
}

/// The drafts that follow the active bundle, and the second bundles that follow those. Obsolete drafts are removed.
pub fn all(active: &Bundle) -> Vec<StoredDraft> {
    let files = std::fs::read_dir(DRAFTS_DIR).into_iter().flatten().flatten();
    let load_if_live = |file: std::fs::DirEntry| {
        let signed = SignedBundle::from_bytes(&std::fs::read(file.path()).ok()?).ok()?;
        let is_valid = signed.header().validity.is_some_and(|valid| now() < valid.not_after);
        let is_live = is_valid && signed.header().version > active.version();
        let digest = signed.digest();
        if !is_live {
            remove(digest);
        }
        (is_live && file.path() == path(digest)).then_some(StoredDraft { digest, signed })
    };
    let mut drafts: Vec<_> = files.filter_map(load_if_live).collect();
    let firsts = drafts.iter().filter(|draft| draft.signed.header().previous == Some(active.digest()));
    let predecessors: Vec<_> = firsts.map(|draft| draft.digest).chain([active.digest()]).map(Some).collect();
    drafts.retain(|draft| predecessors.contains(&draft.signed.header().previous));
    drafts
}

/// Stores a draft beside the `others`, or replaces it.
pub fn store(signed: &SignedBundle, others: &[StoredDraft]) -> Result<(), Refusal> {
    let folder = Path::new(DRAFTS_DIR);
    let path = path(signed.digest());
    if others.len() >= DRAFTS_MAX && !path.exists() {
        return Err(Reason::Overloaded.into());
    }
    let write = || {
        std::fs::create_dir_all(folder)?;
        std::fs::write(folder.join("new"), signed.to_bytes())?;
        std::fs::File::open(folder.join("new"))?.sync_all()?;
        std::fs::rename(folder.join("new"), &path)
    };
    write().map_err(|error| Refusal::new(Reason::Storage).with("detail", error.to_string()))
}

pub fn remove(digest: Digest) {
    if let Err(error) = std::fs::remove_file(path(digest)) {
        tracing::warn!(%error, "cannot remove an obsolete draft");
    }
}
