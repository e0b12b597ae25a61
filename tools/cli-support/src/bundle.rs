//! Reads and writes a policy bundle's directory. Text files are converted to plain UTF-8 when they are read, so that
//! nodes of every version read the same bytes.

pub mod membership;
pub mod read;

use crate::disk::{self, Mode};
use crate::output::UsageError;
use anyhow::Context as _;
use std::collections::BTreeMap;
use std::path::{Component, Path};
use tally_domain::text::NotText;
use tally_policy::{BUNDLE_MAX_BYTES, Bundle, FILES_MAX};

/// All files of a directory, by their paths in it.
pub fn files(dir: &Path) -> anyhow::Result<BTreeMap<String, Vec<u8>>> {
    let mut files = BTreeMap::new();
    read(dir, "", &mut files)?;
    Ok(files)
}

/// Loads files of a directory as a bundle.
pub fn load(dir: &Path, files: &BTreeMap<String, Vec<u8>>) -> anyhow::Result<Bundle> {
    Bundle::load(files).map_err(|e| anyhow::anyhow!("{}/{e}", dir.display()))
}

/// Writes a bundle's files into a directory that has none of them.
pub fn create(dir: &Path, files: &BTreeMap<String, Vec<u8>>) -> anyhow::Result<()> {
    for (name, content) in files {
        // The file names may come from a malicious node, so reject any that would escape the directory.
        let is_inside_dir = Path::new(name).components().all(|part| matches!(part, Component::Normal(_)));
        anyhow::ensure!(is_inside_dir, "the bundle has a file outside its directory: {name:?}");
        let path = dir.join(name);
        std::fs::create_dir_all(path.parent().unwrap_or(dir))
            .with_context(|| format!("cannot create {}", dir.display()))?;
        disk::create(&path, content, Mode::Public)?;
    }
    Ok(())
}

/// Reads every file, keyed by its path in the bundle's directory. Stray files are included, so that loading the bundle
/// reports them.
fn read(dir: &Path, prefix: &str, files: &mut BTreeMap<String, Vec<u8>>) -> anyhow::Result<()> {
    let entries = std::fs::read_dir(dir).map_err(|e| UsageError(format!("cannot read {}: {e}", dir.display())))?;
    for entry in entries {
        let entry = entry.with_context(|| format!("cannot read {}", dir.display()))?;
        let name = format!("{prefix}{}", entry.file_name().to_string_lossy());
        if name == ".git" {
            let advice = "a bundle needs a directory of its own: move its files into a subdirectory";
            return Err(UsageError(format!("{} is a repository, and {advice}", dir.display())).into());
        }
        if entry.path().is_dir() {
            read(&entry.path(), &format!("{name}/"), files)?;
            continue;
        }
        if files.len() > FILES_MAX {
            return Err(UsageError(format!("{} holds too many files for a bundle", dir.display())).into());
        }
        let content = crate::input::file(&entry.path(), BUNDLE_MAX_BYTES as u64)?;
        let content = normalize(&name, content).map_err(|e| UsageError(format!("{}: {e}", entry.path().display())))?;
        files.insert(name, content);
    }
    Ok(())
}

/// Normalises a text file's byte-order mark, encoding and classic Mac line endings. Reduces a Hardhat or Foundry
/// artifact to its ABI, because the rest is large and unused.
fn normalize(name: &str, content: Vec<u8>) -> Result<Vec<u8>, NotText> {
    let is_text = |end: &&str| name.ends_with(*end);
    if ![".cedar", ".toml", ".txt", ".json", ".form"].iter().any(is_text) {
        return Ok(content);
    }
    let text = tally_domain::text::read(&content)?;
    if let Some(abi) = name.strip_prefix("abi/").and_then(|_| extract_abi(&text)) {
        return Ok(abi.into_bytes());
    }
    let has_cr_line_endings = text.contains('\r') && !text.contains('\n');
    Ok(if has_cr_line_endings { text.replace('\r', "\n") } else { text.into_owned() }.into_bytes())
}

fn extract_abi(artifact: &str) -> Option<String> {
    if !artifact.trim_start().starts_with('{') {
        return None;
    }
    let artifact: serde_json::Value = serde_json::from_str(artifact).ok()?;
    serde_json::to_string_pretty(artifact.get("abi")?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bundle_files_are_read_in_common_editor_formats() {
        let utf16: Vec<u8> = "\u{feff}a = \"é\"\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
        for (name, content, want) in [
            ("bundle.toml", b"\xef\xbb\xbfversion = 1\r\n".to_vec(), "version = 1\r\n"),
            ("bundle.toml", utf16, "a = \"é\"\n"),
            (
                "lists/x.txt",
                b"# whom we pay\rDE89370400440532013000\r".to_vec(),
                "# whom we pay\nDE89370400440532013000\n",
            ),
            ("abi/x.json", br#"{"contractName": "X", "abi": [], "bytecode": "0x00"}"#.to_vec(), "[]"),
            ("abi/x.json", b"[ ]".to_vec(), "[ ]"),
        ] {
            assert_eq!(normalize(name, content).map(String::from_utf8), Ok(Ok(want.to_owned())), "{name}");
        }
        assert_eq!(normalize(".DS_Store", vec![0xff]), Ok(vec![0xff]), "unknown files are passed on unchanged");
        assert_eq!(normalize("lists/x.txt", b"\nM\xfcller".to_vec()), Err(NotText::NotUtf8 { line: 2, byte: 0xfc }));
    }
}
