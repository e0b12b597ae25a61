//! The command line of `tally send`.

use crate::cluster::{Verdict, undecided};
use crate::config::NATIVE_DECIMALS;
use crate::driver::{Duty, Plan, Running, sweep};
use crate::outbox::Outbox;
use crate::payment::{Order, Rejection, State, Status};
use crate::sender::Sender;
use anyhow::Context as _;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use tally_cli_support::input;
use tally_cli_support::output::{CommandOutput, Printer, UsageError, field};
use tally_client::Exit;
use tally_domain::RequestId;
use tally_domain::decimal::format_trimmed;
use tally_reload::Reloader;
use tokio::signal::unix::{SignalKind, signal};

/// How often a waiting command reads the outbox.
const POLL: Duration = Duration::from_millis(100);

/// The members of a payment that its text shows below the first line.
const FIELDS: [&str; 11] = [
    "note",
    "reason",
    "detail",
    "from",
    "path",
    "nonce",
    "request_id",
    "transaction",
    "block",
    "warning",
    "sender_problem",
];

/// `tally send`
#[derive(Debug, clap::Args)]
pub struct SendCommand {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, clap::Args)]
struct ConfigArg {
    /// The configuration file. It names the profile, so --profile has no effect.
    #[arg(long, value_name = "FILE")]
    config: PathBuf,
}

#[derive(Debug, clap::Subcommand)]
enum Action {
    /// Add a payment to the outbox, and wait until it is final or needs approval.
    ///
    /// Repeating the command with the same ID and content continues the same payment.
    Pay(Pay),
    /// Send the outbox's payments, and sweep if that is configured, until SIGTERM. SIGHUP reloads the configuration.
    Run {
        #[command(flatten)]
        config: ConfigArg,
        /// Exit as soon as all payments are final, and start no sweeps.
        #[arg(long)]
        until_idle: bool,
    },
    /// Sweep the deposit addresses once, with gas where it is missing, and wait until that is final.
    Sweep(Sweep),
    /// Show a payment.
    Status {
        #[command(flatten)]
        config: ConfigArg,
        /// The payment's ID.
        id: String,
    },
    /// List payments, newest first.
    List {
        #[command(flatten)]
        config: ConfigArg,
        /// Only payments in this state.
        #[arg(long)]
        state: Option<State>,
        /// The most payments to list.
        #[arg(long, value_name = "N", default_value_t = 100)]
        limit: u32,
    },
    /// Ask the sender to stop a payment. A transaction that was already sent may still be mined first.
    Cancel {
        #[command(flatten)]
        config: ConfigArg,
        /// The payment's ID.
        id: String,
    },
}

#[derive(Debug, clap::Args)]
struct Pay {
    #[command(flatten)]
    config: ConfigArg,
    #[command(flatten)]
    order: Order,
    /// Show the sending address, the maximum fee and the policy's decision, and add nothing.
    #[arg(long, conflicts_with_all = ["no_wait", "timeout"])]
    dry_run: bool,
    /// Only add the payment. `tally send run` sends it.
    #[arg(long, conflicts_with = "timeout")]
    no_wait: bool,
    /// Stop waiting after this long, such as 90s or 30m. The payment stays in the outbox.
    #[arg(long, value_name = "DURATION", value_parser = input::span)]
    timeout: Option<u64>,
}

#[derive(Debug, clap::Args)]
struct Sweep {
    #[command(flatten)]
    config: ConfigArg,
    /// Show each new step and the total cost, and add nothing.
    #[arg(long, conflicts_with = "timeout")]
    dry_run: bool,
    /// Stop waiting after this long, such as 90s or 30m. The steps that have begun stay in the outbox.
    #[arg(long, value_name = "DURATION", value_parser = input::span)]
    timeout: Option<u64>,
}

impl SendCommand {
    /// Runs the command.
    ///
    /// # Errors
    /// If the configuration or the order is invalid, or the outbox cannot be used.
    pub async fn run(self, out: Printer) -> anyhow::Result<CommandOutput> {
        self.action.run(out).await.map_err(|error| match error.downcast::<Rejection>() {
            Ok(rejection) => UsageError(rejection.to_string()).into(),
            Err(error) => error,
        })
    }
}

impl Action {
    async fn run(self, out: Printer) -> anyhow::Result<CommandOutput> {
        match self {
            Self::Pay(pay) => pay.run(out).await,
            Self::Sweep(sweep) => sweep.run(out).await,
            Self::Run { config, until_idle } => {
                let reloader = Reloader::with_sighup()?;
                let sender = Sender::open(&config.config)?;
                let is_idle = async || Ok(until_idle && sender.with_outbox(|outbox| outbox.is_finished(None)).await?);
                let duty = if until_idle { Duty::Pay } else { Duty::PayAndSweep };
                let address = sender.settings.get().config.monitor_listen.filter(|_| !until_idle);
                let listener = tally_monitor::bind(address, |line| out.note(line)).await.map_err(UsageError)?;

                let driving = drive_until(&sender, duty, out, is_idle);
                let is_cut_short = tokio::select! {
                    is_met = with_reloads(&sender, &config.config, reloader, out, driving) => !is_met? && until_idle,
                    () = Box::pin(sender.serve_probes(listener)) => true,
                };
                Ok(summary(&sender).await?.exit_with(if is_cut_short { Exit::Unavailable } else { Exit::Done }))
            }
            Self::Status { config, id } => Ok(show(&Sender::open(&config.config)?.status(&id).await?)),
            Self::List { config, state, limit } => list(&Sender::open(&config.config)?, state, limit).await,
            Self::Cancel { config, id } => {
                let status = Sender::open(&config.config)?.cancel(&id).await?;
                Ok(match status.payment.progress.state {
                    State::Cancelled | State::Refused | State::Failed => show(&status),
                    State::Paid | State::Unknown => {
                        show(&status).append_if_success("It is too late to cancel.").exit_with(Exit::Other)
                    }
                    _ => show(&status).append_if_success(
                        "A running sender now tries to stop the payment. It can be paid until its state is final.",
                    ),
                })
            }
        }
    }
}

impl Pay {
    async fn run(self, out: Printer) -> anyhow::Result<CommandOutput> {
        let sender = Sender::open(&self.config.config)?;
        if self.dry_run {
            return Ok(sender.preview(self.order).await?.map_or_else(|status| outcome(&status), preview));
        }
        let status = sender.add(self.order).await?;
        let row = status.payment.row;
        let id = &status.payment.terms.id;
        let state = status.payment.progress.state;
        if self.no_wait {
            let advice = "The payment proceeds while `tally send run` is running.";
            return Ok(if state.is_final() { outcome(&status) } else { show(&status).append_if_success(advice) });
        }
        let started = Instant::now();
        let mut shown = None;
        let is_over = async || {
            let progress = sender.status(id).await?.payment.progress;
            let step = Some((progress.state, progress.notice.clone()));
            let is_new = std::mem::replace(&mut shown, step.clone()) != step;
            if is_new && !progress.state.is_final() && !out.is_json() {
                let detail = progress.notice.map(|notice| format!(": {}", notice.detail)).unwrap_or_default();
                let state = progress.state.name().replace('_', " ");
                out.note(&format!("{id} is {state}{detail}").replace(char::is_control, " "));
            }
            // The outbox may not know yet that the approvers have decided.
            let pending = progress.request_id.filter(|_| is_new && progress.state == State::AwaitingApproval);
            if let Some(request) = pending.and_then(|request| RequestId::from_hex(&request))
                && undecided(&sender.settings.get().client, request).await.is_some_and(|p| p.state == "waiting")
            {
                return Ok(true);
            }
            Ok(self.timeout.is_some_and(|ms| started.elapsed() >= Duration::from_millis(ms))
                || (progress.state.is_final()
                    && sender.with_outbox(move |outbox| outbox.is_finished(Some(row))).await?))
        };
        let advice =
            || format!("payment {id} stays in the outbox and continues under the same ID, but the sender has stopped");
        let driving = drive_until(&sender, Duty::Pay, out, is_over);
        with_reloads(&sender, &self.config.config, Reloader::files_only(), out, driving).await.with_context(advice)?;
        Ok(outcome(&sender.status(id).await?))
    }
}

impl Sweep {
    async fn run(self, out: Printer) -> anyhow::Result<CommandOutput> {
        let sender = Sender::open(&self.config.config)?;
        let settings = sender.settings.get();
        let (stop, stopping) = tokio::sync::watch::channel(());
        let round = tokio::task::spawn_blocking(move || sweep::once(&settings, self.dry_run, &stopping));
        if !self.dry_run {
            let started = Instant::now();
            let timeout = self.timeout.map_or(Duration::MAX, Duration::from_millis);
            let is_over = async || Ok(round.is_finished() || started.elapsed() >= timeout);
            let driving = drive_until(&sender, Duty::Pay, out, is_over);
            with_reloads(&sender, &self.config.config, Reloader::files_only(), out, driving).await?;
            drop(stop);
        }
        let report = round.await??;
        sender.with_outbox(move |outbox| report.output(outbox)).await
    }
}

/// Keeps the sender's files and configuration current while `work` runs.
async fn with_reloads<T>(
    sender: &Sender,
    config: &Path,
    reloader: Reloader,
    out: Printer,
    work: impl Future<Output = T>,
) -> T {
    let status = sender.reloads.clone();
    let reconfigure = async || sender.reconfigure(config).await;
    tokio::select! {
        outcome = work => outcome,
        never = reloader.run(status, || sender.parts(), reconfigure, |line| out.note(line)) => match never {},
    }
}

/// Drives the outbox, or lets another process do so, until a condition holds. Returns `false` after a signal.
async fn drive_until(
    sender: &Sender,
    duty: Duty,
    out: Printer,
    mut is_over: impl AsyncFnMut() -> anyhow::Result<bool>,
) -> anyhow::Result<bool> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    if is_over().await? {
        return Ok(true);
    }
    let mut running = Running::start(sender.settings.clone(), duty, move |problem| out.note(problem))?;
    let is_met = loop {
        tokio::select! {
            error = running.failure() => return Err(error),
            _ = terminate.recv() => break false,
            _ = interrupt.recv() => break false,
            () = tokio::time::sleep(POLL) => (),
        }
        if is_over().await? {
            break true;
        }
    };
    running.stop().await;
    Ok(is_met)
}

fn headline(Status { payment, .. }: &Status) -> String {
    let terms = &payment.terms;
    let state = payment.progress.state;
    let request = if payment.is_cancelled && !state.is_final() { " (cancellation requested)" } else { "" };
    format!("{} {}{request}: {} {} to {}", terms.id, state.name(), terms.amount, terms.asset, terms.to.0)
}

/// The first line, followed by those of the named members that have a value.
fn text(first: String, document: &Value, names: &[&str]) -> String {
    let line = |name: &&str| {
        let value = document.get(*name).filter(|value| !value.is_null() && *value != "")?;
        Some(field(&name.replace('_', " "), value.as_str().map_or_else(|| value.to_string(), String::from)))
    };
    std::iter::once(first).chain(names.iter().filter_map(line)).collect::<Vec<_>>().join("\n")
}

fn show(status: &Status) -> CommandOutput {
    let document = status.to_json();
    CommandOutput::success(text(headline(status), &document, &FIELDS), document)
}

/// Shows a payment, with an exit code that says whether it is paid.
fn outcome(status: &Status) -> CommandOutput {
    let progress = &status.payment.progress;
    let advice = match (progress.state, &progress.request_id) {
        (State::AwaitingApproval, Some(id)) => {
            format!("Approvers run `tally approve {id} --key FILE`. Then repeat this command.")
        }
        _ => "The payment is not final. Repeat this command, or keep `tally send run` running.".into(),
    };
    let shown = if progress.state.is_final() { show(status) } else { show(status).append_if_success(&advice) };
    shown.exit_with(exit(progress.state))
}

fn exit(state: State) -> Exit {
    match state {
        State::Paid => Exit::Done,
        State::Refused => Exit::Denied,
        State::Cancelled | State::Failed | State::Unknown => Exit::Other,
        State::AwaitingApproval => Exit::NeedsApproval,
        State::Queued | State::Signing | State::Sent | State::Mined | State::Stopping => Exit::Unavailable,
    }
}

fn preview(plan: Plan) -> CommandOutput {
    let (exit, verdict, notice, offer) = match plan {
        Plan::Send(offer) if matches!(offer.prepared.verdict, Verdict::Permit) => {
            (Exit::Done, "permit", None, Some(offer))
        }
        Plan::Send(offer) => (Exit::NeedsApproval, "needs-approval", None, Some(offer)),
        Plan::Full => (Exit::Unavailable, "wait", None, None),
        Plan::Wait(notice) => (Exit::Unavailable, "wait", Some(notice), None),
        Plan::End(ending) => (exit(ending.state), "deny", ending.notice, None),
    };
    let notice = notice.as_ref();
    let offer = offer.as_ref();
    let document = json!({
        "dry_run": true, "verdict": verdict,
        "reason": notice.map(|notice| &notice.reason), "detail": notice.map(|notice| &notice.detail),
        "from": offer.map(|offer| offer.place.from), "path": offer.map(|offer| &offer.place.path),
        "max_fee": offer.map(|offer| format_trimmed(offer.draft.max_fee(), NATIVE_DECIMALS.into())),
    });
    let names = ["verdict", "reason", "detail", "from", "path", "max_fee"];
    // The fee is the last line.
    let unit = if offer.is_some() { " of the native coin" } else { "" };
    CommandOutput::with_exit(exit, text("dry run: nothing was added".into(), &document, &names) + unit, document)
}

async fn summary(sender: &Sender) -> anyhow::Result<CommandOutput> {
    let counts = sender.with_outbox(Outbox::count_by_state).await?;
    let parts: Vec<_> = counts.iter().map(|(state, count)| format!("{count} {state}")).collect();
    let text = if parts.is_empty() { "no payments".into() } else { parts.join(", ") };
    Ok(CommandOutput::success(text, json!({ "states": counts })))
}

async fn list(sender: &Sender, state: Option<State>, limit: u32) -> anyhow::Result<CommandOutput> {
    let (payments, problem) =
        sender.with_outbox(move |outbox| Ok((outbox.list(state, limit)?, outbox.problem()?))).await?;
    let payments: Vec<_> =
        payments.into_iter().map(|payment| Status { payment, sender_problem: problem.clone() }).collect();
    let line = |status: &Status| {
        let progress = &status.payment.progress;
        let nonce = progress.place.as_ref().map(|place| format!(", nonce {} at {}", place.nonce, place.path));
        let reason = progress.notice.as_ref().map(|notice| format!(" ({})", notice.reason.escape_debug()));
        headline(status) + &nonce.unwrap_or_default() + &reason.unwrap_or_default()
    };
    let text = if payments.is_empty() {
        "no payments".into()
    } else {
        payments.iter().map(line).collect::<Vec<_>>().join("\n")
    };
    Ok(CommandOutput::success(text, json!({ "payments": payments.iter().map(Status::to_json).collect::<Vec<_>>() })))
}
