//! Builds histories with one pool and one window. Times are in milliseconds.

use fermata_audit::quota::{
    Backoff, Clear, Completion, Disposition, History, Invariant, Job, JobEnd, Quota, Span, Start,
    Style, Take, Throttle, check,
};
use fermata_audit::{LogPlace, SubmissionPlace};

pub(crate) const POOL: &str = "cap:p";
pub(crate) const WINDOW: &str = "rate:w";
pub(crate) const BUCKET: Style = Style::TokenBucket { burst: 10 };
pub(crate) const STYLES: [Style; 3] = [Style::Fixed, Style::Sliding, BUCKET];

pub(crate) fn at(ms: i64) -> Span {
    Span::at(ms * 1_000)
}

pub(crate) fn between(from_ms: i64, to_ms: i64) -> Span {
    Span::new(from_ms * 1_000, to_ms * 1_000)
}

pub(crate) fn unknown(ms: i64) -> Span {
    Span::since(ms * 1_000)
}

/// Submissions and starts are in the order of the calls.
#[derive(Clone)]
pub(crate) struct Builder(pub(crate) History);

impl Builder {
    /// The window allows 10 units in 10 s.
    pub(crate) fn new(style: Style) -> Self {
        let quota = Quota {
            count: 10,
            window_s: 10,
            style,
        };
        Self(History {
            quotas: [(WINDOW.to_owned(), quota)].into(),
            ..History::default()
        })
    }

    /// Submits a job at time 0. The first letter of its ID is its tenant.
    pub(crate) fn submit(mut self, id: &str, cost: u64) -> Self {
        let number = self.0.jobs.len() as u64;
        let job = Job {
            pool: POOL.to_owned(),
            tenant: Some(id[..1].to_owned()),
            costs: [(WINDOW.to_owned(), cost)].into(),
            submitted: Some(SubmissionPlace { number, at_us: 0 }),
            end: Some(JobEnd {
                attempts: 0,
                at_us: i64::MAX,
            }),
            ..Job::default()
        };
        self.0.jobs.insert(id.to_owned(), job);
        self
    }

    pub(crate) fn edit(mut self, id: &str, edit: impl FnOnce(&mut Job)) -> Self {
        edit(self.0.jobs.get_mut(id).unwrap());
        self
    }

    fn attempt(&self, id: &str) -> u32 {
        self.0.jobs[id].end.unwrap().attempts
    }

    /// Adds an attempt without recording its start.
    pub(crate) fn unobserved(self, id: &str) -> Self {
        self.edit(id, |job| job.end.as_mut().unwrap().attempts += 1)
    }

    pub(crate) fn start(mut self, id: &str, ms: i64) -> Self {
        self = self.unobserved(id);
        let index = self.0.starts.len() as u64;
        self.0.starts.push(Start {
            job: id.to_owned(),
            attempt: self.attempt(id),
            at_us: ms * 1_000,
            place: LogPlace { index, ordinal: 0 },
            is_confirmed: true,
        });
        self
    }

    pub(crate) fn refunded(mut self, id: &str, ms: i64) -> Self {
        self = self.start(id, ms);
        self.0.starts.last_mut().unwrap().is_confirmed = false;
        self
    }

    /// Submits and starts a job.
    pub(crate) fn run(self, id: &str, cost: u64, ms: i64) -> Self {
        self.submit(id, cost).start(id, ms)
    }

    /// Completes the job's latest attempt.
    pub(crate) fn complete(
        mut self,
        id: &str,
        when: Span,
        disposition: Disposition,
        edit: impl FnOnce(&mut Completion),
    ) -> Self {
        let mut completion = Completion {
            when,
            code: 0,
            costs: [].into(),
            throttle: None,
            disposition: (when.latest_us < i64::MAX).then_some(disposition),
        };
        edit(&mut completion);
        let key = (id.to_owned(), self.attempt(id));
        self.0.completions.insert(key, completion);
        self
    }

    pub(crate) fn settle(self, id: &str, actual: u64, when: Span) -> Self {
        self.complete(id, when, Disposition::Complete, |it| {
            it.costs.insert(WINDOW.to_owned(), actual);
        })
    }

    /// Reports a throttle of 2 s.
    pub(crate) fn throttle(self, id: &str, when: Span, disposition: Disposition) -> Self {
        self.complete(id, when, disposition, |it| {
            it.throttle = Some(Throttle {
                retry_after_s: 2,
                window: None,
            });
        })
    }

    pub(crate) fn take(mut self, cost: u64, when: Span) -> Self {
        let window = WINDOW.to_owned();
        self.0.takes.push(Take { window, cost, when });
        self
    }

    pub(crate) fn back_off(mut self, window: &str, for_s: u32, when: Span) -> Self {
        self.0.backoffs.push(Backoff {
            window: window.to_owned(),
            for_s,
            when,
        });
        self
    }

    pub(crate) fn clear(mut self, when: Span) -> Self {
        let window = WINDOW.to_owned();
        self.0.clears.push(Clear { window, when });
        self
    }

    #[track_caller]
    pub(crate) fn passes(self) {
        assert_eq!(check(&self.0).violations, []);
    }

    /// Expects exactly one violation.
    #[track_caller]
    pub(crate) fn violates(self, invariant: Invariant) {
        let violations = check(&self.0).violations;
        let found: Vec<_> = violations.iter().map(|it| it.invariant).collect();
        assert_eq!(found, [invariant], "{violations:?}");
    }
}
