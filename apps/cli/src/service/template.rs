//! The templates of services: for each, a rule, its test cases and limits, and the agent's configuration.
//!
//! INVARIANT: the parser of every option that reaches these texts refuses quotes, backslashes and control characters.
//! A value therefore stays inside its Cedar or TOML string, and `{:?}` writes a list of values in both languages.

use anyhow::Context as _;
use serde::Serialize;
use tally_cli_support::output::UsageError;
use tally_devtools::dev::builder::client_entry;
use tally_domain::dsse::SigningKey;
use tally_domain::facts::AssetRef;
use tally_domain::{Digest, KeyName, Tenant};
use tally_policy::{Bundle, Files};
use tally_policy_tools::Case;

/// Leaves room for the suffixes of rules, lists and limits, whose names have at most 64 characters.
const NAME_MAX: usize = 48;

/// A stolen token cannot be revoked, so it should expire soon.
const JWT_LIFETIME_MAX_S: u32 = 900;

const CHAIN_DEFAULT: &str = "eip155:1";

/// Fifty token transfers on Ethereum, at 100,000 gas and 20 gwei each.
const FEE_LIMIT_DEFAULT: &str = "0.1";

/// The job of a service.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Template {
    /// Sign JWTs that last at most 15 minutes. Needs --issuer and --audience.
    Jwt,
    /// Sign the digests of artifacts, also through the transit API and the PKCS#11 module.
    Artifacts,
    /// Generate, wrap, unwrap and rewrap data keys.
    Wrap,
    /// Pay one asset to known payees on an EVM chain. Needs --asset, --payee and --limit.
    Pay,
    /// Store card numbers, without the right to reveal them.
    Cards,
}

impl Template {
    pub fn purpose(self) -> &'static str {
        match self {
            Self::Jwt => "jwt",
            Self::Artifacts => "raw",
            Self::Pay => "transaction",
            Self::Wrap | Self::Cards => "wrap",
        }
    }
}

/// The options that determine a service's rights.
#[derive(Debug, clap::Args, Serialize)]
pub struct Spec {
    /// The name of the service's client, and of its new key, KEK or token domain.
    #[arg(value_parser = name)]
    pub name: KeyName,
    /// The job of the service.
    #[arg(long = "for", value_name = "TEMPLATE")]
    pub template: Template,
    /// Use this existing key, KEK or token domain, instead of creating one.
    #[arg(long)]
    pub key: Option<KeyName>,
    /// For jwt: the value of the claim `iss`.
    #[arg(long, value_parser = literal, required_if_eq("template", "jwt"))]
    issuer: Option<String>,
    /// For jwt: a permitted value of the claim `aud`. May be repeated.
    #[arg(long, value_parser = literal, required_if_eq("template", "jwt"))]
    audience: Vec<String>,
    /// For jwt: a permitted claim besides iss, aud, sub, iat, nbf, exp and jti. May be repeated.
    #[arg(long, value_parser = literal)]
    claim: Vec<String>,
    /// For pay: the symbol of an asset in the bundle's assets.toml.
    #[arg(long, value_parser = literal, required_if_eq("template", "pay"))]
    asset: Option<String>,
    /// For pay: the address of a payee. May be repeated.
    #[arg(long, value_parser = address, value_name = "ADDRESS", required_if_eq("template", "pay"))]
    payee: Vec<String>,
    /// For pay: the most that the service may pay in 24 hours, in whole units of the asset.
    #[arg(long, value_parser = literal, value_name = "AMOUNT", required_if_eq("template", "pay"))]
    limit: Option<String>,
    /// For pay: the most that it may offer as fees in 24 hours, in the chain's coin. Defaults to 0.1.
    #[arg(long, value_parser = literal, value_name = "AMOUNT")]
    fee_limit: Option<String>,
    /// For pay: the EVM chain. Defaults to eip155:1, which is Ethereum.
    #[arg(long, value_parser = literal)]
    chain: Option<String>,
}

/// The options of [`Template::Pay`], with their defaults.
struct Payments<'a> {
    chain: &'a str,
    asset: &'a str,
    limit: &'a str,
    fee_limit: &'a str,
}

impl Spec {
    /// Refuses the options of another template, which would look like restrictions but have no effect.
    pub fn check_options(&self) -> Result<(), UsageError> {
        let has_jwt_option = self.issuer.is_some() || !self.audience.is_empty() || !self.claim.is_empty();
        if has_jwt_option && self.template != Template::Jwt {
            return Err(UsageError("--issuer, --audience and --claim apply only to jwt".into()));
        }
        let has_pay_option = [&self.asset, &self.limit, &self.fee_limit, &self.chain].into_iter().any(Option::is_some);
        if (has_pay_option || !self.payee.is_empty()) && self.template != Template::Pay {
            return Err(UsageError("--asset, --payee, --limit, --fee-limit and --chain apply only to pay".into()));
        }
        Ok(())
    }

    /// The name of the key, KEK or token domain.
    pub fn resource(&self) -> &KeyName {
        self.key.as_ref().unwrap_or(&self.name)
    }

    fn payments(&self) -> Payments<'_> {
        Payments {
            chain: self.chain.as_deref().unwrap_or(CHAIN_DEFAULT),
            asset: self.asset.as_deref().unwrap_or_default(),
            limit: self.limit.as_deref().unwrap_or_default(),
            fee_limit: self.fee_limit.as_deref().unwrap_or(FEE_LIMIT_DEFAULT),
        }
    }

    /// The Cedar rule. A paying service gets a second one, with which it can cancel a stuck payment.
    pub fn rule(&self) -> String {
        let name = &self.name;
        let action = match self.template {
            Template::Jwt => r#"== Action::"sign_jwt""#,
            Template::Artifacts => r#"== Action::"sign_raw""#,
            Template::Wrap => r#"in [Action::"generate_data_key", Action::"wrap", Action::"unwrap", Action::"rewrap"]"#,
            Template::Pay => r#"== Action::"sign""#,
            Template::Cards => r#"== Action::"tokenize""#,
        };
        let kind = if self.template == Template::Cards { "Domain" } else { "Key" };
        let scope =
            format!("principal == Client::\"{name}\", action {action}, resource == {kind}::\"{}\"", self.resource());
        let conditions = self.conditions().join("\n       && ");
        let when = if conditions.is_empty() { conditions } else { format!("\nwhen {{ {conditions} }}") };
        let rule = format!("@id(\"{name}-service\")\npermit ({scope}){when};");
        if self.template != Template::Pay {
            return rule;
        }
        let Payments { chain, fee_limit, .. } = self.payments();
        format!(
            "{rule}\n\n@id(\"{name}-cancel\")\npermit ({scope})\n\
             when {{ context.tx.chain == \"{chain}\" && context.tx.method == \"cancel-nonce\"\n       \
             && context.tx.fee.lessThanOrEqual(decimal(\"{fee_limit}\")) }};"
        )
    }

    fn conditions(&self) -> Vec<String> {
        let Self { name, audience, .. } = self;
        match self.template {
            Template::Jwt => {
                let claims: Vec<_> = self.claim.iter().map(String::as_str).chain(["nbf"]).collect();
                vec![
                    format!("context.jwt.iss == \"{}\"", self.issuer.as_deref().unwrap_or_default()),
                    // A token without an audience may be accepted everywhere.
                    format!("{audience:?}.containsAny(context.jwt.aud) && {audience:?}.containsAll(context.jwt.aud)"),
                    format!("{claims:?}.containsAll(context.jwt.claims)"),
                    format!("context.jwt.lifetime_seconds <= {JWT_LIFETIME_MAX_S}"),
                ]
            }
            Template::Pay => {
                let Payments { chain, asset, limit, fee_limit } = self.payments();
                vec![
                    format!("context.tx.chain == \"{chain}\" && context.tx.method == \"transfer\""),
                    format!("context.tx.asset == \"{asset}\" && context.tx.to in List::\"{name}-payees\""),
                    format!("context.tx.amount.lessThanOrEqual(decimal(\"{limit}\"))"),
                    format!("context.tx.fee.lessThanOrEqual(decimal(\"{fee_limit}\"))"),
                ]
            }
            Template::Artifacts | Template::Wrap | Template::Cards => Vec::new(),
        }
    }

    /// The service's largest request, as a test case writes it.
    fn sample_request(&self) -> String {
        match self.template {
            Template::Jwt => format!(
                "sign_jwt = {{ iss = \"{}\", aud = {:?}, claims = {:?}, lifetime_seconds = {JWT_LIFETIME_MAX_S} }}",
                self.issuer.as_deref().unwrap_or_default(),
                self.audience,
                self.claim
            ),
            Template::Pay => {
                let Payments { chain, asset, limit, fee_limit } = self.payments();
                let to = self.payee.first().map_or("", String::as_str);
                format!(
                    r#"transfer = {{ chain = "{chain}", asset = "{asset}", amount = "{limit}", to = "{to}", fee = "{fee_limit}" }}"#
                )
            }
            Template::Artifacts => "raw = { bytes = 32 }".into(),
            Template::Wrap => "wrap = { bytes = 32 }".into(),
            Template::Cards => "tokenize = {}".into(),
        }
    }

    fn cases(&self) -> String {
        let name = &self.name;
        let case = |title: &str, key: &str, expected: &str| {
            format!(
                "[[case]]\nname = \"{name} {title}\"\nclient = \"{name}\"\nkey = \"{key}\"\nat = 2027-01-04T12:00:00Z\n{}\n\
                 expect = \"{expected}\"\n",
                self.sample_request()
            )
        };
        let permitted = case("does its job", self.resource().as_str(), "permit");
        format!("{permitted}\n{}", case("uses no other key", &format!("{name}-other-key"), "deny"))
    }

    fn limits(&self, bundle: &Bundle) -> anyhow::Result<String> {
        let Payments { chain, asset, limit, fee_limit } = self.payments();
        let coin = bundle.assets.find(chain, &AssetRef::Native);
        let coin = coin.with_context(|| format!("assets.toml does not list the coin of the chain {chain}"))?;
        let table = |suffix: &str, asset: &str, max: &str| {
            format!(
                "\n[[limit]]\nid = \"{name}-{suffix}\"\nclient = \"{name}\"\nkey = \"{key}\"\nasset = \"{asset}\"\n\
                 max = \"{max}\"\nper = \"24h\"\n",
                name = self.name,
                key = self.resource()
            )
        };
        Ok(format!("{}{}action = \"fee\"\n", table("day", asset, limit), table("fees-day", &coin.symbol, fee_limit)))
    }

    /// Adds the rule, its test cases, and any list and limits to a bundle's files.
    pub fn add_to(&self, mut files: Files) -> anyhow::Result<Files> {
        let name = &self.name;
        if self.template == Template::Pay {
            let limits = self.limits(&Bundle::load(&files)?)?;
            append(&mut files, "limits.toml", &limits);
            create(&mut files, format!("lists/{name}-payees.txt"), self.payee.join("\n") + "\n")?;
        }
        append(&mut files, "policy.cedar", &format!("\n{}\n", self.rule()));
        create(&mut files, format!("tests/{name}-service.case.toml"), self.cases())?;
        Ok(files)
    }

    /// Loads a draft in memory, so that a wrong option is found before any key exists. Its client has stand-in keys.
    pub fn check_draft(&self, active: &Files, tenant: &Tenant) -> Result<(), UsageError> {
        let seed = Digest::of(self.name.as_str().as_bytes()).0;
        let intent_key = SigningKey::ed25519(&seed).verifying_key().to_string();
        let entry = client_entry(self.name.as_str(), tenant.as_str(), &intent_key, &hex::encode(seed), "[]");
        let mut files = active.clone();
        append(&mut files, "roster.toml", &format!("\n{entry}"));
        // A fault in somebody else's test case is for the admins' review.
        files.retain(|path, _| !path.starts_with("tests/"));
        let loaded = self.add_to(files).and_then(|files| Ok(Case::load_all(&Bundle::load(&files)?, &files)?));
        loaded.map(drop).map_err(|error| UsageError(format!("the draft for these options would be invalid: {error}")))
    }

    /// `agent.toml`. A socket needs no access token and no free port.
    pub fn agent_config(&self, public_key: Option<&[u8]>) -> String {
        let key = self.resource();
        let pin = public_key.map(|bytes| format!("public_key = \"{}\"\n", hex::encode(bytes))).unwrap_or_default();
        let served = match self.template {
            Template::Jwt => {
                // With the pin in the key's own table, `--check` would assume that the key may only be published.
                let version = public_key.map(|_| format!("\n[keys.\"{key}\".versions.1]\nkey = \"{key}\"\n{pin}"));
                let version = version.unwrap_or_default();
                format!("[keys.\"{key}\"]\n{version}\n[jwks.\"{}\"]\nkeys = [\"{key}\"]\n", self.name)
            }
            Template::Artifacts | Template::Wrap => format!("[keys.\"{key}\"]\n{pin}tools = true\n"),
            Template::Pay => format!("[keys.\"{key}\"]\n{pin}"),
            Template::Cards => format!("[domains.\"{key}\"]\ntokenize = true\n"),
        };
        format!("profile = \"profile.toml\"\nsocket = \"agent.sock\"\n\n{served}")
    }
}

fn append(files: &mut Files, path: &str, text: &str) {
    files.entry(path.into()).or_default().extend(text.bytes());
}

fn create(files: &mut Files, path: String, text: String) -> anyhow::Result<()> {
    anyhow::ensure!(!files.contains_key(&path), "the bundle has a file {path} already; choose another name");
    files.insert(path, text.into_bytes());
    Ok(())
}

/// The name is also a folder and an argument, so it must look neither like `..` nor like an option.
fn name(text: &str) -> Result<KeyName, String> {
    if text.len() > NAME_MAX || !text.starts_with(|c: char| c.is_ascii_alphanumeric()) {
        return Err(format!("a service's name starts with a letter or digit, and has at most {NAME_MAX} characters"));
    }
    KeyName::parse(text).map_err(|error| error.to_string())
}

fn literal(text: &str) -> Result<String, &'static str> {
    let is_plain = !text.is_empty() && text.chars().all(|c| matches!(c, ' '..='~') && !matches!(c, '"' | '\\'));
    is_plain.then(|| text.into()).ok_or("expected printable ASCII text without `\"` and `\\`")
}

fn address(text: &str) -> Result<String, String> {
    let bytes = tally_chains::parse_evm_address(text).map_err(|error| error.to_string())?;
    Ok(alloy_primitives::Address::from(bytes).to_string())
}
