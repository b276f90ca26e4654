//! Stores events, categories and settings, with optimistic concurrency control.

use crate::model::attribute::{Attribute, DefinitionId, find_attribute};
use crate::model::command::Command;
use crate::model::definitions::{
    Algo, CATEGORIES_MAX, Category, EVENTS_MAX, Event, EventKind, Settings,
};
use crate::model::format::Features;
use crate::model::interned_spec::InternedSpec;
use crate::model::job_spec::JobSpec;
use crate::model::limits::InvalidField;
use crate::model::outcome::{Outcome, Refusal};
use crate::model::preconditions::{check_count, check_revision};
use crate::model::triggers::{EventTriggers, with_kept_attributes};
use crate::model::workflow::{Graph, check_node_targets};
use crate::parts::definitions::Definitions;
use crate::schema::header::{Header, StoredCategory, StoredEvent};
use alloc::boxed::Box;
use alloc::format;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops::Bound;

impl Definitions {
    pub(crate) fn event(&self, id: &str) -> Option<&StoredEvent> {
        self.tables.events.find(id).map(|stored| &**stored)
    }

    pub(crate) fn events_after(&self, id: &str) -> impl Iterator<Item = &StoredEvent> + use<'_> {
        let from = (Bound::Excluded(Box::from(id)), Bound::Unbounded);
        self.tables.events.range(from).map(|(_, stored)| &**stored)
    }

    pub(crate) fn category(&self, id: &str) -> Option<&StoredCategory> {
        self.tables.categories.find(id).map(|stored| &**stored)
    }

    pub(crate) fn categories_after(
        &self,
        id: &str,
    ) -> impl Iterator<Item = &StoredCategory> + use<'_> {
        let from = (Bound::Excluded(Box::from(id)), Bound::Unbounded);
        self.tables
            .categories
            .range(from)
            .map(|(_, stored)| &**stored)
    }

    /// Whether the job's event was deleted (S10).
    pub(crate) fn event_is_missing(&self, interned: &InternedSpec) -> bool {
        interned
            .spec
            .event
            .as_ref()
            .is_some_and(|event| self.event(event).is_none())
    }

    /// The attributes of an event.
    pub(crate) fn event_attributes(&self, event: &str) -> &[Attribute] {
        static WITHOUT_RATES: [Attribute; 1] = [Attribute::NoInheritedRates];
        // Each lookup allocates its key, and most clusters leave both tables empty.
        let format_2 = &self.tables.events_without_inherited_rates;
        if format_2.len() > 0 && format_2.get(&event.into()).is_some() {
            return &WITHOUT_RATES;
        }
        if self.tables.definition_attributes.len() == 0 {
            return &[];
        }
        let id = DefinitionId::Event(event.into());
        self.tables
            .definition_attributes
            .get(&id)
            .map_or(&[], |list| list)
    }

    pub(crate) fn event_triggers(&self, event: &str) -> EventTriggers<'_> {
        EventTriggers::of(self.event_attributes(event))
    }

    /// If a command stores an event, the attributes that the event will have (S198).
    pub(crate) fn attributes_to_store(
        &self,
        command: &Command,
        given: &[Attribute],
    ) -> Option<Vec<Attribute>> {
        let Command::PutEvent { event, .. } = command else {
            return None;
        };
        Some(with_kept_attributes(
            self.event_attributes(&event.id),
            given,
        ))
    }

    /// Whether an event inherits the `rate` limits of its node, category and settings (S7, S73).
    pub(crate) fn inherits_rates(&self, event: &str) -> bool {
        !self
            .event_attributes(event)
            .contains(&Attribute::NoInheritedRates)
    }

    /// How many jobs of an event may run at once (S182).
    pub(crate) fn event_max(&self, event: &str) -> Option<u32> {
        self.event_maxes.get(event).copied()
    }

    pub(super) fn index_event_maxes(&mut self) {
        for (DefinitionId::Event(event), attributes) in self.tables.definition_attributes.iter() {
            let max = find_attribute!(attributes, Max);
            self.event_maxes
                .extend(max.map(|max| (event.clone(), *max)));
        }
    }

    /// Replaces the attributes of an event.
    pub(crate) fn store_event_attributes(
        &mut self,
        event: &str,
        attributes: &[Attribute],
        features: Features,
    ) {
        let id = DefinitionId::Event(event.into());
        self.tables.definition_attributes.remove(&id);
        self.tables
            .events_without_inherited_rates
            .remove(&event.into());
        match find_attribute!(attributes, Max) {
            Some(max) => self.event_maxes.insert(event.into(), *max),
            None => self.event_maxes.remove(event),
        };
        if attributes.is_empty() {
            return;
        }
        if features.has_attributes() {
            self.tables
                .definition_attributes
                .insert(id, attributes.into());
        } else {
            self.tables
                .events_without_inherited_rates
                .insert(event.into(), ());
        }
    }

    pub(crate) fn put_event(
        &mut self,
        event: &Event,
        if_revision: Option<u64>,
        attributes: &[Attribute],
        header: &Header,
    ) -> Result<Outcome, Refusal> {
        event
            .check(header.settings.params_bytes_max)
            .and_then(|()| EventTriggers::of(attributes).check(event))
            .and_then(|()| self.check_graph(event, attributes, header))
            .and_then(|()| check_node_targets(event, attributes))
            .map_err(Refusal::Invalid)?;
        if let Some(category) = &event.category
            && self.category(category).is_none()
        {
            let error = InvalidField::new("category", category, "an existing category");
            return Err(Refusal::Invalid(error));
        }
        self.check_quotas_of(event)?;
        let old = self.event(&event.id);
        let revision = header.next_revision(old.map(|old| old.revision), if_revision)?;
        check_count(old.is_some(), self.tables.events.len(), EVENTS_MAX)?;
        let last_pick = old.and_then(|old| old.last_pick.clone());
        let stored = StoredEvent {
            event: event.clone(),
            revision,
            last_pick,
        };
        self.tables
            .events
            .insert(event.id.clone(), Box::new(stored));
        self.store_event_attributes(&event.id, attributes, header.features());
        self.inherited_specs.clear();
        Ok(Outcome::Stored { revision })
    }

    /// A node's event may be missing, because definitions can be applied in any order (S206).
    fn check_graph(
        &self,
        event: &Event,
        attributes: &[Attribute],
        header: &Header,
    ) -> Result<(), InvalidField> {
        let Some(graph) = find_attribute!(attributes, Graph) else {
            return Ok(());
        };
        graph.check(event, header.settings.params_bytes_max)?;
        let workflow = event.nodes.iter().enumerate().find_map(|(at, node)| {
            let inner = &self.event(node.event.as_ref()?)?.event;
            (inner.kind == EventKind::Workflow).then_some((at, &inner.id))
        });
        workflow.map_or(Ok(()), |(at, id)| {
            Err(Graph::nested_workflow(id).under(&format!("nodes[{at}]")))
        })
    }

    pub(crate) fn delete_event(
        &mut self,
        event: &str,
        if_revision: Option<u64>,
        header: &mut Header,
    ) -> Result<Outcome, Refusal> {
        let key: Box<str> = event.into();
        let Some(old) = self.event(&key) else {
            return Err(Refusal::EventMissing { event: key });
        };
        let revision = old.revision;
        check_revision(if_revision, revision)?;
        self.tables.events.remove(&key);
        self.tables.event_declarations.remove(&key);
        self.tables.tasks.remove(&key);
        self.store_event_attributes(event, &[], header.features());
        header.retire_revision(revision);
        self.inherited_specs.clear();

        Ok(Outcome::Done)
    }

    pub(crate) fn put_category(
        &mut self,
        category: &Category,
        if_revision: Option<u64>,
        header: &Header,
    ) -> Result<Outcome, Refusal> {
        category.check().map_err(Refusal::Invalid)?;
        let old = self.category(&category.id);
        let revision = header.next_revision(old.map(|old| old.revision), if_revision)?;
        check_count(old.is_some(), self.tables.categories.len(), CATEGORIES_MAX)?;
        let stored = StoredCategory {
            category: category.clone(),
            revision,
        };
        self.tables
            .categories
            .insert(category.id.clone(), Box::new(stored));
        self.inherited_specs.clear();
        Ok(Outcome::Stored { revision })
    }

    pub(crate) fn delete_category(
        &mut self,
        category: &str,
        if_revision: Option<u64>,
        header: &mut Header,
    ) -> Result<Outcome, Refusal> {
        let key: Box<str> = category.into();
        let Some(old) = self.category(&key) else {
            return Err(Refusal::UnknownCategory { category: key });
        };
        let revision = old.revision;
        check_revision(if_revision, revision)?;
        // Deleting a category in use would silently remove limits from its events.
        let is_in_it = |stored: &StoredEvent| stored.event.category.as_ref() == Some(&key);
        let used = self
            .tables
            .events
            .iter()
            .find(|(_, stored)| is_in_it(stored));
        if let Some(by) = used.map(|(event, _)| event.clone()) {
            return Err(Refusal::InUse { by });
        }
        self.tables.categories.remove(&key);
        header.retire_revision(revision);
        self.inherited_specs.clear();
        Ok(Outcome::Done)
    }

    /// Stores settings that the caller has validated, and returns their revision.
    pub(crate) fn store_settings(&mut self, settings: &Settings, header: &mut Header) -> u64 {
        header.settings = settings.clone();
        header.settings_revision += 1;
        self.inherited_specs.clear();
        header.settings_revision
    }

    /// Remembers the worker that a job got, if it picks them by `round_robin`.
    pub(crate) fn record_pick(&mut self, spec: &JobSpec, worker: &Arc<str>, header: &mut Header) {
        if spec.algo != Algo::RoundRobin {
            return;
        }
        let pick = Some(Arc::clone(worker));
        match &spec.event {
            Some(event) => {
                self.tables
                    .events
                    .change(event, |event| event.last_pick = pick);
            }
            None => header.last_pick = pick,
        }
    }
}
