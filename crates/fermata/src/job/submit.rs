//! Launching jobs. Each has its id before anything is sent: whatever happens on the way, the command
//! can be repeated with that id and has the effect of one (S40).

use std::path::Path;

use clap::ValueEnum;
use fermata_api::bounds::DURATION_S_MAX;
use fermata_api::decode::decode;
use fermata_api::jobs::{Executor, JobState, JobView, LaunchRequest, Priority, Wait};
use fermata_api::params::Params;
use fermata_api::problem::Problem;
use fermata_client::{Client, ClientError, batches};
use serde_json::value::RawValue;
use uuid::Uuid;

use super::view;
use super::watch::{Patience, succeeded, wait};
use super::why;
use crate::arguments::{id, number};
use crate::definitions::{not_json, read_text, without_line};
use crate::error::{CommandError, refusal_exit_code};
use crate::screen::{Format, Screen, Tone, printable};

/// What is launched.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  fermata job submit salesforce
  fermata job submit salesforce --params '{\"account\": 17}' --wait end --timeout 60
  fermata job submit salesforce --id import-2026-03-02   harmless to repeat
  fermata job submit salesforce --count 200
  fermata job submit salesforce --dry-run                what would happen now, nothing done
  fermata job submit --target w1 --params @job.json      without an event: a pool of its own

With --wait the exit code is 1 if the job fails, or is aborted while it is waited for, and 7 if
--timeout ends first. It is 4 if the job is aborted at once; with --dry-run, if it would be.",
    mut_arg("timeout", |timeout| timeout.requires("wait")))]
pub(super) struct SubmitArgs {
    /// The event. Without one, the job shares its limits with no other, unless --limits has a `cap_key`
    event: Option<String>,
    /// The job's id: sent again with the same id, it is launched only once. Without it, it gets a new one.
    /// With --count the jobs are ID-1, ID-2 and so on
    #[arg(long)]
    id: Option<String>,
    /// Its parameters; `@FILE` reads them from a file, `-` from standard input
    #[arg(long, value_name = "JSON")]
    params: Option<String>,
    /// From -100 to 100, higher first; else the event's
    #[arg(long, value_name = "NUMBER", allow_negative_numbers = true, value_parser = priority)]
    priority: Option<Priority>,
    /// Limits as a JSON list. Each replaces the event's limit of the same type (for `rate`: key)
    #[arg(long, value_name = "JSON")]
    limits: Option<String>,
    /// A server or group that may execute it, instead of the event's. May be repeated
    #[arg(long = "target", value_name = "SERVER|GROUP", value_parser = id)]
    targets: Vec<String>,
    /// Let it start only after so many seconds
    #[arg(long, value_name = "SECONDS", value_parser = number(0..=DURATION_S_MAX))]
    delay_s: Option<u64>,
    /// Who runs it: a worker (the default), or the caller, who must then send heartbeats: this command sends
    /// none
    #[arg(long, value_enum, value_name = "WHO")]
    executor: Option<ExecutorArg>,
    /// Launch so many equal jobs
    #[arg(long, value_name = "NUMBER", value_parser = number(1..=u32::MAX))]
    count: Option<u32>,
    /// Wait until the job has been started, or until it has ended
    #[arg(long, value_enum, value_name = "UNTIL", conflicts_with = "count")]
    wait: Option<WaitArg>,
    /// Only say what would happen now: start, wait and for what, or be aborted. Nothing is done
    #[arg(long, conflicts_with_all = ["count", "wait"])]
    dry_run: bool,
    #[command(flatten)]
    patience: Patience,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum WaitArg {
    Start,
    End,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum ExecutorArg {
    Server,
    Caller,
}

/// Reads a priority.
pub(crate) fn priority(text: &str) -> Result<Priority, String> {
    text.parse()
        .ok()
        .and_then(Priority::new)
        .ok_or_else(|| "a whole number from -100 to 100 is allowed".to_owned())
}

pub(super) async fn run(
    client: &Client,
    args: &SubmitArgs,
    screen: Screen,
) -> Result<(), CommandError> {
    let launch = launch(args)?;
    match args.count {
        None if args.dry_run => dry_run(client, launch, args, screen).await,
        Some(count) => launch_many(client, &launch, args.id.as_deref(), count, screen).await,
        None => launch_one(client, launch, args, screen).await,
    }
}

async fn launch_one(
    client: &Client,
    mut launch: LaunchRequest,
    args: &SubmitArgs,
    screen: Screen,
) -> Result<(), CommandError> {
    launch.id = args.id.clone();
    let mut job = client.launch(launch).await.map_err(not_launched)?;
    let show = |job: &JobView| screen.show(job, |screen| view::line(job, screen));
    let Some(until) = args.wait else {
        return show(&job);
    };
    let until = match until {
        WaitArg::Start => Wait::Start,
        WaitArg::End => Wait::End,
    };
    // A script gets one answer; a person sees that there is something to wait for.
    if screen.format == Format::Text && !job.state.has_come(until) {
        show(&job)?;
    }
    let waited = wait(client, &mut job, until, args.patience).await;
    // Whatever became of the wait, the job is launched, and can be followed by its id.
    show(&job)?;
    waited?;
    succeeded(job)
}

async fn dry_run(
    client: &Client,
    mut launch: LaunchRequest,
    args: &SubmitArgs,
    screen: Screen,
) -> Result<(), CommandError> {
    launch.id = args.id.clone();
    let why = client.dry_run(launch).await?;
    screen.show(&why, |screen| why::described(&why, screen))?;
    if why.reason.is_some() || why.state == JobState::Aborted || why.aborts_at.is_some() {
        return Err(CommandError::WouldBeAborted { reason: why.reason });
    }
    Ok(())
}

async fn launch_many(
    client: &Client,
    launch: &LaunchRequest,
    given: Option<&str>,
    count: u32,
    screen: Screen,
) -> Result<(), CommandError> {
    let name = given.map_or_else(|| Uuid::now_v7().to_string(), str::to_owned);
    let name_of = |number: u32| format!("{name}-{number}");
    id(&name_of(count)).map_err(|allowed| CommandError::Setting {
        name: "--id",
        given: name.clone(),
        allowed: format!("{allowed}, with the number of each job behind it"),
    })?;
    let launches = (1..=count).map(|number| LaunchRequest {
        id: Some(name_of(number)),
        ..launch.clone()
    });
    let mut exit_codes = Vec::new();
    let mut is_begun = false;
    for batch in batches(launches) {
        let answer = client.launch_batch(batch).await.map_err(|error| {
            if !is_begun && !matches!(error, ClientError::Unknown { .. }) {
                return error.into();
            }
            CommandError::SomeNotLaunched {
                id: name.clone(),
                count,
                source: Box::new(error),
            }
        })?;
        is_begun = true;
        for result in answer.results {
            if let Some(problem) = &result.problem {
                exit_codes.push(refusal_exit_code(problem));
            }
            screen.show_next(&result, |screen| match (&result.job, &result.problem) {
                (_, Some(problem)) => refusal(problem, screen),
                (Some(job), None) => view::line(job, screen),
                (None, None) => String::new(),
            })?;
        }
    }
    CommandError::some_failed(&exit_codes, usize::try_from(count).unwrap_or(usize::MAX))
}

fn refusal(problem: &Problem, screen: Screen) -> String {
    let text = printable(&problem.to_string()).into_owned();
    let id = problem.job.as_ref().map_or("-", |job| &job.id);
    format!("{id}  {}  {text}\n", screen.paint(Tone::Bad, "refused"))
}

fn launch(args: &SubmitArgs) -> Result<LaunchRequest, CommandError> {
    Ok(LaunchRequest {
        event: args.event.clone(),
        priority: args.priority,
        params: args.params.as_deref().map(params).transpose()?,
        targets: args.targets.clone(),
        delay_s: args.delay_s,
        executor: args.executor.map(|executor| match executor {
            ExecutorArg::Server => Executor::Server,
            ExecutorArg::Caller => Executor::Caller,
        }),
        ..limits(args.limits.as_deref())?
    })
}

fn params(given: &str) -> Result<Params, CommandError> {
    let json = match given.strip_prefix('@') {
        Some(file) => read_text(Path::new(file))?,
        None if given == "-" => read_text(Path::new("-"))?,
        None => given.to_owned(),
    };
    Params::from_json(&json).map_err(|error| not_json("--params", &error))
}

/// A launch with these limits only: so they are read as they are in a request, and a fault is told
/// with its path.
fn limits(given: Option<&str>) -> Result<LaunchRequest, CommandError> {
    let Some(limits) = given else {
        return Ok(LaunchRequest::default());
    };
    let limits: &RawValue =
        serde_json::from_str(limits).map_err(|error| not_json("--limits", &error))?;
    let body = format!("{{\"limits\": {limits}}}");
    decode(body.as_bytes()).map_err(|problem| CommandError::NotUnderstood {
        place: "--limits".to_owned(),
        problem: Box::new(without_line(problem)),
    })
}

/// A launch of one job that failed; where it may have been done, with the id to repeat it by.
fn not_launched(error: ClientError) -> CommandError {
    let id = match &error {
        ClientError::Unknown { launched, .. } => launched.first().cloned(),
        _ => None,
    };
    match id {
        Some(id) => CommandError::LaunchUnknown {
            id,
            source: Box::new(error),
        },
        None => error.into(),
    }
}
