//! `fermata category`: lists, shows and deletes categories.

use clap::Subcommand;
use fermata_api::events::Category;

use super::batch::for_each;
use super::pagination::{ListArgs, show_page};
use crate::config::arguments::id;
use crate::config::remote::RemoteArgs;
use crate::error::CommandError;
use crate::output::limits::limit;
use crate::output::printer::Printer;
use crate::output::table::{Cell, cell, fields, maybe, table};
use crate::process::runtime::block_on;

#[derive(Debug, clap::Args)]
#[command(after_help = "Use `fermata apply` to create or change a category.")]
pub(crate) struct CategoryArgs {
    #[command(flatten)]
    remote: RemoteArgs,
    #[command(subcommand)]
    action: CategoryAction,
}

#[derive(Debug, Subcommand)]
enum CategoryAction {
    /// List categories
    List(ListArgs),
    /// Show a category
    #[command(visible_alias = "get")]
    Show {
        /// Category id
        #[arg(value_parser = id)]
        id: String,
    },
    /// Delete categories
    Delete {
        /// Category ids
        #[arg(required = true, value_parser = id)]
        id: Vec<String>,
    },
}

pub(crate) fn run(args: &CategoryArgs, printer: Printer) -> Result<(), CommandError> {
    let client = args.remote.client()?;
    block_on(async {
        match &args.action {
            CategoryAction::List(list) => {
                let page = list
                    .fetch_unfiltered(async |query| client.categories(&query).await)
                    .await?;
                show_page(printer, &page, |printer| {
                    let rows: Vec<_> = page.items.iter().map(row).collect();
                    table(printer, ["CATEGORY", "LIMITS", "REVISION", "TITLE"], &rows)
                })
            }
            CategoryAction::Show { id } => {
                let category = client.category(id).await?;
                printer.show(&category, |printer| {
                    let names = ["category", "limits", "revision", "title"];
                    fields(printer, names.into_iter().zip(row(&category).map(Some)))
                })
            }
            CategoryAction::Delete { id } => {
                for_each(id, printer.format, async |id| {
                    let deleted = client.delete_category(id).await;
                    deleted.map_err(|error| CommandError::for_item("category", id, error))?;
                    let response = serde_json::json!({ "deleted": id });
                    printer.show_next(&response, |_| format!("{id} deleted\n"))
                })
                .await
            }
        }
    })
}

fn row(category: &Category) -> [Cell; 4] {
    let limits: Vec<_> = category.limits.iter().map(limit).collect();
    [
        maybe(category.id.as_ref()),
        cell(limits.join("; ")),
        maybe(category.revision),
        maybe(category.title.as_ref()),
    ]
}
