//! Parses the rules file and finds the rule that applies to a call.

use crate::device::Device;
use crate::habits::Habits;
use cryptoki_sys::{CK_RV, CK_SLOT_ID};
use parking_lot::Mutex;
use std::fs;
use std::io::Write as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;
use std::time::Duration;

/// The return code of every call while the rules file is invalid. It is a vendor-defined code that no module here
/// returns.
pub const UNREADABLE: CK_RV = 0x8000_0bad;

/// How often a hanging call checks whether it has been released.
const RELEASE_POLL_INTERVAL: Duration = Duration::from_millis(5);

static RULES: Mutex<Rules> =
    Mutex::new(Rules { version: None, device: None, habits: Habits::NONE, list: Ok(Vec::new()) });

/// The fault to inject into one call.
#[derive(Clone, Copy, Default, Debug, PartialEq, Eq)]
pub struct Fault {
    pub rv: Option<CK_RV>,
    pub delay: Duration,
    pub hang: bool,
    pub close_all: Option<CK_SLOT_ID>,
    pub after: bool,
    pub flip: bool,
    pub crash: bool,
}

/// A file's inode, size and modification time. `None` if the file does not exist.
pub type Version = Option<(u64, u64, i64, i64)>;

struct Rules {
    version: Version,
    device: Option<Device>,
    habits: Habits,
    list: Result<Vec<Rule>, ()>,
}

#[derive(Debug, PartialEq, Eq)]
struct Rule {
    /// `None` for every function.
    function: Option<String>,
    fault: Fault,
    skip: u64,
    count: Option<u64>,
}

/// Returns the fault for this call, if any, and the version of the rules file. `has_output` is whether the call has
/// output.
pub fn fault_for(function: &str, has_output: bool) -> Option<(Fault, Version)> {
    let mut rules = RULES.lock();
    let current_version = version();
    if rules.version != current_version {
        let text = file().and_then(|path| fs::read_to_string(path).ok()).unwrap_or_default();
        *rules = Rules::parse(&text, current_version);
    }
    let fault = match &mut rules.list {
        Ok(rules) => rules.iter_mut().find_map(|rule| rule.apply(function, has_output))?,
        Err(()) => Fault { rv: Some(UNREADABLE), ..Fault::default() },
    };
    log_fault(function);
    Some((fault, current_version))
}

/// The device that the file named when it was last read.
pub fn device() -> Option<Device> {
    RULES.lock().device
}

/// The habits that the file named when it was last read, with those of its device.
pub fn habits() -> Habits {
    RULES.lock().habits
}

/// A decimal number, or a hexadecimal one after `0x`.
pub fn parse_number(text: &str) -> Option<u64> {
    match text.strip_prefix("0x") {
        Some(hex) => u64::from_str_radix(hex, 16).ok(),
        None => text.parse().ok(),
    }
}

/// Blocks until the rules file differs from the version that requested the hang.
pub fn hang(rules_version: Version) {
    while version() == rules_version {
        std::thread::sleep(RELEASE_POLL_INTERVAL);
    }
}

fn file() -> Option<PathBuf> {
    std::env::var_os("P11FAULT_FILE").map(PathBuf::from)
}

fn version() -> Version {
    let m = fs::metadata(file()?).ok()?;
    Some((m.ino(), m.size(), m.mtime(), m.mtime_nsec()))
}

/// Appends to the fault log, if there is one. Write errors are ignored.
fn log_fault(function: &str) {
    let Some(path) = std::env::var_os("P11FAULT_LOG") else { return };
    if let Ok(mut log) = fs::OpenOptions::new().create(true).append(true).open(path) {
        let _unread = log.write_all(format!("{function}\n").as_bytes());
    }
}

impl Rules {
    fn parse(text: &str, version: Version) -> Self {
        let parse_device = |line: &str| Device::parse(line.strip_prefix("device ")?.trim());
        let (device, habits) = text.lines().find_map(parse_device).unzip();
        let mut habits = habits.unwrap_or(Habits::NONE);

        let mut list = Vec::new();
        for line in text.lines().filter(|line| parse_device(line).is_none()) {
            match habits.with(line) {
                Some(more) => habits = more,
                None => list.extend(parse(line)),
            }
        }
        Self { version, device, habits, list: list.into_iter().collect() }
    }
}

impl Rule {
    /// Counts a matching call. Returns the fault if `skip` and `count` select this call.
    fn apply(&mut self, function: &str, has_output: bool) -> Option<Fault> {
        if self.function.as_deref().is_some_and(|f| f != function) || (self.fault.flip && !has_output) {
            return None;
        }
        if self.skip > 0 {
            self.skip -= 1;
            return None;
        }
        match &mut self.count {
            Some(0) => return None,
            Some(left) => *left -= 1,
            None => {}
        }
        Some(self.fault)
    }
}

/// A line's rule; `None` for an empty line or a comment.
fn parse(line: &str) -> Option<Result<Rule, ()>> {
    let mut words = line.split('#').next().unwrap_or_default().split_ascii_whitespace();
    let function = words.next()?;
    let function = (function != "*").then(|| function.to_owned());
    let mut rule = Rule { function, fault: Fault::default(), skip: 0, count: None };
    Some(words.try_for_each(|word| apply_option(&mut rule, word).ok_or(())).map(|()| rule))
}

fn apply_option(rule: &mut Rule, word: &str) -> Option<()> {
    let (name, value) = word.split_once('=').unwrap_or((word, ""));
    let number = || parse_number(value);
    match name {
        "rv" => rule.fault.rv = Some(number()?),
        "delay_ms" => rule.fault.delay = Duration::from_millis(number()?),
        "close_all" => rule.fault.close_all = Some(number()?),
        "skip" => rule.skip = number()?,
        "count" => rule.count = Some(number()?),
        "hang" if value.is_empty() => rule.fault.hang = true,
        "after" if value.is_empty() => rule.fault.after = true,
        "flip" if value.is_empty() => rule.fault.flip = true,
        "crash" if value.is_empty() => rule.fault.crash = true,
        _ => return None,
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rule(line: &str) -> Rule {
        parse(line).unwrap().unwrap()
    }

    #[test]
    fn rule_parser_accepts_every_keyword_and_rejects_unknown_ones() {
        let all = rule("C_Sign rv=0x30 delay_ms=50 hang count=2 skip=3 close_all=7 after flip crash # why");
        let fault = Fault {
            rv: Some(0x30),
            delay: Duration::from_millis(50),
            hang: true,
            close_all: Some(7),
            after: true,
            flip: true,
            crash: true,
        };
        assert_eq!(all, Rule { function: Some("C_Sign".into()), fault, skip: 3, count: Some(2) });
        assert_eq!(rule("* rv=5").function, None);
        assert!(parse("").is_none() && parse("  # nothing").is_none());
        for bad in ["C_Sign rv", "C_Sign rv=0xzz", "C_Sign hung", "C_Sign after=1", "* delay_ms=-1"] {
            assert_eq!(parse(bad), Some(Err(())), "{bad}");
        }
    }

    #[test]
    fn skip_and_count_choose_the_calls() {
        let mut some = rule("C_Sign rv=1 skip=1 count=2");
        let hits: Vec<bool> = (0..5).map(|_| some.apply("C_Sign", true).is_some()).collect();
        assert_eq!(hits, [false, true, true, false, false]);
        assert!(some.apply("C_Verify", true).is_none());
        let mut flip = rule("* flip count=1");
        assert!(flip.apply("C_Sign", false).is_none(), "a query for a length has nothing to flip");
        assert!(flip.apply("C_Sign", true).is_some() && flip.apply("C_Sign", true).is_none());
    }
}
