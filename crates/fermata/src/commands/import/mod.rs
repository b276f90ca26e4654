//! `fermata event import`: converts xyOps definitions into a file for `fermata apply`.

mod convert;
mod input;
mod triggers;
mod wires;
mod workflow;

use std::path::PathBuf;

use fermata_api::decode;
use fermata_api::events::Category;
use fermata_api::excerpt::excerpt;
use fermata_api::problem::ProblemDetails;
use fermata_server::normalize;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use serde_json::value::RawValue;

use self::convert::Converter;
use self::input::{Input, Item, Object};
use crate::config::definitions::{Syntax, all_valid, listed_event};
use crate::error::CommandError;
use crate::output::logging::warn;
use crate::output::printer::{Format, Printer, print_document};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Reads xyOps events and workflows as plain JSON, API responses, portable data files (XYPDF) or
backups (XYBK). Include their categories, or the limits that they inherit are lost.

Prints the result, and warns about everything that it drops and that affects jobs. It does not
contact the cluster.

Examples:
  fermata event import --from xyops -f event.json -f category.json > events.json
  fermata event import --from xyops --schedules --run cluster -f export.json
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
    /// Who submits the steps of workflows. `cluster` converts those that are wired only on success, with joins
    #[arg(long, value_enum, value_name = "RUNNER", default_value = "caller")]
    run: RunArg,
    /// Format of the result
    #[arg(long, value_enum, value_name = "FORMAT", default_value = "json")]
    format: Syntax,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum System {
    Xyops,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum RunArg {
    Caller,
    Cluster,
}

#[derive(Serialize)]
struct Definitions {
    categories: Vec<Category>,
    events: Vec<Box<RawValue>>,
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
    let events = (input.events.values()).flat_map(|item| events(item, &input, args, format));
    let definitions = Definitions {
        categories: all_valid(categories, format)?,
        events: all_valid(events, format)?,
    };
    print_document(&args.format.render(&definitions)?)
}

/// Converts an event. A workflow is followed by an event for each of its job nodes.
fn events(
    item: &Item,
    input: &Input,
    args: &ImportArgs,
    format: Format,
) -> Vec<Result<Box<RawValue>, CommandError>> {
    let mut converter = Converter {
        has_schedules: args.schedules,
        runs_in_cluster: args.run == RunArg::Cluster,
        ..Converter::default()
    };
    let event = converter.event(item.fields.clone(), input);
    let job_nodes = std::mem::take(&mut converter.job_nodes);
    let event = finish(item, converter, event, normalize::event_definition, format);
    let omits_enabled = !item.fields.contains_key("enabled");
    let mut all = vec![event.and_then(|event| listed_event(&event, omits_enabled))];
    for (node, fields) in job_nodes {
        let place = format!("{}, node {}", item.place, excerpt(&node));
        all.extend(events(&Item { place, fields }, input, args, format));
    }
    all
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
