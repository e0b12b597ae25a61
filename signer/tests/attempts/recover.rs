//! The reports that a leader can receive when it recovers a request, and every decision that they can lead to.

use crate::model::Model;
use crate::shipped::Recovery;
use crate::state::*;

/// Every way to append one of `choices` to one of `lists`.
fn product(lists: &[Vec<Report>], choices: &[Vec<Report>]) -> Vec<Vec<Report>> {
    lists.iter().flat_map(|list| choices.iter().map(move |choice| [&list[..], choice].concat())).collect()
}

/// A node's reports of its attempts, up to the first that it has not ended yet.
fn ended_attempts(node: Node, rows: &Rows) -> Vec<Report> {
    let ended = rows.iter().flatten().take_while(|row| row.stage != Stage::Voted);
    ended.map(|row| Report { sender: node, node, row: *row, forgery: None }).collect()
}

impl Model<'_> {
    /// The decisions that a leader can reach. It has none until it has ended its own attempts.
    pub fn recover(&self, state: &State, leader: Node, intent: u8) -> Vec<Recovery> {
        let rows = state[leader as usize].disk.rows;
        if rows.iter().flatten().any(|row| row.stage == Stage::Voted) {
            return Vec::new();
        }
        if self.is_off(Rule::NextAction) {
            return vec![Recovery::Start(rows.iter().flatten().last().map_or(1, |row| row.vote.attempt + 1))];
        }
        let sent = [state[0].sent, state[1].sent, state[2].sent];
        self.recoveries.get((leader, intent, rows, sent), || {
            let mut lists = vec![ended_attempts(leader, &rows)];
            let is_believed = |report: &Report| self.is_off(Rule::IsProved) || self.shipped.is_proved(*report, intent);
            for peer in NODES.into_iter().filter(|peer| *peer != leader) {
                if self.bounds.is_malicious(peer) {
                    for attempt in 1..=self.bounds.attempts {
                        let lies = malicious_reports(&sent, leader, intent, attempt).into_iter().filter(is_believed);
                        lists = product(&lists, &Vec::from_iter(lies.map(|lie| vec![lie]).chain([Vec::new()])));
                    }
                } else {
                    // The answer may be lost, or be from any earlier time. A node ends its attempts before it answers,
                    // so each answer is a prefix of the next.
                    let reports =
                        Vec::from_iter(ended_attempts(peer, &sent[peer as usize]).into_iter().filter(is_believed));
                    lists = product(&lists, &Vec::from_iter((0..=reports.len()).map(|end| reports[..end].to_vec())));
                }
            }
            self.decisions(&lists)
        })
    }

    /// A leader that finds an invalid partial signature leaves that attempt out, and asks again. It may then get any
    /// of the `lists` of reports.
    fn decisions(&self, lists: &[Vec<Report>]) -> Vec<Recovery> {
        let mut decisions = Vec::new();
        let mut open = vec![Vec::new()];
        while let Some(uncombinable) = open.pop() {
            let mut found = Vec::new();
            for decision in lists.iter().map(|reports| self.shipped.next_action(reports, &uncombinable)) {
                if !found.contains(&decision) {
                    found.push(decision);
                }
            }
            for decision in found {
                match decision {
                    Recovery::Uncombinable(attempt) => {
                        assert!(!uncombinable.contains(&attempt), "the leader would ask for ever");
                        open.push([&uncombinable[..], &[attempt]].concat());
                    }
                    _ if decisions.contains(&decision) => {}
                    _ => decisions.push(decision),
                }
            }
        }
        decisions
    }
}

/// What the malicious node can report about one attempt, without forging an honest node's signature.
fn malicious_reports(sent: &[Rows; 3], leader: Node, intent: u8, attempt: u8) -> Vec<Report> {
    let report = |node, vote, stage, forgery| Report { sender: MALICIOUS, node, row: Row { vote, stage }, forgery };
    let invented = Vote { intent, attempt, signers: signer_set(leader, MALICIOUS), nonce: Nonce::Fresh };
    let mut reports = vec![
        report(MALICIOUS, invented, Stage::Promised, None),
        report(MALICIOUS, invented, Stage::Released, Some(Forgery::IncompleteCertificate)),
    ];
    for voter in NODES {
        let Some(Row { vote, .. }) = sent[voter as usize][invented.slot()] else { continue };
        if vote.has_signer(MALICIOUS) {
            reports.push(report(MALICIOUS, vote, Stage::Released, None));
            reports.push(report(MALICIOUS, vote, Stage::Released, Some(Forgery::InvalidPartial)));
        } else {
            // It promises in an attempt that does not need it, under its own name or that of a signer.
            reports.extend([MALICIOUS, voter].map(|node| report(node, vote, Stage::Promised, None)));
        }
    }
    reports
}
