//! Adds schedules, firings and notifications to the scenarios with events (S198–S203).
//!
//! A command is built from the state before its entry, so a second one for an event is stale, as after a failover.

use fermata_pool::attribute::Attribute;
use fermata_pool::command::Command;
use fermata_pool::time::Instant;
use fermata_pool::triggers::{Firing, Notification};
use proptest::prelude::*;

use super::event_scenarios::{self, EVENTS};
use super::fair_openings::step_after;
use super::history::Model;
use super::scenarios::{JOBS_MAX, Operation, Scenario};
use super::strategies::id;

#[derive(Clone, Debug)]
pub(crate) enum TriggerOperation {
    /// Stores an event with these attributes. It is disabled if the flag is set.
    Edit(u8, Vec<Attribute>, bool),
    /// Fires this many due times, of which the fourth is the present. The last number makes the job's ID unique.
    Fire(u8, u8, u64),
    /// Reports all cases but this many.
    Notify(u8, u8, u64),
}

impl TriggerOperation {
    pub(crate) fn command(&self, model: &Model, next: usize, at: Instant) -> Option<Command> {
        let (Self::Edit(number, ..) | Self::Fire(number, ..) | Self::Notify(number, ..)) = self;
        let id = id("e", *number);
        let (event, revision) = model.event(&id).filter(|_| model.has_format(7))?;
        let records = model.trigger_records();
        Some(match self {
            Self::Edit(_, attributes, is_disabled) => {
                let (mut event, if_revision) = (Box::new(event.clone()), None);
                event.enabled = !is_disabled;
                Command::PutEvent { event, if_revision }.with(attributes.clone())
            }
            _ if next >= JOBS_MAX + 16 => return None,
            Self::Fire(_, count, unique) => {
                let mut firing = Firing::default();
                (firing.revision, firing.watermark) =
                    (revision, records.sources.get(&id)?.watermark);
                let step_us = at.since_us(firing.watermark) / 4;
                let steps = (1..=i64::from(*count)).filter(|_| step_us > 0);
                firing.due = steps
                    .map(|it| firing.watermark.plus_us(it * step_us))
                    .collect();
                let are_disks_full = unique % 8 == 0;
                firing.job = (!are_disks_full).then(|| format!("t{unique}").into());
                firing.event = id;
                Command::Fire(Box::new(firing))
            }
            Self::Notify(_, left_out, unique) => {
                let mut notification = Notification::default();
                let cases = records.targets.get(&id)?.cases.len() as u64;
                notification.last = cases.saturating_sub((*left_out).into());
                (notification.event, notification.job) = (id, format!("t{unique}").into());
                Command::Notify(Box::new(notification))
            }
        })
    }
}

fn edit() -> impl Strategy<Value = TriggerOperation> {
    let omitted_or =
        |values: Vec<Attribute>| prop::option::weighted(0.5, prop::sample::select(values));
    (0..EVENTS, prop::bool::weighted(0.1)).prop_flat_map(move |(event, is_disabled)| {
        let schedules = ["@daily", "@daily", "@hourly"].map(|it| vec![it.into()]);
        let schedules = schedules.into_iter().chain([Vec::new()]);
        let targets = [1, 1, 2].map(|offset| Some(id("e", (event + offset) % EVENTS)));
        let fields = [
            omitted_or(schedules.map(Attribute::Schedule).collect()),
            omitted_or(
                targets
                    .into_iter()
                    .chain([None])
                    .map(Attribute::Notify)
                    .collect(),
            ),
            omitted_or([Some("a".into()), None].map(Attribute::EventTenant).into()),
            omitted_or([0, 2, 90].map(Attribute::QueueTimeout).into()),
        ];
        fields.prop_map(move |it| {
            TriggerOperation::Edit(event, it.into_iter().flatten().collect(), is_disabled)
        })
    })
}

fn operation() -> impl Strategy<Value = TriggerOperation> {
    let numbers = |most: u8| (0..EVENTS, 0..=most, any::<u64>());
    prop_oneof![
        1 => edit(),
        5 => numbers(4).prop_map(|(event, count, unique)| TriggerOperation::Fire(event, count, unique)),
        3 => numbers(1).prop_map(|(event, left, unique)| TriggerOperation::Notify(event, left, unique)),
    ]
}

pub(crate) fn scenario() -> impl Strategy<Value = Scenario> {
    let operations = prop::collection::vec(prop::collection::vec(operation(), 0..3), 32);
    // Shrinking would make the IDs equal.
    (event_scenarios::scenario(), operations.no_shrink()).prop_map(|(mut scenario, operations)| {
        for (step, operations) in scenario.steps.iter_mut().zip(operations) {
            (step.operations).extend(operations.into_iter().map(Operation::Triggers));
        }
        let first = (0..EVENTS).map(|event| {
            let schedule = Attribute::Schedule(vec!["@daily".into()]);
            let notify = Attribute::Notify(Some(id("e", (event + 1) % EVENTS)));
            // Its runs are rejected unless they can start at once.
            let timeout = (event == 0).then_some(Attribute::QueueTimeout(0));
            let attributes = [schedule, notify].into_iter().chain(timeout).collect();
            Operation::Triggers(TriggerOperation::Edit(event, attributes, false))
        });
        scenario.steps.insert(0, step_after(0, first.collect()));
        scenario
    })
}
