//! Bounds the number of different counts at a key, and warns where its jobs disagree (S197).

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;

use super::Resolver;
use crate::model::id::{ScopeId, bucket_name};
use crate::model::interned_spec::InternedSpec;
use crate::model::job::{Difference, Note};
use crate::model::job_spec::{Source, SourcedLimit};
use crate::model::limits::{Limit, LimitKind};
use crate::model::mismatch;
use crate::model::rate::Rate;

impl Resolver<'_> {
    /// Gives a submission's own `rate` limits the settings of another job, where the key has too many counts. Rejecting the
    /// submission would break programs that compute their counts, which earlier formats accept.
    pub(crate) fn bound_key_counts(self, limits: &mut [SourcedLimit]) {
        if !self.gates.features().counts_keys_per_job() {
            return;
        }
        for own in limits
            .iter_mut()
            .filter(|it| it.source == Source::Submission)
        {
            if let LimitKind::Rate(limit) = &mut own.limit.kind
                && let Some((_, rate)) = (self.gates.jobs)
                    .substitute_at_key(&bucket_name(&limit.key), Rate::of_bucket(limit))
            {
                (limit.count, limit.per_seconds) = (rate.count, rate.window_s.into());
                limit.style = Some(rate.style);
            }
        }
    }

    /// A warning for each key whose settings may not apply to a job. `own` are the limits of its submission.
    pub(crate) fn key_warnings(self, job: &InternedSpec, own: &[Limit]) -> Vec<Note> {
        if !self.gates.features().counts_keys_per_job() {
            return Vec::new();
        }
        let warnings = job.buckets().filter_map(|(name, rate)| {
            let ours = declared_rate(own, name).unwrap_or(rate);
            let substitute = (ours != rate).then(|| self.gates.jobs.substitute_at_key(name, ours));
            let (job, theirs) = substitute
                .flatten()
                .or_else(|| self.differing(name, rate))?;
            Some(Note::Differs(Box::new(Difference {
                what: name.into(),
                ours: mismatch::rate(Some(ours)),
                theirs: mismatch::rate(Some(theirs)),
                job,
            })))
        });
        warnings.collect()
    }

    /// The ID and rate of a job that differs in more than its count, or else an empty ID and the open window's rate.
    fn differing(self, name: &str, ours: Rate) -> Option<(Arc<str>, Rate)> {
        self.gates.jobs.differing_at_key(name, ours).or_else(|| {
            let (_, window) = self.gates.windows.named_window(name, self.gates.now())?;
            let differs = window.settings.without_own_count() != ours.without_own_count();
            (differs && !window.has_only_takes()).then(|| ("".into(), window.settings))
        })
    }
}

fn declared_rate(limits: &[Limit], bucket: &str) -> Option<Rate> {
    let mut enabled = limits.iter().filter(|limit| limit.enabled);
    enabled.find_map(|limit| match &limit.kind {
        LimitKind::Rate(rate) if ScopeId::parse(bucket) == Some(ScopeId::Rate(&rate.key)) => {
            Some(Rate::of_bucket(rate))
        }
        _ => None,
    })
}
