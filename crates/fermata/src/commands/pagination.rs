//! Pagination for the list commands.

use std::future::Future;

use fermata_api::bounds::PAGE_ITEMS_MAX;
use fermata_api::query::{Page, PageQuery};
use fermata_client::ClientError;
use serde::Serialize;

use crate::config::arguments::number;
use crate::error::CommandError;
use crate::output::printer::{Format, Printer};
use crate::text::printable;

#[derive(Clone, Debug, clap::Args)]
pub(crate) struct ListArgs {
    /// Maximum number of items to show
    #[arg(
        long,
        value_name = "NUMBER",
        default_value_t = 100,
        value_parser = number(1..=1_000_000_u32)
    )]
    limit: u32,
    /// Pagination cursor from the previous page
    #[arg(long, value_name = "CURSOR")]
    after: Option<String>,
}

impl ListArgs {
    /// Whether a list without `--sort` is ranked instead of ordered by name. Scripts rely on the order
    /// of JSON, and a cursor of the form `NUMBER/…` continues a ranked list.
    pub(crate) fn is_ranked_by_default(&self, printer: Printer) -> bool {
        let Some(after) = &self.after else {
            return printer.format == Format::Text;
        };
        let number = after.split_once('/').map(|(number, _)| number);
        number.is_some_and(|it| it.parse::<u64>().is_ok())
    }

    pub(crate) fn is_first_page(&self) -> bool {
        self.after.is_none()
    }

    /// Fetches a list that has no filters.
    pub(crate) async fn fetch_unfiltered<T, F, P>(&self, page: F) -> Result<Page<T>, CommandError>
    where
        F: Fn(PageQuery) -> P,
        P: Future<Output = Result<Page<T>, ClientError>>,
    {
        self.fetch(|limit, after| {
            page(PageQuery {
                limit: Some(limit),
                after,
                ..PageQuery::default()
            })
        })
        .await
    }

    /// Fetches pages until `--limit` or the end of the list.
    pub(crate) async fn fetch<T, F, P>(&self, page: F) -> Result<Page<T>, CommandError>
    where
        F: Fn(u32, Option<String>) -> P,
        P: Future<Output = Result<Page<T>, ClientError>>,
    {
        let mut fetched = Page {
            items: Vec::new(),
            after: self.after.clone(),
        };
        let mut left = self.limit;
        loop {
            let next = page(left.min(PAGE_ITEMS_MAX), fetched.after.take()).await?;
            left = left.saturating_sub(u32::try_from(next.items.len()).unwrap_or(u32::MAX));
            fetched.items.extend(next.items);
            fetched.after = next.after;
            if fetched.after.is_none() || left == 0 {
                return Ok(fetched);
            }
        }
    }
}

/// Prints a page. The hint for a truncated list goes to stderr, so that pipes get only rows.
pub(crate) fn show_page<T: Serialize>(
    printer: Printer,
    page: &Page<T>,
    text: impl FnOnce(Printer) -> String,
) -> Result<(), CommandError> {
    printer.show(page, text)?;
    show_next_cursor(printer, page);
    Ok(())
}

pub(crate) fn show_next_cursor<T>(printer: Printer, page: &Page<T>) {
    if let Some(after) = &page.after {
        printer.aside(&format!("\nNext page: --after {}\n", quoted(after)));
    }
}

/// Quotes for a POSIX shell, since keys are untrusted and the hint is meant to be pasted.
pub(super) fn quoted(word: &str) -> String {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"._:-@".contains(&byte);
    if !word.is_empty() && word.bytes().all(is_plain) {
        word.to_owned()
    } else if printable(word) != word {
        let bytes: Vec<_> = word.bytes().map(|byte| format!("\\x{byte:02x}")).collect();
        format!("$'{}'", bytes.concat())
    } else {
        format!("'{}'", word.replace('\'', r"'\''"))
    }
}
