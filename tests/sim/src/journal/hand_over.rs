//! The journal's state sync rows.

use super::port::JournalStore;
use super::rows::{Rows, request_key};
use tally_domain::bound::BoundRequest;
use tally_domain::claim::{LineMemory, Voted};
use tally_domain::ports::store::rules::{self, Read, RequestRef, Tables as _};
use tally_domain::ports::store::{
    ClaimPlace, HandOverRow, HandOverWrite, HandOvers, LineRow, RequestIdRow, RequestState, TellerRow, ToldName,
    claim_place,
};
use tally_domain::{KeyName, LineId};

impl Rows {
    pub fn store_hand_over(&mut self, write: HandOverWrite) {
        match write {
            HandOverWrite::Begin { needed } => self.hand_over = Some(HandOverRow { needed, finished: false }),
            HandOverWrite::Progress(row) => _ = self.tellers.insert(row.teller.clone(), row),
            // The rules turn it into another edit.
            HandOverWrite::Request(_) => {}
            HandOverWrite::Claim(line, told) => {
                let memory = self.lines.entry(line).or_default();
                let mut all: Vec<_> = memory.voted().cloned().collect();
                all.push(rules::told_claim(&all, &told));
                *memory = LineMemory::new(memory.forgotten(), all);
            }
            HandOverWrite::Forgotten(line, time) => {
                let memory = self.lines.entry(line).or_default();
                *memory = LineMemory::new(memory.forgotten().max(time), memory.voted().cloned().collect());
            }
            HandOverWrite::Name(told) => {
                self.told_names.entry(told.name.clone()).or_default().entry(told.teller.clone()).or_insert(told);
            }
            HandOverWrite::AdoptHsmKey { name, row, .. } => {
                let certificate = row.certificate.clone();
                self.hsm_keys.entry(name).or_insert(row).certificate = certificate;
            }
            HandOverWrite::Finish => self.hand_over = self.hand_over.map(|row| HandOverRow { finished: true, ..row }),
        }
    }
}

/// The first rows whose keys follow `after`.
fn page<K: Ord, T>(rows: impl Iterator<Item = (K, T)>, after: Option<K>, limit: u32) -> Read<Vec<T>> {
    let following: std::collections::BTreeMap<K, T> = rows.filter(|(key, _)| Some(key) > after.as_ref()).collect();
    Ok(following.into_values().take(limit as usize).collect())
}

impl HandOvers for JournalStore {
    fn hand_over(&self) -> Read<Option<HandOverRow>> {
        self.rows().hand_over()
    }

    fn tellers(&self) -> Read<Vec<TellerRow>> {
        self.rows().tellers()
    }

    fn bound_request(&self, request: RequestRef<'_>) -> Read<Option<BoundRequest>> {
        self.rows().bound_request(request)
    }

    fn told_name(&self, name: &KeyName) -> Read<Vec<ToldName>> {
        self.rows().told_name(name)
    }

    fn list_request_ids(&self, after: Option<RequestRef<'_>>, limit: u32) -> Read<Vec<RequestIdRow>> {
        let rows = self.rows();
        let ids = rows.requests.iter().map(|(key, row)| {
            let ((tenant, request), completed) = (key.clone(), matches!(row.state, RequestState::Completed(_)));
            let (intent, voted) = (row.claim.intent_digest, rows.voted.contains(key));
            let (action, refused) = (row.claim.action, matches!(row.state, RequestState::Refused(_)));
            (key.clone(), RequestIdRow { tenant, request, intent, completed, refused, action, voted })
        });
        page(ids, after.map(request_key), limit)
    }

    fn list_bound_requests(&self, after: Option<RequestRef<'_>>, limit: u32) -> Read<Vec<BoundRequest>> {
        page(self.rows().bound.clone().into_iter(), after.map(request_key), limit)
    }

    fn list_claims(&self, after: Option<ClaimPlace>, limit: u32) -> Read<Vec<(LineId, Voted)>> {
        let rows = self.rows();
        let claims = rows.lines.iter().flat_map(|(line, memory)| memory.voted().map(|voted| (*line, voted.clone())));
        page(claims.map(|(line, voted)| (claim_place(line, &voted), (line, voted))), after, limit)
    }

    fn list_lines(&self, after: Option<LineId>, limit: u32) -> Read<Vec<LineRow>> {
        let rows = self.rows();
        let lines = rows.lines.iter().map(|(&line, memory)| {
            (line, LineRow { line, forgotten: memory.forgotten(), named: rows.line_names.get(&line).cloned() })
        });
        page(lines, after, limit)
    }

    fn list_names(&self, after: Option<&KeyName>, limit: u32) -> Read<Vec<KeyName>> {
        let rows = self.rows();
        let names = rows.keys.keys().chain(rows.hsm_keys.keys()).chain(rows.told_names.keys());
        page(names.map(|name| (name, name.clone())), after, limit)
    }
}
