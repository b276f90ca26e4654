//! `fermata key`: creates, lists and revokes API keys (S58).

mod create;
mod revoke;

use clap::Subcommand;
use fermata_api::auth::KeyView;
use fermata_client::Client;
use fermata_ids as ids;

use self::create::{CreateArgs, create};
use self::revoke::revoke;
use super::pagination::{ListArgs, show_page};
use crate::config::remote::RemoteArgs;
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
    Create(Box<CreateArgs>),
    /// List keys, without their secrets
    List(ListArgs),
    /// Revoke keys, and show what work their owners still have
    ///
    /// Workers and permits that use a revoked key stop their jobs. Once an owner has no valid key, its
    /// waiting takes and permits are withdrawn. Its jobs for workers stay queued.
    Revoke {
        /// Key ids
        #[arg(required = true)]
        id: Vec<String>,
    },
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

async fn list(client: &Client, args: &ListArgs, printer: Printer) -> Result<(), CommandError> {
    let page = args
        .fetch_unfiltered(async |query| client.keys(&query).await)
        .await?;
    show_page(printer, &page, |printer| {
        let rows: Vec<_> = page.items.iter().map(row).collect();
        let heading = [
            "ID",
            "ROLE",
            "OWNER",
            "LIMITS",
            "BOUND TO",
            "EXPIRES AT",
            "RESTRICTIONS",
        ];
        table(printer, heading, &rows)
    })
}

fn row(key: &KeyView) -> [Cell; 7] {
    let events = key.events.iter().map(|id| ids::join(ids::EVENT, id));
    let capacity_keys = key.capacity_keys.iter().cloned();
    let worker = key.server.iter().map(|id| format!("server:{id}"));
    let bindings: Vec<_> = events.chain(capacity_keys).chain(worker).collect();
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
        maybe(restrictions(key)),
    ]
}

/// A key's restrictions as `field=value` words, if it has any.
fn restrictions(key: &KeyView) -> Option<String> {
    let list = |names: &Vec<String>| format!("[{}]", names.join(","));
    let fields = [
        (
            "read",
            (!key.read.is_all()).then(|| crate::text::json_name(&key.read)),
        ),
        ("targets", key.targets.as_ref().map(list)),
        ("groups", key.groups.as_ref().map(list)),
        ("tenants", key.tenants.as_ref().map(list)),
        (
            "priority_max",
            key.priority_max.map(|it| it.get().to_string()),
        ),
        (
            "unfinished_max",
            key.unfinished_max.map(|it| it.to_string()),
        ),
        ("backoff_max_s", key.backoff_max_s.map(|it| it.to_string())),
    ];
    let set = fields
        .into_iter()
        .filter_map(|(name, value)| Some(format!("{name}={}", value?)));
    Some(set.collect::<Vec<_>>().join(" ")).filter(|it| !it.is_empty())
}
