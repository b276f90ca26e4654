//! `fermata event import`: converts xyOps definitions into a file for `fermata apply`.

mod convert;
mod input;
mod limits;
mod precedence;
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
use self::workflow::StepEvent;
use crate::config::definitions::{Syntax, all_valid, listed_event};
use crate::error::CommandError;
use crate::output::logging::warn;
use crate::output::printer::{Format, Printer, print_document};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Reads xyOps events and workflows as plain JSON, API responses, portable data files (XYPDF) or
backups (XYBK). Include their categories, and xyOps's config.json for its universal limits, or the
limits that they inherit are lost. A job without a retry limit gets one of 0, so that it never runs
twice, as in xyOps.

Prints the result, and warns about everything that it drops and that affects jobs. It does not
contact the cluster.

Examples:
  fermata event import --from xyops -f event.json -f category.json -f config.json > events.json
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
    warn_of_universal_limits(&input, format);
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

fn warn_of_universal_limits(input: &Input, format: Format) {
    if input.universal_limits.is_empty() {
        let warning = "if xyOps has universal limits, add its config.json with -f: a job without a \
                       retry limit gets one of 0, which overrides any in the cluster's settings";
        warn(format, warning);
    }
    let mut converter = Converter::default();
    for (list, limits) in &input.universal_limits {
        converter.limits(&format!("{list}."), limits.clone());
    }
    for warning in converter.into_warnings() {
        warn(format, &format!("job_universal_limits: {warning}"));
    }
}

/// Converts an event. A workflow is followed by the events that serve only one of its nodes.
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
    let step_events = std::mem::take(&mut converter.step_events);
    let mut all = vec![listed(item, converter, event, format)];
    let of_steps = step_events.into_iter();
    all.extend(of_steps.map(|step| step_event(step, item, input, format)));
    all
}

fn step_event(
    step: StepEvent,
    workflow: &Item,
    input: &Input,
    format: Format,
) -> Result<Box<RawValue>, CommandError> {
    let item = Item {
        place: format!("{}, node {}", workflow.place, excerpt(&step.node)),
        fields: step.source,
    };
    let mut converter = Converter {
        node_limits: step.limits,
        ..Converter::default()
    };
    // A copy is converted under the original's ID, so that both count toward one `day` limit.
    let mut event = converter.event(item.fields.clone(), input);
    if let Ok(event) = &mut event {
        event.insert("id".into(), step.id.into());
    }
    if step.is_copy {
        // The original and the node have had these warnings.
        converter = Converter::default();
    }
    listed(&item, converter, event, format)
}

fn listed(
    item: &Item,
    converter: Converter,
    event: Result<Object, ProblemDetails>,
    format: Format,
) -> Result<Box<RawValue>, CommandError> {
    let event = finish(item, converter, event, normalize::event_definition, format)?;
    listed_event(&event, !item.fields.contains_key("enabled"))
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
