//! Writes the files of a draft.

use super::drafts::{Draft, Limit, Part};
use super::topics::*;
use crate::common::bundle::{Files, USDC};
use crate::common::exchange::DISPERSE;
use crate::common::treasury::key;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use std::sync::LazyLock;
use tally_domain::passkey::CredentialKey;
use tally_domain::{Digest, ExactNetwork};

const ROSTER: &str = include_str!("../../../examples/treasury/roster.toml");
const RECIPIENTS: &str = include_str!("../../../examples/cards/recipients.toml");
const TEMPLATE: &str = "amount={{amount}}\ncurrency={{currency:lower}}\nnumber={{card.number}}\n";
const ABI: &str = r#"[{"type": "function", "name": "deposit", "stateMutability": "nonpayable", "outputs": [],
    "inputs": [{"name": "assets", "type": "uint256"}, {"name": "receiver", "type": "address"}]}]"#;

/// The public keys by their seeds. Deriving them again for each draft would be slow.
static PUBLIC_KEYS: LazyLock<Vec<String>> =
    LazyLock::new(|| (0..80).map(|seed| key(seed).verifying_key().to_string()).collect());

/// The key of this seed, and that of the next seed too if there is a second one.
fn keys(seed: usize, has_second: bool) -> &'static [String] {
    &PUBLIC_KEYS[seed..=seed + usize::from(has_second)]
}

impl Draft {
    pub fn files(&self) -> Files {
        let mut files = vec![
            ("bundle.toml", self.header()),
            ("policy.cedar", self.rules().map(ToString::to_string).collect()),
            ("limits.toml", self.limits().map(limit).collect()),
            ("roster.toml", self.roster()),
            ("groups.toml", self.approvers()),
            ("assets.toml", self.assets()),
            ("contracts.toml", self.contracts()),
            ("abi/vault.json", ABI.into()),
        ];
        if self.edition >= 2 {
            files.push(("console.toml", self.console()));
            files.push(("sources.toml", self.providers()));
            files.push(("networks.toml", self.networks()));
        }
        let routes = self.routes();
        let later = [
            ("routes/charge.form", if routes.is_empty() { String::new() } else { TEMPLATE.into() }),
            ("routes.toml", routes),
            ("prices.toml", self.prices()),
            ("recipients.toml", self.text_if(Part::Recipient, RECIPIENTS)),
            ("wallets.toml", self.text_if(Part::Treasury, "[[key]]\nname = \"hot\"\ntreasury = [\"m\"]\n")),
            (
                "ceremonies.toml",
                self.text_if(
                    Part::OpenCeremony,
                    &format!("[[key]]\nname = \"cold\"\nscript = \"{}\"\n", Digest([1; 32])),
                ),
            ),
        ];
        files.extend(later.into_iter().filter(|(_, text)| !text.is_empty()));
        let lists = LISTS.map(|list| (format!("lists/{list}.txt"), self.list(list)));
        let files = files.into_iter().map(|(path, text)| (path.to_owned(), text)).chain(lists);
        files.map(|(path, text)| (path, text.into_bytes())).collect()
    }

    fn text_if(&self, part: Part, text: &str) -> String {
        if self.has(part) { text.into() } else { String::new() }
    }

    fn present(&self, names: &[Name], part: impl Fn(Name) -> Part) -> Vec<Name> {
        names.iter().copied().filter(|name| self.has(part(name))).collect()
    }

    fn header(&self) -> String {
        let edition = if self.edition == 1 { String::new() } else { format!("edition = {}\n", self.edition) };
        format!("version = 1\n{edition}")
            + &self.text_if(Part::ShortTimeLock, "loosening_delay = \"2h\"\n")
            + &self.text_if(Part::ShortValidity, "max_validity = \"10d\"\n")
    }

    fn list(&self, list: Name) -> String {
        let line = |part: &Part| match *part {
            Part::Entry { list: own, payee } if own == list => {
                Some(format!("{payee}{}\n", self.text_if(Part::PayeeName(payee), " = Acme")))
            }
            _ => None,
        };
        self.parts.iter().filter_map(line).collect()
    }

    fn prices(&self) -> String {
        let line = |part: &Part| match *part {
            Part::Price(asset) if self.has(Part::HigherPrice(asset)) => Some(format!("{asset} = '3'\n")),
            Part::Price(asset) => Some(format!("{asset} = '0.3'\n")),
            _ => None,
        };
        let lines: String = self.parts.iter().filter_map(line).collect();
        self.text_if(Part::Currency, &format!("currency = 'USD'\nas_of = '2026-11-01'\n[prices]\n{lines}"))
    }

    fn roster(&self) -> String {
        let nodes = &ROSTER[ROSTER.find("[[node]]").unwrap()..ROSTER.find("[[client]]").unwrap()];
        let mut text = format!("cluster = \"example\"\ngroups = {GROUPS:?}\nadmins_needed = 2\n{nodes}");
        for (index, client) in CLIENTS.into_iter().enumerate().filter(|(_, client)| self.has(Part::Client(client))) {
            let mut tls = vec![format!("{index:064}")];
            tls.extend(self.has(Part::SecondTlsKey(client)).then(|| format!("{:064}", index + 10)));
            let groups = self.present(&GROUPS, |group| Part::Member { client, group });
            text += &format!(
                "[[client]]\nid = {client:?}\ntenant = \"acme\"\nintent_key = {:?}\ntls_spki_sha256 = {tls:?}\ngroups = {groups:?}\n",
                PUBLIC_KEYS[30 + index]
            );
        }
        let admin = |name: Name, keys: &[String]| format!("[[admin]]\nname = {name:?}\nkeys = {keys:?}\n");
        text + &admin("erin", keys(40, self.has(Part::SecondAdminKey)))
            + &admin("frank", keys(42, false))
            + &self.text_if(Part::ThirdAdmin, &admin("grace", keys(44, false)))
    }

    fn approvers(&self) -> String {
        let mut text = String::new();
        for (index, approver) in APPROVERS.into_iter().enumerate() {
            let keys = keys(50 + 2 * index, self.has(Part::SecondApproverKey(approver)));
            let clients =
                self.present(&self.present(&CLIENTS, Part::Client), |client| Part::Operates { approver, client });
            let row = format!("[[person]]\nname = {approver:?}\nkeys = {keys:?}\nclients = {clients:?}\n");
            text += &self.text_if(Part::Approver(approver), &row);
        }
        for group in APPROVER_GROUPS {
            let members =
                self.present(&self.present(&APPROVERS, Part::Approver), |approver| Part::Seat { approver, group });
            text += &format!("[[group]]\nname = {group:?}\npersons = {members:?}\n");
            text += &self.text_if(Part::DeviceBound(group), "passkeys = \"device-bound\"\n");
        }
        text
    }

    fn console(&self) -> String {
        let needed = if self.has(Part::TwoConsolesNeeded) { 2 } else { 1 };
        let mut text = format!("rp_id = \"tally.example\"\npages_needed = {needed}\n[pages]\n");
        for node in [vec!["node-1"], self.present(&["node-2", "node-3"], Part::ConsoleUrl)].concat() {
            text += &format!("{node} = \"https://{node}.tally.example\"\n");
        }
        for group in self.present(&APPROVER_GROUPS, Part::View) {
            text += &format!("[[view]]\ngroup = {group:?}\ntenants = [\"acme\"]\n");
        }
        for (seed, user) in (60..).zip(APPROVERS) {
            if self.has(Part::Approver(user)) && self.has(Part::Passkey(user)) {
                let id = URL_SAFE_NO_PAD.encode([seed, self.has(Part::OtherPasskeyId(user)).into()]);
                let key = URL_SAFE_NO_PAD.encode(CredentialKey::from(key(seed).verifying_key()).spki());
                text += &format!(
                    "[[passkey]]\nperson = {user:?}\nlabel = \"phone\"\nsynced = false\nid = {id:?}\nkey = {key:?}\n"
                );
            }
        }
        text
    }

    fn providers(&self) -> String {
        let keys = keys(PROVIDER_KEYS[0].into(), self.has(Part::ProviderKey(PROVIDER_KEYS[1])));
        let models = [vec![MODELS[0]], self.present(&MODELS, Part::Model)].concat();
        let row = |name| {
            format!(
                "[[source]]\nname = {name:?}\nkeys = {keys:?}\nmodels = {models:?}\nmax_score = 100\nverdicts = [\"low\", \"high\"]\n"
            )
        };
        self.present(&[PROVIDER, "unread"], Part::Provider).into_iter().map(row).collect()
    }

    fn networks(&self) -> String {
        let owners = self.text_if(Part::ProgramOwner, &format!("program_owners = [{PROGRAM_ADDRESS:?}]\n"));
        self.text_if(Part::SolanaKey, &format!("[[key]]\nname = \"cold\"\nnetwork = \"solana\"\n{owners}"))
    }

    fn assets(&self) -> String {
        let mut assets = vec![("ETH", "eip155:1", None, 18), ("USDC", "eip155:1", Some(USDC), 6)];
        if self.has(Part::UsdcOnSecondChain) {
            assets.extend([("BNB", "eip155:56", None, 18), ("USDC", "eip155:56", Some(USDC), 18)]);
        }
        if self.edition >= 3 {
            let solana = ExactNetwork::Solana.chain();
            assets.extend([("SOL", solana, None, 9), ("USDC", solana, Some(SOLANA_USDC), 6)]);
            assets.extend([
                ("BTC", ExactNetwork::Bitcoin.chain(), None, 8),
                ("TRX", ExactNetwork::Tron.chain(), None, 6),
            ]);
        }
        let row = |(symbol, chain, contract, decimals): (Name, Name, Option<Name>, u8)| {
            let contract = contract.map(|contract| format!("contract = {contract:?}\n")).unwrap_or_default();
            format!("[[asset]]\nsymbol = {symbol:?}\nchain = {chain:?}\ndecimals = {decimals}\n{contract}")
        };
        assets.into_iter().map(row).collect()
    }

    fn contracts(&self) -> String {
        let batch = format!("[[batch]]\nkind = \"disperse\"\nchain = \"eip155:1\"\naddress = {DISPERSE:?}\n");
        format!("[[contract]]\nname = \"vault\"\nchain = \"eip155:1\"\naddress = {VAULT:?}\nabi = \"vault\"\n")
            + &self.text_if(Part::AmountInWholeUnits, "amounts = { \"deposit.assets\" = \"USDC\" }\n")
            + &self.text_if(Part::BatchContract, &batch)
    }

    fn routes(&self) -> String {
        let row = |name| {
            format!(
                "[[route]]\nname = {name:?}\ndomain = {DOMAIN:?}\nprocessor = \"bank\"\nurl = \"https://bank.example/{name}\"\n\
                 body = \"routes/charge.form\"\nparams = {{ amount = \"amount\", currency = [\"EUR\", \"USD\"] }}\n\
                 response = {{ id = \"/id\" }}\n"
            )
        };
        self.present(&ROUTES, Part::Route).into_iter().map(row).collect()
    }
}

fn limit(limit: &Limit) -> String {
    let Limit { id, scope, budget, hours, by, skips_asked } = limit;
    let has_max = scope.iter().any(|(field, _)| ["asset", "currency"].contains(field));
    let flag = if *skips_asked { "unless_approval_asked = true\n" } else { "" };
    let budget = if has_max { format!("max = \"{budget}\"") } else { format!("count = {budget}") };
    let scope: String = scope.iter().map(|(field, value)| format!("{field} = {value:?}\n")).collect();
    format!("[[limit]]\nid = \"l{id}\"\n{scope}{flag}{budget}\nper = \"{hours}h\"\nby = {:?}\n", by.as_slice())
}
