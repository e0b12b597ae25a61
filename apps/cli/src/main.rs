//! `tally`: the command line for operators, developers and auditors.
//!
//! Does: creates keys, signs, submits approvals, wraps data keys, tokenizes card numbers, freezes and unfreezes. Shows
//! requests, keys, policy and nodes. Exports audit logs and verifies them offline. Creates keys and certificates for
//! nodes and clients. Runs benchmarks, development clusters and the [`demo`].
//!
//! Does not: hold shares or make decisions. It verifies the signatures that it shows, using libraries that no node
//! signs with.

mod agent;
mod archive;
mod batch;
mod bundle_notice;
mod ceremony;
mod cert;
mod cluster;
mod domain;
mod enrolment;
mod events;
mod freeze;
mod hsm;
mod intents;
mod key;
mod manual;
mod node;
mod policy;
mod recovery;
mod report;
mod request;
mod reserves;
mod risk_provider;
mod service;
mod setup;
mod sign;
mod token;
mod wrap;

use clap::{Parser, Subcommand};
use std::process::ExitCode;
use tally_cli_support::output::{self, CommandOutput, Printer};
use tally_cli_support::{approve, audit, keyfile, profile};
use tally_devtools::{bench, demo, dev};

/// Use and administer a Tigertally cluster, which signs with threshold keys and HSM keys under a policy.
///
/// For a threshold signature, each node checks the request against the policy and records it in its audit log. Any t of
/// the key's n nodes then sign together.
#[derive(Debug, Parser)]
#[command(name = "tally", version, arg_required_else_help = true)]
struct Args {
    /// Print the result as one JSON document.
    #[arg(long, global = true)]
    json: bool,
    #[command(flatten)]
    profile: profile::ProfileArg,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run a tour of the features on a temporary cluster, and report whether each step passed.
    Demo(demo::Demo),
    /// Create and run a development cluster on this machine.
    #[command(subcommand)]
    Dev(dev::Dev),
    /// Create, inspect and manage signing keys.
    #[command(subcommand)]
    Key(key::Key),
    /// Rehearse, run and verify key ceremonies.
    #[command(subcommand)]
    Ceremony(Box<ceremony::Ceremony>),
    /// Freeze a key or the whole cluster in an emergency.
    ///
    /// A freeze stops the operations that use the frozen keys. It takes effect immediately on the node that receives
    /// the request. That node then announces the freeze to the other nodes.
    Freeze(freeze::Freeze),
    /// Unfreeze a key or the cluster. Requires a majority of nodes.
    Unfreeze(freeze::Unfreeze),
    /// Sign a transaction or a message, if the policy permits it.
    Sign(Box<sign::Sign>),
    /// Sign many EVM transactions over one stream.
    Batch(batch::Batch),
    /// Send EVM payments, each at most once: assign nonces, sign, broadcast and raise fees.
    Send(Box<tally_sender::SendCommand>),
    /// Verify a Bitcoin message (BIP-137) offline.
    VerifyMessage(sign::bip137::VerifyMessage),
    /// Match the audit logs against chains and bank statements, and freeze a key that has signed outside the cluster.
    ///
    /// Each signed request is reported as paid, failed or outstanding. The exit code is 0 if everything is reconciled,
    /// 1 if there are findings, and 5 if logs or endpoints are missing or disagree. EVM chains and Bitcoin are
    /// supported. The profiles come from the configuration file, not from --profile.
    Reconcile(tally_reconciler::Reconcile),
    /// Prove control of addresses to an auditor, or verify such a proof.
    #[command(subcommand)]
    Reserves(reserves::Reserves),
    /// Act as a risk provider, whose attestations the policy rules can read.
    #[command(subcommand, alias = "source")]
    RiskProvider(risk_provider::RiskProvider),
    /// Wrap and unwrap data keys with key-encryption keys (KEKs) that are held in an HSM.
    #[command(subcommand)]
    Wrap(wrap::Wrap),
    /// Create token domains for card numbers, and rotate and destroy their keys.
    #[command(subcommand)]
    Domain(domain::Domain),
    /// Tokenize, search for and reveal card numbers (PANs).
    #[command(subcommand)]
    Token(token::Token),
    /// Serve a JSON API, part of Vault's transit API, and JWKS to local programs, until SIGTERM.
    ///
    /// The agent holds one client profile, and turns HTTP calls into signed requests. The PKCS#11 module uses it too.
    /// SIGHUP reloads its configuration.
    Agent(agent::Agent),
    /// Approve a pending request.
    ///
    /// The command shows the request as the nodes decoded it, asks for confirmation, and signs the approval.
    Approve(approve::Approve),
    /// Reject a pending request with an approver's signature. A rejection is final.
    Reject(approve::Reject),
    /// List the requests that are pending approval.
    Approvals(approve::Approvals),
    /// Inspect or cancel requests, and report the outcome of payments.
    #[command(subcommand)]
    Request(request::Request),
    /// Summarize the activity of a period, or export its payments as CSV.
    ///
    /// The report covers signatures, refused requests, approvals, velocity limits and changes.
    Report(report::Report),
    /// Show the events in a node's audit log. Requires an auditor's profile.
    ///
    /// With --json, the events are printed as CloudEvents, one per line.
    Events(events::Events),
    /// Check, test, sign and propose policy bundles, and show the remaining budget of velocity limits.
    #[command(subcommand)]
    Policy(policy::Policy),
    /// Export and verify the nodes' audit logs.
    #[command(subcommand)]
    Audit(audit::Audit),
    /// Show the status of the nodes' audit log archives, or preview a retention.
    #[command(subcommand)]
    Archive(archive::Archive),
    /// Create, sign and join a new cluster's file, and check the running cluster.
    #[command(subcommand)]
    Cluster(Box<cluster::Cluster>),
    /// Set up an admin, who signs policy bundles.
    #[command(subcommand)]
    Admin(setup::admin::Admin),
    /// Set up a node, or show the status of the nodes.
    #[command(subcommand)]
    Node(node::Node),
    /// Set up a service, with its client, key, agent and rule.
    #[command(subcommand)]
    Service(Box<service::Service>),
    /// Set up a client.
    #[command(subcommand)]
    Client(setup::client::Client),
    /// Issue, renew and install TLS certificates.
    #[command(subcommand)]
    Cert(cert::Cert),
    /// Generate and inspect private key files for admins, approvers and clients.
    #[command(subcommand)]
    Keyfile(keyfile::Keyfile),
    /// Show the status of the nodes' HSMs, test a new HSM, or replicate KEKs to a standby HSM.
    #[command(subcommand)]
    Hsm(hsm::Hsm),
    /// Verify a backup file offline.
    #[command(subcommand)]
    Backup(recovery::Backup),
    /// Show the status of backups, rehearse a recovery, or destroy old backups.
    #[command(subcommand)]
    Recovery(recovery::Recovery),
    /// Measure throughput and latency, and compare them with those of a health check call in the same run.
    #[command(subcommand)]
    Bench(bench::Bench),
    /// Print a shell completion script.
    Completion(manual::Completion),
    /// Write man pages to a directory.
    Man(manual::Man),
}

#[tokio::main]
async fn main() -> ExitCode {
    let args = match Args::try_parse() {
        Ok(args) => args,
        Err(error) => return output::report_parse_error(&error),
    };
    let out = Printer::new(args.json);
    let wants_notice = !args.json && bundle_notice::applies_to(&args.command);
    let notice = async { if wants_notice { bundle_notice::fetch(&args.profile).await } else { None } };
    let (result, notice) = tokio::join!(Box::pin(run(args.command, &args.profile, out)), notice);
    if let Some(notice) = notice.filter(|_| result.is_ok()) {
        out.print_line(&notice.line());
    }
    out.finish(result.unwrap_or_else(|error| CommandOutput::failure(&error)))
}

async fn run(command: Command, profile: &profile::ProfileArg, out: Printer) -> anyhow::Result<CommandOutput> {
    match command {
        Command::Demo(demo) => demo.run(out).await,
        Command::Dev(dev) => dev.run(profile, out).await,
        Command::Key(key) => key.run(profile, out).await,
        Command::Ceremony(ceremony) => ceremony.run(profile, out).await,
        Command::Freeze(freeze) => freeze.run(profile).await,
        Command::Unfreeze(unfreeze) => unfreeze.run(profile).await,
        Command::Sign(sign) => sign.run(profile).await,
        Command::Batch(batch) => batch.run(profile, out).await,
        Command::Send(send) => Box::pin(send.run(out)).await,
        Command::VerifyMessage(verify) => verify.run(),
        Command::Reconcile(reconcile) => reconcile.run(out).await,
        Command::Reserves(reserves) => reserves.run(profile, out).await,
        Command::RiskProvider(provider) => Box::pin(provider.run()).await,
        Command::Wrap(wrap) => wrap.run(profile, out).await,
        Command::Domain(domain) => domain.run(profile).await,
        Command::Token(token) => token.run(profile).await,
        Command::Agent(agent) => agent.run().await,
        Command::Approve(approve) => approve.run(&profile.client()?).await,
        Command::Reject(reject) => reject.run(&profile.client()?).await,
        Command::Approvals(approvals) => approvals.run(&profile.client()?, out).await,
        Command::Request(request) => request.run(&profile.client()?, out).await,
        Command::Report(report) => report.run(&profile.client()?, out).await,
        Command::Events(events) => events.run(&profile.client()?, out).await,
        Command::Policy(policy) => policy.run(profile).await,
        Command::Audit(audit) => audit.run(profile, out).await,
        Command::Archive(archive) => Ok(archive.run(&profile.client()?).await),
        Command::Cluster(cluster) => cluster.run(profile).await,
        Command::Admin(admin) => admin.run(),
        Command::Node(node) => node.run(profile).await,
        Command::Service(service) => Box::pin(service.run(profile, out)).await,
        Command::Client(client) => client.run(),
        Command::Cert(cert) => cert.run(),
        Command::Keyfile(keyfile) => keyfile.run(),
        Command::Hsm(hsm) => hsm.run(profile).await,
        Command::Backup(backup) => backup.run(out),
        Command::Recovery(recovery) => recovery.run(profile, out).await,
        Command::Bench(bench) => bench.run(&profile.client()?).await,
        Command::Completion(completion) => Ok(completion.run()),
        Command::Man(man) => man.run(),
    }
}
