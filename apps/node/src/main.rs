//! `tallyd --config FILE`: one node.

use anyhow::Context as _;
use clap::{CommandFactory as _, Parser};
use clap_complete::Shell;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::ExitCode;
use tally_domain::next_step::{Actor, NextStep, shell_quote, start_command};
use tally_domain::quorum::{Consent, NodeAssignment, Tolerance};
use tally_domain::{KeyName, NodeName};
use tally_hsm_adapter::log_queue;
use tally_node::Destination;
use tally_node::config::{Config, Isolation, LogFormat};
use tally_node::traces::Exporter;
use tally_ports::hsm::HsmError;

/// Run one node of a Tigertally cluster, or perform a maintenance task on it.
#[derive(Debug, Parser)]
#[command(name = "tallyd", version)]
struct Args {
    /// The node's configuration file, such as /etc/tigertally/node.toml.
    #[arg(long, required_unless_present_any = ["completion", "man"])]
    config: Option<PathBuf>,
    /// Create the identity key in the HSM if it does not exist, print its public key as JSON, and exit.
    #[arg(long)]
    init: bool,
    /// Allow the next start to create an empty store, and exit.
    ///
    /// A node refuses to start if its data directory contains no store, except for the first start after its enrolment.
    /// If the node has run before, its peers fence it until their operators run --accept-restore.
    #[arg(long)]
    new_store: bool,
    /// Allow the node to start its audit log archive again in an empty location, and exit.
    ///
    /// Use this only if the archive is lost. To move an archive, copy its files instead. The node archives the entries
    /// that it still has, and reports the dropped ones as missing.
    ///
    /// You can use this option while this node is running.
    #[arg(long)]
    new_archive: bool,
    /// Allow the node to return to the former recovery key that its configuration names, and exit.
    ///
    /// Use this only to undo a mistaken change of key. If the configuration is merely outdated, correct it instead.
    ///
    /// You can use this option while this node is running.
    #[arg(long)]
    reuse_recovery_key: bool,
    /// Check the configuration and the files that it refers to, report all problems, and exit.
    #[arg(long)]
    check_config: bool,
    /// Accept the current state of a peer that was restored from an older copy, and exit.
    ///
    /// This node must be stopped.
    #[arg(long, value_name = "NODE")]
    accept_restore: Option<NodeName>,
    /// Consent to adding, replacing or removing a node, and exit.
    ///
    /// This node may then vote for a bundle in which NODE is the machine with these keys. Get the keys from that
    /// machine's operator, not from the bundle.
    ///
    /// Append `,witness` for a witness. Pass NODE=none to consent to removing the node.
    ///
    /// You can use this option while this node is running.
    #[arg(long, value_name = "NODE=IDENTITY,TLS_SPKI_SHA256", group = "consent")]
    accept_node: Vec<NodeAssignment>,
    /// With --accept-node, consent even if the machine that is replaced or removed still responds.
    #[arg(long, requires = "accept_node")]
    even_if_alive: bool,
    /// Consent to a bundle that has these numbers under `[voting]`, and exit.
    ///
    /// This node may then vote for that bundle. FAULTY is the number of malicious nodes to tolerate. RESTORED is the
    /// number of nodes restored from an older copy to tolerate.
    ///
    /// You can use this option while this node is running.
    #[arg(long, num_args = 2, value_names = ["FAULTY", "RESTORED"], group = "consent", action = clap::ArgAction::Set)]
    accept_voting: Vec<u8>,
    /// Consent to giving NODE a new share of KEY, and exit. Use '*' for every key.
    ///
    /// First confirm with that node's operator that the share is really lost.
    ///
    /// You can use this option while this node is running.
    #[arg(long, num_args = 2, value_names = ["KEY", "NODE"], group = "consent", action = clap::ArgAction::Set)]
    accept_repair: Vec<String>,
    /// Consent to annulling split votes for the successor of the active bundle, which has this version, and exit.
    ///
    /// Follow the manual's runbook on split votes. Every operator must consent.
    ///
    /// You can use this option while this node is running.
    #[arg(long, value_name = "ACTIVE_VERSION", group = "consent")]
    accept_revote: Option<u64>,
    /// Withdraw the consent that the other options describe, instead of giving it.
    #[arg(long, requires = "consent")]
    withdraw: bool,
    /// Lift the ban of peer NODE for KEY, and exit.
    ///
    /// Read the manual's runbook on bans first: a peer that has failed a check may be trying to extract the key.
    ///
    /// This node must be stopped.
    #[arg(long, num_args = 2, value_names = ["KEY", "NODE"])]
    lift_ban: Option<Vec<String>>,
    /// Write a request to restore this node's backups to FILE, and exit.
    ///
    /// The custodians answer the request with `tally-recover grant`.
    ///
    /// This node must be stopped.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["init", "accept_restore", "lift_ban", "consent", "restore"])]
    restore_request: Option<PathBuf>,
    /// Restore the backups that this grant file decrypts, and exit.
    ///
    /// This node must be stopped.
    #[arg(long, value_name = "GRANT", conflicts_with_all = ["init", "accept_restore", "lift_ban", "consent"])]
    restore: Option<PathBuf>,
    /// With --restore, read the backups from DIR instead of the node's own backup directory.
    #[arg(long, value_name = "DIR", requires = "restore")]
    restore_from: Option<PathBuf>,
    /// With --restore, accept KEKs and card numbers from a backup that may not be the newest.
    ///
    /// Anything that was deleted after that backup is restored too.
    #[arg(long, requires = "restore")]
    restore_older: bool,
    /// Continue without a backup that is newer than the store, and without missing keys, and exit.
    ///
    /// Later cards and KEK versions are lost, and cards that were deleted since can be used again. Prefer --restore. The
    /// newer files are kept in a subfolder of the backup directory.
    ///
    /// This node must be stopped.
    #[arg(long, group = "has_dry_run")]
    accept_loss: bool,
    /// Move the node's store between SQLite and PostgreSQL, verify that no data was lost, and exit.
    ///
    /// The PostgreSQL database is configured under `[store]`. All replicas must be stopped.
    #[arg(long, value_name = "ENGINE", group = "has_dry_run", conflicts_with_all = ["init", "check_config", "accept_restore", "lift_ban", "consent", "restore", "restore_request"])]
    store_to: Option<Destination>,
    /// With --store-to postgres, fill an empty database from this replica's copy, because the node's database is lost.
    ///
    /// First check `url_file`: a second database gives the node two owners. Use the replica with the highest journal
    /// entry, which the command prints without this option. Requests and cards after that entry are lost.
    #[arg(long, requires = "store_to")]
    database_lost: bool,
    /// With --store-to, check the database, without moving the store. With --accept-loss, only list the loss.
    #[arg(long, requires = "has_dry_run")]
    dry_run: bool,
    /// With --store-to, print the result of the verification as JSON.
    #[arg(long, requires = "store_to")]
    json: bool,
    /// Convert the node's store so that the previous release can open it, and exit.
    ///
    /// No request or log entry is lost, and the next start of this version migrates the store again. It is refused once
    /// the active bundle has an edition that the previous release cannot read.
    ///
    /// This node must be stopped.
    #[arg(long)]
    downgrade_store: bool,
    /// Print a completion script for this shell, and exit.
    #[arg(long, value_name = "SHELL")]
    completion: Option<Shell>,
    /// Print the man page, and exit.
    #[arg(long)]
    man: bool,
}

impl Args {
    /// Whether no maintenance task is selected. Those keep the default signal handling.
    fn serves(&self) -> bool {
        self.tasks().is_empty()
    }

    /// The given options that each select a task instead of running the node.
    fn tasks(&self) -> Vec<&'static str> {
        let all = [
            ("--init", self.init),
            ("--new-store", self.new_store),
            ("--new-archive", self.new_archive),
            ("--reuse-recovery-key", self.reuse_recovery_key),
            ("--check-config", self.check_config),
            ("--accept-restore", self.accept_restore.is_some()),
            ("--accept-node", !self.accept_node.is_empty()),
            // Both consents can belong to one change of nodes.
            ("--accept-voting", !self.accept_voting.is_empty() && self.accept_node.is_empty()),
            ("--accept-repair", !self.accept_repair.is_empty()),
            ("--accept-revote", self.accept_revote.is_some()),
            ("--lift-ban", self.lift_ban.is_some()),
            ("a second --lift-ban", self.lift_ban.as_ref().is_some_and(|values| values.len() > 2)),
            ("--restore-request", self.restore_request.is_some()),
            ("--restore", self.restore.is_some()),
            ("--accept-loss", self.accept_loss),
            ("--store-to", self.store_to.is_some()),
            ("--downgrade-store", self.downgrade_store),
            ("--completion", self.completion.is_some()),
            ("--man", self.man),
        ];
        all.into_iter().filter_map(|(option, is_given)| is_given.then_some(option)).collect()
    }
}

/// Cedar recurses over a rule's expression: a debug build takes up to 50 KiB a level, of at most 24 levels.
const THREAD_STACK_BYTES: usize = 4 * 1024 * 1024;

/// Maximum wait for threads at shutdown. A thread that reads from a hung backup directory never returns.
const SHUTDOWN_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(10);

/// `EX_NOPERM` of sysexits.h. The systemd unit does not restart the node after this exit code, because a few more wrong
/// PINs would lock the HSM.
const EXIT_PIN_REFUSED: u8 = 77;

fn main() -> ExitCode {
    if std::env::args_os().skip(1).eq([tally_outbound::CHILD_FLAG]) {
        // If the system forbids locking memory, the node has already reported that, or has refused to start.
        let _ = tally_hsm_adapter::memory::lock_all();
        return tally_outbound::serve().map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS);
    }
    if std::env::args_os().nth(1).is_some_and(|first| first == tally_node::LAUNCH_FLAG) {
        let Err(error) = tally_node::launch_helper();
        let _ = std::io::Write::write_all(&mut std::io::stderr(), format!("{error:#}\n").as_bytes());
        return ExitCode::FAILURE;
    }
    let args = Args::parse();
    if let [one, other, ..] = args.tasks()[..] {
        let message = format!("{one} cannot be used with {other}; nothing was done. Run one command for each");
        Args::command().error(clap::error::ErrorKind::ArgumentConflict, message).exit();
    }
    let result = start(&args);
    log_queue::flush();
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            // Print the error and all its causes on one line, so that the log stays machine-readable.
            let line = format!("tallyd: {error:#}\n");
            let _ = std::io::Write::write_all(&mut log_queue::QueuedStderr, line.as_bytes());
            log_queue::flush();
            let is_pin_refused = error.chain().any(|cause| matches!(cause.downcast_ref(), Some(HsmError::PinRefused)));
            if is_pin_refused { ExitCode::from(EXIT_PIN_REFUSED) } else { ExitCode::FAILURE }
        }
    }
}

fn start(args: &Args) -> anyhow::Result<()> {
    let (Some(file), None, false) = (&args.config, args.completion, args.man) else {
        return print_completion_or_man(args);
    };
    if args.check_config {
        return check_config(file);
    }
    if args.serves() {
        tally_node::lifecycle::install_signal_handlers()?;
    }
    let config = Config::load(file)?;
    if args.reuse_recovery_key {
        return print_line(&tally_node::reuse_recovery_key(&config)?);
    }
    if args.new_archive {
        tally_node::allow_new_archive(&config)?;
        print_line(
            "a new archive lacks the entries that the node has dropped; if the old one exists, mount or copy it",
        )?;
        return print_line("the node starts a new archive if its location has none; watch `tally archive status`");
    }
    if args.new_store {
        tally_node::allow_new_store(&config)?;
        print_line(&format!("the next start creates an empty store in {}", config.data_dir.display()))?;
        print_line("it will have no shares, cards or audit log; if the node's data still exists, put it there first")?;
        let accept = NextStep::new(Actor::OtherOperators, "if it has run before, accept it (docs/runbooks/restore.md)")
            .command(format!("{} --accept-restore {}", config.peer_program(), config.name));
        return print_steps(&[start_step(&config), accept]);
    }
    if !args.accept_node.is_empty() || !args.accept_voting.is_empty() {
        return consent_to_nodes(args, &config);
    }
    if let [key, node] = &args.accept_repair[..] {
        let key = (key != "*").then(|| key_name(key)).transpose()?;
        return consent_to_repair(args, &config, key.as_ref(), &node_name(node)?);
    }
    if let Some(version) = args.accept_revote {
        return consent_to_revote(args, &config, version);
    }
    reexec_with_module_env(&config)?;
    // A core dump would hold shares, and a debugger of the same user could read them (S-3.1).
    rustix::process::setrlimit(
        rustix::process::Resource::Core,
        rustix::process::Rlimit { current: Some(0), maximum: Some(0) },
    )
    .context("cannot disable core dumps")?;
    rustix::process::set_dumpable_behavior(rustix::process::DumpableBehavior::NotDumpable)
        .context("cannot prevent debuggers from attaching")?;
    raise_fd_limit();
    tally_node::lifecycle::install_panic_hook();
    let Args { init: false, downgrade_store: false, accept_restore: None, lift_ban: None, .. } = args else {
        return run_offline_command(args, &config);
    };
    let mut runtime = tokio::runtime::Builder::new_multi_thread();
    // A read from a disk that hangs blocks one worker, so there must be a second one.
    if std::thread::available_parallelism().map_or(1, usize::from) == 1 {
        runtime.worker_threads(2);
    }
    let runtime =
        runtime.enable_all().thread_stack_size(THREAD_STACK_BYTES).build().context("cannot start the runtime")?;
    let traces = tally_node::trace_exporter(&config);
    init_logging(&config, traces.as_ref())?;
    if let Some(warning) = tally_node::debug_build_warning(&config) {
        tracing::warn!("{warning}");
    }
    tally_node::prevent_swapping(&config)?;
    // Read the program's path now, because the running binary has none after an upgrade. A PIN passed by file
    // descriptor cannot be read twice, which rules out re-executing.
    let pin_fds = [config.hsm.pin_fd, config.hsm.standby.as_ref().and_then(|standby| standby.pin_fd)];
    let program = std::env::current_exe().ok().filter(|_| pin_fds == [None; 2] && args.serves());
    let result = runtime.block_on(run_with_secrets(args, config));
    if let (Err(error), Some(program)) = (&result, program)
        && tally_node::needs_restart(error)
    {
        // The sessions, caches and boot key date from an earlier term as owner. Re-executing discards them all.
        tracing::warn!(%error, "restarting as a follower");
        runtime.block_on(tally_node::stop_helpers());
        log_queue::flush();
        let error = std::process::Command::new(program).args(std::env::args_os().skip(1)).exec();
        return Err(error).context("cannot restart");
    }
    if let Some(traces) = traces {
        traces.shut_down();
    }
    runtime.block_on(tally_node::stop_helpers());
    runtime.shutdown_timeout(SHUTDOWN_TIMEOUT);
    result
}

/// Records or withdraws the operator's consent to a change of nodes. Opens neither the store nor the HSM.
fn consent_to_nodes(args: &Args, config: &Config) -> anyhow::Result<()> {
    let mut all: Vec<_> =
        args.accept_node.iter().map(|assignment| Consent::NodeAssignment(Box::new(assignment.clone()))).collect();
    if let [faulty, restored_count] = args.accept_voting[..] {
        all.push(Consent::Voting(Tolerance { faulty, restored: restored_count }));
    }
    all.iter().try_for_each(|consent| match args.withdraw {
        true => print_line(&tally_node::withdraw_change(config, consent)?),
        false => print_line(&tally_node::accept_change(config, consent, args.even_if_alive)?),
    })?;
    if args.withdraw {
        return Ok(());
    }
    for assignment in args.accept_node.iter().filter(|assignment| assignment.machine.is_none()) {
        print_line(&format!(
            "until this consent expires in 7 days, {} is treated as gone while it is unreachable: once the other \
             operators have consented too, a renewal that waits for its vote activates automatically",
            assignment.node
        ))?;
    }
    // `NODE=none` may only declare a node gone, so it does not lead to a command that removes the node permanently.
    let changes = args.accept_node.iter().map(|assignment| assignment.machine.as_ref().map(|_| " ENROLMENT_FILE"));
    let admin = match changes.collect::<Option<String>>().filter(|files| !files.is_empty()) {
        Some(files) => NextStep::new(Actor::Admin, "write the bundle for this change, unless it is already proposed")
            .command(format!("tally policy nodes NEW_DIR{files} --fetch")),
        None => NextStep::new(Actor::Admin, "propose the bundle that needs this consent, or check that it is active")
            .command("tally policy propose BUNDLE"),
    };
    print_steps(&[NextStep::new(Actor::OtherOperators, "give the same consent on your own node"), admin])
}

/// Records or withdraws the operator's consent to the repair of a peer's share of one key, or of all keys.
fn consent_to_repair(args: &Args, config: &Config, key: Option<&KeyName>, node: &NodeName) -> anyhow::Result<()> {
    if args.withdraw {
        return print_line(&tally_node::withdraw_repair(config, key, node)?);
    }
    print_line(&tally_node::accept_repair(config, key, node)?)?;
    let repair =
        NextStep::new(Actor::AnyOperator, "when the other holders' operators have consented, repair the share");
    print_steps(&[repair.command(format!("tally key repair {} --node {node}", key.map_or("KEY", KeyName::as_str)))])
}

fn consent_to_revote(args: &Args, config: &Config, active_version: u64) -> anyhow::Result<()> {
    if args.withdraw {
        return print_line(&tally_node::withdraw_revote(config, active_version)?);
    }
    print_line(&tally_node::accept_revote(config, active_version)?)?;
    let admin =
        NextStep::new(Actor::Admin, "propose a bundle, unless one is pending").command("tally policy propose BUNDLE");
    print_steps(&[NextStep::new(Actor::OtherOperators, "give the same consent on your own node"), admin])
}

fn start_step(config: &Config) -> NextStep {
    NextStep::new(Actor::Operator(config.name.clone()), "start the node").command(start_command(&config.file))
}

fn print_steps(steps: &[NextStep]) -> anyhow::Result<()> {
    steps.iter().try_for_each(|step| print_line(&step.to_string()))
}

/// Runs the modes that hold secrets in memory: moving the store, restoring, or the node itself.
async fn run_with_secrets(args: &Args, config: Config) -> anyhow::Result<()> {
    if let Some(to) = args.store_to {
        let report = tally_node::move_store(&config, to, args.dry_run, args.database_lost).await?;
        return print_line(&if args.json { report.to_json().to_string() } else { report.text() });
    }
    if args.accept_loss {
        let start = start_step(&config);
        tally_node::accept_loss(config, args.dry_run).await?.iter().try_for_each(|line| print_line(line))?;
        return if args.dry_run { Ok(()) } else { print_steps(&[start]) };
    }
    if let Some(out) = &args.restore_request {
        print_line(&format!("request {}", tally_node::request_restore(&config, out).await?))?;
        let name = &config.name;
        let out = shell_quote(out);
        let action = "get this request ID from the operator in person, and write a grant on the offline machine";
        let grant = format!("tally-recover grant BACKUP_DIR --request {out} --request-id ID --out {name}.grant");
        return print_steps(&[NextStep::new(Actor::Custodians(name.clone()), action).command(grant)]);
    }
    let Some(grant) = &args.restore else { return tally_node::run(config).await };
    let start = start_step(&config);
    let report = tally_node::restore(config, grant, args.restore_from.as_deref(), args.restore_older).await?;
    report.succeeded.iter().try_for_each(|line| print_line(line))?;
    let failed = report.failed.join("\n- ");
    anyhow::ensure!(
        failed.is_empty(),
        "the restore is incomplete; the restored items are kept, and the restore request is still open. \
         Failures:\n- {failed}"
    );
    let refresh = NextStep::new(Actor::AnyOperator, "wait until no node is SYNCING, and refresh each threshold key");
    print_steps(&[start, refresh.command("tally node status").command("tally key refresh KEY")])
}

/// Prints a completion script or the man page, generated from the argument definitions.
fn print_completion_or_man(args: &Args) -> anyhow::Result<()> {
    let mut text = Vec::new();
    match args.completion {
        Some(shell) => clap_complete::generate(shell, &mut Args::command(), "tallyd", &mut text),
        None => clap_mangen::Man::new(Args::command()).render(&mut text).context("cannot write the man page")?,
    }
    print_line(&String::from_utf8_lossy(&text))
}

fn check_config(file: &std::path::Path) -> anyhow::Result<()> {
    let faults = tally_node::check_config(file);
    let path = file.display();
    if faults.is_empty() {
        print_line(&format!("{path} is valid; the HSM was not tested (run `tally hsm doctor` to test it)"))?;
        if let Some(warning) = tally_node::debug_build_warning(&Config::load(file)?) {
            print_line(warning)?;
        }
        if let Err(error) = tally_node::helper_path() {
            print_line(&format!("the node would have no console, searches, metrics, sinks, S3 or traces: {error}"))?;
        }
        // Only a note, because it concerns this shell and not the configuration. A service may have other resource
        // limits.
        let swap_note = tally_node::swap_risk()
            .map(|risk| format!("a node started from this shell would not run in production: {risk}"));
        return swap_note.map_or(Ok(()), |note| print_line(&note));
    }
    let lines: Vec<_> = faults.iter().map(|fault| format!("\n- {fault}")).collect();
    let count = if lines.len() == 1 { "1 fault".to_owned() } else { format!("{} faults", lines.len()) };
    anyhow::bail!("{path}: {count}{}", lines.concat())
}

/// Runs the maintenance commands for a stopped node.
fn run_offline_command(args: &Args, config: &Config) -> anyhow::Result<()> {
    init_logging(config, None)?;
    if args.init {
        let identity = tally_node::init_identity(config)?;
        let line = serde_json::json!({ "identity": identity.to_string() });
        return print_line(&line.to_string());
    }
    if args.downgrade_store {
        return print_line(&tally_node::downgrade_store(config)?);
    }
    if let Some(peer) = &args.accept_restore {
        tally_node::accept_restore(config, peer)?;
        print_line(&format!("{peer} is accepted as it is now; what it has forgotten does not come back"))?;
        let others = NextStep::new(Actor::OtherOperators, format!("accept {peer} in the same way, one at a time"));
        return print_steps(&[start_step(config), others]);
    }
    if let Some([key, peer]) = args.lift_ban.as_deref() {
        let key = key_name(key)?;
        let peer = node_name(peer)?;
        tally_node::lift_ban(config, &key, &peer)?;
        return print_line(&format!(
            "{peer} is no longer banned for key {key} at this node. If it did cheat, it can resume its attack: \
             freeze the key before this node starts, and run `tally key refresh {key}` before it signs again"
        ));
    }
    Ok(())
}

fn key_name(name: &str) -> anyhow::Result<KeyName> {
    KeyName::parse(name).with_context(|| format!("`{name}` is not a valid key name"))
}

fn node_name(name: &str) -> anyhow::Result<NodeName> {
    NodeName::parse(name).with_context(|| format!("`{name}` is not a valid node name"))
}

/// Raises the file descriptor limit to the hard limit, because a node under attack has many connections.
fn raise_fd_limit() {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
    let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
    // If this is not permitted, the current limit stays.
    let _ = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum });
}

/// Re-executes this program with the environment variables that the PKCS#11 module needs, because a running process
/// cannot change its environment safely. A module that runs in its own process gets them when that process starts.
fn reexec_with_module_env(config: &Config) -> anyhow::Result<()> {
    let missing = config.hsm.env.iter().any(|(k, v)| std::env::var_os(k).as_deref() != Some(v.as_os_str()));
    if !missing || config.hsm.isolation == Isolation::Process {
        return Ok(());
    }
    let program = std::env::current_exe().context("cannot determine the path of this program")?;
    let error = std::process::Command::new(program).args(std::env::args_os().skip(1)).envs(&config.hsm.env).exec();
    Err(error).context("cannot start this program again with the environment for the PKCS#11 module")
}

fn init_logging(config: &Config, traces: Option<&Exporter>) -> anyhow::Result<()> {
    use tracing_subscriber::Layer as _;
    use tracing_subscriber::layer::SubscriberExt as _;
    use tracing_subscriber::util::SubscriberInitExt as _;
    let filter = config.log.filter()?;
    let lines = tracing_subscriber::fmt::layer().with_writer(tally_node::scrubbed_stderr());
    let lines = match config.log.format {
        LogFormat::Text => lines.with_ansi(false).boxed(),
        LogFormat::Json => lines.json().boxed(),
    };
    let registry = tracing_subscriber::registry().with(lines.with_filter(filter));
    match traces {
        Some(traces) => registry.with(traces.layer()).init(),
        None => registry.init(),
    }
    Ok(())
}

fn print_line(line: &str) -> anyhow::Result<()> {
    use std::io::Write as _;
    writeln!(std::io::stdout(), "{line}").context("cannot write to standard output")
}

#[cfg(test)]
#[path = "../../cli/src/manual/arguments.rs"]
mod arguments;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn command_lines_of_every_release_are_still_valid() {
        arguments::hold(Args::command(), "tallyd.arguments");
    }
}
