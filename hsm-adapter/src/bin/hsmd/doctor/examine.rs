//! Runs the examination in a child process, which reports each module call before making it. If the child crashes or
//! hangs, a new one continues with the next check.
//!
//! This file is part of `tally hsm doctor`, which examines an HSM before a node uses it.

use super::target::HsmUnderTest;
use super::{
    CHECKS, Check, DoctorParams, Finding, Report, SHARES_CHECKS, Verdict, capability, jobs, new_finding, stored,
    untested,
};
use cryptoki::slot::TokenInfo;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::hash::{BuildHasher as _, RandomState};
use std::io::{BufRead as _, BufReader, Read, Write};
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, sync_channel};
use std::time::{Duration, Instant};
use tally_hsm_adapter::doctor::scope::Scope;
use tally_hsm_adapter::internals::{CONNECT_TIMEOUT, Fault, Module, OpDeadline, Pkcs11Token};
use tally_hsm_adapter::{Config, Level, Mode, Profile, Role, read_pin_file};
use tally_ports::hsm::HsmError;

/// Maximum number of unread events from the child process. Beyond that, the child must wait.
const EVENTS_MAX: usize = 256;

/// The check name under which a failure to load the module or log in is reported.
const CONNECTING: &str = "connecting";

/// The input of the child process that calls the module.
#[derive(Serialize, Deserialize)]
pub struct Task {
    pub order: DoctorParams,
    /// The label of every object that the checks create.
    pub label: String,
    /// Index of the first check to run.
    from: usize,
    stage: Stage,
}

/// The checks come first, because the jobs run with the settings that the checks find.
#[derive(Serialize, Deserialize)]
enum Stage {
    Checks,
    Jobs { capability: Option<String>, modifiable_keys: bool },
}

impl Task {
    fn checks(&self) -> &'static [Check] {
        match (&self.stage, &self.order.level) {
            (Stage::Checks, Level::Full) => CHECKS,
            (Stage::Checks, Level::Shares { .. }) => SHARES_CHECKS,
            (Stage::Jobs { .. }, Level::Full) => jobs::FULL_LEVEL,
            (Stage::Jobs { .. }, Level::Shares { .. }) => jobs::SHARES_LEVEL,
        }
    }

    pub fn enter_scope(&self) -> &'static Scope {
        Scope::enter(&self.label, self.order.write_token_objects)
    }

    pub fn config(&self) -> Result<Config, HsmError> {
        let params = &self.order;
        let (capability, modifiable_keys) = match &self.stage {
            Stage::Checks => (params.profile.as_deref(), false),
            Stage::Jobs { capability, modifiable_keys } => (capability.as_deref(), *modifiable_keys),
        };
        Ok(Config {
            module: params.module.clone(),
            token_label: params.label.clone(),
            token_serial: params.serial.clone(),
            pin: read_pin_file(&params.pin_file)?,
            workers: 1,
            deadline: Duration::from_secs(params.patience_s),
            role: Role::Only,
            recoverable: false,
            // A module that logs its calls would log the PIN.
            mode: Mode::Production,
            profile: capability.map(Profile::parse).transpose()?,
            level: params.level.clone(),
            modifiable_keys,
        })
    }
}

/// An event that the child process reports, one per line.
#[derive(Serialize, Deserialize)]
pub enum Event {
    /// A check begins.
    Begun(usize),
    /// A function of the module is called.
    Calling(String),
    /// The name and value of an HSM capability.
    Seen(String, String),
    /// A check produced a finding.
    Found(Finding),
    /// The HSM could not be examined.
    Stopped(Finding),
    /// All checks have been made.
    Done,
}

/// The main function of the process that calls the module: reads its task from `input`, and writes events to `output`.
///
/// # Errors
/// If the task cannot be parsed.
pub fn run_checks(input: impl Read, output: impl Write) -> std::io::Result<()> {
    let task: Task = serde_json::from_reader(input)?;
    let output = std::cell::RefCell::new(output);
    let emit = |event: &Event| {
        let mut output = output.borrow_mut();
        // If the write fails, there is no reader left to report it to. The parent will terminate this process.
        let _told = serde_json::to_string(event).map(|line| writeln!(output, "{line}").and_then(|()| output.flush()));
    };
    if let Err(fault) = connect_and_check(&task, &emit) {
        let advice = match &fault.error {
            HsmError::PinRefused => "check the PIN file; it was tried once, because repeated failures can lock the HSM",
            _ => "fix this first; no other check can run until then",
        };
        let finding = Finding {
            check: CONNECTING.into(),
            verdict: Verdict::Failed,
            needed: true,
            what: match &fault.error {
                HsmError::PinRefused => "the HSM refused the PIN".into(),
                other => other.to_string(),
            },
            todo: Some(advice.into()),
        };
        emit(&Event::Stopped(finding));
    }
    Ok(())
}

fn connect_and_check(task: &Task, emit: &dyn Fn(&Event)) -> Result<(), Fault> {
    let report_call = |function: &str| emit(&Event::Calling(function.into()));
    let params = &task.order;
    let op_deadline = OpDeadline::new(CONNECTING, CONNECT_TIMEOUT);
    let config = task.config()?;
    if matches!(params.level, Level::Full) {
        task.enter_scope();
    }
    report_call("C_Initialize");
    let module = Module::load(&config.module, config.mode)?;
    let module_guard = module.gate.enter(op_deadline.expires_at).ok_or_else(|| op_deadline.timeout_fault())?;
    report_call("C_GetTokenInfo");
    let token = module.find_token(&config, &module_guard)?;
    report_call("C_Login");
    let _login = token.log_in(&config.pin, &op_deadline, &module_guard)?;
    let connection = ConnectedHsm { module, token, info: token.info()?, task, emit };
    if params.write_token_objects {
        // Remove objects that an earlier process had not removed when it ended.
        stored::remove_leftovers(&connection.target()?)?;
    }
    for (check_index, check) in task.checks().iter().enumerate().skip(task.from) {
        emit(&Event::Begun(check_index));
        for finding in connection.run_check(check, params) {
            emit(&Event::Found(finding));
        }
    }
    emit(&Event::Done);
    Ok(())
}

/// The HSM after login.
struct ConnectedHsm<'a> {
    module: &'static Module,
    token: &'static Pkcs11Token,
    info: TokenInfo,
    task: &'a Task,
    emit: &'a dyn Fn(&Event),
}

impl ConnectedHsm<'_> {
    /// Opens the session for one check. Sessions are not reused, because a check may leave an operation stuck in its
    /// session.
    fn target(&self) -> Result<HsmUnderTest<'_>, Fault> {
        (self.emit)(&Event::Calling("C_OpenSession".into()));
        let session = self.module.context.open_rw_session(self.token.slot())?;
        Ok(HsmUnderTest::new(self.module, self.token.slot(), session, self.info.clone(), self.task, self.emit))
    }

    fn run_check(&self, check: &Check, params: &DoctorParams) -> Vec<Finding> {
        if check.persistent && !params.write_token_objects {
            let detail =
                format!("skipped, because it creates {}: pass --write-token-objects to run it", check.created_objects);
            return vec![check.finding(Verdict::Planned, detail)];
        }
        let target = match self.target() {
            Ok(target) => target,
            Err(fault) => return vec![check.failure_finding(&fault)],
        };
        let mut findings = match (check.run)(&target) {
            Ok(findings) => findings
                .into_iter()
                .map(|f| Finding { check: check.name.into(), needed: f.needed && check.is_required, ..f })
                .collect(),
            Err(fault) => vec![check.failure_finding(&fault)],
        };
        if let Err(fault) = target.destroy_created() {
            let advice = format!("look for objects with the label `{}` on the HSM, and remove them", self.task.label);
            let detail = format!("the test objects cannot be removed: {}", fault.error);
            findings.push(Finding { todo: Some(advice), ..check.finding(Verdict::Failed, detail) });
        }
        findings
    }
}

/// Examines an HSM using child processes of `program`, which is `hsmd`.
///
/// # Errors
/// When such a process cannot be started.
pub fn examine(params: &DoctorParams, program: &Path) -> std::io::Result<Report> {
    let label = format!("tally-doctor-{:08x}", RandomState::new().hash_one(Instant::now()) as u32);
    let mut task = Task { order: params.clone(), label, from: 0, stage: Stage::Checks };
    if params.dry_run {
        return Ok(dry_run_report(params, task.checks()));
    }
    let mut findings = Vec::new();
    let mut observed = BTreeMap::new();
    run_stage(&mut task, program, &mut findings, &mut observed)?;
    let capability =
        capability::render_file(&observed, params.profile.as_deref()).filter(|_| matches!(params.level, Level::Full));
    let needs_modifiable_keys = observed.contains_key("modifiable keys");

    let is_usable = |findings: &[Finding]| findings.iter().all(|f| !f.needed || !f.verdict.is_failure());
    let mut not_run = untested("a check that every job needs has failed");
    if observed.contains_key("isolated sessions") && !params.write_token_objects {
        not_run = untested("sessions do not see each other's keys; pass --write-token-objects");
    } else if is_usable(&findings) {
        // A node would use a given profile as it is.
        let capability = params.profile.clone().or_else(|| capability.clone());
        let stage = Stage::Jobs { capability, modifiable_keys: needs_modifiable_keys };
        run_stage(&mut Task { stage, from: 0, ..task }, program, &mut findings, &mut observed)?;
    }

    let mut jobs = jobs::take_verdicts(&mut findings, &params.level, &not_run);
    if let Some(scheme) = observed.get("tried scheme") {
        for job in jobs.iter_mut().filter(|job| matches!(job.job.as_str(), "signing" | "backups" | "import")) {
            job.what = format!("{} (tried one scheme: {scheme})", job.what);
        }
    }
    let usable = Some(is_usable(&findings));
    Ok(Report { capability, serial: observed.remove("serial"), usable, findings, jobs, needs_modifiable_keys })
}

/// Even after a crash in the last check, another process starts, to remove the objects that were left.
fn run_stage(
    task: &mut Task,
    program: &Path,
    findings: &mut Vec<Finding>,
    observed: &mut BTreeMap<String, String>,
) -> std::io::Result<()> {
    let mut child_run = ChildRun { findings, observed, current_check: None, current_function: String::new() };
    while let Some(next) = child_run.run(task, program)? {
        task.from = next;
    }
    Ok(())
}

fn dry_run_report(params: &DoctorParams, checks: &[Check]) -> Report {
    let plan = |check: &Check| {
        let detail = match (check.persistent, params.write_token_objects) {
            (true, false) => "skipped without --write-token-objects".into(),
            (true, true) => {
                format!("creates {}, stored under a dedicated label, and removes it", check.created_objects)
            }
            (false, _) if check.created_objects == super::CREATES_NOTHING => "creates nothing".into(),
            (false, _) => format!("creates {} in a session, and removes it", check.created_objects),
        };
        check.finding(Verdict::Planned, detail)
    };
    let mut findings: Vec<_> = checks.iter().map(plan).collect();
    let planned =
        new_finding(Verdict::Planned, "runs a node's operations; stores keys only with --write-token-objects");
    let jobs = jobs::take_verdicts(&mut findings, &params.level, &planned);
    Report { findings, capability: None, serial: None, usable: None, jobs, needs_modifiable_keys: false }
}

/// One run of the process that calls the module.
struct ChildRun<'a> {
    findings: &'a mut Vec<Finding>,
    observed: &'a mut BTreeMap<String, String>,
    current_check: Option<usize>,
    current_function: String,
}

impl ChildRun<'_> {
    /// Starts the child process and collects its findings. Returns the next check to run, or `None` if the examination
    /// is over.
    fn run(&mut self, task: &Task, program: &Path) -> std::io::Result<Option<usize>> {
        let mut child = Command::new(program)
            .arg("checks")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .process_group(0)
            .spawn()?;
        if let Some(mut stdin) = child.stdin.take() {
            // A process that is gone already is noticed below.
            let _gone = stdin.write_all(&serde_json::to_vec(task)?);
        }
        let events = events(&mut child)?;
        let timeout = Duration::from_secs(task.order.patience_s);
        let failure = loop {
            match events.recv_timeout(timeout) {
                Ok(Event::Done) => break None,
                Ok(Event::Stopped(finding)) => {
                    self.findings.push(finding);
                    break None;
                }
                Ok(Event::Begun(check_index)) => self.current_check = Some(check_index),
                Ok(Event::Calling(function)) => self.current_function = function,
                Ok(Event::Seen(key, value)) => drop(self.observed.insert(key, value)),
                Ok(Event::Found(finding)) => self.findings.push(finding),
                Err(RecvTimeoutError::Timeout) => {
                    let detail = format!("{} did not return in time", self.current_function);
                    break Some((Verdict::Hangs, detail));
                }
                Err(RecvTimeoutError::Disconnected) => {
                    let detail = format!("{} ended the process ({})", self.current_function, child.wait()?);
                    break Some((Verdict::Crashed, detail));
                }
            }
        };
        // Always kill the child, because a hung one would never exit.
        let _gone = child.kill();
        child.wait()?;
        let Some((verdict, detail)) = failure else { return Ok(None) };
        let Some(check_index) = self.current_check.take() else {
            let advice = "no node can start with it: look at the module's configuration, and report it to the vendor";
            let check = CONNECTING.into();
            self.findings.push(Finding { check, verdict, needed: true, what: detail, todo: Some(advice.into()) });
            return Ok(None);
        };
        if let Some(check) = task.checks().get(check_index) {
            let advice = "report it to the vendor; a node survives it with `isolation = \"process\"`";
            self.findings.push(Finding { todo: Some(advice.into()), ..check.finding(verdict, detail) });
        }
        Ok(Some(check_index + 1))
    }
}

/// The events that the process reports. Other lines, such as a module's own output, are left out.
fn events(child: &mut Child) -> std::io::Result<Receiver<Event>> {
    let (sender, events) = sync_channel(EVENTS_MAX);
    let Some(stdout) = child.stdout.take() else { return Ok(events) };
    std::thread::Builder::new().name("tally-doctor".into()).spawn(move || {
        let lines = BufReader::new(stdout).lines().map_while(Result::ok);
        let parsed = lines.filter_map(|line| serde_json::from_str(&line).ok());
        parsed.map(|event| sender.send(event)).take_while(Result::is_ok).for_each(drop);
    })?;
    Ok(events)
}
