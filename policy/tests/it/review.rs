//! The review of a draft.

use tally_policy::{Bundle, Files};
use tally_policy_tools::{EXAMPLE, Review};

/// Reviews the example bundle under edition 3, after an edit.
fn review(edit: impl FnOnce(&mut Files)) -> Review {
    let mut files: Files = EXAMPLE.into_iter().map(|(path, text)| (path.into(), text.into())).collect();
    files.insert("bundle.toml".into(), "version = 1\nedition = 3\n".into());
    edit(&mut files);
    Review::new(&Bundle::load(&files).unwrap(), &files)
}

#[test]
fn unfreezing_needs_a_client_with_a_permit_that_it_can_use() {
    let freeze = r#"@id("freeze") permit (principal, action == Action::"freeze", resource);"#;
    let permit = |principal: &str, needed: u8| {
        let scope = format!(r#"({principal}, action == Action::"unfreeze", resource)"#);
        format!(r#"{freeze} @id("lift") @approvals("{needed} of treasury") permit {scope};"#)
    };
    let forbid = |resource: &str| format!(r#"@id("no") forbid (principal, action == Action::"unfreeze", {resource});"#);
    // One of the three approvers operates this client.
    let operated = r#"principal == Client::"payout-service""#;
    for (policy, expected) in [
        (String::new(), false),
        (freeze.to_owned(), true),
        (permit(operated, 2), false),
        (permit(operated, 3), true),
        (permit("principal", 3), false),
        (permit(operated, 2) + &forbid("resource"), true),
        (permit(operated, 2) + &forbid(r#"resource == Key::"hot""#), false),
    ] {
        let review = review(|files| {
            files.retain(|path, _| !path.starts_with("tests/"));
            files.insert("policy.cedar".into(), policy.clone().into());
        });
        assert_eq!((review.nobody_can_unfreeze, review.has_failed()), (expected, expected), "{policy}");
    }
}

#[test]
fn solana_without_a_price_of_rent_gets_a_warning() {
    let sol = "\n[[asset]]\nsymbol = 'SOL'\nchain = 'solana:5eykt4UsFv8P8NJdTREpY1vzqKqZKvdp'\ndecimals = 9\n";
    let key = |name: &str, network: &str| format!("[[key]]\nname = '{name}'\nnetwork = '{network}'\n");
    let priced = key("sol", "solana") + "rent_per_byte = 696\n";
    for (networks, expected) in [
        (String::new(), Some("Solana's main network")),
        (key("sol", "solana"), Some("Solana key `sol`")),
        (key("trial", "solana-devnet") + &priced, Some("Solana key `trial`")),
        (priced, None),
    ] {
        let review = review(|files| {
            files.get_mut("assets.toml").unwrap().extend(sol.bytes());
            files.insert("networks.toml".into(), networks.into());
        });
        let subjects = review.warnings.iter().filter_map(|text| Some(text.split_once(" has no `rent_per_byte`")?.0));
        assert_eq!(subjects.collect::<Vec<_>>(), Vec::from_iter(expected));
        assert!(!review.has_failed());
    }
}
