//! Combines the limits of a submission with those that it inherits (S7).

use crate::model::attribute::{Attribute, find_attribute};
use crate::model::definitions::{Event, EventKind, Node};
use crate::model::job::SpecNumber;
use crate::model::job_spec::{Source, SourcedLimit, by_precedence};
use crate::model::limits::{Limit, LimitKind};
use crate::model::quota::JobOptions;
use crate::parts::definitions::Definitions;
use crate::schema::header::Header;
use alloc::boxed::Box;
use alloc::vec::Vec;

impl Definitions {
    /// The first limit of each type from the submission, event, workflow node, category and settings.
    pub(crate) fn resolve(
        &self,
        request: &[Limit],
        event: Option<&Event>,
        node: &[Limit],
        header: &Header,
    ) -> Vec<SourcedLimit> {
        let settings = &header.settings;
        let category = event
            .and_then(|event| event.category.as_ref())
            .and_then(|category| self.category(category))
            .map_or(&[][..], |stored| &stored.category.limits);
        let universal = match event.map(|event| event.kind) {
            Some(EventKind::Workflow) => &settings.universal_workflow_limits,
            _ => &settings.universal_event_limits,
        };
        let mut limits = by_precedence(&[
            (Source::Submission, request),
            (Source::Event, event.map_or(&[][..], |event| &event.limits)),
            (Source::Node, node),
            (Source::Category, category),
            (Source::Universal, universal),
        ]);
        if event.is_some_and(|event| !self.inherits_rates(&event.id)) {
            drop_rates_after(Source::Event, &mut limits);
        }
        limits
    }

    /// Like `resolve`, for a submission that may drop inherited rates.
    pub(crate) fn resolve_for(
        &self,
        options: &JobOptions,
        request: &[Limit],
        event: Option<&Event>,
        node: &[Limit],
        header: &Header,
    ) -> Vec<SourcedLimit> {
        let mut limits = self.resolve(request, event, node, header);
        if options.drops_inherited_rates {
            drop_rates_after(Source::Submission, &mut limits);
        }
        limits
    }

    /// Whether a node's step is in its event's pool, because a `job` limit other than the node's applies to it.
    /// `workflow` has the attributes of its workflow or run (S219).
    pub(crate) fn uses_event_pool(
        &self,
        node: &Node,
        workflow: &[Attribute],
        header: &Header,
    ) -> bool {
        let follows_events = header.features().pools_steps_by_event()
            && find_attribute!(workflow, Graph).is_some()
            && !workflow.contains(&Attribute::NodePools);
        let event = node.event.as_ref().and_then(|id| self.event(id));
        event.filter(|_| follows_events).is_some_and(|stored| {
            let limits = self.resolve(&[], Some(&stored.event), &node.limits, header);
            let mut job_limits = limits
                .iter()
                .filter(|it| matches!(it.limit.kind, LimitKind::Job(_)));
            job_limits.any(|it| it.source != Source::Node)
        })
    }

    /// The cached spec of a submission that inherits everything. Its last job may have been evicted since.
    pub(crate) fn inherited_spec(&self, event: &str) -> Option<SpecNumber> {
        self.inherited_specs.get(event).copied()
    }

    pub(crate) fn cache_inherited_spec(&mut self, event: Box<str>, spec: SpecNumber) {
        self.inherited_specs.insert(event, spec);
    }
}

/// Drops the `rate` limits of all sources with a lower precedence than `last` (S73).
fn drop_rates_after(last: Source, limits: &mut Vec<SourcedLimit>) {
    limits.retain(|it| it.source <= last || !matches!(it.limit.kind, LimitKind::Rate(_)));
}
