//! Stores a new job with everything that belongs to it.

use crate::collections::digest::hash_of;
use crate::collections::violations::Required;
use crate::model::access::JobOrigin;
use crate::model::attribute::{Attribute, find_attribute};
use crate::model::format::Features;
use crate::model::interned_spec::InternedSpec;
use crate::model::job::{Difference, Job, JobNumber, Note, ScopeNumber, SpecNumber, State};
use crate::model::job_spec::JobSpec;
use crate::model::quota::JobOptions;
use crate::model::rate::Rate;
use crate::model::resource::CountClass;
use crate::parts::jobs::Jobs;
use crate::parts::jobs::index::states::IndexedState;
use crate::parts::jobs::params::NewParams;
use crate::schema::header::Header;
use alloc::borrow::Cow;
use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;

/// How many different counts submissions can give one key. A start there takes time for each pair of counts that wait.
/// Part of the format.
const COUNTS_PER_KEY_MAX: usize = 16;

pub(crate) struct NewJob<'a> {
    pub(crate) job: Job,
    pub(crate) owner: Option<Arc<str>>,
    pub(crate) options: Option<Arc<JobOptions>>,
    pub(crate) params: Option<NewParams<'a>>,
    pub(crate) attributes: &'a [Attribute],
}

impl Jobs {
    /// Finds or stores a spec. A new one must be given to a job in the same command.
    pub(crate) fn intern(&mut self, spec: Cow<'_, JobSpec>, header: &mut Header) -> SpecNumber {
        if let Some(number) = self.interner.find(&spec) {
            return number;
        }
        header.last.spec += 1;
        let (number, spec) = (SpecNumber(header.last.spec), Arc::new(spec.into_owned()));
        self.tables.specs.insert(number, Arc::clone(&spec));
        self.interner.insert(number, spec);
        number
    }

    /// Stores a job under the next number. An old row that has its id is renamed or evicted.
    pub(crate) fn insert(&mut self, new: NewJob<'_>, header: &mut Header) -> JobNumber {
        header.last.job += 1;
        header.unfinished += u64::from(!matches!(new.job.state, State::Ended(_)));
        let (number, features) = (JobNumber(header.last.job), header.features());
        // First, because the old row may be the only other user of the spec.
        self.interner.acquire_spec(new.job.spec).required();
        self.free_id(&new.job.id);
        self.tables.jobs.insert(number, new.job);
        if let Some(params) = new.params {
            self.store_params(number, params, features);
        }
        if let Some(options) = new.options {
            self.tables.job_options.insert(number, options);
        }
        self.store_attributes(number, new.owner, new.attributes, features);
        self.record_new_job(number, new.attributes);
        self.index_job(number);
        number
    }

    /// Format 2 has no attribute lists, and keeps a trace context with the owner.
    fn store_attributes(
        &mut self,
        job: JobNumber,
        owner: Option<Arc<str>>,
        attributes: &[Attribute],
        features: Features,
    ) {
        let mut origin = JobOrigin { owner, trace: None };
        if features.has_attributes() {
            let listed = attributes.iter().filter(|it| it.is_listed_on_job());
            let listed: Vec<_> = listed.cloned().collect();
            if !listed.is_empty() {
                self.tables.job_attributes.insert(job, listed.into());
            }
        } else {
            origin.trace = find_attribute!(attributes, Trace).copied();
        }
        if origin.owner.is_some() || origin.trace.is_some() {
            self.tables.job_origins.insert(job, origin);
        }
    }

    /// Adds a new or restored job to every index.
    pub(super) fn index_job(&mut self, number: JobNumber) {
        let Some(job) = self.tables.jobs.get(&number).required() else {
            return;
        };
        self.job_ids.insert(hash_of(&*job.id), number.0);
        let tenant = job.current().and_then(|_| self.slot_tenant(number));
        self.states.update(
            number,
            IndexedState::default(),
            IndexedState::of(job),
            tenant,
        );
        if let Some(pool) = job.pool
            && let Some(spec) = self.interner.get(job.spec).required()
        {
            self.members.join(pool, job.spec, spec, number);
        }
        if job.current().is_some() {
            self.count_for_event(number, true);
        }
        self.count_and_list(number);
    }

    /// A warning for each limit on which a job with this spec would disagree with its pool (S35).
    pub(crate) fn mismatches(
        &self,
        pool: ScopeNumber,
        spec: SpecNumber,
        interned: &InternedSpec,
    ) -> Vec<Note> {
        let named = |(other, mut difference): (JobNumber, Difference)| {
            if let Some(other) = self.get(other).required() {
                difference.job = Arc::clone(&other.id);
            }
            Note::Differs(Box::new(difference))
        };
        let differences = self.members.differences(pool, spec, interned);
        differences.into_iter().map(named).collect()
    }

    /// The ID and rate of an unfinished job that has this key with other settings than its count (S197).
    pub(crate) fn differing_at_key(&self, name: &str, rate: Rate) -> Option<(Arc<str>, Rate)> {
        self.id_and_rate(self.members.differing_at_key((name, rate))?, name)
    }

    /// If `rate` would add one count too many to the key, returns the ID and rate of a job whose settings replace
    /// it: the job with the next smaller count, or else with the smallest (S197).
    pub(crate) fn substitute_at_key(&self, name: &str, rate: Rate) -> Option<(Arc<str>, Rate)> {
        let ours = CountClass::of(Some(rate.as_own()?));
        let (mut nearest, mut seen) = (None, 0);
        for (count, job) in self.members.counts_at_key(name) {
            if count == ours {
                return None;
            }
            seen += 1;
            if count < ours || nearest.is_none() {
                nearest = Some(job);
            }
        }
        self.id_and_rate(nearest.filter(|_| seen >= COUNTS_PER_KEY_MAX)?, name)
    }

    fn id_and_rate(&self, number: JobNumber, name: &str) -> Option<(Arc<str>, Rate)> {
        let other = self.get(number)?;
        Some((
            Arc::clone(&other.id),
            self.interned(other).bucket_rate(name)?,
        ))
    }
}
