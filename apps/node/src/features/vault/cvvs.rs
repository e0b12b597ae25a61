//! The card verification values (CVVs) that wait for a forward. They exist only in this process's locked memory, so a
//! restart or a takeover by another replica loses them.
//!
//! A call reserves a cell for its CVV before it stores anything, and assigns the cell to the card token once its outcome
//! is durable. The CVV is then taken once, or is wiped when its time is up.

use super::locked::LockedPages;
use parking_lot::Mutex;
use std::collections::hash_map::{Entry, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tally_domain::token::{CardToken, TokenDomain};
use tally_domain::{Reason, Refusal};
use tally_tokenization::card::{CVV_MAX_BYTES, Cvv};
use zeroize::Zeroize as _;

/// The interval at which expired CVVs are wiped.
pub const WIPE_INTERVAL: Duration = Duration::from_secs(2);

/// How long a CVV can be taken: 15 minutes, less two intervals, so that it has been wiped by then.
const LIFETIME: Duration = Duration::from_secs(15 * 60 - 2 * WIPE_INTERVAL.as_secs());

/// Most CVVs of all domains. They take 512 KiB, which fits beside the data keys in what Linux lets a process lock.
const CVVS_MAX: usize = 128 * 1024;

/// Most CVVs of one domain, so that it cannot exclude the others. It allows 70 abandoned checkouts a second.
const DOMAIN_CVVS_MAX: usize = CVVS_MAX / 2;

/// All CVVs of this node. A clone refers to the same table.
#[derive(Clone, Default)]
pub struct Cvvs(Arc<Mutex<Table>>);

#[derive(Default)]
struct Table {
    cells: Cells,
    held: HashMap<TokenDomain, HashMap<CardToken, Held>>,
}

/// The digits themselves. A CVV of three digits is followed by a zero byte.
#[derive(Default)]
struct Cells {
    /// Locked when the first CVV arrives, because most nodes never see one.
    pages: Option<LockedPages>,
    /// The first cell that has never been used.
    next: usize,
    free: Vec<usize>,
}

struct Held {
    cell: usize,
    until: Instant,
}

/// A CVV that has a cell but no card token yet. Dropping it wipes the cell.
pub struct ReservedCvv {
    cvvs: Cvvs,
    domain: TokenDomain,
    held: Option<Held>,
}

impl Cells {
    fn get(&mut self, cell: usize) -> Option<&mut [u8; CVV_MAX_BYTES]> {
        self.pages.as_mut()?.cell_mut(cell)
    }

    fn fill(&mut self, cvv: &Cvv) -> Result<usize, Refusal> {
        if self.pages.is_none() {
            self.pages = Some(LockedPages::new(CVVS_MAX * CVV_MAX_BYTES).map_err(|error| {
                tracing::error!(%error, "CVVs cannot be kept in locked memory; raise the limit (`ulimit -l`)");
                no_room("the node cannot lock memory for CVVs; its operator must raise the limit")
            })?);
        }
        let cell = self.free.pop().unwrap_or(self.next);
        let bytes = self.get(cell).filter(|_| cell < CVVS_MAX).ok_or_else(|| no_room(FULL))?;
        bytes.iter_mut().zip(cvv.expose()).for_each(|(to, from)| *to = *from);
        self.next = self.next.max(cell + 1);
        Ok(cell)
    }

    fn wipe(&mut self, held: &Held) {
        if let Some(bytes) = self.get(held.cell) {
            bytes.zeroize();
        }
        self.free.push(held.cell);
    }
}

const FULL: &str = "the node holds too many unused CVVs; nothing was stored";

fn no_room(detail: &'static str) -> Refusal {
    Refusal::new(Reason::Overloaded).with("field", "cvv").with("detail", detail)
}

impl Cvvs {
    /// Copies a CVV into locked memory. Its lifetime starts now.
    ///
    /// # Errors
    /// `OVERLOADED` if there is no room for it.
    pub fn reserve(&self, domain: &TokenDomain, cvv: &Cvv) -> Result<ReservedCvv, Refusal> {
        let mut table = self.0.lock();
        if table.held.get(domain).is_some_and(|held| held.len() >= DOMAIN_CVVS_MAX) {
            return Err(no_room(FULL));
        }
        let held = Held { cell: table.cells.fill(cvv)?, until: Instant::now() + LIFETIME };
        Ok(ReservedCvv { cvvs: self.clone(), domain: domain.clone(), held: Some(held) })
    }

    pub fn contains(&self, domain: &TokenDomain, token: &CardToken) -> bool {
        let table = self.0.lock();
        table.held.get(domain).and_then(|held| held.get(token)).is_some_and(|held| Instant::now() < held.until)
    }

    /// Removes a card token's CVV from the table, and returns it.
    pub fn take(&self, domain: &TokenDomain, token: &CardToken) -> Option<Cvv> {
        self.borrow(domain, token).map(|(cvv, _)| cvv)
    }

    /// As [`Self::take`], but keeps the cell, so that [`ReservedCvv::put_back`] can undo it.
    pub fn borrow(&self, domain: &TokenDomain, token: &CardToken) -> Option<(Cvv, ReservedCvv)> {
        let (held, cvv) = {
            let Table { cells, held } = &mut *self.0.lock();
            let held = held.get_mut(domain)?.remove(token)?;
            let digits = cells.get(held.cell).filter(|_| Instant::now() < held.until);
            (held, digits.and_then(|digits| Cvv::parse(digits.strip_suffix(&[0]).unwrap_or(digits.as_slice())).ok()))
        };
        // Dropping it takes the lock.
        let cell = ReservedCvv { cvvs: self.clone(), domain: domain.clone(), held: Some(held) };
        Some((cvv?, cell))
    }

    pub fn purge(&self, domain: &TokenDomain) {
        let Table { cells, held } = &mut *self.0.lock();
        held.remove(domain).iter().flat_map(HashMap::values).for_each(|held| cells.wipe(held));
    }

    /// Wipes the CVVs whose time is up.
    pub fn expire(&self, now: Instant) {
        let Table { cells, held } = &mut *self.0.lock();
        for of_domain in held.values_mut() {
            of_domain.extract_if(|_, held| held.until <= now).for_each(|(_, held)| cells.wipe(&held));
        }
        held.retain(|_, of_domain| !of_domain.is_empty());
    }
}

impl ReservedCvv {
    /// Makes it a card token's CVV, in place of any earlier one.
    pub fn assign(mut self, token: &CardToken) {
        let Table { cells, held } = &mut *self.cvvs.0.lock();
        let of_domain = held.entry(self.domain.clone()).or_default();
        if let Some(earlier) = self.held.take().and_then(|new| of_domain.insert(token.clone(), new)) {
            cells.wipe(&earlier);
        }
    }

    /// Returns a borrowed CVV with its original lifetime, unless the card token has got a newer one.
    pub fn put_back(mut self, token: &CardToken) {
        let mut table = self.cvvs.0.lock();
        if let Entry::Vacant(entry) = table.held.entry(self.domain.clone()).or_default().entry(token.clone())
            && let Some(held) = self.held.take()
        {
            entry.insert(held);
        }
    }
}

impl Drop for ReservedCvv {
    fn drop(&mut self) {
        if let Some(held) = &self.held {
            self.cvvs.0.lock().cells.wipe(held);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tally_domain::{DomainName, Tenant};

    fn domain(tenant: &str) -> TokenDomain {
        TokenDomain { tenant: Tenant::parse(tenant).unwrap(), name: DomainName::parse("cards").unwrap() }
    }

    fn token(n: usize) -> CardToken {
        CardToken::parse(&format!("tok_{n:012}")).unwrap()
    }

    fn reserve(cvvs: &Cvvs, tenant: &str, digits: &str) -> Result<ReservedCvv, Refusal> {
        cvvs.reserve(&domain(tenant), &Cvv::parse(digits.as_bytes()).unwrap())
    }

    fn is_wiped(cvvs: &Cvvs) -> bool {
        let cells = &mut cvvs.0.lock().cells;
        cells.free.len() == cells.next && (0..cells.next).all(|cell| *cells.get(cell).unwrap() == [0; 4])
    }

    #[test]
    fn latest_cvv_of_a_card_is_taken_once() {
        let cvvs = Cvvs::default();
        for (n, digits) in [(1, "9999"), (1, "012"), (2, "3456")] {
            reserve(&cvvs, "acme", digits).unwrap().assign(&token(n));
        }
        assert!(cvvs.take(&domain("other"), &token(1)).is_none());
        for (n, digits) in [(1, "012"), (2, "3456")] {
            assert!(cvvs.contains(&domain("acme"), &token(n)));
            assert_eq!(cvvs.take(&domain("acme"), &token(n)).unwrap().expose(), digits.as_bytes());
            assert!(!cvvs.contains(&domain("acme"), &token(n)) && cvvs.take(&domain("acme"), &token(n)).is_none());
        }
        assert!(is_wiped(&cvvs));
    }

    #[test]
    fn borrowed_cvv_can_be_put_back_but_does_not_replace_a_newer_one() {
        let cvvs = Cvvs::default();
        let acme = domain("acme");
        reserve(&cvvs, "acme", "123").unwrap().assign(&token(1));
        cvvs.borrow(&acme, &token(1)).unwrap().1.put_back(&token(1));
        let (cvv, cell) = cvvs.borrow(&acme, &token(1)).unwrap();
        assert!(cvv.expose() == b"123" && !cvvs.contains(&acme, &token(1)));
        reserve(&cvvs, "acme", "456").unwrap().assign(&token(1));
        cell.put_back(&token(1));
        assert_eq!(cvvs.take(&acme, &token(1)).unwrap().expose(), b"456");
        assert!(is_wiped(&cvvs));
    }

    #[test]
    fn unused_cvvs_are_wiped() {
        let cvvs = Cvvs::default();
        drop(reserve(&cvvs, "acme", "123").unwrap());
        assert!(is_wiped(&cvvs), "a refused call leaves nothing");
        reserve(&cvvs, "acme", "123").unwrap().assign(&token(1));
        cvvs.purge(&domain("acme"));
        assert!(is_wiped(&cvvs));
        let before = Instant::now();
        reserve(&cvvs, "acme", "123").unwrap().assign(&token(1));
        cvvs.expire(before + Duration::from_secs(14 * 60));
        assert!(cvvs.contains(&domain("acme"), &token(1)));
        cvvs.expire(Instant::now() + Duration::from_secs(15 * 60) - WIPE_INTERVAL);
        assert!(is_wiped(&cvvs) && !cvvs.contains(&domain("acme"), &token(1)));
    }

    #[test]
    fn expired_cvv_is_not_returned_before_it_is_wiped() {
        let cvvs = Cvvs::default();
        let mut reserved = reserve(&cvvs, "acme", "123").unwrap();
        reserved.held.as_mut().unwrap().until = Instant::now();
        reserved.assign(&token(1));
        assert!(!cvvs.contains(&domain("acme"), &token(1)) && cvvs.take(&domain("acme"), &token(1)).is_none());
    }

    #[test]
    fn full_domain_or_table_refuses_and_evicts_nothing() {
        let cvvs = Cvvs::default();
        let cvv = Cvv::parse(b"123").unwrap();
        for tenant in ["acme", "other"] {
            let full = domain(tenant);
            (0..DOMAIN_CVVS_MAX).for_each(|n| cvvs.reserve(&full, &cvv).unwrap().assign(&token(n)));
            assert_eq!(reserve(&cvvs, tenant, "123").err().unwrap().reason, Reason::Overloaded);
        }
        assert_eq!(reserve(&cvvs, "third", "123").err().unwrap().reason, Reason::Overloaded);
        assert!(cvvs.take(&domain("acme"), &token(0)).is_some());
        assert!(reserve(&cvvs, "third", "123").is_ok());
    }
}
