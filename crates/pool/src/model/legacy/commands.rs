//! Converts between attributes and the commands that format 2 has in their place (S74).

use crate::model::attribute::{Attribute, check_attributes, find_attribute};
use crate::model::command::Command;
use crate::model::format::Features;
use crate::model::quota::{JobOptions, Report};
use crate::model::submission::Submission;
use crate::model::trace::TraceContext;
use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;

/// A pattern for the commands that attributes replace.
macro_rules! legacy_command {
    () => {
        Command::SubmitWith { .. }
            | Command::SubmitWithOptions { .. }
            | Command::CompletedWithReport { .. }
            | Command::PutEventWith { .. }
            | Command::PutLargeOverride { .. }
    };
}

pub(crate) use legacy_command;

impl Command {
    /// The equivalent command for a cluster on this format. A command that the format cannot
    /// express is returned unchanged. The tests write old logs with it.
    #[must_use]
    pub fn for_format(self, format: u32) -> Command {
        match self {
            Command::By { actor, command } => Command::By {
                actor,
                command: Box::new(command.for_format(format)),
            },
            command if Features::of(format).has_attributes() => upgrade(command),
            command if command.has_named_quota_values() => command,
            Command::With {
                command,
                attributes,
            } if fits_format_2(&command, &attributes) => downgrade(*command, &attributes),
            command => command,
        }
    }
}

/// Replaces a legacy command by its form with attributes.
pub(crate) fn upgrade(command: Command) -> Command {
    match command {
        Command::SubmitWith {
            request,
            key,
            trace,
        } => Command::Submit(request).with(job_attributes(JobOptions::NONE, key, trace)),
        Command::SubmitWithOptions {
            request,
            options,
            key,
            trace,
        } => Command::Submit(request).with(job_attributes(*options, key, trace)),
        Command::CompletedWithReport {
            job,
            attempt,
            code,
            description,
            from,
            report,
        } => Command::Completed {
            job,
            attempt,
            code,
            description,
            from,
        }
        .with(report.into_attributes()),
        Command::PutEventWith {
            event,
            if_revision,
            inherit_rates,
        } => {
            let attribute = (!inherit_rates).then_some(Attribute::NoInheritedRates);
            Command::PutEvent { event, if_revision }.with(Vec::from_iter(attribute))
        }
        Command::PutLargeOverride {
            scope,
            sizes,
            count,
        } => Command::PutOverride { scope, sizes }.with([Attribute::Count(count)].into()),
        current => current,
    }
}

pub(crate) fn job_attributes(
    options: JobOptions,
    key: Option<Arc<str>>,
    trace: Option<TraceContext>,
) -> Vec<Attribute> {
    let attributes = [
        (!options.costs.is_empty()).then_some(Attribute::Costs(options.costs)),
        options.tenant.map(Attribute::Tenant),
        (options.drops_inherited_rates).then_some(Attribute::NoInheritedRates),
        key.map(Attribute::Key),
        trace.map(Attribute::Trace),
    ];
    attributes.into_iter().flatten().collect()
}

fn fits_format_2(command: &Command, attributes: &[Attribute]) -> bool {
    let is_known = |attribute: &Attribute| {
        matches!(
            attribute,
            Attribute::Trace(_)
                | Attribute::Costs(_)
                | Attribute::Tenant(_)
                | Attribute::NoInheritedRates
                | Attribute::Throttle(_)
                | Attribute::Count(_)
        ) || matches!(
            (attribute, command),
            (Attribute::Key(_), Command::Submit(_))
        )
    };
    attributes.iter().all(is_known) && check_attributes(command, attributes).is_ok()
}

fn downgrade(command: Command, attributes: &[Attribute]) -> Command {
    match (command, attributes) {
        (command, []) => command,
        (Command::Submit(request), _) => {
            let options = Submission::new(&request, attributes).options;
            let key = find_attribute!(attributes, Key).cloned();
            let trace = find_attribute!(attributes, Trace).copied();
            if options.is_default() {
                return Command::SubmitWith {
                    request,
                    key,
                    trace,
                };
            }
            Command::SubmitWithOptions {
                request,
                options: Box::new(options),
                key,
                trace,
            }
        }
        (
            Command::Completed {
                job,
                attempt,
                code,
                description,
                from,
            },
            _,
        ) => Command::CompletedWithReport {
            job,
            attempt,
            code,
            description,
            from,
            report: Box::new(Report::from_attributes(attributes)),
        },
        (Command::PutEvent { event, if_revision }, [Attribute::NoInheritedRates]) => {
            Command::PutEventWith {
                event,
                if_revision,
                inherit_rates: false,
            }
        }
        (Command::PutOverride { scope, sizes }, &[Attribute::Count(count)]) => {
            Command::PutLargeOverride {
                scope,
                sizes,
                count,
            }
        }
        (command, _) => command.with(attributes.to_vec()),
    }
}
