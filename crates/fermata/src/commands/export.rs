//! `fermata export`: prints the cluster's definitions as a file for `fermata apply`.

use std::collections::BTreeMap;

use fermata_api::bounds::PAGE_ITEMS_MAX;
use fermata_api::events::{Category, EventDefinition};
use fermata_api::named_quotas::Quota;
use fermata_api::query::{Page, PageQuery};
use fermata_api::settings::{MemoryBudget, Retention, Settings};
use fermata_client::{Client, ClientError};
use fermata_server::normalize::{BUDGET_BYTES_DEFAULT, FAILED_RETENTION_S_DEFAULT};
use serde::ser::Error;
use serde::{Serialize, Serializer};

use crate::config::definitions::{Assigned, Syntax, listed_event};
use crate::config::remote::RemoteArgs;
use crate::error::CommandError;
use crate::output::logging::warn;
use crate::output::printer::{Printer, print_document};
use crate::process::runtime::block_on;

/// What the server shows instead of a query or header value, except to admins.
pub(super) const REDACTED: &str = "<redacted>";

#[derive(Debug, clap::Args)]
#[command(after_help = "\
The output has the settings, quotas, categories and events, without revisions. Only disabled events
have `enabled`, so applying the file later enables none. It includes the headers of start actions,
which may be secrets. Use `fermata backup` to save jobs, usage, credits, overrides and keys too.

Examples:
  fermata export > cluster.json
  fermata export --assignments --format yaml > cluster.yaml")]
pub(crate) struct ExportArgs {
    /// File format
    #[arg(long, value_enum, value_name = "FORMAT", default_value = "json")]
    format: Syntax,
    /// Include the tenants' plans and billing days; applying the file later undoes changes to them
    #[arg(long)]
    assignments: bool,
    /// The default
    #[arg(long, hide = true, conflicts_with = "assignments")]
    no_assignments: bool,
    #[command(flatten)]
    remote: RemoteArgs,
}

pub(super) type AssignedByTenant = BTreeMap<String, Assigned>;

#[derive(Serialize)]
struct Export {
    settings: Settings,
    #[serde(skip_serializing_if = "Option::is_none")]
    memory: Option<MemoryBudget>,
    /// Omitted if it is the default, like the budget.
    #[serde(skip_serializing_if = "Option::is_none")]
    retention: Option<Retention>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    quotas: Vec<Quota>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    assignments: BTreeMap<String, AssignedByTenant>,
    categories: Vec<Category>,
    #[serde(serialize_with = "list_events")]
    events: Vec<EventDefinition>,
}

fn list_events<S: Serializer>(events: &[EventDefinition], to: S) -> Result<S::Ok, S::Error> {
    let listed: Result<Vec<_>, _> = events.iter().map(|it| listed_event(it, true)).collect();
    listed.map_err(S::Error::custom)?.serialize(to)
}

impl Export {
    fn warnings(&self) -> Vec<&'static str> {
        let actions = self
            .events
            .iter()
            .filter_map(|event| event.on_start.as_ref());
        let secrets = Vec::from_iter(actions.flat_map(|action| {
            action
                .headers
                .values()
                .chain(action.url.contains('?').then_some(&action.url))
        }));
        let mut warnings = Vec::new();
        if secrets.iter().any(|value| value.ends_with(REDACTED)) {
            warnings
                .push("start action secrets are redacted; export with an admin key to get them");
        } else if !secrets.is_empty() {
            warnings.push("the export has the URL queries and header values of start actions, which may be secrets");
        }
        warnings
    }
}

pub(crate) fn run(args: &ExportArgs, printer: Printer) -> Result<(), CommandError> {
    let client = args.remote.client()?;
    block_on(async {
        let mut export = Export {
            // Events are read first, so that a category or quota created meanwhile is not missing.
            events: all_pages(async |page| client.list_events(&page).await).await?,
            categories: all_pages(async |page| client.categories(&page).await).await?,
            settings: client.settings().await?,
            memory: custom_budget(&client).await?,
            retention: Some(client.retention().await?)
                .filter(|it| it.failed_retention_s != FAILED_RETENTION_S_DEFAULT),
            quotas: Vec::new(),
            assignments: BTreeMap::new(),
        };
        for_each_quota(&client, |quota| export.quotas.push(quota.normalized())).await?;
        let quotas = export.quotas.iter().filter(|_| args.assignments);
        for name in quotas.filter_map(|quota| quota.name.clone()) {
            let assignments = assignments_of(&client, &name).await?;
            if !assignments.is_empty() {
                export.assignments.insert(name, assignments);
            }
        }
        export.settings.revision = None;
        for category in &mut export.categories {
            category.revision = None;
        }
        for event in &mut export.events {
            event.revision = None;
        }
        for message in export.warnings() {
            warn(printer.format, message);
        }
        let text = args.format.render(&export)?;
        if let Err(reason) = args.format.check_size(&text) {
            warn(
                printer.format,
                &format!("`apply` would refuse this export: {reason}"),
            );
        }
        print_document(&text)
    })
}

/// Omits the default.
async fn custom_budget(client: &Client) -> Result<Option<MemoryBudget>, ClientError> {
    let bytes = client.memory().await?.budget_bytes;
    Ok(bytes
        .filter(|bytes| *bytes != BUDGET_BYTES_DEFAULT)
        .map(MemoryBudget::new))
}

/// Visits each quota's definition and revision.
pub(super) async fn for_each_quota(
    client: &Client,
    mut visit: impl FnMut(Quota),
) -> Result<(), ClientError> {
    let quotas = async |page: PageQuery| client.list_quotas(&page).await;
    for_each_item(quotas, |mut quota| {
        (quota.pool, quota.usage) = (None, None);
        visit(quota);
    })
    .await
}

pub(super) async fn assignments_of(
    client: &Client,
    quota: &str,
) -> Result<AssignedByTenant, ClientError> {
    let mut assignments = AssignedByTenant::new();
    let tenants = async |page: PageQuery| client.assigned_tenants(quota, &page).await;
    for_each_item(tenants, |usage| {
        let assigned = Assigned {
            plan: usage.plan,
            starts_on: usage.starts_on,
        };
        if !assigned.is_empty() {
            assignments.insert(usage.tenant, assigned);
        }
    })
    .await?;
    Ok(assignments)
}

pub(super) async fn all_pages<T>(
    fetch: impl AsyncFn(PageQuery) -> Result<Page<T>, ClientError>,
) -> Result<Vec<T>, ClientError> {
    let mut items = Vec::new();
    for_each_item(fetch, |item| items.push(item)).await?;
    Ok(items)
}

/// Visits a whole list, holding one page at a time.
pub(super) async fn for_each_item<T>(
    fetch: impl AsyncFn(PageQuery) -> Result<Page<T>, ClientError>,
    mut visit: impl FnMut(T),
) -> Result<(), ClientError> {
    let mut after = None;
    loop {
        let query = PageQuery {
            limit: Some(PAGE_ITEMS_MAX),
            after,
            ..PageQuery::default()
        };
        let page = fetch(query).await?;
        page.items.into_iter().for_each(&mut visit);
        after = page.after;
        if after.is_none() {
            return Ok(());
        }
    }
}
