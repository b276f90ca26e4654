//! Replays one case as a leader would log it.
//!
//! Each step becomes an entry with a monotonic timestamp and its local boundaries. Only the keys
//! that a case lists are compared. Random cases, which cite no rule, list the whole state.

#[path = "parse.rs"]
mod parse;
#[path = "quotas.rs"]
mod quotas;

use fermata_calendar::Zone;
use fermata_pool::ClusterState;
use fermata_pool::command::{Command, Entry, Holder, Term, WorkerDefinition};
use fermata_pool::format::{FORMAT_FIRST, FORMAT_LATEST};
use fermata_pool::job::Note;
use fermata_pool::limits::Style;
use fermata_pool::outcome::{JobStatus, Outcome};
use fermata_pool::time::{Boundaries, Instant, Stamp};
use parse::{
    Error, attempt, category, event, instant, list, object, optional_u32, settings, sizes, submit,
    text, texts,
};
use quotas::{attributes, calendar, put_quota, take_bucket, use_quota};
use serde_json::{Value, json};
use std::ops::RangeInclusive;
use std::sync::Arc;

/// The formats that a case applies to: all, unless its `formats` key has a `min` or a `max`.
///
/// # Errors
/// The key is malformed, or includes no supported format.
pub(crate) fn formats(case: &Value) -> Result<RangeInclusive<u32>, Error> {
    let (mut min, mut max) = (FORMAT_FIRST, FORMAT_LATEST);
    let Some(declared) = case.get("formats") else {
        return Ok(min..=max);
    };
    for (key, value) in object(declared)? {
        match (key.as_str(), optional_u32(value)?) {
            ("min", Some(format)) => min = min.max(format),
            ("max", Some(format)) => max = max.min(format),
            _ => {
                return Err(format!(
                    "invalid formats: got {declared}, expected numbers for min or max"
                ));
            }
        }
    }
    if min > max {
        return Err(format!(
            "invalid formats: {declared} includes none of {FORMAT_FIRST} to {FORMAT_LATEST}"
        ));
    }
    Ok(min..=max)
}

/// Replays a case on a state of the given format, and returns its log, including the setup.
///
/// # Errors
/// Returns all mismatches, or a parse error.
pub(crate) fn replay(case: &Value, format: u32) -> Result<Vec<Entry>, Vec<String>> {
    let mut scenario = Scenario::begin(case, format).map_err(|error| vec![error])?;
    let steps = case["steps"]
        .as_array()
        .ok_or_else(|| vec!["no steps".to_string()])?;
    let is_exhaustive = case["rules"].as_array().is_none_or(Vec::is_empty);
    let mut differences = Vec::new();
    for (number, step) in steps.iter().enumerate() {
        match scenario.step(step) {
            Err(error) => {
                differences.push(format!("step {number}: {error}"));
                break;
            }
            Ok(rejected) => {
                let found = scenario.compare(&step["expect"], rejected.as_deref(), is_exhaustive);
                differences.extend(
                    found
                        .into_iter()
                        .map(|it| format!("step {number} at {}: {it}", step["at"])),
                );
            }
        }
    }
    if differences.is_empty() {
        Ok(scenario.log)
    } else {
        Err(differences)
    }
}

struct Scenario {
    state: ClusterState,
    zone: Zone,
    term: u64,
    log: Vec<Entry>,
}

impl Scenario {
    fn begin(case: &Value, format: u32) -> Result<Scenario, Error> {
        let zone = zone(case["time_zone"].as_str().unwrap_or("UTC"))?;
        let given = &case["given"];
        let settings = settings(&given["settings"])?;
        let mut scenario = Scenario {
            state: ClusterState::new(),
            zone,
            term: 1,
            log: Vec::new(),
        };
        let settings = Command::PutSettings {
            settings: Box::new(settings),
            if_revision: None,
        };
        let mut commands = vec![Command::Takeover];
        if format > FORMAT_FIRST {
            commands.push(Command::RaiseFormat { to: format });
        }
        commands.push(settings);
        for it in list(&given["categories"]) {
            commands.push(Command::PutCategory {
                category: Box::new(category(it)?),
                if_revision: None,
            });
        }
        for it in list(&given["quotas"]) {
            commands.push(put_quota(it)?);
        }
        for it in list(&given["events"]) {
            commands.push(put_event(it)?);
        }
        for it in list(&given["servers"]) {
            commands.extend(scenario.put_worker(it)?);
        }
        if let Some(refused) = scenario.apply(Instant::EPOCH, commands)? {
            return Err(format!("the setup was rejected: {refused}"));
        }
        Ok(scenario)
    }

    fn apply(&mut self, at: Instant, commands: Vec<Command>) -> Result<Option<String>, Error> {
        let at = at.max(self.state.stamp().at);
        let local = self.zone.boundaries_after(at.us());
        let boundaries = Boundaries {
            second: Instant::from_us(local.second_us),
            minute: Instant::from_us(local.minute_us),
            hour: Instant::from_us(local.hour_us),
            day: Instant::from_us(local.day_us),
        };
        let stamp = Stamp { at, boundaries };
        let entry = Entry {
            term: Term(self.term),
            stamp,
            commands,
        };
        let applied = self.state.apply(self.log.len() as u64 + 1, &entry);
        self.log.push(entry);
        let outcomes = applied.outcomes.map_err(|error| format!("{error:?}"))?;
        self.state.check_invariants()?;
        Ok(outcomes.iter().find_map(|outcome| match outcome {
            Outcome::Refused(refusal) => Some(refusal.code().to_string()),
            _ => None,
        }))
    }

    /// Runs one step and returns its rejection code, if any.
    fn step(&mut self, step: &Value) -> Result<Option<String>, Error> {
        let at = instant(&step["at"])?;
        let step = object(step)?;
        let mut actions = step
            .iter()
            .filter(|(key, _)| *key != "at" && *key != "expect");
        let (key, value) = actions.next().ok_or("a step has no action")?;
        if actions.next().is_some() {
            return Err("a step has more than one action".to_string());
        }
        let commands = match key.as_str() {
            "launch" => vec![Command::Submit(Box::new(submit(value)?)).with(attributes(value)?)],
            "started" => {
                let (job, attempt) = attempt(value)?;
                vec![Command::Started {
                    job,
                    attempt,
                    from: None,
                }]
            }
            "completed" => {
                let (job, attempt) = attempt(value)?;
                let code = value["code"].as_i64().and_then(|it| i32::try_from(it).ok());
                let code = code.ok_or("completed has no code")?;
                let completed = Command::Completed {
                    job,
                    attempt,
                    code,
                    description: "".into(),
                    from: None,
                };
                vec![completed.with(attributes(value)?)]
            }
            "cancel" => vec![Command::Cancel { job: text(value)? }],
            "put_event" => vec![put_event(value)?],
            "delete_event" => {
                vec![Command::DeleteEvent {
                    event: text(value)?,
                    if_revision: None,
                }]
            }
            "put_server" => self.put_worker(value)?,
            "server_lost" => vec![Command::WorkerLost(holder(&text(value)?))],
            "reset" => vec![Command::Reset {
                scope: text(value)?,
            }],
            "reset_all" => vec![Command::ResetAll],
            "override" => {
                vec![Command::PutOverride {
                    scope: text(&value["id"])?,
                    sizes: sizes(value)?,
                }]
            }
            "clear_override" => vec![Command::DeleteOverride {
                scope: text(value)?,
            }],
            "takeover" => {
                if let Some(name) = value["time_zone"].as_str() {
                    self.zone = zone(name)?;
                }
                self.term += 1;
                vec![Command::Takeover]
            }
            "tick" => Vec::new(),
            other => vec![quota_step(other, value)?],
        };
        self.apply(at, commands)
    }

    /// Merges a worker definition into the existing one, and sets its online status.
    fn put_worker(&self, value: &Value) -> Result<Vec<Command>, Error> {
        let id = text(&value["id"])?;
        let existing = self.state.worker(&id);
        let mut definition = existing.map_or_else(
            || WorkerDefinition {
                id: Arc::from(&*id),
                enabled: true,
                ..WorkerDefinition::default()
            },
            |worker| worker.definition.clone(),
        );
        if !value["groups"].is_null() {
            definition.groups = texts(&value["groups"])?;
        }
        if let Some(max_jobs) = value["max_jobs"].as_u64() {
            definition.max_jobs = Some(u32::try_from(max_jobs).map_err(|it| it.to_string())?);
        }
        definition.enabled = value["enabled"].as_bool().unwrap_or(definition.enabled);
        let online = value["online"]
            .as_bool()
            .or(existing.is_none().then_some(true));
        let mut commands = Vec::new();
        let put = Command::PutWorker {
            worker: definition,
            if_revision: None,
        };
        let put = put.with(attributes(value)?);
        match online {
            None => commands.push(put),
            Some(true) => commands.extend([put, Command::WorkerSeen(holder(&id))]),
            Some(false) => {
                commands.push(put);
                // A worker that never sent a heartbeat is already offline.
                commands.extend(existing.map(|_| Command::WorkerOffline(holder(&id))));
            }
        }
        Ok(commands)
    }

    /// Lists the differences from the expected state.
    fn compare(&self, expect: &Value, rejected: Option<&str>, is_exhaustive: bool) -> Vec<String> {
        let mut differences = Vec::new();
        let mut check = |what: &str, expected: &Value, actual: &Value| {
            if expected != actual {
                differences.push(format!("{what}: expected {expected}, got {actual}"));
            }
        };
        if is_exhaustive || expect.get("rejected").is_some() {
            check("rejected", &expect["rejected"], &json!(rejected));
        }
        if let Some(jobs) = expect["jobs"].as_object() {
            for (id, expected) in jobs {
                check(id, expected, &self.job(id));
            }
        }
        if let Some(windows) = expect["windows"].as_object() {
            if is_exhaustive || windows.is_empty() {
                let open: Vec<&str> = self
                    .state
                    .windows("", Instant::EPOCH)
                    .map(|window| window.name)
                    .collect();
                check(
                    "windows",
                    &json!(windows.keys().collect::<Vec<_>>()),
                    &json!(open),
                );
            }
            for (id, expected) in windows {
                let actual = self.window(id);
                for (key, expected) in expected.as_object().into_iter().flatten() {
                    check(&format!("window {id} {key}"), expected, &actual[key]);
                }
            }
        }
        if let Some(queues) = expect["queues"].as_object() {
            if is_exhaustive {
                let waiting: Vec<&str> = self
                    .state
                    .pools("", Instant::EPOCH)
                    .filter(|pool| pool.waiting > 0)
                    .map(|pool| pool.name)
                    .collect();
                check(
                    "queues",
                    &json!(queues.keys().collect::<Vec<_>>()),
                    &json!(waiting),
                );
            }
            for (id, expected) in queues {
                let actual: Vec<&str> = self.state.queue(id).collect();
                check(&format!("queue {id}"), expected, &json!(actual));
            }
        }
        for (id, expected) in expect["warnings"].as_object().into_iter().flatten() {
            check(
                &format!("warnings of {id}"),
                expected,
                &json!(self.warnings(id)),
            );
        }
        for (name, expected) in expect["quotas"].as_object().into_iter().flatten() {
            let actual = self.quota(name);
            for (key, expected) in expected.as_object().into_iter().flatten() {
                check(&format!("quota {name} {key}"), expected, &actual[key]);
            }
        }
        if let Some(expected) = expect.get("backoffs") {
            let backoffs = self.state.backoffs("", Instant::EPOCH);
            let actual = backoffs.map(|(id, until)| (id, until.to_string()));
            check("backoffs", expected, &actual.collect());
        }
        if let Some(expected) = expect.get("servers") {
            let actual: Vec<&str> = self
                .state
                .workers("")
                .map(|it| &*it.definition.id)
                .collect();
            check("servers", expected, &json!(actual));
        }
        if let Some(expected) = expect.get("wakes_at") {
            let actual = self.state.next_deadline().map(|at| at.to_string());
            check("wakes_at", expected, &json!(actual));
        }
        differences
    }

    fn job(&self, id: &str) -> Value {
        let at = |kind: &str, attempt: u32, worker: Option<Arc<str>>| match worker {
            Some(worker) => json!(format!("{kind}#{attempt}@{worker}")),
            None => json!(format!("{kind}#{attempt}")),
        };
        match self.state.job_status(id) {
            None if self.state.takes_granted(id, &[]).is_some() => json!("complete:0"),
            None => Value::Null,
            Some(JobStatus::Delayed) => json!("delayed"),
            Some(JobStatus::Queued) => json!("queued"),
            Some(JobStatus::Starting { attempt, worker }) => at("starting", attempt, worker),
            Some(JobStatus::Active { attempt, worker }) => at("active", attempt, worker),
            Some(JobStatus::Complete { code }) => json!(format!("complete:{code}")),
            Some(JobStatus::Aborted { reason }) => json!(format!("aborted:{}", reason.code())),
        }
    }

    fn window(&self, id: &str) -> Value {
        self.state
            .window(id, Instant::EPOCH)
            .map_or(Value::Null, |window| {
                let count = match window.settings.style {
                    Style::TokenBucket => "tokens",
                    Style::Fixed | Style::Sliding => "count",
                };
                json!({
                    count: window.count,
                    "max": window.max,
                    "expires_at": window.expires_at.map(|at| at.to_string()),
                })
            })
    }

    fn quota(&self, name: &str) -> Value {
        let usage = self.state.quota_usage(name, None, self.state.stamp().at);
        usage.map_or(Value::Null, |usage| {
            let tenants = self.state.quota_tenants(name, "");
            json!({
                "running": usage.running,
                "queued": usage.queued,
                "used": usage.rates.iter().map(|rate| rate.used).collect::<Value>(),
                "tenants": tenants.map(|tenant| tenant.to_string()).collect::<Value>(),
            })
        })
    }

    fn warnings(&self, id: &str) -> usize {
        let meta = self.state.job(id).map(|view| &view.job.meta);
        let lines = meta.into_iter().flatten();
        lines
            .filter(|line| matches!(line.note, Note::Differs(_) | Note::DiffersFromQuota(_)))
            .count()
    }
}

fn zone(name: &str) -> Result<Zone, Error> {
    Zone::named(name).map_err(|error| error.to_string())
}

fn put_event(value: &Value) -> Result<Command, Error> {
    let put = Command::PutEvent {
        event: Box::new(event(value)?),
        if_revision: None,
    };
    Ok(put.with(attributes(value)?))
}

/// The command of a step about quotas, takes or backoffs.
fn quota_step(key: &str, value: &Value) -> Result<Command, Error> {
    match key {
        "put_quota" => put_quota(value),
        "delete_quota" => Ok(Command::DeleteQuota {
            quota: text(value)?,
            if_revision: None,
        }),
        "set_calendar" => calendar(value).map(Command::SetCalendar),
        "take" => use_quota(value, false),
        "charge" => use_quota(value, true),
        "take_bucket" => take_bucket(value),
        "back_off" => Ok(Command::BackOff {
            scope: text(&value["id"])?,
            for_s: value["for_s"].as_u64().ok_or("back_off has no for_s")?,
        }),
        other => Err(format!("unknown step {other:?}")),
    }
}

fn holder(worker: &str) -> Holder {
    Holder {
        worker: worker.into(),
        incarnation: "first".into(),
    }
}
