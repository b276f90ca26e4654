//! A read shows at least what was told before it began: a launch, a start, an end that anybody was
//! answered with, or that anybody read (S38). So a leader that was cut off shows nothing old (F27).

use super::All;
use crate::clock::true_us;
use crate::edge::{Answer, Question, Shown};
use fermata_pool::command::Command;
use fermata_pool::outcome::{Outcome, Refusal, Standing};
use std::collections::{BTreeMap, VecDeque};

/// Jobs that are told lately.
const LATELY_MAX: usize = 8;

/// How far a job is at least; a later one is greater.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Progress {
    is_final: bool,
    attempt: u32,
    is_confirmed: bool,
}

impl Progress {
    const LAUNCHED: Progress = Progress {
        is_final: false,
        attempt: 0,
        is_confirmed: false,
    };

    const ENDED: Progress = Progress {
        is_final: true,
        attempt: u32::MAX,
        is_confirmed: true,
    };

    fn started(attempt: u32, is_confirmed: bool) -> Progress {
        Progress {
            is_final: false,
            attempt,
            is_confirmed,
        }
    }

    fn of(standing: &Standing) -> Progress {
        match standing {
            Standing::Delayed | Standing::Queued => Progress::LAUNCHED,
            Standing::Starting { attempt, .. } => Progress::started(*attempt, false),
            Standing::Active { attempt, .. } => Progress::started(*attempt, true),
            Standing::Complete { .. } | Standing::Aborted { .. } => Progress::ENDED,
        }
    }

    /// What is put back stays at its attempt.
    fn shown(shown: &Shown) -> Progress {
        Progress::of(&shown.standing).max(Progress::started(shown.attempt, false))
    }
}

/// What was told of each job, and when.
#[derive(Debug, Default)]
pub(super) struct Told {
    jobs: BTreeMap<String, Vec<(i64, Progress)>>,
    lately: VecDeque<String>,
}

impl Told {
    pub(super) fn lately(&self) -> Vec<String> {
        self.lately.iter().cloned().collect()
    }

    /// Something is known of a job from now on.
    fn learn(&mut self, job: &str, progress: Progress) {
        let told = self.jobs.entry(job.to_owned()).or_default();
        if told.last().is_none_or(|(_, last)| *last < progress) {
            told.push((true_us(), progress));
            self.lately.retain(|other| other != job);
            self.lately.push_back(job.to_owned());
            if self.lately.len() > LATELY_MAX {
                self.lately.pop_front();
            }
        }
    }

    /// What a read that was sent then has to show at least.
    fn least(&self, job: &str, sent_us: i64) -> Option<Progress> {
        let told = self.jobs.get(job)?;
        let before = told.iter().rev().find(|(at_us, _)| *at_us < sent_us);
        before.map(|(_, progress)| *progress)
    }
}

pub(super) fn answered(all: &mut All, sent_us: i64, question: &Question, answer: &Answer) {
    match (question, answer) {
        (Question::Show(job) | Question::Heartbeat(job), Answer::Job(shown)) => {
            let mut progress = shown.as_ref().map(Progress::shown);
            // After a throttle or a retry, a job waits again although its attempt was confirmed.
            if let Some(Shown {
                standing: Standing::Queued | Standing::Delayed,
                attempt,
                ..
            }) = shown
            {
                let confirmed = Some(Progress::started(*attempt, true));
                if all.told.least(job, sent_us) == confirmed {
                    progress = confirmed;
                }
            }
            read(all, sent_us, job, progress);
        }
        (Question::Heartbeat(job), Answer::Refused(Refusal::UnknownJob)) => {
            read(all, sent_us, job, None);
        }
        (Question::Heartbeat(job), Answer::Refused(Refusal::Final)) => {
            read(all, sent_us, job, Some(Progress::ENDED));
        }
        (Question::Poll(_), Answer::Offers { offers, .. }) => {
            for offer in offers {
                let progress = Progress::started(offer.attempt, false);
                read(all, sent_us, &offer.job, Some(progress));
            }
        }
        (Question::Propose(_), Answer::Done(Outcome::Job(job))) => {
            all.told.learn(&job.job, Progress::of(&job.standing));
        }
        (Question::Propose(Command::Cancel { job }), Answer::Refused(Refusal::Final)) => {
            all.told.learn(job, Progress::ENDED);
        }
        _ => {}
    }
}

/// What a read showed of a job: held against what was told before, and told from now on.
fn read(all: &mut All, sent_us: i64, job: &str, shown: Option<Progress>) {
    let least = all.told.least(job, sent_us);
    if least.is_some() && shown < least {
        let told = format!("stale read of {job} at {sent_us}: got {shown:?} after {least:?}");
        all.violate(told);
    }
    if let Some(shown) = shown {
        all.told.learn(job, shown);
    }
}
