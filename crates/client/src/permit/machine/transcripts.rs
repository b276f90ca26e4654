//! Runs the machine through the transcripts that all clients share. Their README has the notation.

use std::fmt::Debug;
use std::fs;
use std::path::Path;
use std::time::Duration;

use fermata_api::jobs::JobState;
use serde::Deserialize;
use serde_json::{Map, Value, json};
use tokio::time::Instant;

use super::{PermitMachine, Settings};
use crate::permit::events::{Event, JobStatus, Problem, ProblemKind, WaitCause};
use crate::permit::orders::Order;

/// The time 0 of a transcript.
#[derive(Clone, Copy)]
struct Origin(Instant);

fn duration(ms: &Value) -> Option<Duration> {
    ms.as_u64().map(Duration::from_millis)
}

fn job(fields: &Value) -> Option<JobStatus> {
    fields.is_object().then(|| JobStatus {
        state: Option::deserialize(&fields["state"])
            .unwrap()
            .unwrap_or(JobState::Active),
        attempt: Option::deserialize(&fields["attempt"])
            .unwrap()
            .unwrap_or(0),
        cancel: fields["cancel"] == true,
        reason: Option::deserialize(&fields["reason"]).unwrap(),
        retry_after: duration(&fields["retry_after_ms"]),
    })
}

/// The name of an enum's variant, in snake case.
fn name(variant: &impl Debug) -> String {
    let mut name = String::new();
    for letter in format!("{variant:?}")
        .chars()
        .take_while(char::is_ascii_alphabetic)
    {
        if letter.is_ascii_uppercase() && !name.is_empty() {
            name.push('_');
        }
        name.push(letter.to_ascii_lowercase());
    }
    name
}

impl Origin {
    fn time(self, ms: &Value) -> Option<Instant> {
        duration(ms).map(|since| self.0 + since)
    }

    fn problem(self, fields: &Value) -> Problem {
        let kind = match fields["kind"].as_str().unwrap() {
            "rejected" => ProblemKind::Rejected,
            "limited" => ProblemKind::Limited,
            "unavailable" => ProblemKind::Unavailable,
            "replaced" => ProblemKind::Replaced,
            other => panic!("unknown kind {other}"),
        };
        Problem {
            kind,
            status: Option::deserialize(&fields["status"]).unwrap(),
            // A client has codes of its own, as for a proxy's response.
            code: Deserialize::deserialize(&fields["code"]).ok(),
            job: job(&fields["job"]),
            outage_at: self.time(&fields["outage_at"]),
        }
    }

    fn event(self, now: Instant, event: &Value) -> Event {
        let (name, fields) = match event {
            Value::String(name) => (name, &Value::Null),
            event => event.as_object().unwrap().iter().next().unwrap(),
        };
        match name.as_str() {
            "acquire" => Event::Acquire {
                deadline: self.time(&fields["deadline"]),
                may_queue: fields["may_queue"] != false,
                may_replace: fields["may_replace"] != false,
            },
            "requeue" => Event::Requeue {
                delay: duration(&fields["delay_ms"]).unwrap(),
            },
            "release" => Event::Release {
                is_used: fields["is_used"] != false,
            },
            "fail_open" => Event::FailOpen,
            "response" => Event::Response {
                job: job(&fields["job"]).unwrap(),
                sent_at: self.time(&fields["sent_at"]).unwrap_or(now),
            },
            "error" => Event::Error(self.problem(fields)),
            "report" => Event::Report(job(&fields["job"])),
            "explanation" => Event::Explanation {
                cause: WaitCause {
                    message: fields["message"].as_str().map(str::to_owned),
                    retry_after: duration(&fields["retry_after_ms"]),
                },
                times_out: fields["times_out"] == true,
            },
            "watch_error" => Event::WatchError(self.problem(fields)),
            "renewal_due" => Event::RenewalDue,
            "wake" => Event::Wake {
                is_watch_failing: fields["is_watch_failing"] == true,
            },
            other => panic!("unknown event {other}"),
        }
    }

    fn written(self, order: &Order) -> Value {
        let ms = |time: Instant| (time - self.0).as_millis();
        let fields = match order {
            Order::Submit { queue_timeout_s } => json!({"queue_timeout_s": queue_timeout_s}),
            Order::Confirm { attempt } | Order::Complete { attempt } => json!({"attempt": attempt}),
            Order::Heartbeat { attempt, after } => {
                let after_ms = (!after.is_zero()).then_some(after.as_millis());
                json!({"attempt": attempt, "after_ms": after_ms})
            }
            Order::Watch { until } => json!({"until": until.map(ms)}),
            Order::Sleep { until } => json!({"until": ms(*until)}),
            Order::Renew { since } => json!({"since": ms(*since)}),
            Order::Grant {
                attempt,
                usable_until,
            } => {
                json!({"attempt": attempt, "usable_until": usable_until.map(ms)})
            }
            Order::Extend { usable_until } => json!({"usable_until": usable_until.map(ms)}),
            Order::Lose(loss) => json!({"reason": name(loss)}),
            Order::Fail(failure, cause) => {
                let delay_ms = cause.retry_after.map(|delay| delay.as_millis());
                json!({"reason": name(failure), "message": cause.message, "retry_after_ms": delay_ms})
            }
            Order::Warn(warning) => json!({"reason": name(warning)}),
            Order::Resubmit | Order::Withdraw | Order::Abandon | Order::Ready | Order::End => {
                json!({})
            }
        };
        let mut fields: Map<String, Value> = serde_json::from_value(fields).unwrap();
        fields.retain(|_, value| !value.is_null());
        if fields.is_empty() {
            json!(name(order))
        } else {
            json!({name(order): fields})
        }
    }
}

fn run(path: &Path) {
    let story: Value = serde_json::from_slice(&fs::read(path).unwrap()).unwrap();
    let given = &story["settings"];
    let settings = Settings {
        lease: duration(&given["lease_ms"]).unwrap_or(Duration::from_secs(30)),
        usable: duration(&given["usable_ms"]).unwrap_or(Duration::from_secs(25)),
        fail_open: given["fail_open"] == true,
    };
    let origin = Origin(Instant::now());
    let mut machine = PermitMachine::new(origin.0, settings);
    let (mut state, mut confirmed) = ("idle", 0);
    for (number, step) in (1..).zip(story["steps"].as_array().unwrap()) {
        let now = origin.time(&step["at"]).unwrap();
        let mut event = origin.event(now, &step["event"]);
        if let Event::Response { job, .. } = &mut event
            && job.attempt == 0
        {
            // A transcript may leave out the attempt that was confirmed.
            job.attempt = confirmed;
        }
        let orders = machine.handle(now, event);
        if let [Order::Confirm { attempt }] = orders[..] {
            confirmed = attempt;
        }
        let orders = Value::from_iter(orders.iter().map(|order| origin.written(order)));
        state = step["state"].as_str().unwrap_or(state);
        assert_eq!(
            (&orders, name(&machine.state()).as_str()),
            (&step["orders"], state),
            "step {number} of {}",
            path.display()
        );
    }
}

#[test]
fn machine_follows_every_transcript() {
    let directory =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../../clients/tests/transcripts/permit");
    let mut paths = Vec::from_iter(
        fs::read_dir(directory)
            .unwrap()
            .map(|entry| entry.unwrap().path()),
    );
    paths.retain(|path| {
        path.extension()
            .is_some_and(|extension| extension == "json")
    });
    assert!(!paths.is_empty());
    for path in paths {
        run(&path);
    }
}
