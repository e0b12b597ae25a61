//! The names, actions and fields from which bundles and requests are made.
//!
//! The rules, lists, limits and requests of a family share one *topic*. Otherwise few rules would match any request.

use crate::common::bundle::{STRANGER, VENDOR};
use Field::{Account, Address, Bool, Decimal, Long, Text, Texts};

pub type Name = &'static str;

pub const CLIENTS: [Name; 3] = ["payer", "guard", "helper"];
pub const KEYS: [Name; 2] = ["hot", "cold"];
pub const DOMAIN: Name = "cards";
pub const APPROVERS: [Name; 3] = ["alice", "bob", "carol"];
pub const APPROVER_GROUPS: [Name; 2] = ["treasury", "risk"];
pub const ROUTES: [Name; 2] = ["charge", "renew"];
pub const RECIPIENT: Name = "next-vault";
pub const PROVIDER: Name = "risk";
pub const PROVIDER_KEYS: [u8; 2] = [70, 71];
pub const MODELS: [Name; 2] = ["m1", "m2"];

/// Of the lists and of the client groups, permits prefer the first, forbids the second, and other uses the third.
pub const LISTS: [Name; 3] = ["allowed", "blocked", "mixed"];
pub const GROUPS: [Name; 3] = ["staff", "held", "watch"];

pub const VAULT: Name = "0x0000000000000000000000000000000000004626";
pub const UNKNOWN_TOKEN: Name = "0x00000000000000000000000000000000000000cc";
pub const EVM_PAYEES: [Name; 3] = [VENDOR, STRANGER, VAULT];

pub const SOLANA_USDC: Name = "EPjFWdd5AufqSSqeM2qN1xzybapC8G4wEGGkZwyTDt1v";
pub const SOLANA_WALLET: Name = "FVen3X669xLzsi6N2V91DoiyzHzg1uAgqiT8jZ9nS96Z";
pub const TOKEN_ACCOUNT: Name = "4vJ9JU1bJJE96FWSJKvHsmmFADCg4gpZQff4P3bkLKi";
pub const PROGRAM_ADDRESS: Name = "8qbHbw2BbbTHBW1sbeqakYXVKRQM8Ne7pLK7m6CVfeR";

pub const BITCOIN_PAYEES: [Name; 2] =
    ["bc1qw508d6qejxtdg4y5r3zarvary0c5xw7kv8f3t4", "bc1p5cyxnuxmeuwuvkwfem96lqzszd02n6xdcjrs20cac6yqjjwudpxqkedrcr"];
pub const TRON_PAYEE: Name = "TR7NHqjeKQxGTCi8q8ZY4pL8otSzgjLj6t";

/// An account without an alias, two that may be the same, and two that certainly are.
pub const ACCOUNTS: [Name; 5] = [
    "NL91ABNA0417164300",
    "other:USABA:021000021/12345678",
    "other:CHASUS33/12345678",
    "GB29NWBK60161331926819",
    "other:GBDSC:601613/31926819",
];
pub const BICS: [Name; 3] = ["ABNANL2A", "NWBKGB2L", "CHASUS33"];

/// A field of the context, by its type. Numbers and texts come with values that requests have.
#[derive(Clone, Copy)]
pub enum Field {
    Bool(Name),
    Long(Name, i64),
    Decimal(Name),
    Text(Name, &'static [Name]),
    Texts(Name, &'static [Name]),
    Address(Name),
    Account(Name),
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Class {
    /// Rules can read attestations, and have approvals and an approval window.
    Signing,
    /// Rules can have approvals.
    Approvable,
    Immediate,
}

/// Actions that one rule can name together, because they have the same fields.
pub struct Actions {
    pub names: &'static [Name],
    pub class: Class,
    pub fields: &'static [Field],
}

const fn actions(names: &'static [Name], class: Class, fields: &'static [Field]) -> Actions {
    Actions { names, class, fields }
}

pub const FREEZE: Actions =
    actions(&["freeze", "unfreeze"], Class::Immediate, &[Text("freeze.scope", &["key", "all"])]);
pub const VETO: Actions = actions(&["veto_policy"], Class::Immediate, &[Long("bundle.version", 3)]);
pub const PROTECTION: Actions = actions(&["freeze", "veto_policy"], Class::Immediate, &[]);

const MESSAGE: Actions = actions(&["sign_message"], Class::Signing, &[Long("message.bytes", 32), Bool("message.text")]);

const EVM_MOVEMENT: &[Field] = &[
    Address("tx.to"),
    Address("tx.to"),
    Address("tx.from"),
    Decimal("tx.amount"),
    Long("tx.units", 5_000_000),
    Text("tx.asset", &["USDC", "ETH"]),
    Text("tx.method", &["transfer", "transferFrom"]),
];
const ALLOWANCE: &[Field] = &[
    Address("allowance.spender"),
    Address("allowance.owner"),
    Address("allowance.contract"),
    Decimal("allowance.amount"),
    Bool("allowance.unlimited"),
    Long("allowance.expires_minutes", 60),
];
const SOLANA_MOVEMENT: &[Field] = &[
    Address("tx.to"),
    Address("tx.to"),
    Bool("tx.to_program"),
    Bool("tx.durable"),
    Decimal("tx.amount"),
    Text("tx.asset", &["USDC", "SOL"]),
];
const COIN_MOVEMENT: &[Field] =
    &[Address("tx.to"), Long("tx.units", 5_000_000), Long("tx.payees", 2), Text("tx.asset", &["BTC", "TRX"])];
const OPAQUE: &[Field] = &[Address("opaque.to"), Texts("opaque.instructions", &["unknown", "Stake.Deactivate"])];
const PAYMENT: &[Field] = &[
    Account("payment.creditor"),
    Account("payment.creditor"),
    Account("payment.debtor"),
    Texts("payment.banks", &BICS),
    Decimal("payment.amount"),
    Long("payment.count", 2),
];

const KEY_ACTIONS: &[Actions] = &[
    actions(&["create_key", "import_key"], Class::Approvable, &[Text("spec.backing", &["threshold", "hsm"])]),
    actions(&["retire_key", "destroy_key"], Class::Approvable, &[Long("key.n", 3)]),
    actions(&["refresh_key", "repair_key", "reshare_key"], Class::Approvable, &[Long("shares.t", 3)]),
    actions(&["create_kek", "change_kek"], Class::Approvable, &[Text("kek.change", &["create", "rotate"])]),
    actions(&["generate_data_key", "wrap", "unwrap", "rewrap"], Class::Immediate, &[Long("wrap.bytes", 32)]),
    actions(&["unfreeze"], Class::Approvable, FREEZE.fields),
];
const CARD_ACTIONS: &[Actions] = &[
    actions(&["tokenize", "search_token", "update_card"], Class::Immediate, &[Long("token.rows", 5)]),
    actions(&["show_token", "suspend_token", "resume_token", "delete_token"], Class::Immediate, &[]),
    actions(&["reveal"], Class::Approvable, &[Text("token.form", &["full", "masked"])]),
    actions(&["forward"], Class::Approvable, &[Decimal("forward.amount"), Text("forward.currency", &["EUR", "USD"])]),
    actions(&["export"], Class::Approvable, &[Long("export.rows", 5)]),
    actions(&["manage_domain"], Class::Approvable, &[Text("domain.change", &["create", "delete"])]),
];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Topic {
    /// Freezes and vetoes, which the other topics have too, but less often. It needs nothing of a later edition.
    Protection,
    EvmTransfers,
    EvmContracts,
    Solana,
    BitcoinAndTron,
    PaymentFiles,
    Statements,
    Keys,
    Cards,
}

impl Topic {
    /// Topics with built-in checks or with lists appear several times, because more can go wrong in them.
    pub const WEIGHTED: [Self; 15] = [
        Self::Protection,
        Self::Protection,
        Self::EvmTransfers,
        Self::EvmTransfers,
        Self::EvmContracts,
        Self::Solana,
        Self::Solana,
        Self::Solana,
        Self::BitcoinAndTron,
        Self::PaymentFiles,
        Self::PaymentFiles,
        Self::PaymentFiles,
        Self::Statements,
        Self::Keys,
        Self::Cards,
    ];

    pub fn actions(self) -> &'static [Actions] {
        use Class::{Approvable, Signing};
        match self {
            Self::Protection => &[FREEZE, VETO, PROTECTION, MESSAGE],
            Self::EvmTransfers => {
                const {
                    &[
                        actions(&["sign", "consolidate", "fund_deposit"], Signing, EVM_MOVEMENT),
                        actions(&["sign_allowance"], Signing, ALLOWANCE),
                        actions(&["sign_opaque"], Signing, OPAQUE),
                    ]
                }
            }
            Self::EvmContracts => {
                const {
                    &[
                        actions(&["sign"], Signing, EVM_MOVEMENT),
                        actions(&["vault.deposit"], Signing, &[Address("tx.args.receiver"), Decimal("tx.args.assets")]),
                        actions(
                            &["sign_typed_data"],
                            Signing,
                            &[Address("typed.contract"), Texts("typed.fields", &["a=b", "c=d"])],
                        ),
                        actions(&["sign_opaque"], Signing, OPAQUE),
                    ]
                }
            }
            Self::Solana => {
                const {
                    &[
                        actions(&["sign"], Signing, SOLANA_MOVEMENT),
                        actions(&["sign", "fund_deposit"], Signing, SOLANA_MOVEMENT),
                        actions(&["sign_opaque"], Signing, OPAQUE),
                    ]
                }
            }
            Self::BitcoinAndTron => {
                const {
                    &[
                        actions(&["sign", "consolidate", "fund_deposit"], Signing, COIN_MOVEMENT),
                        actions(
                            &["delegate_resource"],
                            Signing,
                            &[Address("delegation.to"), Decimal("delegation.amount")],
                        ),
                    ]
                }
            }
            Self::PaymentFiles => const { &[actions(&["sign_payment"], Signing, PAYMENT)] },
            Self::Statements => {
                const {
                    &[
                        actions(&["sign_message", "sign_bip137"], Signing, MESSAGE.fields),
                        actions(&["sign_raw"], Signing, &[Long("raw.bytes", 32)]),
                        actions(
                            &["sign_jwt"],
                            Signing,
                            &[Texts("jwt.aud", &["api", "web"]), Long("jwt.lifetime_seconds", 60)],
                        ),
                        actions(&["prove_reserves", "sign_trial"], Approvable, &[]),
                    ]
                }
            }
            Self::Keys => KEY_ACTIONS,
            Self::Cards => CARD_ACTIONS,
        }
    }

    /// The addresses or bank accounts that lists, rules and requests have.
    pub fn payees(self) -> &'static [Name] {
        match self {
            Self::Solana => &[SOLANA_WALLET, TOKEN_ACCOUNT, PROGRAM_ADDRESS],
            Self::BitcoinAndTron => &[BITCOIN_PAYEES[0], BITCOIN_PAYEES[1], TRON_PAYEE],
            Self::PaymentFiles => &ACCOUNTS,
            _ => &EVM_PAYEES,
        }
    }

    /// The assets that limits can count.
    pub fn assets(self) -> &'static [Name] {
        match self {
            Self::EvmTransfers | Self::EvmContracts => &["USDC", "ETH"],
            Self::Solana => &["USDC", "SOL"],
            Self::BitcoinAndTron => &["BTC", "TRX"],
            Self::PaymentFiles | Self::Cards => &["EUR"],
            Self::Protection | Self::Statements | Self::Keys => &[],
        }
    }
}
