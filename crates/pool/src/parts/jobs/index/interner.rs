//! Reference-counted job specs, so that jobs with the same spec share one copy.

use crate::collections::sorted::SortedMap;
use crate::collections::violations::Required;
use crate::model::interned_spec::InternedSpec;
use crate::model::job::SpecNumber;
use crate::model::job_spec::JobSpec;
use alloc::sync::Arc;

#[derive(Debug, Default)]
pub(crate) struct Interner {
    by_spec: SortedMap<Arc<JobSpec>, SpecNumber>,
    by_number: SortedMap<SpecNumber, (Arc<InternedSpec>, u64)>,
}

impl Interner {
    pub(crate) fn get(&self, number: SpecNumber) -> Option<&Arc<InternedSpec>> {
        self.by_number.get(&number).map(|(interned, _)| interned)
    }

    pub(crate) fn find(&self, spec: &JobSpec) -> Option<SpecNumber> {
        self.by_spec.get(spec).copied()
    }

    /// A spec with its derived values, which are computed only if it is not interned.
    pub(crate) fn describe(&self, spec: JobSpec) -> Arc<InternedSpec> {
        let known = self.find(&spec).and_then(|number| self.get(number));
        known.map_or_else(|| Arc::new(InternedSpec::of(Arc::new(spec))), Arc::clone)
    }

    /// Adds a spec with a reference count of zero.
    pub(crate) fn insert(&mut self, number: SpecNumber, spec: Arc<JobSpec>) {
        let interned = Arc::new(InternedSpec::of(Arc::clone(&spec)));
        self.by_spec.insert(spec, number);
        self.by_number.insert(number, (interned, 0));
    }

    /// Increments the reference count. Returns `None` for an unknown spec.
    pub(crate) fn acquire_spec(&mut self, number: SpecNumber) -> Option<Arc<InternedSpec>> {
        let (interned, uses) = self.by_number.get_mut(&number)?;
        *uses += 1;
        Some(Arc::clone(interned))
    }

    /// Decrements the reference count. Returns whether the spec was removed.
    pub(crate) fn release(&mut self, number: SpecNumber) -> bool {
        let Some((interned, uses)) = self.by_number.get_mut(&number).required() else {
            return false;
        };
        *uses = uses.saturating_sub(1);
        if *uses > 0 {
            return false;
        }
        let spec = Arc::clone(&interned.spec);
        self.by_number.remove(&number);
        self.by_spec.remove(&spec);
        true
    }

    /// Whether any spec is unreferenced, which means that the state is inconsistent.
    pub(crate) fn has_unused(&self) -> bool {
        self.by_number.values().any(|(_, uses)| *uses == 0)
    }
}
