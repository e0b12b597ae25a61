//! What can be wrong with a bundle's files, in words that its author can act on.

use tally_domain::Edition;
use tally_domain::account::BadIban;

/// What is wrong with a bundle, and what to do about it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Problem {
    /// A file that every bundle has is not there.
    #[error("the file is missing; a bundle has policy.cedar, assets.toml, roster.toml, bundle.toml and lists/*.txt")]
    Missing,
    /// A file that no bundle has.
    #[error(
        "a bundle has no such file; remove it, or give a list, cases or an ABI a plain name such as lists/vendors.txt, \
         tests/payouts.case.toml or abi/vault.json"
    )]
    UnknownFile,
    /// What an editor, a text processor or a file manager puts beside files.
    #[error("a program left this file there, and it is no part of the bundle: delete it")]
    Leftover,
    /// Over a limit of size or number.
    #[error("{what} is over the limit of {limit}; make it smaller")]
    TooLarge {
        /// What is too large.
        what: &'static str,
        /// The limit, in bytes or pieces as `what` says.
        limit: usize,
    },
    /// Not text.
    #[error("the file is not UTF-8 text; save it as UTF-8")]
    NotUtf8,
    /// Not TOML, or a field that is unknown, missing or of another type.
    #[error("{message}")]
    Toml {
        /// What the TOML reader says.
        message: String,
    },
    /// Not a contract's ABI.
    #[error("this is not the ABI of a contract, as Solidity's compiler writes it: {message}")]
    Abi {
        /// What the JSON reader says.
        message: String,
    },
    /// Cedar cannot read the rule, or it does not fit the schema.
    #[error("{message}{}", help.as_deref().map(|h| format!("; {h}")).unwrap_or_default())]
    Cedar {
        /// What Cedar says.
        message: String,
        /// What Cedar says to do, if it does.
        help: Option<String>,
    },
    /// A rule with `?principal` or `?resource`.
    #[error("the rule is a template; write out the principal and the resource")]
    Template,
    /// A rule without a name.
    #[error("the rule has no @id; give every rule its own, such as @id(\"payouts-small\")")]
    NoId,
    /// An annotation that nothing reads. Ignoring it could lose a condition.
    #[error("unknown annotation `@{name}`; a rule has @id and may have @description, a permit also @approvals")]
    UnknownAnnotation {
        /// Its name.
        name: String,
    },
    /// A permit that matches any action, opaque transactions included.
    #[error("a permit must name its actions, such as `action == Action::\"sign\"`, or it would permit all of them")]
    PermitAnyAction,
    /// A name that the bundle does not define.
    #[error("there is no {what} `{name}`; {known}")]
    UnknownName {
        /// What it should be: a list, a group, an asset.
        what: &'static str,
        /// The name.
        name: String,
        /// Where such names come from.
        known: &'static str,
    },
    /// Written for a later version.
    #[error("the bundle has edition {edition}, and this version reads up to {known}; update this program")]
    NewerEdition {
        /// What the bundle says.
        edition: u32,
        /// The newest that is read.
        known: Edition,
    },
    /// A field that nodes of the release do not have.
    #[error("`{field}` is there from edition 2 on; write `edition = 2` into bundle.toml once every node reads it")]
    FieldOfEditionTwo {
        /// The field.
        field: &'static str,
    },
    /// An IBAN that no country has.
    #[error("`{given}` is not a valid IBAN: {why}")]
    Iban {
        /// What was given.
        given: String,
        /// What is wrong with it.
        why: Box<BadIban>,
    },
    /// An account by a name that no request has.
    #[error("the account `{given}` is `{written}` in every request; write that")]
    OtherName {
        /// What was given.
        given: String,
        /// Its one name.
        written: String,
    },
    /// A value that is not allowed.
    #[error("`{given}` is not a valid {what}: {want}")]
    Value {
        /// What it should be.
        what: &'static str,
        /// What was given.
        given: String,
        /// How a valid one looks.
        want: &'static str,
    },
    /// A character that people do not see, or take for another.
    #[error("there is {} (U+{:04X}) here; {}", odd(*.character).0, u32::from(*.character), odd(*.character).1)]
    OddCharacter {
        /// The character.
        character: char,
    },
    /// Line ends that most programs do not know: all that follows a comment would be in it.
    #[error(
        "the lines end with carriage returns alone, as on old Macs; save the file with the line ends of Unix or Windows"
    )]
    CarriageReturns,
    /// Letters of both cases that are no checksum.
    #[error(
        "`{given}` has a typing error: its capitals are a checksum (EIP-55), which does not fit; copy the address again, or \
         write it in lower case if you are sure of each digit"
    )]
    Checksum {
        /// The address.
        given: String,
    },
    /// Something that is written in one way only where it is compared.
    #[error("`{given}` never matches: this {what} is written `{written}`")]
    Spelling {
        /// What it is.
        what: &'static str,
        /// What was given.
        given: String,
        /// What requests have.
        written: String,
    },
    /// As `Spelling`, in typed data, where only the request says of which type a value is.
    #[error(
        "`{given}` does not match an address or a number: write `{written}`; if the value is bytes or text, ask for either with \
         `containsAny([\"{given}\", \"{written}\"])`"
    )]
    TypedSpelling {
        /// What was given.
        given: String,
        /// What requests have where it is an address or a number.
        written: String,
    },
    /// A comparison that does not depend on the request.
    #[error("`{condition}` {holds} holds: `{}` is {range}", condition.split(' ').next().unwrap_or_default())]
    Range {
        /// The comparison, with the field first.
        condition: String,
        /// Always or never.
        holds: &'static str,
        /// What it can be.
        range: &'static str,
    },
    /// Something that the bundle allows for, but hardly means.
    #[error("`{given}` may be mistyped: {why}")]
    Unlikely {
        /// What was given.
        given: String,
        /// Why it is unlikely.
        why: &'static str,
    },
    /// A bank by one of its names, where a file may have another.
    #[error(
        "a file may name `{given}` otherwise, or only by the IBAN, and this misses it; \
         `context.payment.banks.contains(...)` has each name (from edition 2 on)"
    )]
    BankByOneName {
        /// What was given.
        given: String,
    },
    /// Two names that people take for one.
    #[error("key `{given}` is `{other}` elsewhere in the bundle, and capitals make it another key; write one of them")]
    TwoSpellings {
        /// What was given.
        given: String,
        /// The other spelling.
        other: String,
    },
    /// A field that would have to equal two literals.
    #[error("`{field}` is never both `{one}` and `{other}`, so this condition never holds; write `||` for either")]
    TwoAtOnce {
        /// The field.
        field: Box<str>,
        /// What it has to be.
        one: Box<str>,
        /// What it has to be, too.
        other: Box<str>,
    },
    /// A type of typed data where rules do not see it.
    #[error(
        "typed data of the type `{written}` is decided under the action `{action}`, and this rule misses it; name that action"
    )]
    TypeOfOtherAction {
        /// The type, as its standard writes it.
        written: &'static str,
        /// The action that decides.
        action: &'static str,
    },
    /// A known type of typed data with other capitals.
    #[error("`{given}` may be mistyped: the known type is `{written}`, and capitals make it another one")]
    TypeInOtherCase {
        /// What was given.
        given: String,
        /// The type, as its standard writes it.
        written: &'static str,
    },
    /// A name of a key that is nearly another one.
    #[error("key `{given}` is named only here; did you mean `{other}`?")]
    MistypedKey {
        /// What was given.
        given: String,
        /// The name that is nearly the same.
        other: String,
    },
    /// A limit that no request ever takes of.
    #[error("this limit never applies: {why}")]
    NeverApplies {
        /// Why not.
        why: &'static str,
    },
    /// More than one name for one payee.
    #[error(
        "this payee is called `{name}` here and `{other}` elsewhere; persons are shown one name, so write one of them"
    )]
    TwoNames {
        /// The name here.
        name: String,
        /// The other one.
        other: String,
    },
    /// A second payee where a name is looked for.
    #[error("there are two accounts or addresses on one line; write each on a line of its own")]
    TwoEntries,
    /// A `#` that may belong to a name.
    #[error(
        "`#` begins a comment: put a name that has one into quotes, or write a space on both sides of it for a comment"
    )]
    HashInName,
    /// A point that may have been meant to stand between thousands.
    #[error(
        "`{given}` is {value}, as a point stands before decimals: write `{thousands}` if you mean thousands, else `{value}`"
    )]
    Thousands {
        /// What was given.
        given: String,
        /// What it is, without a doubt.
        value: String,
        /// What it is with thousands.
        thousands: String,
    },
    /// More columns than an entry and its name.
    #[error(
        "a line has an address or account and at most one name; leave the other columns out, or put names with commas into quotes"
    )]
    Columns,
    /// A second contract of a native coin, given only in part or in the wrong row.
    #[error(
        "`also` is the contract that moves a native coin, too, and stands in the coin's own row with `also_decimals`, the \
         decimals of that contract"
    )]
    Also,
    /// Something that nodes of the first release do not read.
    #[error("{what} is read from edition 2 on: write `edition = 2` into bundle.toml once every node reads it")]
    LaterEdition {
        /// What it is.
        what: &'static str,
    },
    /// Two assets of one name.
    #[error(
        "asset `{value}` is there twice; remove one, or where both are one balance name the contract in the coin's row: \
         `also = \"0x...\"` and `also_decimals`"
    )]
    TwoAssets {
        /// The asset.
        value: String,
    },
    /// A rule that could tell whether a statement is there.
    #[error(
        "a rule cannot ask whether a statement is there, nor use `context` as a whole: read a field such as \
         `context.risk.score`. Without the statement such a permit does not match, and such a forbid denies"
    )]
    StatementTested,
    /// Something that may be there only once.
    #[error("{what} `{value}` is there twice; remove one")]
    Duplicate {
        /// What it is.
        what: &'static str,
        /// The repeated value.
        value: String,
    },
    /// A forbid with approvals. Only permits can wait for persons.
    #[error("a forbid has no @approvals: it forbids whoever approves; remove them, or give them to a permit")]
    ForbidWithApprovals,
    /// Nodes wait for persons only before they sign or reveal.
    #[error(
        "a rule with @approvals is for signatures and for `reveal`, and names action `{action}`; nodes would refuse that \
         for ever (of other actions only those that end a key or change its shares can wait)"
    )]
    ApprovalsOfAction {
        /// The action.
        action: String,
    },
    /// A quorum that nobody could ever meet.
    #[error(
        "group `{group}` has {persons} persons, fewer than the {needed} that the rule needs; add persons or ask fewer"
    )]
    GroupTooSmall {
        /// The group.
        group: String,
        /// How many the rule needs.
        needed: usize,
        /// How many there are.
        persons: usize,
    },
    /// Quorums that nobody could ever meet together.
    #[error(
        "`{approvals}` needs more persons than its groups have together: who is in two groups counts for one of them"
    )]
    GroupsOverlap {
        /// As the rule says it.
        approvals: String,
    },
    /// A synced passkey where a group admits none.
    #[error(
        "`{person}` is in `{group}`, whose passkeys are device-bound, and this one is synced; enrol a security key"
    )]
    SyncedPasskey {
        /// The person.
        person: String,
        /// The group.
        group: String,
    },
    /// Somebody without a key.
    #[error("`{name}` has no keys; name at least one")]
    NoKeys {
        /// The person or admin.
        name: String,
    },
    /// No number of admins, or one that they cannot reach.
    #[error("`admins_needed` must be there, and be 1 to the number of admins, of which there are {admins}")]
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
    #[error("a limit names a `key` or a `domain`: nothing is done with both")]
    KeyAndDomain,
    /// A limit with an amount and without an asset.
    #[error("a limit with `max` must name its `asset`: amounts of different assets do not add up")]
    MaxWithoutAsset,
    /// Not a number of accounting units.
    #[error(
        "`max` has more than the {decimals} decimals that the asset is counted in, or is more than can be counted \
         (2^128 of its smallest units); make it smaller or coarser"
    )]
    MaxOutOfRange {
        /// The asset's decimals.
        decimals: u8,
    },
    /// A case that asks for nothing, or for two things.
    #[error(
        "a case asks for one of `transfer`, `spend`, `allowance`, `call`, `typed_data`, `payment`, `message`, `raw`, \
         `opaque`, `create_key`, `retire_key`, `destroy_key`, `refresh_key`, `repair_key` and `reshare_key`"
    )]
    CaseAsksOnce,
    /// Fields of one backing with another.
    #[error("a key of backing `threshold` has `t` and `n`, one of backing `hsm` has `home`")]
    CaseKeySpec,
    /// A signed header beside files that say something else.
    #[error("the {what} here is not the one that the bundle was signed with; pack and sign it again")]
    HeaderDiffers {
        /// What differs.
        what: &'static str,
    },
    /// A chain of which the fee could not be told.
    #[error("chain `{chain}` has assets but no native coin, in which fees are paid; add one without a contract")]
    NoNativeCoin {
        /// The chain.
        chain: String,
    },
    /// Our bug.
    #[error("the bundle could not be loaded ({what}); this is a bug, please report it")]
    Internal {
        /// What failed.
        what: &'static str,
    },
}

/// What a character is, and what to do about it.
fn odd(character: char) -> (&'static str, &'static str) {
    match character {
        '\u{2018}'..='\u{201f}' => ("a typographic quote", "write a plain one"),
        c if c.is_whitespace() => ("a space that is none to programs", "write a plain one"),
        _ => ("an invisible character", "delete it"),
    }
}
