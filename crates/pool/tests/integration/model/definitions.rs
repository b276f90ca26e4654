//! Commands about definitions, workers, windows and overrides.

use super::commands::Response;
use super::history::{Fact, Model, Phase};
use super::job_spec;
use super::named_quotas::limit_lists;
use fermata_pool::attribute::Attribute;
use fermata_pool::command::{Command, Event, Holder, Override};

impl Model {
    /// A quota's pool stands for all its windows.
    fn reset_scope(&mut self, scope: &str) -> Response {
        let prefix = self.bucket_prefix_of_pool(scope);
        let is_bucket = |name: &str| prefix.as_ref().is_some_and(|it| name.starts_with(it));
        self.reset(|name| name == scope || is_bucket(name))
    }

    /// Executes a command and runs the scheduler.
    pub(crate) fn non_job_command(
        &mut self,
        command: &Command,
        attributes: &[Attribute],
    ) -> Response {
        let creates_event =
            matches!(command, Command::PutEvent { event, .. } if self.event(&event.id).is_none());
        let response = match command {
            Command::PutEvent { event, if_revision } => {
                self.put_event(event, command, *if_revision)
            }
            Command::DeleteEvent { event, if_revision } => match self.event(event) {
                None => Response::Refused("event_missing"),
                Some((_, revision)) if if_revision.is_some_and(|it| it != revision) => {
                    Response::Refused("revision_conflict")
                }
                Some(_) => self.acknowledge(command),
            },
            Command::PutCategory {
                category,
                if_revision,
            } => {
                let revision = self.category(&category.id).map_or(0, |(_, it)| it);
                self.store(command, *if_revision, revision)
            }
            Command::DeleteCategory {
                category,
                if_revision,
            } => match self.category(category) {
                None => Response::Refused("unknown_category"),
                Some((_, revision)) if if_revision.is_some_and(|it| it != revision) => {
                    Response::Refused("revision_conflict")
                }
                Some(_) if self.has_events(category) => Response::Refused("in_use"),
                Some(_) => self.acknowledge(command),
            },
            Command::PutWorker {
                worker,
                if_revision,
            } => self.put_worker(&worker.id, command, *if_revision, attributes),
            Command::PutSettings { if_revision, .. } => {
                let (_, revision) = self.stored_settings();
                let response = self.store(command, *if_revision, revision);
                self.evict_finished();
                response
            }
            Command::DeleteWorker {
                worker,
                if_revision,
            } => match self.worker_definition(worker) {
                None => Response::Refused("unknown_server"),
                Some((_, revision)) if if_revision.is_some_and(|it| it != revision) => {
                    Response::Refused("revision_conflict")
                }
                Some(_) if self.has_active_jobs(worker) => Response::Refused("in_use"),
                Some(_) => {
                    self.release_worker(worker, false);
                    self.acknowledge(command)
                }
            },
            Command::Reset { scope }
            | Command::BackOff { scope, .. }
            | Command::PutOverride { scope, .. }
                if self.is_bucket_of_first_rate(scope) =>
            {
                Response::Refused("invalid_request")
            }
            Command::Reset { scope } => self.reset_scope(scope),
            Command::ResetAll => self.reset(|_| true),
            Command::PutOverride { scope, sizes }
                if !is_valid_override(scope, sizes) || self.resizes_fixed_rate(scope, sizes) =>
            {
                Response::Refused("invalid_request")
            }
            // Deleting a missing override does nothing.
            Command::DeleteOverride { scope } if self.override_of(scope).is_none() => {
                Response::Done
            }
            Command::PutOverride { .. } | Command::DeleteOverride { .. } | Command::ResetStats => {
                self.acknowledge(command)
            }
            Command::RaiseFormat { .. } => self.raise_format(command),
            Command::ReleaseEvent { event } if self.event(event).is_none() => {
                Response::Refused("event_missing")
            }
            Command::ReleaseEvent { .. } => Response::Done,
            other => self.presence_command(other, attributes),
        };
        if !matches!(response, Response::Refused(_)) {
            self.store_controls(command, attributes);
            self.store_dedication(command, creates_event);
        }
        self.schedule();
        response
    }

    fn put_event(
        &mut self,
        event: &Event,
        command: &Command,
        if_revision: Option<u64>,
    ) -> Response {
        let category = event.category.as_deref();
        if category.is_some_and(|id| self.category(id).is_none())
            || limit_lists(event).any(job_spec::has_conflict)
        {
            return Response::Refused("invalid_request");
        }
        if limit_lists(event).any(|list| self.names_missing_quota(list)) {
            return Response::Refused("unknown_quota");
        }
        let revision = self.event(&event.id).map_or(0, |(_, revision)| revision);
        self.store(command, if_revision, revision)
    }

    fn put_worker(
        &mut self,
        id: &str,
        command: &Command,
        if_revision: Option<u64>,
        attributes: &[Attribute],
    ) -> Response {
        let revision = self.worker_definition(id).map_or(0, |(_, it)| it);
        let keeps_drain = self.has_format(7)
            && attributes.contains(&Attribute::SelfRegistered)
            && self.worker(id).is_some_and(|it| it.draining && it.online);
        let response = self.store(command, if_revision, revision);
        if keeps_drain && matches!(response, Response::Stored(_)) {
            self.push(Fact::Draining(id.into()));
        }
        response
    }

    fn raise_format(&mut self, command: &Command) -> Response {
        let (before, had_format_7) = (self.heads(), self.has_format(7));
        let waits = self.waits().into_iter();
        let keepers = waits.filter(|(_, wait)| !wait.kept.is_empty() || wait.reservation.is_some());
        let keepers = Vec::from_iter(keepers.map(|(head, _)| Fact::Due(head.job)));
        self.configure(command);
        if self.has_format(7) && !had_format_7 {
            self.facts.extend(keepers);
        }
        if self
            .jobs()
            .iter()
            .any(|job| job.in_queue && job.is_nested_work)
        {
            self.facts.push(Fact::LanesCompete);
        }
        let plain = Vec::from_iter(before.iter().filter(|head| !head.is_managed));
        for head in self.heads().into_iter().filter(|head| head.is_managed) {
            if plain.iter().any(|it| it.job == head.job) && self.job(head.job).is_nested_work {
                self.facts.push(Fact::Due(head.job));
            }
        }
        // Ancestors get their clocks on format 5 (S144).
        self.update_accounts(&[], None);
        self.migrate_to_lanes();
        Response::Done
    }

    /// Commands that change whether a worker takes jobs.
    fn presence_command(&mut self, command: &Command, attributes: &[Attribute]) -> Response {
        match command {
            Command::WorkerSeen(holder) => self.worker_command(holder, true, Model::seen),
            Command::WorkerOffline(holder) => {
                self.worker_command(holder, false, |model, holder| {
                    model.release_worker(&holder.worker, false);
                    model.push(Fact::Offline(holder.worker.clone()));
                })
            }
            Command::WorkerLost(holder) => self.worker_command(holder, false, |model, holder| {
                model.release_worker(&holder.worker, true);
                model.push(Fact::Offline(holder.worker.clone()));
            }),
            Command::DrainWorker { worker: worker_id } => self.drain(worker_id),
            Command::WorkerTold {
                holder: worker,
                settings_revision,
            } => match self.worker_command(worker, false, |_, _| {}) {
                Response::Done if self.stored_settings().1 != *settings_revision => {
                    Response::Refused("revision_conflict")
                }
                response => response,
            },
            Command::WorkerDraining(holder) => {
                self.worker_command(holder, false, |model, holder| {
                    if attributes.contains(&Attribute::RequeueIfLost) {
                        model
                            .facts
                            .push(Fact::RequeueIfLost(holder.worker.clone(), true));
                    }
                    model.push(Fact::Draining(holder.worker.clone()));
                    model.release_worker(&holder.worker, false);
                })
            }
            Command::RequeueIfLost(holder) => {
                self.worker_command(holder, false, |model, holder| {
                    let asked = Fact::RequeueIfLost(holder.worker.clone(), true);
                    model.facts.push(asked);
                })
            }
            Command::WorkerBusy { holder, is_busy } => {
                self.worker_command(holder, false, |model, holder| {
                    model.push(Fact::Busy(holder.worker.clone(), *is_busy));
                    if *is_busy {
                        model.release_worker(&holder.worker, false);
                    }
                })
            }
            other => self.quota_command(other),
        }
    }

    fn has_active_jobs(&self, worker: &str) -> bool {
        self.unfinished().into_iter().any(|number| {
            let job = self.job(number);
            job.worker() == Some(worker) && job.phase == Phase::Active
        })
    }

    /// Removes the matching open windows. Other scopes have no waiters to wake (S32).
    pub(crate) fn reset(&mut self, matches: impl Fn(&str) -> bool) -> Response {
        for scope in self.scopes() {
            if matches(&scope) && self.window(&scope).is_some() {
                self.push(Fact::Reset(scope));
            }
        }
        Response::Done
    }

    fn drain(&mut self, id: &str) -> Response {
        let Some((definition, _)) = self.worker_definition(id) else {
            return Response::Refused("unknown_server");
        };
        if definition.enabled {
            let mut disabled = definition.clone();
            disabled.enabled = false;
            self.configure(&Command::PutWorker {
                worker: disabled,
                if_revision: None,
            });
        }
        self.push(Fact::SelfRegistered(id.into(), false));
        self.push(Fact::Draining(id.into()));
        self.release_worker(id, false);
        Response::Done
    }

    fn acknowledge(&mut self, command: &Command) -> Response {
        self.configure(command);
        Response::Done
    }

    pub(crate) fn store(
        &mut self,
        command: &Command,
        expected: Option<u64>,
        revision: u64,
    ) -> Response {
        if expected.is_some_and(|it| it != revision) {
            return Response::Refused("revision_conflict");
        }
        self.configure(command);
        let stored = self.latest_definition(|it| (it == command).then_some(Some(it)));
        Response::Stored(stored.map_or(0, |(_, revision)| revision))
    }

    /// Applies a worker's command if its incarnation is current. `seen` also accepts a new one.
    fn worker_command(
        &mut self,
        holder: &Holder,
        seen: bool,
        then: impl FnOnce(&mut Model, &Holder),
    ) -> Response {
        let Some(worker) = self.worker(&holder.worker) else {
            return Response::Refused("unknown_server");
        };
        let incarnations = &worker.incarnations;
        let is_new = !incarnations.contains(&&*holder.incarnation);
        if incarnations.last() != Some(&&*holder.incarnation) && !(seen && is_new) {
            return Response::Refused("superseded");
        }
        then(self, holder);
        Response::Done
    }

    fn seen(&mut self, holder: &Holder) {
        let last = self.worker(&holder.worker);
        let last = last.and_then(|worker| worker.incarnations.last().map(|it| (*it).to_string()));
        let is_new = last.as_deref() != Some(&*holder.incarnation);
        if is_new && last.is_some() {
            self.release_worker(&holder.worker, true);
        }
        self.push(Fact::Seen {
            worker: holder.worker.clone(),
            incarnation: holder.incarnation.clone(),
        });
        for event in self.filter_of(&holder.worker).to_vec() {
            if is_new && self.names(&holder.worker, &event) {
                self.set_dedicated(&event, true);
            }
        }
    }

    /// Requeues a worker's starting jobs, and aborts its active jobs if it is `lost`.
    fn release_worker(&mut self, worker: &str, lost: bool) {
        for number in self.unfinished() {
            let job = self.job(number);
            if job.worker() != Some(worker) {
                continue;
            }
            let phase = job.phase;
            match phase {
                Phase::Starting => self.requeue(number, false),
                Phase::Active if lost => self.lose(number, worker),
                _ => {}
            }
        }
        if lost && self.requeues_if_lost(worker) {
            self.facts.push(Fact::RequeueIfLost(worker.into(), false));
        }
    }
}

pub(crate) fn is_pool(scope: &str) -> bool {
    !scope.starts_with("rate:") && !scope.starts_with("quota:")
}

fn is_valid_override(scope: &str, sizes: &Override) -> bool {
    let some = sizes.count.is_some() || sizes.window_s.is_some() || sizes.amount.is_some();
    let bounded = sizes.count.is_none_or(|count| count <= 1_000_000)
        && sizes.window_s.is_none_or(|it| (1..=604_800).contains(&it))
        && sizes.amount.is_none_or(|amount| amount <= 10_000_000);
    some && bounded && (sizes.amount.is_none() || is_pool(scope))
}
