//! Submissions of permits, or completions, that differ only in their ids, tenants and amounts.

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::mem;

use serde::{Deserialize, Serialize};

use super::check_shape;
use crate::model::attribute::{Attribute, check_attributes};
use crate::model::command::{COMMANDS_PER_ENTRY_MAX, Command};
use crate::model::limits::InvalidField;
use crate::model::quota::Cost;

/// Fits the error types and statuses that clients report.
const BATCHED_DESCRIPTION_BYTES_MAX: usize = 256;

/// Consecutive submissions of permits, or consecutive completions by callers (S168).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PermitBatch {
    template: Template,
    pub(super) items: Vec<Item>,
    /// Item by item, in the order of the template's costs and maximum costs.
    amounts: Vec<u64>,
}

/// A command, into which each item's values are written in turn.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Template {
    command: Command,
    attributes: Vec<Attribute>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Item {
    id: Box<str>,
    request_hash: Option<u64>,
    tenant: Option<Arc<str>>,
}

/// Parameters, values and long descriptions are left out, because an entry's size must bound what it adds to the state.
fn is_batchable(command: &Command, attributes: &[Attribute]) -> bool {
    match command {
        Command::Submit(request) => {
            request.params.is_none() && attributes.contains(&Attribute::Confirm)
        }
        Command::Completed {
            from, description, ..
        } => {
            let has_value = attributes
                .iter()
                .any(|it| matches!(it, Attribute::Value(_)));
            from.is_none() && description.len() <= BATCHED_DESCRIPTION_BYTES_MAX && !has_value
        }
        _ => false,
    }
}

impl Template {
    /// Returns the command unchanged if no batch can have it.
    fn new(command: Command) -> Result<Self, Command> {
        match command {
            Command::With {
                command,
                attributes,
            } if is_batchable(&command, &attributes) => Ok(Self {
                command: *command,
                attributes,
            }),
            command if is_batchable(&command, &[]) => Ok(Self {
                command,
                attributes: Vec::new(),
            }),
            command => Err(command),
        }
    }

    fn costs(&mut self) -> impl Iterator<Item = &mut Cost> {
        self.attributes
            .iter_mut()
            .flat_map(|attribute| match attribute {
                Attribute::Costs(costs) => &mut costs[..],
                Attribute::CostsMax(costs) => Arc::make_mut(costs),
                _ => &mut [],
            })
    }

    /// Writes an item's values, and returns those that the template had.
    fn replace(&mut self, mut item: Item) -> Item {
        match &mut self.command {
            Command::Submit(request) => {
                mem::swap(&mut request.id, &mut item.id);
                mem::swap(&mut request.request_hash, &mut item.request_hash);
            }
            Command::Completed { job, .. } => mem::swap(job, &mut item.id),
            _ => {}
        }
        for attribute in &mut self.attributes {
            if let Attribute::Tenant(tenant) = attribute {
                item.tenant = Some(mem::replace(tenant, item.tenant.unwrap_or_default()));
                break;
            }
        }
        item
    }

    fn fill(&mut self, item: Item, amounts: &mut impl Iterator<Item = u64>) {
        self.replace(item);
        for (cost, amount) in self.costs().zip(amounts) {
            cost.amount = amount;
        }
    }
}

impl PermitBatch {
    /// Turns each run of similar permits or completions into a batch. The outcomes stay the same.
    #[must_use]
    pub fn combine(commands: Vec<Command>) -> Vec<Command> {
        let (mut combined, mut open) = (Vec::new(), None::<Self>);
        for command in commands {
            let mut template = match Template::new(command) {
                Ok(template) => template,
                Err(other) => {
                    combined.extend(open.take().map(Self::into_command));
                    combined.push(other);
                    continue;
                }
            };
            let item = template.replace(Item::default());
            let amounts = Vec::from_iter(template.costs().map(|cost| mem::take(&mut cost.amount)));
            let ended = open.take_if(|batch| {
                batch.template != template || batch.items.len() == COMMANDS_PER_ENTRY_MAX
            });
            combined.extend(ended.map(Self::into_command));
            let batch = open.get_or_insert(Self {
                template,
                items: Vec::new(),
                amounts: Vec::new(),
            });
            batch.items.push(item);
            batch.amounts.extend(amounts);
        }
        combined.extend(open.map(Self::into_command));
        combined
    }

    /// A single item is smaller as a command of its own.
    fn into_command(mut self) -> Command {
        if self.items.len() > 1 {
            return Command::PermitBatch(Box::new(self));
        }
        self.template.fill(
            self.items.pop().unwrap_or_default(),
            &mut self.amounts.into_iter(),
        );
        self.template.command.with(self.template.attributes)
    }

    pub(crate) fn format_of_items(&self) -> u32 {
        let formats = self.template.attributes.iter().map(Attribute::format);
        formats.fold(self.template.command.format(), u32::max)
    }

    pub(crate) fn has_submissions(&self) -> bool {
        matches!(self.template.command, Command::Submit(_))
    }

    /// Passes each item as a command with its attributes, unless the batch is invalid.
    pub(crate) fn for_each(
        &self,
        mut visit: impl FnMut(&Command, &[Attribute]),
    ) -> Result<(), InvalidField> {
        let mut template = self.template.clone();
        if !is_batchable(&template.command, &template.attributes) {
            return Err(InvalidField::new(
                "command",
                "another command",
                "a permit's submission or completion",
            ));
        }
        check_attributes(&template.command, &template.attributes)?;
        check_shape(self.items.len(), template.costs().count(), &self.amounts)?;
        let mut amounts = self.amounts.iter().copied();
        for item in &self.items {
            template.fill(item.clone(), &mut amounts);
            visit(&template.command, &template.attributes);
        }
        Ok(())
    }
}
