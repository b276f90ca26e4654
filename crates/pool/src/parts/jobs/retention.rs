//! Decides how long finished jobs are kept (S47, S98).

use crate::model::format::Features;
use crate::model::job::JobNumber;
use crate::model::limits::{DURATION_S_MAX, within};
use crate::model::outcome::{Outcome, Refusal};
use crate::model::retention::{
    CHOSEN_ID_S, DAILY_BYTES_MAX, DAILY_JOBS_MAX, DAILY_RETENTION_S_MIN, DAILY_S,
    FAILED_RETENTION_S_DEFAULT, RetentionClass, Tier,
};
use crate::model::time::Instant;
use crate::parts::jobs::Jobs;
use crate::parts::jobs::index::finished::{Ending, Finished};
use crate::schema::header::Header;

impl Jobs {
    pub(crate) fn finished_count(&self) -> usize {
        self.finished.all.jobs.len() + self.sizes.held_count as usize
    }

    /// How long worker jobs that did not succeed are kept. Formats before 3 have no such setting.
    pub(crate) fn failed_retention_s(&self, features: Features) -> Option<u64> {
        let stored = || self.tables.failed_retention.get(&()).copied();
        features
            .retains_failures()
            .then(|| stored().unwrap_or(FAILED_RETENTION_S_DEFAULT))
    }

    pub(crate) fn set_failed_retention(&mut self, seconds: u64) -> Result<Outcome, Refusal> {
        within("failed_retention_s", seconds, 0, DURATION_S_MAX).map_err(Refusal::Invalid)?;
        self.tables.failed_retention.insert((), seconds);
        Ok(Outcome::Done)
    }

    /// When the next finished job passes its retention. The first entry from then on evicts it.
    pub(crate) fn next_expiry(&self, header: &Header) -> Option<Instant> {
        self.first_to_expire(header).map(|(at, _)| at)
    }

    pub(super) fn first_to_expire(&self, header: &Header) -> Option<(Instant, JobNumber)> {
        let expiry = |(class, job): (RetentionClass, Ending)| {
            let (ended, number) = job;
            let mut kept_s = self.promised_s(class, header);
            if Tier::DAILY.contains(&class.tier) && !self.is_crowded_out(class.tier, job) {
                kept_s = kept_s.max(self.daily_s(header));
            }
            (ended, ended.plus_s(kept_s), number)
        };
        let expiries = self.finished.all.jobs.oldest_by_class().map(expiry);
        let (ended, at, number) = expiries.min_by_key(|(_, at, number)| (*at, *number))?;
        (ended > Instant::EPOCH).then_some((at, number))
    }

    /// How long after its end a job is kept, however many newer ones there are.
    fn promised_s(&self, class: RetentionClass, header: &Header) -> u64 {
        let ordinary_s = u64::from(header.settings.retention_s);
        let kept_s = match class.tier {
            Tier::Ordinary | Tier::Success | Tier::ChosenId => ordinary_s,
            _ => ordinary_s.max(self.failed_retention_s(header.features()).unwrap_or(0)),
        };
        if class.has_chosen_id {
            kept_s.max(CHOSEN_ID_S)
        } else {
            kept_s
        }
    }

    /// How long the newest successes are kept. An operator who has lowered either setting wants jobs gone sooner.
    fn daily_s(&self, header: &Header) -> u64 {
        let features = header.features();
        if features.retains_jobs_for_a_day() && header.settings.retention_s >= DAILY_RETENTION_S_MIN
        {
            DAILY_S.min(self.failed_retention_s(features).unwrap_or(0))
        } else {
            0
        }
    }

    /// Whether the oldest job of a daily tier is not among the newest that stay for a day.
    fn is_crowded_out(&self, tier: Tier, oldest: Ending) -> bool {
        let jobs = &self.finished.all.jobs;
        let exceeds = |tiers: &[Tier]| {
            jobs.count(tiers) > DAILY_JOBS_MAX || self.finished.daily_bytes(tiers) > DAILY_BYTES_MAX
        };
        // The other tier counts only if all of it is newer, since older jobs must not displace this one.
        exceeds(&[tier]) || (exceeds(&Tier::DAILY) && jobs.oldest(&Tier::DAILY) == Some(oldest))
    }

    /// The oldest of these jobs that stays only for the rest of its day. It holds no ID.
    pub(super) fn oldest_surplus(&self, jobs: &Finished, header: &Header) -> Option<Ending> {
        let is_surplus = |(class, (ended, _)): &(RetentionClass, Ending)| {
            Tier::DAILY.contains(&class.tier)
                && ended.plus_s(self.promised_s(*class, header)) <= header.now()
        };
        let surplus = jobs.oldest_by_class().filter(is_surplus);
        surplus.map(|(_, job)| job).min()
    }
}
