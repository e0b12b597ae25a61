//! The HSM level in a `boot` entry reaches the auditor.

use crate::support::resumed::verify_log;
use crate::support::world::World;
use tally_audit::event::{BootMachine, EventBody};
use tally_audit_verify::verify::WarningKind;
use tally_domain::{Digest, HsmLevel};

#[test]
fn only_a_start_at_the_level_shares_is_reported_as_unable_to_erase() {
    let w = World::new();
    for (hsm_level, expected) in [(HsmLevel::Full, vec![]), (HsmLevel::Shares, vec![WarningKind::CannotErase])] {
        let mut boot = w.boot(0);
        let EventBody::Boot { machine, .. } = &mut boot else { panic!("a boot") };
        *machine = Some(BootMachine { program: Digest::of(b"tallyd"), hsm_serial: "1".into(), hsm_level, quote: None });

        let log = w.export(0, vec![boot]);
        let report = verify_log(&w.roster, &log.node, &log.entries, &log.checkpoint).unwrap();
        assert_eq!(report.warnings.into_iter().map(|warning| warning.kind).collect::<Vec<_>>(), expected);
    }
}
