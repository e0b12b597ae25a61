//! Converts the description of a node's machine to and from protobuf.

use super::fields::parse_digest;
use crate::event::{BadLogEntry, BootMachine, BootQuote};
use crate::schema;
use crate::schema::boot_machine::Quote;
use tally_domain::HsmLevel;

impl From<&BootMachine> for schema::BootMachine {
    fn from(machine: &BootMachine) -> Self {
        let quote = machine.quote.clone().map(|quote| match quote {
            BootQuote::Output(output) => Quote::TpmQuote(output),
            BootQuote::Failure(cause) => Quote::TpmQuoteFailure(cause),
        });
        Self {
            program_sha256: machine.program.0.to_vec(),
            hsm_shares_only: machine.hsm_level == HsmLevel::Shares,
            hsm_serial: machine.hsm_serial.clone(),
            quote,
        }
    }
}

impl TryFrom<schema::BootMachine> for BootMachine {
    type Error = BadLogEntry;

    fn try_from(machine: schema::BootMachine) -> Result<Self, BadLogEntry> {
        let program = parse_digest("program_sha256", &machine.program_sha256)?;
        let quote = machine.quote.map(|quote| match quote {
            Quote::TpmQuote(output) => BootQuote::Output(output),
            Quote::TpmQuoteFailure(cause) => BootQuote::Failure(cause),
        });
        Ok(Self {
            program,
            hsm_level: if machine.hsm_shares_only { HsmLevel::Shares } else { HsmLevel::Full },
            hsm_serial: machine.hsm_serial,
            quote,
        })
    }
}
