//! Parses the command line, runs the subcommand and sets the exit code.

use std::ffi::OsString;
use std::process::ExitCode;

use clap::{CommandFactory, FromArgMatches as _, Parser, Subcommand, ValueEnum as _};

use crate::commands::{
    apply, audit, backoff, backup, category, certs, cluster, completions, demo, dev, event, exec,
    export, inspect, internal, job, key, man, overrides, pause, pool, quota, report, restore,
    serve, settings, stats, take, usage, worker, workers,
};
use crate::config::count::take_ambiguities;
use crate::error::CommandError;
use crate::error::exit_code::EXIT_CODES;
use crate::output::errors::print_usage;
use crate::output::logging;
use crate::output::logging::warn;
use crate::output::printer::{Format, Printer};

const FORMAT_VARIABLE: &str = "FERMATA_OUTPUT";

/// Decides when a job may start, under concurrency, rate and queue limits. Three conductors
/// replicate each rate window with Raft, refund starting jobs at a failover, and keep their recovery
/// state in sled
#[derive(Debug, Parser)]
#[command(name = "fermata", version, after_help = EXIT_CODES, max_term_width = 100)]
pub(crate) struct Cli {
    /// Output format; with json, streamed results are printed one per line
    #[arg(
        short,
        long,
        global = true,
        value_enum,
        value_name = "FORMAT",
        default_value_t,
        env = FORMAT_VARIABLE,
        display_order = 900
    )]
    output: Format,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run a 40-second local demo: a failover, a refund, a restart from sled and an audit
    Demo(demo::DemoArgs),
    /// Run a single node and a worker for local development
    Dev(dev::DevArgs),
    /// Run a conductor, which is one node of a cluster
    Serve(serve::ServeArgs),
    /// Run a worker that executes each job as a process
    Worker(worker::WorkerArgs),
    /// Run a command or workflow under a concurrency or rate limit
    Exec(exec::ExecArgs),
    /// Report a value, children, a cost or a throttle from inside a job's command
    Report(report::ReportArgs),
    /// Take units from a rate bucket; for a quota, use `quota take`
    Take(take::TakeArgs),
    /// Define, inspect and reset quotas, and take from them
    Quota(quota::QuotaArgs),
    /// Manage events, the named jobs that carry limits
    Event(event::EventArgs),
    /// Create or update quotas, events, categories and settings from files
    Apply(apply::ApplyArgs),
    /// Print all quotas, events, categories and settings as a file for `apply`
    Export(export::ExportArgs),
    /// Submit, list, watch and cancel jobs
    Job(job::JobArgs),
    /// Inspect pools and reset their rate windows
    Pool(pool::PoolArgs),
    /// Stop a quota, tenant, event or pool from starting jobs
    Pause(pause::PauseArgs),
    /// End a pause, and show what still holds the jobs
    Resume(pause::ResumeArgs),
    /// Override limits, for example during an incident
    Override(overrides::OverrideArgs),
    /// Hold back a pool, quota or tenant for a while, for example after a 429
    Backoff(backoff::BackoffArgs),
    /// List, drain, disable and delete workers
    #[command(visible_alias = "server")]
    Workers(workers::WorkersArgs),
    /// Show the conductors and recent failovers, and manage membership
    Cluster(cluster::ClusterArgs),
    /// Create a CA and TLS certificates for nodes
    Certs(certs::CertsArgs),
    /// List, show and delete categories, whose limits events inherit
    Category(category::CategoryArgs),
    /// Show and change the cluster's settings
    Settings(settings::SettingsArgs),
    /// Show job counts, and totals of starts and refunds
    Stats(stats::StatsArgs),
    /// Show the usage history of a quota or pool
    Usage(usage::UsageArgs),
    /// Create, list and revoke API keys
    Key(key::KeyArgs),
    /// Show the audit log of configuration changes
    Audit(audit::AuditArgs),
    /// Save the state of a running cluster to a file
    Backup(backup::BackupArgs),
    /// Prepare the first node of a new cluster from a backup
    Restore(restore::RestoreArgs),
    /// Turn a stopped node into a new cluster after losing a majority
    Recover(restore::RecoverArgs),
    /// Verify and summarize the data directory of a stopped node
    Inspect(inspect::InspectArgs),
    /// Print a shell completion script
    Completions(completions::CompletionsArgs),
    /// Print the version of this binary
    Version,
    /// Write manual pages to a directory
    Man(man::ManArgs),
}

const GROUPS: [(&str, &str); 7] = [
    (
        "Jobs, events and pools",
        "job event pool pause resume override backoff category stats",
    ),
    ("Running work", "worker workers exec report take"),
    ("Running the conductors", "demo dev serve cluster certs"),
    ("Quotas and budgets", "quota usage"),
    (
        "Configuration and access",
        "apply export settings key audit",
    ),
    ("Backup and recovery", "backup restore recover inspect"),
    ("Other", "completions man version"),
];

/// Lists the commands by task, for which clap has no setting.
fn help_template(commands: &clap::Command) -> String {
    let style = commands.get_styles().get_header();
    let mut text = "{about}\n\n{usage-heading} {usage}\n".to_owned();
    for (heading, names) in GROUPS {
        text += &format!("\n{style}{heading}:{style:#}\n");
        for command in names
            .split(' ')
            .filter_map(|name| commands.find_subcommand(name))
        {
            text += &format!(
                "  {:<12} {}\n",
                command.get_name(),
                command.get_about().unwrap_or_default()
            );
        }
    }
    text + &format!("\n{style}Options:{style:#}\n{{options}}{{after-help}}")
}

fn parse(argv: Vec<OsString>) -> Result<Cli, clap::Error> {
    let command = Cli::command();
    let template = help_template(&command);
    let mut command = command.help_template(template);
    let mut matches = command.try_get_matches_from_mut(argv)?;
    Cli::from_arg_matches_mut(&mut matches).map_err(|error| error.format(&mut command))
}

pub(crate) fn main() -> ExitCode {
    abort_on_panic();
    fermata_supervisor::reset_signals();
    let arguments: Vec<OsString> = std::env::args_os().skip(1).collect();
    if let Some(done) = internal::run(&arguments) {
        return finish(done, format_of_environment);
    }
    let cli = match parse(subcommand_first(std::env::args_os().collect())) {
        Ok(cli) => cli,
        Err(mut error) => {
            print_usage(&mut error);
            if error.use_stderr() {
                report::on_usage_error(&subcommand_first(std::env::args_os().collect()));
            }
            return ExitCode::from(u8::try_from(error.exit_code()).unwrap_or(2));
        }
    };
    let format = cli.output;
    warn_of_ambiguities(format);
    let done = run(cli.command, format);
    // Files and some flags are parsed only by their command.
    warn_of_ambiguities(format);
    finish(done, || format)
}

fn warn_of_ambiguities(format: Format) {
    for warning in take_ambiguities() {
        warn(format, &warning);
    }
}

/// Moves leading shared options behind the subcommand. Declaring them on [`Cli`] would offer `--url`
/// to commands such as `serve`, which would ignore it.
fn subcommand_first(mut argv: Vec<OsString>) -> Vec<OsString> {
    const SHARED: [&str; 7] = [
        "--url",
        "--deadline-s",
        "--deadline",
        "--api-key-file",
        "--ca-cert",
        "--output",
        "-o",
    ];
    let mut at = 1;
    while let Some(word) = argv.get(at).map(|word| word.to_string_lossy()) {
        let name = word.split('=').next().unwrap_or_default();
        if SHARED.contains(&&*word) {
            at += 2;
        } else if SHARED.contains(&name) || word.starts_with("-o") {
            at += 1;
        } else {
            if !word.starts_with('-') && word != "help" {
                argv[1..=at].rotate_right(1);
            }
            break;
        }
    }
    argv
}

/// Prints the error, if any, and returns the exit code.
fn finish(done: Result<ExitCode, CommandError>, format: impl FnOnce() -> Format) -> ExitCode {
    match done {
        Ok(code) => code,
        Err(error) => {
            let code = error.exit_code();
            if code != 0 {
                error.print(format());
            }
            ExitCode::from(code)
        }
    }
}

/// The output format for internal subcommands, which have no `--output` flag.
fn format_of_environment() -> Format {
    let named = std::env::var(FORMAT_VARIABLE).ok();
    named
        .and_then(|name| Format::from_str(&name, false).ok())
        .unwrap_or_default()
}

fn run(command: Command, format: Format) -> Result<ExitCode, CommandError> {
    let printer = Printer::output(format);
    let _log = match command {
        Command::Event(_)
        | Command::Apply(_)
        | Command::Export(_)
        | Command::Job(_)
        | Command::Pool(_)
        | Command::Pause(_)
        | Command::Resume(_)
        | Command::Override(_)
        | Command::Backoff(_)
        | Command::Take(_)
        | Command::Quota(_)
        | Command::Workers(_)
        | Command::Cluster(_)
        | Command::Category(_)
        | Command::Settings(_)
        | Command::Stats(_)
        | Command::Usage(_)
        | Command::Key(_)
        | Command::Audit(_) => Some(logging::start_response_warnings(format)?),
        _ => None,
    };
    let done = match command {
        Command::Exec(args) => return exec::run(&args),
        Command::Demo(args) => demo::run(&args, printer),
        Command::Dev(args) => dev::run(args, printer),
        Command::Serve(args) => serve::run(args, printer),
        Command::Worker(args) => worker::run(args),
        Command::Apply(args) => apply::run(&args, printer),
        Command::Export(args) => export::run(&args, printer),
        Command::Event(args) => event::run(&args, printer),
        Command::Job(args) => job::run(args, printer),
        Command::Pool(args) => pool::run(&args, printer),
        Command::Pause(args) => pause::pause(&args, printer),
        Command::Resume(args) => pause::resume(&args, printer),
        Command::Override(args) => overrides::run(&args, printer),
        Command::Backoff(args) => backoff::run(&args, printer),
        Command::Take(args) => take::run(&args, printer),
        Command::Quota(args) => quota::run(&args, printer),
        Command::Report(args) => report::run(args, format),
        Command::Workers(args) => workers::run(&args, printer),
        Command::Cluster(args) => cluster::run(&args, printer),
        Command::Certs(args) => certs::run(&args, printer),
        Command::Category(args) => category::run(&args, printer),
        Command::Settings(args) => settings::run(&args, printer),
        Command::Stats(args) => stats::run(&args, printer),
        Command::Usage(args) => usage::run(&args, printer),
        Command::Version => {
            let version = serde_json::json!({ "version": env!("CARGO_PKG_VERSION") });
            printer.show(&version, |_| Cli::command().render_version())
        }
        Command::Key(args) => key::run(&args, printer),
        Command::Audit(args) => audit::run(&args, printer),
        Command::Backup(args) => backup::run(&args, printer),
        Command::Restore(args) => restore::restore(&args, printer),
        Command::Recover(args) => restore::recover(&args, printer),
        Command::Inspect(args) => inspect::run(&args, printer),
        Command::Man(args) => man::run(&args, Cli::command()),
        Command::Completions(args) => completions::run(&args, Cli::command()),
    };
    done.map(|()| ExitCode::SUCCESS)
}

/// Aborts after the panic message, as release builds do. Otherwise a node whose Raft core panicked
/// would still look like a leader, and a worker could outlive its executor.
fn abort_on_panic() {
    let message = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        message(panic);
        std::process::abort();
    }));
}
