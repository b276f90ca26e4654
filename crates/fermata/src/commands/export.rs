//! `fermata export`: prints the cluster's definitions as a file for `fermata apply`.

use std::collections::BTreeMap;

use fermata_api::bounds::PAGE_ITEMS_MAX;
use fermata_api::events::{Category, EventDefinition};
use fermata_api::named_quotas::Quota;
use fermata_api::problem::ErrorCode;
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
/// The first format with declared units, and with billing days of tenants.
pub(super) const LEDGER_FORMAT: u32 = 5;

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
    /// Omitted if empty, because released versions of `apply` refuse the section.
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
            retention: retention(&client)
                .await?
                .filter(|it| it.failed_retention_s != FAILED_RETENTION_S_DEFAULT),
            quotas: Vec::new(),
            assignments: BTreeMap::new(),
        };
        for_each_quota(&client, |quota| export.quotas.push(quota.normalized())).await?;
        let has_billing_days = has_billing_days(&client).await?;
        let quotas = export.quotas.iter().filter(|_| args.assignments);
        let assignable = quotas.filter(|it| !it.plans.is_empty() || has_billing_days);
        for name in assignable.filter_map(|quota| quota.name.clone()) {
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

/// Omits the default, so that the export also applies to a cluster on format 1, which has no budget.
async fn custom_budget(client: &Client) -> Result<Option<MemoryBudget>, ClientError> {
    let bytes = match client.memory().await {
        Err(error) if is_unsupported(&error) => None,
        memory => memory?.budget_bytes,
    };
    Ok(bytes
        .filter(|bytes| *bytes != BUDGET_BYTES_DEFAULT)
        .map(MemoryBudget::new))
}

/// How long failed jobs are kept. A cluster before format 3 has no such setting.
pub(super) async fn retention(client: &Client) -> Result<Option<Retention>, ClientError> {
    match client.retention().await {
        Err(error) if is_unsupported(&error) => Ok(None),
        retention => retention.map(Some),
    }
}

/// Visits each quota's definition and revision. A cluster before format 3 has none.
pub(super) async fn for_each_quota(
    client: &Client,
    mut visit: impl FnMut(Quota),
) -> Result<(), ClientError> {
    let quotas = async |page: PageQuery| client.list_quotas(&page).await;
    let visited = for_each_item(quotas, |mut quota| {
        (quota.pool, quota.usage) = (None, None);
        visit(quota);
    });
    match visited.await {
        Err(error) if is_unsupported(&error) => Ok(()),
        visited => visited,
    }
}

/// Whether even a quota without plans may have assignments.
pub(crate) async fn has_billing_days(client: &Client) -> Result<bool, ClientError> {
    if let Some(format) = client.last_seen_format() {
        return Ok(format >= LEDGER_FORMAT);
    }
    // The node is older, or a proxy has dropped the header.
    match client.cluster_format().await {
        Err(error) if is_unsupported(&error) => Ok(false),
        view => Ok(view?.format >= LEDGER_FORMAT),
    }
}

pub(super) async fn assignments_of(
    client: &Client,
    quota: &str,
) -> Result<AssignedByTenant, ClientError> {
    let mut assignments = AssignedByTenant::new();
    let tenants = async |page: PageQuery| match client.assigned_tenants(quota, &page).await {
        // An older node can only list all tenants, which has the same cursor.
        Err(error) if error.code() == Some(ErrorCode::InvalidRequest) => {
            client.quota_tenants(quota, &page).await
        }
        tenants => tenants,
    };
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

/// Whether the node or the cluster's format is too old for the request.
fn is_unsupported(error: &ClientError) -> bool {
    matches!(
        error.code(),
        Some(ErrorCode::NotFound | ErrorCode::MembershipConflict)
    )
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
