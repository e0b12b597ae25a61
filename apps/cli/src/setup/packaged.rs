//! The paths, owners and unit settings of a node that the Debian package runs.

use super::join::run_step;
use crate::cert::holder::CONFIG;
use anyhow::{Context as _, ensure};
use rustix::fs::OFlags;
use std::fs::File;
use std::os::unix::fs::{MetadataExt as _, fchown};
use std::path::{Path, PathBuf};
use std::process::Command;
use tally_backup_dir::{read_backup, read_key};
use tally_cli_support::output::UsageError;
use tally_cli_support::{disk, profile};
use tally_domain::next_step::{is_packaged, shell_quote};

pub const DATA_DIR: &str = "/var/lib/tigertally";
const DROP_IN_DIR: &str = "/etc/systemd/system/tallyd.service.d";

/// Returns the given directory, or else the package's.
pub fn dir_or_default(dir: Option<&Path>) -> Result<PathBuf, UsageError> {
    let dir = dir.or_else(|| profile::has_package().then_some(Path::new("/etc/tigertally")));
    dir.map(PathBuf::from)
        .ok_or_else(|| UsageError("name the directory DIR; only the Debian package has a default".into()))
}

/// Whether the package's unit runs the node in this directory.
pub fn is_node_dir(dir: &Path) -> bool {
    profile::has_package() && std::path::absolute(dir.join(CONFIG)).is_ok_and(|config| is_packaged(&config))
}

/// The unit's setting for a directory that the node writes to. With the `-`, it also starts while that is missing.
pub fn writable_setting(dir: &Path) -> anyhow::Result<String> {
    let dir = std::path::absolute(dir)?;
    ensure!(!dir.ancestors().any(Path::is_symlink), "{dir:?} leads through a symbolic link; pass the real path");
    let text = dir.to_str().filter(|text| !text.contains(char::is_control) && !text.contains(['\'', '\\']));
    let text = text.with_context(|| format!("{dir:?} has a character that a systemd unit cannot hold"))?;
    Ok(format!("ReadWritePaths=-{}\n", shell_quote(text.replace('%', "%%").as_ref())))
}

/// Gives the service's user what root has created for a new node, and adds `settings` to the unit.
pub fn prepare_service(data_dir: &Path, settings: &str) -> anyhow::Result<()> {
    run_step(Command::new("chown").args(["-hR", "tally:", DATA_DIR]))?;
    run_step(Command::new("chown").args(["-h", "tally:"]).arg(std::path::absolute(data_dir)?))?;

    std::fs::create_dir_all(DROP_IN_DIR).with_context(|| format!("cannot create {DROP_IN_DIR}"))?;
    let text = format!("# Written by `tally node init`.\n[Service]\n{settings}");
    disk::replace(&Path::new(DROP_IN_DIR).join("paths.conf"), text)?;
    if Path::new("/run/systemd/system").exists() {
        run_step(Command::new("systemctl").arg("daemon-reload"))?;
    }
    Ok(())
}

/// Gives the service's user the backup directory and a former machine's backups. Returns whether it changed an owner.
pub fn own_backups(dir: &Path) -> anyhow::Result<bool> {
    let user: u32 = run_step(Command::new("id").args(["-u", "tally"]))?.parse()?;
    if !dir.is_dir() {
        return Ok(false);
    }
    let mut changed = dir.metadata()?.uid() != user;

    // Others may write to the volume, so neither kind of link may lead root to another file.
    let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    let handle = rustix::fs::open(dir, flags, rustix::fs::Mode::empty())?;
    for entry in std::fs::read_dir(dir)? {
        let entry = entry?;
        let is_foreign = entry.metadata().is_ok_and(|file| file.is_file() && file.uid() != user);
        if is_foreign && (read_backup(&entry.path()).is_ok() || read_key(&entry.path()).is_ok()) {
            let file = File::from(rustix::fs::openat(&handle, entry.file_name(), flags, rustix::fs::Mode::empty())?);
            if file.metadata()?.nlink() == 1 {
                fchown(&file, Some(user), None)?;
                changed = true;
            }
        }
    }
    if changed {
        fchown(&handle, Some(user), None)?;
    }
    Ok(changed)
}
