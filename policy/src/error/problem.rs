//! Problems in a bundle's files, with messages that the author can act on.

use tally_domain::account::BadIban;
use tally_domain::{Coded, Edition, Phrase, phrase};

/// A problem in a bundle. The message says how to fix it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Coded)]
#[non_exhaustive]
pub enum Problem {
    #[error("the file is missing; a bundle has policy.cedar, assets.toml, roster.toml, bundle.toml and lists/*.txt")]
    Missing,
    /// A file that does not belong in a bundle.
    #[error(
        "this file does not belong in a bundle; remove it, or if it holds a list, test cases, an ABI or a template, \
         give it a name such as lists/vendors.txt, tests/payouts.case.toml, abi/vault.json or routes/pay.json"
    )]
    UnknownFile,
    /// A stray file from an editor, a word processor or a file manager.
    #[error("this is a stray file from an editor or file manager, not part of the bundle; delete it")]
    StrayFile,
    /// Over a limit of size or number.
    #[error("{what} is over the limit of {limit}; make it smaller")]
    TooLarge {
        /// The quantity that is too large.
        what: &'static str,
        /// The limit, in bytes or items according to `what`.
        limit: usize,
    },
    #[error("the file is not UTF-8 text; save it as UTF-8")]
    NotUtf8,
    /// Not TOML, or a field that is unknown, missing or of another type.
    #[error("{message}")]
    Toml { message: String },
    #[error("this is not a valid Solidity contract ABI: {message}")]
    Abi {
        /// The JSON parser's message.
        message: String,
    },
    /// Cedar cannot read the rule, or it does not fit the schema.
    #[error("{message}{advice}", advice = help.as_deref().map(|h| format!("; {h}")).unwrap_or_default())]
    Cedar {
        message: String,
        /// Cedar's suggested fix, if any.
        help: Option<String>,
    },
    #[error("the rule is a template; write out the principal and the resource")]
    Template,
    /// A rule without a name.
    #[error("the rule has no @id; give every rule a unique ID, such as @id(\"payouts-small\")")]
    NoId,
    /// An annotation that nothing reads. Ignoring it could lose a condition.
    #[error(
        "unknown annotation `@{name}`; the supported annotations are @id, @description and, on a permit, @approvals \
         and @approval_window"
    )]
    UnknownAnnotation { name: String },
    /// A rule has an approval window that would have no effect.
    #[error("@approval_window requires {needs}")]
    ApprovalWindow {
        /// What is missing.
        needs: &'static str,
    },
    /// A permit that matches any action, opaque transactions included.
    #[error("a permit must name its actions, such as `action == Action::\"sign\"`, or it would permit all of them")]
    PermitAnyAction,
    /// A name that the bundle does not define.
    #[error("there is no {what} `{name}`; {known}")]
    UnknownName {
        /// The kind of name, such as a list, a group or an asset.
        what: &'static str,
        name: String,
        /// A hint that says where valid names are defined.
        known: &'static str,
    },
    /// A console URL belongs to a node that is not in the roster.
    #[error(
        "there is no node `{name}`; nodes are defined in roster.toml, so passkey signatures from this console URL are \
         not accepted"
    )]
    UnknownConsoleNode { name: String },
    /// The bundle's edition is newer than this software supports.
    #[error("the policy uses bundle edition {edition}, but this program supports up to {known}; upgrade this program")]
    NewerEdition {
        edition: u32,
        /// The newest supported edition.
        known: Edition,
    },
    /// A field that edition 1 does not have.
    #[error("`{field}` requires bundle edition 2; write `edition = 2` in bundle.toml once every node supports it")]
    FieldNeedsEditionTwo { field: &'static str },
    /// A setting of `bundle.toml` that editions 1 and 2 do not have.
    #[error("`{field}` requires bundle edition 3; write `edition = 3` in bundle.toml once every node supports it")]
    SettingNeedsEditionThree { field: &'static str },
    /// An IBAN that is not valid in any country.
    #[error("`{given}` is not a valid IBAN: {why}")]
    Iban {
        /// The IBAN as written.
        given: String,
        why: Box<BadIban>,
    },
    /// An account in a non-canonical form, which no request uses.
    #[error("the account `{given}` is normalized to `{written}` in every request; use that form")]
    NonCanonicalAccount {
        /// The account as written.
        given: String,
        /// Its canonical form.
        written: String,
    },
    /// A value that is not allowed.
    #[error("`{given}` is not a valid {what}: {want}")]
    Value {
        /// The kind of value.
        what: &'static str,
        /// The value as written.
        given: String,
        /// The expected format.
        want: &'static str,
    },
    /// A character that is invisible or looks like another.
    #[error(
        "there is {what} (U+{number:04X}) here; {remedy}",
        what = odd(*character).0,
        number = u32::from(*character),
        remedy = odd(*character).1
    )]
    ConfusableCharacter { character: char },
    /// Lines end in bare carriage returns, which most programs do not recognize. A comment would swallow the rest of
    /// the file.
    #[error(
        "the lines end with carriage returns alone, as on old Macs; save the file with Unix or Windows line endings"
    )]
    CarriageReturns,
    /// A mixed-case address that fails its checksum.
    #[error(
        "`{given}` has a typing error: its mixed-case checksum (EIP-55) does not match; copy the address again, or \
         write it in lower case if you are sure of each digit"
    )]
    Checksum { given: String },
    /// A value that never matches because it is not in canonical form.
    #[error("`{given}` never matches: this {what} is written `{written}`")]
    NonCanonical {
        /// The kind of value.
        what: Phrase,
        /// The value as written.
        given: String,
        /// The form that requests use.
        written: String,
    },
    /// As `NonCanonical`, in typed data, where only the request says of which type a value is.
    #[error(
        "`{given}` does not match an address or a number: write `{written}`; if the value is bytes or text, match \
         both forms with `containsAny([\"{given}\", \"{written}\"])`"
    )]
    NonCanonicalTypedValue {
        /// The value as written.
        given: String,
        /// The form that requests use if the value is an address or a number.
        written: String,
    },
    /// A comparison that does not depend on the request.
    #[error(
        "`{condition}` {holds} holds: `{field}` is {range}",
        field = condition.split(' ').next().unwrap_or_default()
    )]
    Range {
        /// The comparison, with the field first.
        condition: String,
        /// Always or never.
        holds: &'static str,
        /// The field's possible values.
        range: &'static str,
    },
    /// A permit that the limits or `wallets.toml` do not cover.
    #[error("permit `{rule}` {gap}")]
    Uncovered {
        /// The permit.
        rule: String,
        /// The limit or treasury path that the permit lacks.
        gap: Box<super::CoverageGap>,
    },
    /// A value that is allowed but probably not intended.
    #[error("`{given}` may be mistyped: {why}")]
    PossibleTypo {
        /// The value as written.
        given: String,
        /// Why it is unlikely.
        why: Phrase,
    },
    /// A bank is matched by one identifier, although a payment file may use another.
    #[error(
        "a payment file may identify bank `{given}` differently, or only by the IBAN, and this condition would miss \
         it; use `context.payment.banks.contains(...)`, which checks every identifier (requires bundle edition 2)"
    )]
    SingleBankIdentifier {
        /// The identifier as written.
        given: String,
    },
    /// Two key names that differ only in case.
    #[error("key `{given}` is `{other}` elsewhere in the bundle, and key names are case-sensitive; use one spelling")]
    KeyCaseConflict {
        /// The name as written.
        given: String,
        /// The other spelling.
        other: String,
    },
    /// A comparison with a group or a list, where a test of membership was meant.
    #[error("no member ever equals `{kind}::\"{name}\"`; use `in` to test membership")]
    ComparedWithSet {
        /// The entity's type.
        kind: &'static str,
        /// The name of the group or list.
        name: String,
    },
    /// A field that would have to equal two literals.
    #[error("`{field}` is never both `{one}` and `{other}`, so this condition never holds; use `||` to match either")]
    Contradiction {
        field: Box<str>,
        /// The first literal.
        one: Box<str>,
        /// The second literal.
        other: Box<str>,
    },
    /// A rule names a type of typed data that is decided under a different action.
    #[error(
        "typed data of the type `{written}` is decided under the action `{action}`, so this rule does not match it; \
         name that action"
    )]
    TypeOfOtherAction {
        /// The type, as its standard writes it.
        written: &'static str,
        /// The action that decides.
        action: &'static str,
    },
    /// A known type of typed data, with different capitalization.
    #[error("`{given}` may be mistyped: the known type is `{written}`, and type names are case-sensitive")]
    TypeCaseMismatch {
        /// The type as written.
        given: String,
        /// The type, as its standard writes it.
        written: &'static str,
    },
    /// A key name that is one typo away from another.
    #[error("key `{given}` is named only here; did you mean `{other}`?")]
    MistypedKey {
        /// The name as written.
        given: String,
        /// The name that is nearly the same.
        other: String,
    },
    /// A limit that no request can count against.
    #[error("this limit never applies: {why}")]
    NeverApplies { why: Phrase },
    /// More than one name for one payee.
    #[error(
        "this payee is called `{name}` here and `{other}` elsewhere; approvers see a single name, so use the same \
         one everywhere"
    )]
    ConflictingPayeeNames {
        /// The name here.
        name: String,
        other: String,
    },
    /// A second payee where a name is expected.
    #[error("there are two accounts or addresses on one line; write each on a line of its own")]
    TwoEntries,
    /// A `#` that may belong to a name.
    #[error(
        "`#` begins a comment: quote a name that contains it, or put a space on both sides of it to start a comment"
    )]
    HashInName,
    /// A decimal point that may have been meant as a thousands separator.
    #[error(
        "`{given}` is {value}, because the digits after a point are decimals; write `{thousands}` if you mean \
         thousands, otherwise `{value}`"
    )]
    Thousands {
        /// The number as written.
        given: String,
        /// Its actual value, written unambiguously.
        value: String,
        /// Its value if the point were a thousands separator.
        thousands: String,
    },
    /// More columns than an entry and its name.
    #[error(
        "a line must have one address or account and at most one name; remove the other columns, or quote names that \
         contain commas"
    )]
    Columns,
    /// Only one of `also` and `also_decimals` is set, or they are set on an asset that is not a native coin.
    #[error(
        "`also` names a contract that moves the same balance as a native coin; set it in the coin's own entry, \
         together with `also_decimals`, the contract's decimals"
    )]
    InvalidAlso,
    /// Something that nodes of version 0.1 do not read.
    #[error("{what} requires bundle edition 2; write `edition = 2` in bundle.toml once every node supports it")]
    NeedsEditionTwo {
        /// The feature.
        what: &'static str,
    },
    /// Something that nodes of version 0.2 do not read.
    #[error("{what} requires bundle edition 3; write `edition = 3` in bundle.toml once every node supports it")]
    NeedsEditionThree {
        /// The feature.
        what: &'static str,
    },
    /// Something that nodes of version 0.3 do not read.
    #[error("{what} requires bundle edition 4; write `edition = 4` in bundle.toml once every node supports it")]
    NeedsEditionFour {
        /// The feature.
        what: &'static str,
    },
    /// A mistake in a route or its template.
    #[error("{message}")]
    Route {
        /// The cause and the remedy.
        message: String,
    },
    /// A template that is not the body of any route.
    #[error("no route in routes.toml has this file as its `body`; delete the file")]
    UnusedTemplate,
    /// Fixed text in a route or its template looks like a credential.
    #[error(
        "in route `{route}`, the value of `{place}` looks like a key, and every client can read the bundle; move it to \
         the processor's `secret_file` in node.toml, which a template reads as the placeholder `processor.secret`"
    )]
    KeyInRoute {
        route: String,
        /// The name of the member, header or query parameter.
        place: String,
    },
    /// A route can charge in currencies that its amount limits do not count.
    #[error(
        "route `{route}` can charge any amount in {currencies}, because a limit counts only its own `asset`; add a \
         limit for each currency, or remove the currency from the route"
    )]
    UnlimitedCurrency {
        route: String,
        /// The currencies without a limit.
        currencies: String,
    },
    /// A recipient's fingerprint is not that of its key.
    #[error(
        "this is not the fingerprint of the key that `created`, `rsa_modulus` and `rsa_exponent` describe, which is \
         {actual}; print the table again with `tally token recipient`"
    )]
    WrongFingerprint {
        /// The key's fingerprint.
        actual: String,
    },
    /// A permit would let one client export all cards.
    #[error("a permit for `export` must have @approvals, such as @approvals(\"2 of security\")")]
    ExportWithoutApprovals,
    /// Two assets of one name.
    #[error(
        "asset `{value}` appears twice; remove one, or if a native coin and a contract share one balance, name the \
         contract in the coin's entry with `also = \"0x...\"` and `also_decimals`"
    )]
    DuplicateAsset { value: String },
    /// A rule that could detect whether an attestation is present.
    #[error(
        "a rule cannot test whether an attestation is present, nor use `context` as a whole; read a field such as \
         `context.risk.score`. If the attestation is missing, such a permit does not match, and such a forbid denies"
    )]
    AttestationPresenceTest,
    /// A rule that could detect whether an asset has a price.
    #[error(
        "a rule cannot test whether a value is present, nor use `context` as a whole; read `context.value.amount`. If \
         the asset has no price, such a permit does not match, and such a forbid denies"
    )]
    ValuePresenceTest,
    /// A rule that reads a value in a bundle without prices.
    #[error("`context.value` requires prices.toml and bundle edition 4")]
    ValueWithoutPrices,
    /// A duplicate of something that must be unique.
    #[error("{what} `{value}` appears twice; remove one")]
    Duplicate {
        /// The kind of item.
        what: &'static str,
        value: String,
    },
    /// A forbid with approvals. Only permits can require approval.
    #[error(
        "a forbid cannot have @approvals, because no approval overrides it; remove the annotation, or move it to a \
         permit"
    )]
    ForbidWithApprovals,
    /// A rule requires approval for an action that cannot wait for it.
    #[error(
        "the rule has @approvals but names action `{action}`, which cannot wait for approval and would always be \
         denied; only signing, `reveal`, `forward`, `export`, `unfreeze`, and the administration of keys, KEKs and \
         token domains can require approval"
    )]
    ApprovalsUnsupported { action: String },
    /// A rule requires approval for an action that can wait for it only in a later edition.
    #[error(
        "the rule has @approvals but names action `{action}`, which cannot wait for approval in this edition; set \
         `edition = {edition}` in bundle.toml"
    )]
    ApprovalsNeedEdition {
        action: String,
        /// The first edition in which the action can wait.
        edition: u32,
    },
    /// A rule requires approval for a freeze or a veto.
    #[error(
        "the rule has @approvals but names action `{action}`; a freeze or a veto is an emergency stop and cannot wait \
         for approval in any edition, so permit it in a separate rule without @approvals"
    )]
    ProtectionWithApprovals { action: String },
    /// A rule requires more approvals from a group than the group has members.
    #[error(
        "group `{group}` has {persons} approvers, fewer than the {needed} that the rule needs; add approvers or \
         require fewer"
    )]
    GroupTooSmall {
        group: String,
        /// The number of approvals that the rule requires.
        needed: usize,
        /// The size of the group.
        persons: usize,
    },
    /// A rule requires approvals from overlapping groups that have too few distinct members.
    #[error(
        "`{approvals}` needs more approvers than its groups have together; an approver in two groups counts for only \
         one of them"
    )]
    GroupsOverlap {
        /// The annotation as written.
        approvals: String,
    },
    /// /// An approver has a synced passkey, but is in a group that requires device-bound ones.
    #[error(
        "`{person}` is in `{group}`, which requires device-bound passkeys, but this one is synced; enrol a security key"
    )]
    SyncedPasskey { person: String, group: String },
    /// An approver or admin without a key.
    #[error("`{name}` has no keys; add at least one")]
    NoKeys {
        /// The name of the approver or admin.
        name: String,
    },
    /// `admins_needed` is missing or out of range.
    #[error("`admins_needed` must be set, to a value from 1 to the number of admins ({admins})")]
    AdminsNeeded {
        /// How many admins there are.
        admins: usize,
    },
    /// A limit with both of `max` and `count`, or with neither.
    #[error("limit `{id}` must have either `max`, an amount, or `count`, a number of movements, and not both")]
    MaxOrCount {
        /// The limit.
        id: String,
    },
    /// A limit with both a key and a domain, which nothing would match.
    #[error("a limit cannot name both a `key` and a `domain`, because no request has both; remove one")]
    KeyAndDomain,
    /// A limit with an amount and without an asset.
    #[error("a limit with `max` must name its `asset`, or a `currency` in which to add up several assets")]
    MaxWithoutAsset,
    /// A `max` that cannot be represented in accounting units.
    #[error(
        "`max` has more than the {decimals} decimals that the asset is counted in, or exceeds the maximum \
         (2^128 of its smallest units); use a smaller number or fewer decimals"
    )]
    MaxOutOfRange { decimals: u8 },
    /// A test case specifies no action, or more than one.
    #[error(
        "a policy test case must have exactly one of `transfer`, `spend`, `allowance`, `call`, `typed_data`, \
         `payment`, `message`, `sign_bip137`, `prove_reserves`, `sign_jwt`, \
         `sign_trial`, `raw`, `opaque`, `create_key`, `import_key`, `import_hsm_key`, `retire_key`, `destroy_key`, \
         `refresh_key`, `repair_key`, `reshare_key`, `create_kek`, `change_kek`, `manage_domain`, `unfreeze`, \
         `wrap`, `tokenize`, `forward`, `export`, `update_card` and `list_tokens`"
    )]
    CaseNeedsOneAction,
    /// A case's key has fields that do not fit its backing.
    #[error("a key with backing `threshold` takes `t` and `n`, and a key with backing `hsm` takes `home`")]
    CaseKeySpec,
    /// The signed header disagrees with the files.
    #[error("the {what} here is not the one that the bundle was signed with; pack and sign it again")]
    HeaderDiffers {
        /// The field that differs.
        what: &'static str,
    },
    /// A chain without a native coin, so that its fees cannot be expressed.
    #[error("chain `{chain}` has assets but no native coin, in which fees are paid; add one without a contract")]
    NoNativeCoin { chain: String },
    /// A bug in this crate.
    #[error("the bundle could not be loaded ({what}); this is a bug, please report it")]
    Internal {
        /// The operation that failed.
        what: &'static str,
    },
}

/// Returns a description of the character, and the remedy.
fn odd(character: char) -> (Phrase, Phrase) {
    match character {
        '\u{2018}'..='\u{201f}' => {
            (phrase!("character.quote", "a typographic quote"), phrase!("character.replace", "write a plain one"))
        }
        c if c.is_whitespace() => {
            (phrase!("character.space", "a non-ASCII space"), phrase!("character.replace", "write a plain one"))
        }
        _ => (phrase!("character.invisible", "an invisible character"), phrase!("character.delete", "delete it")),
    }
}
