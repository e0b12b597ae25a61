//! Generates random policies (`World`) and requests from a seed. Numbers cluster around the thresholds.

use super::model::{
    ADDRESSES, APPROVERS, Action, Asset, CLIENTS, Content, Expr, GROUPS, KEYS, LISTS, Limit, Move, Principal, Request,
    Rule, World,
};

/// SplitMix64 (Steele, Lea, Flood 2014).
pub struct SplitMix(u64);

impl SplitMix {
    pub fn new(seed: u64) -> Self {
        Self(seed)
    }

    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    pub fn below(&mut self, n: usize) -> usize {
        (self.next() % n as u64) as usize
    }

    fn one_in(&mut self, n: usize) -> bool {
        self.below(n) == 0
    }

    pub fn pick<T: Copy>(&mut self, all: &[T]) -> T {
        all[self.below(all.len())]
    }

    fn maybe<T: Copy>(&mut self, one_in: usize, all: &[T]) -> Option<T> {
        self.one_in(one_in).then(|| self.pick(all))
    }

    fn subset<T: Copy>(&mut self, all: &[T], one_in: usize) -> Vec<T> {
        all.iter().copied().filter(|_| self.one_in(one_in)).collect()
    }
}

/// Thresholds in ten-thousandths.
const AMOUNTS: [u64; 4] = [10_000, 10_000_000, 500, 1];
const HOURS: [u64; 3] = [6, 12, 18];
const BYTES: [u64; 2] = [10, 100];

impl World {
    pub fn any(rng: &mut SplitMix) -> Self {
        let lists: [Vec<usize>; 2] = [(); 2].map(|()| rng.subset(&[0, 1, 2, 3], 2));
        let rules = (0..2 + rng.below(6)).map(|i| rule(rng, i)).collect();
        let limits = (0..rng.below(4)).map(|i| limit(rng, i, &lists)).collect();
        Self { rules, limits, lists }
    }
}

fn rule(rng: &mut SplitMix, i: usize) -> Rule {
    let permits = !rng.one_in(4);
    let action = rng.pick(&[Action::Sign, Action::Sign, Action::Sign, Action::Opaque, Action::Message]);
    let principal = match rng.below(4) {
        0 => Principal::Group(rng.pick(&CLIENTS).1),
        1 => Principal::Client(rng.pick(&CLIENTS).0),
        _ => Principal::Anyone,
    };
    Rule {
        id: format!("rule-{i}"),
        permits,
        principal,
        action,
        key: rng.maybe(3, &KEYS),
        when: (0..rng.below(3)).map(|_| expr(rng, action, 2)).collect(),
        unless: rng.one_in(5).then(|| expr(rng, action, 1)),
        approvals: if permits && rng.one_in(2) { approvals(rng) } else { vec![] },
    }
}

/// Returns approval quorums that the four approvers can meet together. The quorum for `all` needs at most those that
/// remain.
fn approvals(rng: &mut SplitMix) -> Vec<(&'static str, usize)> {
    match rng.below(6) {
        0 => vec![("treasury", 1 + rng.below(3))],
        1 => vec![("risk", 1 + rng.below(2))],
        2 => vec![("treasury", 2), ("risk", 1)],
        4 => vec![("risk", 1), ("treasury", 1)],
        3 => vec![("risk", 1), ("treasury", 1), ("all", 1 + rng.below(2))],
        _ => vec![(GROUPS[2].0, 1 + rng.below(4))],
    }
}

fn expr(rng: &mut SplitMix, action: Action, depth: usize) -> Expr {
    let deeper = |rng: &mut SplitMix| Box::new(expr(rng, action, depth - 1));
    match if depth == 0 { 9 } else { rng.below(10) } {
        0 => Expr::And(deeper(rng), deeper(rng)),
        1 => Expr::Or(deeper(rng), deeper(rng)),
        2 => Expr::Not(deeper(rng)),
        3 => Expr::If(deeper(rng), deeper(rng), deeper(rng)),
        _ => atom(rng, action),
    }
}

fn atom(rng: &mut SplitMix, action: Action) -> Expr {
    match (action, rng.below(8)) {
        (_, 0) => Expr::HourBefore(rng.pick(&HOURS)),
        (_, 1) if rng.one_in(3) => Expr::Overflows(rng.pick(&HOURS)),
        (Action::Message, _) => Expr::BytesAtMost(rng.pick(&BYTES)),
        (_, 2) => Expr::ToIs(rng.below(ADDRESSES.len())),
        (_, 3) | (Action::Opaque, _) => Expr::ToIsIn(rng.below(LISTS.len())),
        (_, 4) => Expr::AmountAbove(rng.pick(&AMOUNTS)),
        (_, 5) => Expr::FeeAtMost(rng.pick(&[500, 10_000])),
        (_, 6) => Expr::AssetIs(rng.pick(&[Asset::Eth, Asset::Usdc])),
        _ => Expr::AmountAtMost(rng.pick(&AMOUNTS)),
    }
}

fn limit(rng: &mut SplitMix, i: usize, lists: &[Vec<usize>; 2]) -> Limit {
    let counts = rng.one_in(3);
    let asset =
        if counts { rng.maybe(2, &[Asset::Eth, Asset::Usdc]) } else { Some(rng.pick(&[Asset::Eth, Asset::Usdc])) };
    let limit = Limit {
        id: format!("limit-{i}"),
        key: rng.maybe(3, &KEYS),
        client: rng.maybe(4, &[CLIENTS[0].0, CLIENTS[1].0]),
        asset,
        list: rng.maybe(4, &[0, 1]),
        to: rng.maybe(8, &[0, 1, 2, 3]),
        action: rng.maybe(2, &[Action::Sign]),
        cap: if counts { 1 + rng.below(3) as u128 } else { rng.pick(&[1, 2_000, 5_000]) },
        is_count: counts,
        by: rng.subset(&["key", "client", "asset", "to", "action"], 3),
    };
    // No bundle has a limit for a destination that is not in the limit's own list.
    match (limit.list, limit.to) {
        (Some(list), Some(to)) if !lists[list].contains(&to) => Limit { list: None, ..limit },
        _ => limit,
    }
}

impl Request {
    pub fn any(rng: &mut SplitMix, world: &World) -> Self {
        // Pick an action that some rule covers. Otherwise nearly every request would be denied.
        let action = rng.pick(&world.rules.iter().map(|rule| rule.action).collect::<Vec<_>>());
        let content = match action {
            Action::Message => Content::Message { bytes: rng.pick(&BYTES) + rng.below(2) as u64 },
            Action::Opaque => Content::Opaque { to: rng.below(ADDRESSES.len()) },
            Action::Sign => {
                let moves = (0..1 + rng.below(3)).map(|_| movement(rng)).collect();
                Content::Transfer { moves, fee: 50_000_000_000_000_000 + rng.below(2) as u128 }
            }
        };
        let names = APPROVERS.map(|(name, ..)| name);
        Self {
            client: rng.pick(&CLIENTS).0,
            key: rng.pick(&KEYS),
            hour: rng.pick(&HOURS) + rng.below(2) as u64,
            content,
            approved: rng.subset(&names, 2),
            rejected: if rng.one_in(5) { rng.subset(&names, 3) } else { vec![] },
        }
    }
}

fn movement(rng: &mut SplitMix) -> Move {
    let asset = match rng.below(12) {
        0 => Asset::Unknown,
        1..=4 => Asset::Eth,
        _ => Asset::Usdc,
    };
    let places = if asset == Asset::Eth { 18 } else { 6 };
    let threshold = u128::from(rng.pick(&AMOUNTS)) * 10u128.pow(places - 4);
    let amount = match rng.below(20) {
        0 => None,
        1 => Some(0),
        2 => Some(u128::MAX),
        3..=8 => Some(threshold + 1 + rng.below(2) as u128),
        9..=11 => Some(threshold - 1),
        _ => Some(threshold),
    };
    Move { asset, amount, to: rng.below(ADDRESSES.len()) }
}
