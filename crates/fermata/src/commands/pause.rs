//! `fermata pause` and `fermata resume` (S183).

use fermata_api::bounds::LONG_BACKOFF_S_MAX;
use fermata_api::pauses::{PauseRequest, ResumeView};

use super::holds;
use super::quota::overrides::subject;
use crate::config::arguments::{is_quota, key, name_or_id};
use crate::config::duration::seconds;
use crate::config::remote::RemoteArgs;
use crate::error::CommandError;
use crate::output::logging::warn;
use crate::output::pauses;
use crate::output::printer::Printer;
use crate::process::runtime::block_on;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
No job starts during a pause. Running jobs continue, and new ones wait within their queue limits and
queue timeouts. An event's pause holds all its jobs, and no others of its quota.

Only `fermata resume` or the end of --for lifts a pause; overrides, resets and `backoff clear` do
not. A shorter pause during a longer one changes nothing. Both commands need the admin role.

Examples:
  fermata pause vendor --note 'incident 7'
  fermata pause vendor --tenant acme --for 2h
  fermata pause event:stock")]
pub(crate) struct PauseArgs {
    #[command(flatten)]
    target: Target,
    /// Resume after a duration such as 15m or 2h, at most 32d [default: never]
    #[arg(long = "for", value_name = "DURATION", value_parser = seconds(1..=LONG_BACKOFF_S_MAX))]
    for_s: Option<u64>,
    /// Reason for the pause, which its status shows
    #[arg(long, value_name = "TEXT")]
    note: Option<String>,
    #[command(flatten)]
    remote: RemoteArgs,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Ends the pause, the backoff and an override of --max 0, and lists what still holds the work, such as
the pause of a parent quota or a spent budget. It is safe to repeat.

Examples:
  fermata resume vendor
  fermata resume vendor --tenant acme")]
pub(crate) struct ResumeArgs {
    #[command(flatten)]
    target: Target,
    #[command(flatten)]
    remote: RemoteArgs,
}

#[derive(Debug, clap::Args)]
struct Target {
    /// Name or id of a quota, event, pool or rate bucket
    #[arg(value_parser = name_or_id)]
    id: String,
    /// Only this tenant of the quota
    #[arg(long, value_name = "NAME", value_parser = key)]
    tenant: Option<String>,
}

pub(crate) fn pause(args: &PauseArgs, printer: Printer) -> Result<(), CommandError> {
    let Target { id, tenant } = &args.target;
    is_quota(id, tenant.as_deref())?;
    let client = args.remote.client()?;
    let mut request = PauseRequest::default();
    (request.for_s, request.note) = (args.for_s, args.note.clone());
    request.tenant.clone_from(tenant);
    let pause = block_on(async { Ok(client.pause(id, &request).await?) })?;
    for warning in &pause.warnings {
        warn(printer.format, warning);
    }
    printer.show(&pause, |_| pauses::sentence(&pause) + "\n")
}

pub(crate) fn resume(args: &ResumeArgs, printer: Printer) -> Result<(), CommandError> {
    let (id, tenant) = (&args.target.id, args.target.tenant.as_deref());
    is_quota(id, tenant)?;
    let client = args.remote.client()?;
    let view = block_on(async { Ok(client.resume(id, tenant).await?) })?;
    printer.show(&view, |_| {
        let name = tenant.map_or_else(|| id.clone(), |_| subject(id, tenant));
        format!("{name} {}\n{}", result(&view), holds::lines(&view.still))
    })
}

fn result(view: &ResumeView) -> String {
    let ended = view.ended.iter().map(|what| match what.as_str() {
        "override" => "override of 0",
        other => other,
    });
    match &Vec::from_iter(ended)[..] {
        [] => "had no pause, backoff or override of 0".to_owned(),
        [one] => format!("resumed: ended its {one}"),
        [first @ .., last] => format!("resumed: ended its {} and {last}", first.join(", ")),
    }
}
