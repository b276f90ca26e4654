//! `fermata key`: creates, lists and revokes API keys (S58).

use clap::Subcommand;
use fermata_api::auth::{KeyRequest, KeyView, Role, Secret};
use fermata_client::Client;

use super::batch::for_each;
use super::pagination::{ListArgs, show_page};
use crate::config::arguments;
use crate::config::remote::RemoteArgs;
use crate::config::time::ExpiryArgs;
use crate::error::CommandError;
use crate::output::printer::{Printer, Tone};
use crate::output::table::{Cell, cell, maybe, table};
use crate::process::runtime::block_on;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
These commands need an admin key in FERMATA_API_KEY or --api-key-file. The nodes' bootstrap key is
the first one.

Examples:
  fermata key create ops --role admin > ops.key
  fermata key list
  fermata key revoke ops")]
pub(crate) struct KeyArgs {
    #[command(flatten)]
    remote: RemoteArgs,
    #[command(subcommand)]
    action: KeyAction,
}

#[derive(Debug, Subcommand)]
enum KeyAction {
    /// Create a key and print its secret, which is shown only once
    Create(CreateArgs),
    /// List keys, without their secrets
    List(ListArgs),
    /// Revoke keys; workers and permits that use them stop their jobs
    Revoke {
        /// Key ids
        #[arg(required = true)]
        id: Vec<String>,
    },
}

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Only the secret goes to stdout, so it can be redirected to a key file. Run `umask 077` first.

Roles:
  viewer     reads everything except keys, backups and the audit log
  submitter  also launches jobs, and cancels or executes its own
  worker     also registers servers and executes their jobs
  admin      has no restrictions

Examples:
  fermata key create app --role submitter --event sync --for 90d > app.key
  fermata key create cron --role submitter --limits --capacity-key crm   # for fermata exec
  fermata key create w1 --role worker --server w1
  fermata key create w1-next --role worker --server w1 --owner w1        # replaces the key w1")]
struct CreateArgs {
    /// The key's name in lists and in the audit log
    #[arg(value_parser = arguments::id)]
    id: String,
    /// One of viewer, submitter, worker and admin
    #[arg(long, value_parser = role)]
    role: Role,
    /// Share jobs and servers with the other keys of this owner [default: the key's id]
    #[arg(long, value_name = "ID", value_parser = arguments::id)]
    owner: Option<String>,
    /// Let a submitter set limits on a launch, bypassing the event's; `fermata exec` needs this
    #[arg(long)]
    limits: bool,
    /// Restrict a submitter to this event; may be repeated
    #[arg(long = "event", value_name = "ID", value_parser = arguments::id)]
    events: Vec<String>,
    /// Restrict a submitter to this capacity or rate key; may be repeated
    #[arg(long = "capacity-key", value_name = "KEY", value_parser = arguments::key)]
    capacity_keys: Vec<String>,
    /// Restrict a worker to this server
    #[arg(long, value_name = "ID", value_parser = arguments::id)]
    server: Option<String>,
    #[command(flatten)]
    expiry: ExpiryArgs,
}

fn role(text: &str) -> Result<Role, &'static str> {
    serde_json::from_value(text.into()).map_err(|_| "expected viewer, submitter, worker or admin")
}

pub(crate) fn run(args: &KeyArgs, printer: Printer) -> Result<(), CommandError> {
    let client = args.remote.client()?;
    block_on(async {
        match &args.action {
            KeyAction::Create(args) => create(&client, args, printer).await,
            KeyAction::List(args) => list(&client, args, printer).await,
            KeyAction::Revoke { id } => revoke(&client, id, printer).await,
        }
    })
}

async fn create(client: &Client, args: &CreateArgs, printer: Printer) -> Result<(), CommandError> {
    let mut request = KeyRequest::new(&args.id, args.role);
    request.owner = args.owner.clone();
    request.limits = args.limits;
    request.events = args.events.clone();
    request.capacity_keys = args.capacity_keys.clone();
    request.server = args.server.clone();
    request.expires_at = args.expiry.timestamp()?;
    let created = client.create_key(request).await?;
    let CreateArgs { id, role, .. } = args;
    printer.aside(&format!(
        "Created {role} key {id}. Its secret is shown only once.\n"
    ));
    printer.show(&created, |_| format!("{}\n", created.secret.expose()))
}

async fn list(client: &Client, args: &ListArgs, printer: Printer) -> Result<(), CommandError> {
    let page = args
        .fetch_unfiltered(async |query| client.keys(&query).await)
        .await?;
    show_page(printer, &page, |printer| {
        let rows: Vec<_> = page.items.iter().map(row).collect();
        let heading = ["ID", "ROLE", "OWNER", "LIMITS", "BOUND TO", "EXPIRES AT"];
        table(printer, heading, &rows)
    })
}

async fn revoke(client: &Client, ids: &[String], printer: Printer) -> Result<(), CommandError> {
    // A secret in the request's path would end up in errors and logs.
    if ids.iter().any(|id| Secret::is_well_formed(id)) {
        let message = "expected a key's id, but got its secret; `fermata key list` shows the ids";
        return Err(CommandError::Usage(message.to_owned()));
    }
    for_each(ids, printer.format, async |id| {
        let revoked = client.revoke_key(id).await;
        revoked.map_err(|error| CommandError::for_item("key", id, error))?;
        let response = serde_json::json!({ "revoked": id });
        printer.show_next(&response, |_| format!("{id} revoked\n"))
    })
    .await
}

fn row(key: &KeyView) -> [Cell; 6] {
    let events = key.events.iter().map(|id| format!("event:{id}"));
    let capacity_keys = key.capacity_keys.iter().map(|key| format!("cap:{key}"));
    let server = key.server.iter().map(|id| format!("server:{id}"));
    let bindings: Vec<_> = events.chain(capacity_keys).chain(server).collect();
    [
        cell(&key.id),
        cell(key.role),
        cell(&key.owner),
        cell(if key.limits { "yes" } else { "no" }),
        maybe((!bindings.is_empty()).then(|| bindings.join(","))),
        match key.expires_at {
            Some(at) if key.expired => Cell::new(Tone::Bad, format!("{at} (expired)")),
            at => maybe(at),
        },
    ]
}
