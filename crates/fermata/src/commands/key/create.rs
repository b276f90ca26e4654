//! `fermata key create`, and the restrictions that `--isolated` stands for (S106).

use fermata_api::auth::{KeyRequest, ReadScope, Role};
use fermata_api::bounds::{JOBS_KEPT_MAX, LONG_BACKOFF_S_MAX};
use fermata_api::jobs::Priority;
use fermata_client::{Client, ClientError};

use crate::commands::quota::warnings;
use crate::config::arguments;
use crate::config::duration::seconds;
use crate::config::time::ExpiryArgs;
use crate::error::CommandError;
use crate::output::logging::warn;
use crate::output::printer::Printer;

/// With the largest parameters, an owner's jobs take 3% of the default memory budget.
const ISOLATED_UNFINISHED_MAX: u64 = 1_000;
/// Covers the `Retry-After` of a vendor's per-minute limit.
const ISOLATED_BACKOFF_MAX_S: u64 = 60;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Only the secret goes to stdout, so it can be redirected to a key file. Run `umask 077` first.

Roles:
  viewer     reads everything except keys, backups and the audit log
  submitter  also submits jobs, and cancels or executes its own
  worker     also registers workers and executes their jobs
  billing    only assigns plans, grants credits and reads tenants, in each --quota
  admin      has no restrictions

--isolated sets these, unless an option says otherwise. OWNER is --owner, or the key's id:
  submitter  --read own --tenant OWNER --priority-max 0 --unfinished-max 1000 --backoff-max 60s,
             and --no-targets, or with --event, --target OWNER. It needs --quota or --event
  worker     --read own --group OWNER --backoff-max 60s
  viewer     --read own

Examples:
  fermata key create team-a --quota openai --isolated > team-a.key
  fermata key create app --role submitter --event sync --for 90d > app.key
  fermata key create cron --role submitter --limits --capacity-key crm   # for fermata exec
  fermata key create shop --role billing --quota org > shop.key
  fermata key create w1 --role worker --server w1
  fermata key create w1-next --role worker --server w1 --owner w1        # replaces the key w1")]
pub(super) struct CreateArgs {
    /// The key's name in lists and in the audit log
    #[arg(value_parser = arguments::id)]
    id: String,
    /// One of viewer, submitter, worker, billing and admin [default with --isolated: submitter]
    #[arg(long, value_parser = role, required_unless_present = "isolated")]
    role: Option<Role>,
    /// Set safe restrictions for a cluster that several teams share
    #[arg(long)]
    isolated: bool,
    /// Share jobs and workers with the other keys of this owner [default: the key's id]
    #[arg(long, value_name = "ID", value_parser = arguments::id)]
    owner: Option<String>,
    /// Let a submitter set limits on a job, bypassing the event's
    #[arg(long)]
    limits: bool,
    /// Restrict a submitter to this event; may be repeated
    #[arg(long = "event", value_name = "ID", value_parser = arguments::id)]
    events: Vec<String>,
    /// Restrict a submitter to this capacity or rate key; may be repeated
    #[arg(long = "capacity-key", value_name = "KEY", value_parser = arguments::key)]
    capacity_keys: Vec<String>,
    /// Restrict a submitter or billing key to this quota; may be repeated
    #[arg(long = "quota", value_name = "NAME", value_parser = arguments::key)]
    quotas: Vec<String>,
    /// Restrict a worker key to this worker id
    #[arg(long, value_name = "ID", value_parser = arguments::id)]
    server: Option<String>,
    #[command(flatten)]
    expiry: ExpiryArgs,
    #[command(flatten)]
    restrictions: RestrictionArgs,
}

#[derive(Debug, clap::Args)]
struct RestrictionArgs {
    /// all; bound: only the owner's jobs, and the key's events and quotas with their tenants; own: of
    /// those tenants only the key's [default: bound for a submitter with --quota, --event or --tenant]
    #[arg(long, value_name = "SCOPE", value_parser = read_scope)]
    read: Option<ReadScope>,
    /// Run a submitter's jobs only on this worker or group; may be repeated
    #[arg(long = "target", value_name = "ID", value_parser = arguments::id)]
    targets: Vec<String>,
    /// Allow a submitter only permits, and no jobs on workers
    #[arg(long, conflicts_with = "targets")]
    no_targets: bool,
    /// Let a worker join only this group; may be repeated
    #[arg(long = "group", value_name = "GROUP", value_parser = arguments::id)]
    groups: Vec<String>,
    /// Let a worker join no group
    #[arg(long, conflicts_with = "groups")]
    no_groups: bool,
    /// Restrict a submitter to this tenant and, without --read all, to its jobs; may be repeated, and the
    /// first is the default
    #[arg(long = "tenant", value_name = "NAME", value_parser = arguments::key)]
    tenants: Vec<String>,
    /// Let a submitter name no tenant
    #[arg(long, conflicts_with = "tenants")]
    no_tenants: bool,
    /// Highest priority of a submitter's jobs and takes
    #[arg(long, value_name = "NUMBER", allow_negative_numbers = true, value_parser = arguments::priority)]
    priority_max: Option<Priority>,
    /// Reject a submitter's new jobs while its owner has this many unfinished jobs
    #[arg(long, value_name = "COUNT", value_parser = arguments::number(1..=JOBS_KEPT_MAX))]
    unfinished_max: Option<u64>,
    /// Shorten the key's backoffs and throttles to this duration
    #[arg(long, value_name = "DURATION", value_parser = seconds(0..=LONG_BACKOFF_S_MAX))]
    backoff_max: Option<u64>,
}

fn read_scope(text: &str) -> Result<ReadScope, &'static str> {
    serde_json::from_value(text.into()).map_err(|_| "expected all, bound or own")
}

fn role(text: &str) -> Result<Role, &'static str> {
    serde_json::from_value(text.into())
        .map_err(|_| "expected viewer, submitter, worker, billing or admin")
}

pub(super) async fn create(
    client: &Client,
    args: &CreateArgs,
    printer: Printer,
) -> Result<(), CommandError> {
    let mut request = KeyRequest::new(&args.id, args.role.unwrap_or(Role::Submitter));
    request.owner = args.owner.clone();
    request.limits = args.limits;
    request.events = args.events.clone();
    request.capacity_keys = [&args.capacity_keys[..], &args.quotas[..]].concat();
    request.server = args.server.clone();
    request.expires_at = args.expiry.timestamp()?;
    if args.isolated {
        isolate(&mut request).map_err(|message| CommandError::Usage(message.to_owned()))?;
    }
    args.restrictions.apply(&mut request);
    let created = client.create_key(request).await;
    if matches!(created, Err(ClientError::Unknown { .. })) {
        let message = format!(
            "the key may exist, but its secret is lost; run `fermata key revoke {}` and create \
             it again",
            args.id
        );
        warn(printer.format, &message);
    }
    let created = created?;
    let (id, role) = (&args.id, created.key.role);
    printer.aside(&format!(
        "Created {role} key {id}. Its secret is shown only once.\n"
    ));
    if let Some(restrictions) = super::restrictions(&created.key) {
        printer.aside(&format!("Restrictions: {restrictions}\n"));
    }
    warnings::print(&created.warnings, printer.format);
    printer.show(&created, |_| format!("{}\n", created.secret.expose()))
}

/// A team's tenant and its group of workers are both named after its owner.
fn isolate(key: &mut KeyRequest) -> Result<(), &'static str> {
    let team = vec![key.owner.as_ref().unwrap_or(&key.id).clone()];
    key.read = Some(ReadScope::Own);
    match key.role {
        Role::Admin => return Err("an admin key cannot be --isolated; choose another --role"),
        Role::Submitter if key.events.is_empty() && key.capacity_keys.is_empty() => {
            return Err("--isolated needs --quota or --event, or the key could use every quota");
        }
        Role::Submitter => {
            key.targets = Some(if key.events.is_empty() {
                Vec::new()
            } else {
                team.clone()
            });
            key.tenants = Some(team);
            key.priority_max = Some(Priority::default());
            key.unfinished_max = Some(ISOLATED_UNFINISHED_MAX);
            key.backoff_max_s = Some(ISOLATED_BACKOFF_MAX_S);
        }
        Role::Worker => {
            key.groups = Some(team);
            key.backoff_max_s = Some(ISOLATED_BACKOFF_MAX_S);
        }
        _ => {}
    }
    Ok(())
}

impl RestrictionArgs {
    /// Replaces the restrictions for which an option was given.
    fn apply(&self, key: &mut KeyRequest) {
        for (list, names, is_none) in [
            (&mut key.targets, &self.targets, self.no_targets),
            (&mut key.groups, &self.groups, self.no_groups),
            (&mut key.tenants, &self.tenants, self.no_tenants),
        ] {
            if is_none || !names.is_empty() {
                *list = Some(names.clone());
            }
        }
        key.read = self.read.or(key.read);
        key.priority_max = self.priority_max.or(key.priority_max);
        key.unfinished_max = self.unfinished_max.or(key.unfinished_max);
        key.backoff_max_s = self.backoff_max.or(key.backoff_max_s);
    }
}
