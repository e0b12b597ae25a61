//! The slow evaluator.

use super::model::{
    ADDRESSES, APPROVERS, Action, Asset, CLIENTS, Content, Expr, GROUPS, Limit, Move, Principal, Request, Rule, World,
};
use std::collections::BTreeMap;
use tally_domain::{BucketId, LimitId};

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    Permit {
        rule: String,
        charges: BTreeMap<BucketId, u128>,
    },
    /// Pending approval. Lists each requirement's paths, with the number of approvals that each lacks.
    Pending {
        needs: Vec<Vec<(String, usize)>>,
    },
    OverLimit,
    Rejected,
    Forbidden {
        by: Vec<String>,
        near: NearMisses,
    },
    Failed {
        near: NearMisses,
    },
    Unpermitted {
        near: NearMisses,
    },
}

/// (rule, its first condition that does not hold), the nearest first.
pub type NearMisses = Vec<(String, String)>;

impl Verdict {
    pub const NAMES: [&'static str; 7] = ["permit", "waits", "over", "rejected", "forbidden", "failed", "unpermitted"];

    pub fn name(&self) -> &'static str {
        let at = match self {
            Self::Permit { .. } => 0,
            Self::Pending { .. } => 1,
            Self::OverLimit => 2,
            Self::Rejected => 3,
            Self::Forbidden { .. } => 4,
            Self::Failed { .. } => 5,
            Self::Unpermitted { .. } => 6,
        };
        Self::NAMES[at]
    }
}

/// One thing to decide: a movement, or the request as a whole.
struct Item<'a> {
    request: &'a Request,
    action: Action,
    /// (asset, ten-thousandths rounded up) of a movement that is understood.
    amount: Option<(Asset, u128)>,
    /// Ten-thousandths of the native coin, rounded up.
    fee: u128,
    to: Option<usize>,
    bytes: u64,
}

/// An integer overflow during evaluation.
struct Overflow;

pub fn evaluate(world: &World, request: &Request) -> Verdict {
    let decisions = match &request.content {
        Content::Opaque { to } => vec![decide(world, &Item::plain(request, Action::Opaque, Some(*to), 0))],
        Content::Message { bytes } => vec![decide(world, &Item::plain(request, Action::Message, None, *bytes))],
        Content::Transfer { moves, fee } => moves.iter().map(|m| movement(world, request, m, *fee)).collect(),
    };
    let mut rules: Vec<String> = vec![];
    let mut needs: Vec<Vec<(String, usize)>> = vec![];
    for decision in decisions {
        match decision {
            Verdict::Permit { rule, .. } if !rules.contains(&rule) => rules.push(rule),
            Verdict::Permit { .. } => {}
            Verdict::Pending { needs: more } if !needs.contains(&more[0]) => needs.extend(more),
            Verdict::Pending { .. } => {}
            denied => return denied,
        }
    }
    match charges(world, request) {
        None => Verdict::OverLimit,
        Some(_) if !needs.is_empty() => Verdict::Pending { needs },
        Some(charges) => Verdict::Permit { rule: rules.join(","), charges },
    }
}

impl<'a> Item<'a> {
    fn plain(request: &'a Request, action: Action, to: Option<usize>, bytes: u64) -> Self {
        Self { request, action, amount: None, fee: 0, to, bytes }
    }
}

/// Ten-thousandths, rounded up.
fn ten_thousandths(amount: u128, decimals: u32) -> u128 {
    amount.div_ceil(10u128.pow(decimals - 4))
}

fn movement(world: &World, request: &Request, moved: &Move, fee: u128) -> Verdict {
    if moved.asset == Asset::Unknown {
        // The call goes to the ERC-20 contract.
        return decide(world, &Item::plain(request, Action::Opaque, Some(3), 0));
    }
    // A Cedar decimal holds no more than 2^63 - 1 ten-thousandths.
    let amount = moved.amount.map(|amount| ten_thousandths(amount, moved.asset.decimals()));
    let Some(amount) = amount.filter(|amount| *amount <= i64::MAX as u128) else {
        return Verdict::Failed { near: vec![] };
    };
    let item = Item {
        request,
        action: Action::Sign,
        amount: Some((moved.asset, amount)),
        fee: ten_thousandths(fee, 18),
        to: Some(moved.to),
        bytes: 0,
    };
    decide(world, &item)
}

fn decide(world: &World, item: &Item<'_>) -> Verdict {
    let outcomes: Vec<_> = world.rules.iter().map(|rule| (rule, matches(world, rule, item))).collect();
    let matching = |permits: bool| {
        let wanted = move |(rule, outcome): &&(&Rule, Result<bool, Overflow>)| {
            rule.permits == permits && matches!(outcome, Ok(true))
        };
        outcomes.iter().filter(wanted).map(|(rule, _)| *rule).collect::<Vec<_>>()
    };
    let permits = matching(true);
    let forbids = matching(false);
    if !forbids.is_empty() {
        let by = forbids.into_iter().map(|rule| rule.id.clone()).collect();
        return Verdict::Forbidden { by, near: near(world, item) };
    }
    if outcomes.iter().any(|(_, outcome)| outcome.is_err()) {
        return Verdict::Failed { near: near(world, item) };
    }
    if permits.is_empty() {
        return Verdict::Unpermitted { near: near(world, item) };
    }
    let permit = |rule: &Rule| Verdict::Permit { rule: rule.id.clone(), charges: BTreeMap::new() };
    if let Some(free) = permits.iter().find(|rule| rule.approvals.is_empty()) {
        return permit(free);
    }
    let is_eligible = |approver: &&str| {
        permits.iter().flat_map(|rule| &rule.approvals).any(|(group, _)| members(group).contains(approver))
    };
    if item.request.rejected.iter().any(is_eligible) {
        return Verdict::Rejected;
    }
    let missing = |rule: &Rule| {
        let needed: usize = rule.approvals.iter().map(|(_, n)| n).sum();
        needed - max_assigned(&rule.approvals, &valid_approvers(item.request))
    };
    if let Some(met) = permits.iter().find(|rule| missing(rule) == 0) {
        return permit(met);
    }
    let mut paths: Vec<_> = permits.iter().map(|rule| (rule.id.clone(), missing(rule))).collect();
    paths.sort_by_key(|(_, missing)| *missing);
    Verdict::Pending { needs: vec![paths] }
}

fn members(group: &str) -> &'static [&'static str] {
    GROUPS.iter().find(|(name, _)| *name == group).unwrap().1
}

/// The approvers who have approved and do not operate the client.
fn valid_approvers(request: &Request) -> Vec<&'static str> {
    let operates =
        |approver: &str| APPROVERS.iter().any(|(name, _, client)| *name == approver && *client == Some(request.client));
    request.approved.iter().copied().filter(|approver| !operates(approver)).collect()
}

/// The maximum number of required approvals that can be filled. Tries each approver in every group, or in none.
fn max_assigned(quorums: &[(&'static str, usize)], approvers: &[&str]) -> usize {
    let Some((approver, others)) = approvers.split_first() else { return 0 };
    let mut best = max_assigned(quorums, others);
    for at in 0..quorums.len() {
        let (group, free) = quorums[at];
        if free > 0 && members(group).contains(approver) {
            let mut left = quorums.to_vec();
            left[at].1 -= 1;
            best = best.max(1 + max_assigned(&left, others));
        }
    }
    best
}

/// The first unmet condition of each permit whose scope matches the request. A condition that errors is unmet.
fn near(world: &World, item: &Item<'_>) -> NearMisses {
    let mut misses: Vec<(usize, (String, String))> = vec![];
    for rule in world.rules.iter().filter(|rule| rule.permits && in_scope(rule, item)) {
        let whens = rule.when.iter().map(|when| (rule.render(when), holds(world, when, item).unwrap_or(false)));
        let unless = rule.unless.iter().map(|unless| {
            let holds = holds(world, unless, item).is_ok_and(|holds| !holds);
            (format!("unless {{ {} }}", rule.render(unless)), holds)
        });
        if let Some((met, (condition, _))) = whens.chain(unless).enumerate().find(|(_, (_, holds))| !holds) {
            misses.push((met, (rule.id.clone(), condition)));
        }
    }
    let max = misses.iter().map(|(met, _)| *met).max().unwrap_or(0);
    let of = |wanted| misses.iter().filter(move |(met, _)| *met == wanted).map(|(_, miss)| miss.clone());
    (0..=max).rev().flat_map(of).collect()
}

fn in_scope(rule: &Rule, item: &Item<'_>) -> bool {
    let client = item.request.client;
    let who = match rule.principal {
        Principal::Anyone => true,
        Principal::Group(group) => CLIENTS.iter().any(|(id, of)| *id == client && *of == group),
        Principal::Client(id) => id == client,
    };
    who && rule.action == item.action && rule.key.is_none_or(|key| key == item.request.key)
}

fn matches(world: &World, rule: &Rule, item: &Item<'_>) -> Result<bool, Overflow> {
    if !in_scope(rule, item) {
        return Ok(false);
    }
    for when in &rule.when {
        if !holds(world, when, item)? {
            return Ok(false);
        }
    }
    match &rule.unless {
        Some(unless) => Ok(!holds(world, unless, item)?),
        None => Ok(true),
    }
}

fn holds(world: &World, expr: &Expr, item: &Item<'_>) -> Result<bool, Overflow> {
    let amount = || item.amount.unwrap().1;
    Ok(match expr {
        Expr::AssetIs(asset) => item.amount.unwrap().0 == *asset,
        Expr::AmountAtMost(n) => amount() <= u128::from(*n),
        Expr::AmountAbove(n) => amount() > u128::from(*n),
        Expr::FeeAtMost(n) => item.fee <= u128::from(*n),
        Expr::ToIsIn(list) => world.lists[*list].contains(&item.to.unwrap()),
        Expr::ToIs(to) => item.to == Some(*to),
        Expr::HourBefore(n) => item.request.hour < *n,
        Expr::BytesAtMost(n) => item.bytes <= *n,
        Expr::Overflows(n) if item.request.hour > *n => return Err(Overflow),
        Expr::Overflows(_) => true,
        Expr::And(a, b) => holds(world, a, item)? && holds(world, b, item)?,
        Expr::Or(a, b) => holds(world, a, item)? || holds(world, b, item)?,
        Expr::Not(a) => !holds(world, a, item)?,
        Expr::If(a, b, c) => {
            if holds(world, a, item)? {
                holds(world, b, item)?
            } else {
                holds(world, c, item)?
            }
        }
    })
}

/// The charge on each limit bucket, or `None` if a limit can never allow the request.
fn charges(world: &World, request: &Request) -> Option<BTreeMap<BucketId, u128>> {
    let mut buckets = BTreeMap::new();
    for limit in &world.limits {
        let moves: Vec<(Action, Option<&Move>, Option<usize>)> = match &request.content {
            Content::Message { .. } => vec![(Action::Message, None, None)],
            Content::Opaque { to } => vec![(Action::Opaque, None, Some(*to))],
            Content::Transfer { moves, .. } => {
                let known = |m| (Action::Sign, Some(m), None);
                moves
                    .iter()
                    .map(|m| if m.asset == Asset::Unknown { (Action::Opaque, None, Some(3)) } else { known(m) })
                    .collect()
            }
        };
        for (action, moved, unknown_to) in moves {
            if !applies(world, limit, request, action, moved) {
                continue;
            }
            let charge = match (limit.is_count, moved, action) {
                (true, ..) => 1,
                (false, Some(m), _) => m.amount?,
                (false, None, Action::Message) => 0,
                (false, None, _) => return None,
            };
            if charge == 0 {
                continue;
            }
            let to = moved.map(|m| m.to).or(unknown_to);
            let value = |by: &str| match by {
                "key" => request.key,
                "client" => request.client,
                "action" => action.name(),
                "asset" => moved.map_or("", |m| m.asset.symbol()),
                _ => to.map_or("", |to| ADDRESSES[to]),
            };
            let order = ["key", "client", "asset", "to", "action"];
            let by: Vec<_> = order.into_iter().filter(|by| limit.by.contains(by)).map(|by| (by, value(by))).collect();
            let sum: &mut u128 = buckets.entry(BucketId::of(&LimitId::parse(&limit.id).unwrap(), &by)).or_default();
            *sum = sum.checked_add(charge)?;
            let max = if limit.is_count { limit.cap } else { limit.cap * 10u128.pow(limit.asset.unwrap().decimals()) };
            if *sum > max {
                return None;
            }
        }
    }
    Some(buckets)
}

fn applies(world: &World, limit: &Limit, request: &Request, action: Action, moved: Option<&Move>) -> bool {
    let named = limit.key.is_none_or(|key| key == request.key)
        && limit.client.is_none_or(|client| client == request.client)
        && limit.action.is_none_or(|wanted| wanted == action);
    let money = match (moved, action) {
        (Some(m), _) => {
            limit.asset.is_none_or(|asset| asset == m.asset)
                && limit.to.is_none_or(|to| to == m.to)
                && limit.list.is_none_or(|list| world.lists[list].contains(&m.to))
        }
        // Nothing moves.
        (None, Action::Message) => limit.asset.is_none() && limit.to.is_none() && limit.list.is_none(),
        // The movement is unknown, so assume that it matches.
        (None, _) => true,
    };
    named && money
}
