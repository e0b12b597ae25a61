//! S-4.5: the PIN comes out of a file that only its owner can read, or an open descriptor.
#![allow(clippy::unwrap_used, clippy::panic, reason = "tests fail loudly")]

use std::io::Write as _;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use tally_hsm_adapter::{PinSource, read_pin_file};
use tally_ports::hsm::HsmError;

fn file(dir: &Path, content: &[u8], mode: u32) -> Result<Vec<u8>, HsmError> {
    let path = dir.join(format!("pin-{mode:o}"));
    let _none = std::fs::remove_file(&path);
    std::fs::write(&path, content).unwrap();
    std::fs::set_permissions(&path, std::fs::Permissions::from_mode(mode)).unwrap();
    read_pin_file(&path).map(|s| s.expose().to_vec())
}

#[test]
fn s_4_5_a_pin_file_is_one_line_and_private() {
    let dir = tempfile::tempdir().unwrap();
    for (content, mode) in [(&b"1234\n"[..], 0o400), (b"1234", 0o600)] {
        assert_eq!(file(dir.path(), content, mode).unwrap(), b"1234");
    }
    assert_eq!(file(dir.path(), b" 12 34 \n", 0o600).unwrap(), b" 12 34 ");
    let is_root = std::os::unix::fs::MetadataExt::uid(&dir.path().metadata().unwrap()) == 0;
    assert_eq!(file(dir.path(), b"1234", 0o440).is_ok(), is_root, "only root hands a file to a group");
    assert_eq!(file(dir.path(), b"1234", 0o640).is_ok(), is_root);
    for mode in [0o460, 0o404, 0o660, 0o604, 0o644, 0o700, 0o200] {
        let message = file(dir.path(), b"1234\n", mode).unwrap_err().to_string();
        assert!(message.contains(&format!("has mode {mode:04o}")) && !message.contains("1234"), "{message}");
    }
    let long = [b'7'; 257];
    for (content, why) in [
        (&b""[..], "is empty"),
        (b"\n", "is empty"),
        (b"1234\n5678\n", "more than one line"),
        (b"1234\n\n", "more than one line"),
        (&long, "too long"),
    ] {
        let message = file(dir.path(), content, 0o600).unwrap_err().to_string();
        assert!(message.contains(why) && !message.contains("1234"), "{message}");
    }
    for path in [dir.path().join("none"), dir.path().to_path_buf()] {
        let message = read_pin_file(&path).err().unwrap().to_string();
        assert!(message.contains(path.to_str().unwrap()), "{message}");
    }
}

#[test]
fn s_4_5_a_pin_comes_through_a_descriptor_once() {
    let read = |fd: u32| PinSource::Descriptor(fd).read().map(|pin| pin.expose().to_vec()).map_err(|e| e.to_string());
    let (reader, mut writer) = std::io::pipe().unwrap();
    let fd = u32::try_from(reader.as_raw_fd()).unwrap();
    writer.write_all(b"1234\n").unwrap();
    drop(writer);
    assert_eq!(read(fd).unwrap(), b"1234");
    assert!(read(fd).unwrap_err().contains(&format!("descriptor {fd} is empty")));
    for standard in 0..3 {
        assert!(read(standard).unwrap_err().contains("standard input"));
    }
    assert!(read(9_999).unwrap_err().contains("descriptor 9999 cannot be read"));
}
