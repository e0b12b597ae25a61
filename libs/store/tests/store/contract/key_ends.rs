//! Key retirement and destruction. No write batch can use a retired key, and a share is erased only with a quorum
//! certificate and without a freeze.

use super::engines;
use crate::helpers::*;
use tally_domain::key::end::{EndState, KeyEnd};
use tally_domain::ports::store::KeyEndWrite::{Destroyable, EraseShare, Erased};
use tally_domain::ports::store::*;
use tally_domain::*;

const AT: UnixMillis = UnixMillis(7);

fn hot(write: KeyEndWrite) -> Write {
    Write::KeyEnd(key("hot"), write)
}

fn certified(end: KeyEnd, certificate: &[u8]) -> Write {
    hot(KeyEndWrite::Certified { end, certificate: certificate.to_vec() })
}

fn share(name: &str) -> Write {
    let (record, sealed_share) = (b"record".to_vec(), b"sealed".to_vec());
    Write::PutPendingKey { name: key(name), request: request(1), record, sealed_share, at: AT }
}

#[test]
fn retired_key_cannot_be_used_or_receive_a_share() {
    for mut engine in engines() {
        let usable = |name| Write::Freeze(FreezeWrite::Unfrozen { key: key(name) });
        commit(engine.store(), vec![usable("hot"), vote(1, b"yes"), certified(KeyEnd::Retire, b"votes")]).unwrap();
        let s = engine.restart();
        assert_eq!(commit(s, vec![usable("hot"), release(1, b"partial")]), Err(Conflict::Retired.into()));
        clashes(s, share("hot"), Conflict::KeyExists);
        fits(s, usable("cold"));
    }
}

#[test]
fn erasing_a_share_requires_a_certificate_and_no_freeze() {
    for engine in engines() {
        let s = engine.store();
        commit(s, vec![share("cold"), share("hot")]).unwrap();
        clashes(s, hot(Destroyable), Conflict::NotRetired);
        fits(s, certified(KeyEnd::Retire, b"retire"));
        fits(s, hot(Destroyable));
        clashes(s, hot(EraseShare), Conflict::NotRetired);
        clashes(s, hot(Erased), Conflict::NotRetired);

        let name = FreezeName { by: node("n2"), id: FreezeId([1; 16]) };
        fits(s, Write::Freeze(FreezeWrite::Put { name: name.clone(), scope: Scope::All, statement: vec![1], at: AT }));
        fits(s, certified(KeyEnd::Destroy, b"destroy"));
        for write in [Destroyable, EraseShare] {
            clashes(s, hot(write), Conflict::Frozen(name.clone(), Scope::All));
        }
        let (intent, lifts) = (Digest([1; 32]), [name].into());
        fits(s, Write::Freeze(FreezeWrite::Lift { intent, lifts, certificate: vec![2], at: AT }));
        commit(s, vec![hot(EraseShare), hot(Erased)]).unwrap();
        let shares: Vec<_> = s.keys().unwrap().into_iter().map(|row| row.sealed_share).collect();
        assert_eq!(shares, [b"sealed".to_vec(), Vec::new()]);

        commit(s, vec![certified(KeyEnd::Retire, b"late"), certified(KeyEnd::Destroy, b"late")]).unwrap();
        let row = KeyEndRow { key: key("hot"), state: EndState::Destroyed, certificate: b"destroy".to_vec() };
        assert_eq!(s.key_ends().unwrap(), [row]);
    }
}
