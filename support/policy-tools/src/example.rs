//! A valid example policy bundle, which authors can use as a starting point.

/// The example's files, by their paths in the bundle. The private keys of its users are publicly known.
pub const EXAMPLE: [(&str, &str); 10] = [
    ("policy.cedar", include_str!("../../../policy/examples/treasury/policy.cedar")),
    ("limits.toml", include_str!("../../../policy/examples/treasury/limits.toml")),
    ("groups.toml", include_str!("../../../policy/examples/treasury/groups.toml")),
    ("assets.toml", include_str!("../../../policy/examples/treasury/assets.toml")),
    ("roster.toml", include_str!("../../../policy/examples/treasury/roster.toml")),
    ("bundle.toml", include_str!("../../../policy/examples/treasury/bundle.toml")),
    ("lists/vendors.txt", include_str!("../../../policy/examples/treasury/lists/vendors.txt")),
    ("lists/blocked.txt", include_str!("../../../policy/examples/treasury/lists/blocked.txt")),
    ("tests/payouts.case.toml", include_str!("../../../policy/examples/treasury/tests/payouts.case.toml")),
    ("tests/evm.case.toml", include_str!("../../../policy/examples/treasury/tests/evm.case.toml")),
];
