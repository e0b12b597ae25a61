//! Key retirement and destruction. No write batch can use a retired key, and a share is erased only with a quorum
//! certificate and without a freeze.

use super::engines;
use crate::helpers::*;
use tally_domain::key::end::{KeyRetirement, RetirementState};
use tally_domain::*;
use tally_ports::store::RetirementWrite::{Destroyable, EraseShare, Erased};
use tally_ports::store::*;

const AT: UnixMillis = UnixMillis(7);

fn hot(write: RetirementWrite) -> Write {
    Write::Retirement(key("hot"), write)
}

fn certified(retirement: KeyRetirement, certificate: &[u8]) -> Write {
    hot(RetirementWrite::Certified { stage: retirement, certificate: certificate.to_vec() })
}

fn share(name: &str) -> Write {
    let record = b"record".to_vec();
    let sealed_share = b"sealed".to_vec();
    Write::PutPendingKey { name: key(name), request: request(1), record, sealed_share, at: AT }
}

#[test]
fn retired_key_cannot_be_used_or_receive_a_share() {
    for mut engine in engines() {
        let usable = |name| Write::Freeze(FreezeWrite::NotFrozen { key: key(name) });
        commit(engine.store(), vec![usable("hot"), vote(1, b"yes"), certified(KeyRetirement::Retire, b"votes")])
            .unwrap();
        let s = engine.restart();
        assert_eq!(commit(s, vec![usable("hot"), release(1, b"partial")]), Err(Conflict::Retired.into()));
        assert_conflicts(s, share("hot"), Conflict::KeyExists);
        assert_commits(s, usable("cold"));
    }
}

#[test]
fn erasing_a_share_requires_a_certificate_and_no_freeze() {
    for engine in engines() {
        let s = engine.store();
        commit(s, vec![share("cold"), share("hot")]).unwrap();
        assert_conflicts(s, hot(Destroyable), Conflict::NotRetired);
        assert_commits(s, certified(KeyRetirement::Retire, b"retire"));
        assert_commits(s, hot(Destroyable));
        assert_conflicts(s, hot(EraseShare), Conflict::NotRetired);
        assert_conflicts(s, hot(Erased), Conflict::NotRetired);

        let name = FreezeName { by: node("n2"), id: FreezeId([1; 16]) };
        assert_commits(
            s,
            Write::Freeze(FreezeWrite::Put { name: name.clone(), scope: Scope::All, message: vec![1], at: AT }),
        );
        assert_commits(s, certified(KeyRetirement::Destroy, b"destroy"));
        for write in [Destroyable, EraseShare] {
            assert_conflicts(s, hot(write), Conflict::Frozen(name.clone(), Scope::All));
        }
        let intent = Digest([1; 32]);
        let lifts = [name].into();
        assert_commits(s, Write::Freeze(FreezeWrite::Lift { intent, lifts, certificate: vec![2], at: AT }));
        commit(s, vec![hot(EraseShare), hot(Erased)]).unwrap();
        let shares: Vec<_> = s.keys().unwrap().into_iter().map(|row| row.sealed_share).collect();
        assert_eq!(shares, [b"sealed".to_vec(), Vec::new()]);

        commit(s, vec![certified(KeyRetirement::Retire, b"late"), certified(KeyRetirement::Destroy, b"late")]).unwrap();
        let row =
            RetirementRow { key: key("hot"), state: RetirementState::Destroyed, certificate: b"destroy".to_vec() };
        assert_eq!(s.key_retirements().unwrap(), [row]);
    }
}
