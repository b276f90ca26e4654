//! `fermata event import`: converts xyOps definitions into a file for `fermata apply`.

mod convert;
mod input;
mod triggers;

use std::path::PathBuf;

use fermata_api::decode;
use fermata_api::events::{Category, EventDefinition};
use fermata_api::problem::ProblemDetails;
use fermata_server::normalize;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use self::convert::Converter;
use self::input::{Input, Item, Object};
use crate::config::definitions::{Syntax, all_valid};
use crate::error::CommandError;
use crate::output::logging::warn;
use crate::output::printer::{Format, Printer, print_document};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Reads xyOps events and workflows as plain JSON, API responses, portable data files (XYPDF) or
backups (XYBK). Include their categories, or the limits that they inherit are lost.

Prints the result, and warns about everything that it drops. It does not contact the cluster.

Examples:
  fermata event import --from xyops -f event.json -f category.json > events.json
  gunzip -c backup.gz | fermata event import --from xyops -f - | fermata apply -f -")]
pub(crate) struct ImportArgs {
    /// System that wrote the files
    #[arg(long, value_enum, value_name = "SYSTEM")]
    from: System,
    /// Input file, or `-` for stdin; may be repeated
    #[arg(short, long, value_name = "FILE", required = true)]
    file: Vec<PathBuf>,
    /// Also convert the triggers that cron can express; stop them in the old system before you apply the result
    #[arg(long)]
    schedules: bool,
    /// Format of the result
    #[arg(long, value_enum, value_name = "FORMAT", default_value = "json")]
    format: Syntax,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum System {
    Xyops,
}

#[derive(Serialize)]
struct Definitions {
    categories: Vec<Category>,
    events: Vec<EventDefinition>,
}

pub(crate) fn run(args: &ImportArgs, printer: Printer) -> Result<(), CommandError> {
    let format = printer.format;
    let input = match args.from {
        System::Xyops => Input::read(&args.file, format)?,
    };
    let categories = input.categories.values().map(|item| {
        let mut converter = Converter::default();
        let category = converter.category(item.fields.clone());
        finish(
            item,
            converter,
            category,
            normalize::category_definition,
            format,
        )
    });
    let events = input.events.values().map(|item| {
        let mut converter = Converter::default();
        let event = converter.event(item.fields.clone(), &input, args.schedules);
        finish(item, converter, event, normalize::event_definition, format)
    });
    let definitions = Definitions {
        categories: all_valid(categories, format)?,
        events: all_valid(events, format)?,
    };
    print_document(&args.format.render(&definitions)?)
}

/// Prints a conversion's warnings, and validates its result as the cluster would.
fn finish<T: DeserializeOwned>(
    item: &Item,
    converter: Converter,
    converted: Result<Object, ProblemDetails>,
    validate: fn(T) -> Result<T, ProblemDetails>,
    format: Format,
) -> Result<T, CommandError> {
    for warning in converter.into_warnings() {
        warn(format, &format!("{}: {warning}", item.place));
    }
    converted
        .and_then(|fields| decode::parse(Value::Object(fields).to_string().as_bytes()))
        .and_then(validate)
        .map_err(|problem| input::invalid(&item.place, problem))
}
