//! Errors. PKCS#11 returns only a number, so the module writes the cause to standard error.

use cryptoki_sys::CK_RV;

pub type Result<T> = std::result::Result<T, Failure>;

/// The return value of a failed call.
#[derive(Debug, PartialEq)]
pub struct Failure {
    pub code: CK_RV,
    /// `None` if the code says everything, as it does for a short buffer. Hosts provoke such errors routinely.
    pub cause: Option<String>,
}

impl Failure {
    pub fn new(code: CK_RV, cause: impl Into<String>) -> Self {
        Self { code, cause: Some(cause.into()) }
    }

    /// Writes the cause to standard error, and returns the code.
    pub fn report(&self) -> CK_RV {
        if let Some(cause) = &self.cause {
            // `Stderr` has a lock, which may be held forever in the child of a fork. A failed write changes no result.
            let _ = rustix::io::write(std::io::stderr(), line(cause).as_bytes());
        }
        self.code
    }
}

impl From<CK_RV> for Failure {
    fn from(code: CK_RV) -> Self {
        Self { code, cause: None }
    }
}

/// Enough for any explanation by the agent, and short enough for one atomic write to a pipe.
const CAUSE_CHARS_MAX: usize = 1000;

/// A cause can contain other people's text, such as an approver's comment, which must not control the terminal.
fn line(cause: &str) -> String {
    let text: String = cause.chars().take(CAUSE_CHARS_MAX).map(|c| if c.is_control() { ' ' } else { c }).collect();
    format!("tally-pkcs11: {text}\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cause_is_one_bounded_line_without_control_characters() {
        assert_eq!(line("no\r\nway\x1b[2J"), "tally-pkcs11: no  way [2J\n");
        assert_eq!(line(&"é".repeat(5000)).matches('é').count(), CAUSE_CHARS_MAX);
    }
}
