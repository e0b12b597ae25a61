//! Generates drafts and edits them. A draft is a set of *parts*, and an edit adds, removes or replaces one.

use super::cedar::{Effect, Principal, Rule, Writer};
use super::random::Random;
use super::topics::*;
use std::collections::BTreeSet;

/// A part that refers to an absent client, approver, route or risk provider is left out of the files.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Part {
    Rule(Rule),
    Limit(Limit),
    Entry { list: Name, payee: Name },
    PayeeName(Name),
    Client(Name),
    SecondTlsKey(Name),
    Member { client: Name, group: Name },
    ThirdAdmin,
    SecondAdminKey,
    Approver(Name),
    SecondApproverKey(Name),
    Seat { approver: Name, group: Name },
    Operates { approver: Name, client: Name },
    DeviceBound(Name),
    Passkey(Name),
    OtherPasskeyId(Name),
    ConsoleUrl(Name),
    TwoConsolesNeeded,
    View(Name),
    Provider(Name),
    ProviderKey(u8),
    Model(Name),
    Route(Name),
    Recipient,
    OpenCeremony,
    UsdcOnSecondChain,
    SolanaKey,
    ProgramOwner,
    Treasury,
    AmountInWholeUnits,
    BatchContract,
    ShortTimeLock,
    ShortValidity,
    Currency,
    Price(Name),
    HigherPrice(Name),
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Limit {
    pub id: usize,
    /// The fields that select requests, with their values.
    pub scope: Vec<(Name, Name)>,
    /// An amount if the scope has an asset or a currency, and otherwise a count.
    pub budget: usize,
    pub hours: usize,
    pub by: Option<Name>,
    pub skips_asked: bool,
}

#[derive(Debug, Clone)]
pub struct Draft {
    pub edition: u8,
    pub parts: BTreeSet<Part>,
}

impl Draft {
    pub fn has(&self, part: Part) -> bool {
        self.parts.contains(&part)
    }

    /// The number of parts that only one of the drafts has.
    pub fn distance(&self, other: &Self) -> usize {
        self.parts.symmetric_difference(&other.parts).count()
    }

    pub fn rules(&self) -> impl Iterator<Item = &Rule> {
        let rules = self.parts.iter().filter_map(|part| if let Part::Rule(rule) = part { Some(rule) } else { None });
        rules.filter(|rule| !matches!(rule.principal, Principal::Client(client) if !self.has(Part::Client(client))))
    }

    pub fn limits(&self) -> impl Iterator<Item = &Limit> {
        let exists = |field: &(Name, Name)| match *field {
            ("client", client) => self.has(Part::Client(client)),
            ("route", route) => self.has(Part::Route(route)),
            _ => true,
        };
        let limits = self.parts.iter().filter_map(|part| if let Part::Limit(one) = part { Some(one) } else { None });
        limits.filter(move |limit| limit.scope.iter().all(exists))
    }
}

/// Generates the drafts of one family.
pub struct Generator<'a> {
    random: &'a Random,
    edition: u8,
    pub topic: Topic,
    has_prices: bool,
}

const NEWEST_EDITION: u8 = tally_domain::Edition::NEWEST.number() as u8;

impl<'a> Generator<'a> {
    pub fn new(random: &'a Random) -> Self {
        let edition = random.maybe(25, &[1, 2, 2, 3, 3]).unwrap_or(NEWEST_EDITION);
        let has_any_topic = edition >= 4 || edition == 3 && random.percent(30);
        let topic = if has_any_topic { random.pick(&Topic::WEIGHTED) } else { Topic::Protection };
        Self { random, edition, topic, has_prices: false }
    }

    pub fn with_prices(random: &'a Random) -> Self {
        let topics: Vec<_> = Topic::WEIGHTED.into_iter().filter(|topic| !topic.assets().is_empty()).collect();
        Self { random, edition: NEWEST_EDITION, topic: random.pick(&topics), has_prices: true }
    }

    pub fn draft(&self) -> Draft {
        let random = self.random;
        let optional = [self.entries(), self.memberships(), self.other_parts(), self.prices()].concat();
        let mut parts: BTreeSet<_> =
            optional.into_iter().filter(|(_, chance)| random.percent(*chance)).map(|(part, _)| part).collect();
        let permitted = self.topic.actions().iter().filter(|_| self.topic != Topic::Protection && random.percent(65));
        let permits = permitted.chain([&PROTECTION]).map(|actions| self.writer(Effect::Permit).broad_permit(actions));
        parts.extend(permits.map(Part::Rule));
        for effect in [Effect::Permit, Effect::Forbid, Effect::Forbid].into_iter().filter(|_| random.percent(50)) {
            parts.extend(self.writer(effect).list_rule().map(Part::Rule));
        }
        parts.extend((0..1 + random.below(3)).map(|_| self.rule(60)));
        parts.extend((0..random.below(3)).map(|_| self.limit()));
        if self.has_prices {
            parts.extend([Part::Currency, self.limit()]);
        }
        Draft { edition: self.edition, parts }
    }

    /// Makes one edit in either direction. The checker compares each pair both ways.
    pub fn edit(&self, draft: &Draft) -> Draft {
        let random = self.random;
        let mut parts = draft.parts.clone();
        let rules: Vec<_> = draft.rules().collect();
        let limits: Vec<_> = draft.limits().collect();
        let approvable: Vec<_> = draft.rules().filter(|rule| rule.approvals.is_some()).collect();
        let is_used = |list| rules.iter().any(|rule| rule.traits.mentions.iter().any(|(name, _)| *name == list));
        let mut used_entries = self.entries();
        used_entries.retain(|(part, _)| matches!(*part, Part::Entry { list, .. } if is_used(list)));
        let toggled = match random.below(if self.has_prices { 36 } else { 20 }) {
            20..=27 => vec![random.pick(&self.prices()).0],
            28..=30 if !limits.is_empty() => {
                let limit = random.pick(&limits);
                vec![
                    Part::Limit(limit.clone()),
                    Part::Limit(Limit { skips_asked: !limit.skips_asked, ..limit.clone() }),
                ]
            }
            0..=4 => vec![self.rule(if self.topic == Topic::Protection { 20 } else { 45 })],
            5..=6 if !rules.is_empty() => vec![Part::Rule(random.pick(&rules).clone())],
            7..=8 | 31.. if !approvable.is_empty() => {
                let rule = random.pick(&approvable);
                vec![Part::Rule(rule.clone()), Part::Rule(self.with_other_approvals(rule))]
            }
            9 if !limits.is_empty() && random.percent(60) => {
                let limit = random.pick(&limits);
                let changed = match random.percent(70) {
                    true => Limit { budget: limit.budget * 2, ..limit.clone() },
                    false => Limit { hours: limit.hours * 2, ..limit.clone() },
                };
                vec![Part::Limit(limit.clone()), Part::Limit(changed)]
            }
            9 => vec![self.limit()],
            10..=14 if !used_entries.is_empty() => vec![random.pick(&used_entries).0],
            10..=11 => vec![self.rule(20)],
            12 => vec![random.pick(&self.entries()).0],
            13..=16 => vec![random.pick(&self.memberships()).0],
            _ => vec![random.pick(&self.other_parts()).0],
        };
        for part in toggled {
            if !parts.remove(&part) {
                parts.insert(part);
            }
        }
        Draft { edition: self.edition, parts }
    }

    fn writer(&self, effect: Effect) -> Writer<'a> {
        Writer::new(self.random, self.topic, self.edition, effect).with_values(self.has_prices)
    }

    fn rule(&self, permit_chance: usize) -> Part {
        let effect = if self.random.percent(permit_chance) { Effect::Permit } else { Effect::Forbid };
        Part::Rule(self.writer(effect).any_rule())
    }

    fn with_other_approvals(&self, rule: &Rule) -> Rule {
        match rule.window_days {
            Some(days) if rule.approvals != Some([0, 0]) && self.random.percent(30) => {
                Rule { window_days: Some(days % 7 + 1), ..rule.clone() }
            }
            _ => {
                let mut others = vec![[0, 0], [1, 0], [2, 0], [0, 1], [1, 1], [2, 1]];
                others.retain(|approvals| Some(*approvals) != rule.approvals);
                Rule { approvals: Some(self.random.pick(&others)), ..rule.clone() }
            }
        }
    }

    fn limit(&self) -> Part {
        let random = self.random;
        let mut scope = vec![("client", random.maybe(25, &CLIENTS)), ("asset", random.maybe(60, self.topic.assets()))];
        let mut groupings = vec!["client", "action"];
        if self.topic == Topic::Cards {
            scope.extend([("domain", Some(DOMAIN)), ("route", random.maybe(50, &ROUTES))]);
        } else {
            scope.push(("key", random.maybe(30, &KEYS)));
        }
        if self.topic != Topic::Cards && !self.topic.assets().is_empty() {
            let action = if self.topic == Topic::PaymentFiles { "sign_payment" } else { "sign" };
            let payees =
                [("list", random.pick(&[LISTS[0], LISTS[2], LISTS[2]])), ("to", random.pick(self.topic.payees()))];
            scope.extend(random.maybe(45, &payees).map(|(field, value)| (field, Some(value))));
            scope.push(("action", random.maybe(50, &[action])));
            groupings.extend(["to", "to", "key"]);
        }
        if self.has_prices {
            scope.push(("currency", random.maybe(70, &["USD"])));
        }
        Part::Limit(Limit {
            id: random.below(1_000_000),
            scope: scope.into_iter().filter_map(|(field, value)| Some((field, value?))).collect(),
            budget: random.pick(&[1, 20, 500]),
            hours: 24,
            by: random.maybe(40, &groupings),
            skips_asked: self.has_prices && random.percent(50),
        })
    }

    /// Like the next three, this returns parts with their chance in percent of being in a first draft.
    fn entries(&self) -> Vec<(Part, usize)> {
        let entries = |list| self.topic.payees().iter().map(move |payee| (Part::Entry { list, payee }, 25));
        LISTS.into_iter().flat_map(entries).collect()
    }

    fn prices(&self) -> Vec<(Part, usize)> {
        let assets = self.topic.assets().iter().filter(|_| self.has_prices);
        assets.flat_map(|asset| [(Part::Price(asset), 80), (Part::HigherPrice(asset), 50)]).collect()
    }

    fn memberships(&self) -> Vec<(Part, usize)> {
        let groups = |client| {
            GROUPS.into_iter().zip([80, 25, 50]).map(move |(group, chance)| (Part::Member { client, group }, chance))
        };
        CLIENTS.into_iter().flat_map(groups).collect()
    }

    fn other_parts(&self) -> Vec<(Part, usize)> {
        let mut all = vec![(Part::ThirdAdmin, 70), (Part::SecondAdminKey, 50), (Part::UsdcOnSecondChain, 30)];
        all.extend([
            (Part::AmountInWholeUnits, 100),
            (Part::ShortTimeLock, 30),
            (Part::PayeeName(self.topic.payees()[0]), 30),
        ]);
        for client in CLIENTS {
            all.extend([(Part::Client(client), 100), (Part::SecondTlsKey(client), 50)]);
        }
        for (approver, client) in APPROVERS.into_iter().zip(CLIENTS) {
            all.extend([(Part::Approver(approver), 100), (Part::SecondApproverKey(approver), 50)]);
            all.push((Part::Operates { approver, client }, 50));
            all.extend(APPROVER_GROUPS.map(|group| (Part::Seat { approver, group }, 90)));
            if self.edition >= 2 {
                all.extend([(Part::Passkey(approver), 70), (Part::OtherPasskeyId(approver), 50)]);
            }
        }
        if self.edition >= 2 {
            all.extend(
                APPROVER_GROUPS.into_iter().flat_map(|group| [(Part::DeviceBound(group), 25), (Part::View(group), 50)]),
            );
            all.extend([
                (Part::ConsoleUrl("node-2"), 90),
                (Part::ConsoleUrl("node-3"), 90),
                (Part::TwoConsolesNeeded, 30),
            ]);
            all.extend([(Part::Provider(PROVIDER), 100), (Part::Provider("unread"), 30), (Part::SolanaKey, 30)]);
            all.extend([
                (Part::ProviderKey(PROVIDER_KEYS[1]), 80),
                (Part::Model(MODELS[1]), 80),
                (Part::ProgramOwner, 50),
            ]);
        }
        if self.edition >= 3 {
            let card_chance = if self.topic == Topic::Cards { 90 } else { 10 };
            all.extend(ROUTES.map(|route| (Part::Route(route), card_chance)));
            all.extend([(Part::Recipient, card_chance), (Part::OpenCeremony, 10), (Part::Treasury, 50)]);
            all.extend([(Part::BatchContract, 70), (Part::ShortValidity, 30)]);
        }
        all
    }
}
