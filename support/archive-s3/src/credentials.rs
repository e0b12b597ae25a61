//! Reads an access key from a file in the format of `~/.aws/credentials`. No error quotes the file.

use rusty_s3::Credentials;
use std::collections::BTreeSet;
use zeroize::Zeroizing;

/// Parses the profile `default` of a credentials file, or its only profile.
///
/// # Errors
/// A description of the problem.
pub fn parse(file: &[u8]) -> Result<Credentials, String> {
    let text = Zeroizing::new(tally_domain::text::read(file).map_err(|_| "it is not a text file")?.into_owned());
    let mut profile = "default";
    let mut settings = Vec::new();
    for line in text.split(['\r', '\n']).map(str::trim).filter(|line| !line.starts_with(['#', ';'])) {
        if let Some((name, _)) = line.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
            profile = name.trim();
        } else if let Some((name, value)) = line.split_once('=') {
            settings.push((profile, name.trim_start_matches("export ").trim(), value.trim().trim_matches(['"', '\''])));
        }
    }
    let profiles: BTreeSet<_> = settings.iter().map(|(profile, ..)| *profile).collect();
    if profiles.contains("default") {
        settings.retain(|(profile, ..)| *profile == "default");
    } else if profiles.len() > 1 {
        return Err("it has several profiles, and none is named `default`".into());
    }
    let optional = |wanted: &str| {
        let mut found =
            settings.iter().filter(|(_, name, value)| name.eq_ignore_ascii_case(wanted) && !value.is_empty());
        match (found.next().map(|(.., value)| *value), found.next()) {
            (_, Some(_)) => Err(format!("it sets `{wanted}` twice")),
            (Some(value), _) if !value.bytes().all(|byte| byte.is_ascii_graphic()) => {
                Err(format!("the value of `{wanted}` contains a space, a comment or a character that is not ASCII"))
            }
            (value, _) => Ok(value),
        }
    };
    let required = |name: &str| optional(name)?.ok_or_else(|| format!("it has no line `{name} = ...`"));
    let id = required("aws_access_key_id")?;
    let secret = required("aws_secret_access_key")?;
    Ok(match optional("aws_session_token")? {
        Some(token) => Credentials::new_with_token(id, secret, token),
        None => Credentials::new(id, secret),
    })
}
