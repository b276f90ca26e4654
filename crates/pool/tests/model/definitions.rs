//! Commands about definitions, servers, windows and overrides.

use crate::commands::Answer;
use crate::history::{Fact, Model, Phase};
use fermata_pool::command::{Command, Holder, Override};
use fermata_pool::outcome::Reason;

impl Model {
    /// Executes a command and runs the scheduler.
    pub(crate) fn command_about_no_job(&mut self, command: &Command) -> Answer {
        let answer = match command {
            Command::PutEvent { event, if_revision } => {
                let category = event.category.as_deref();
                if category.is_some_and(|id| self.category(id).is_none()) {
                    return Answer::Refused("invalid_request");
                }
                let revision = self.event(&event.id).map_or(0, |(_, revision)| revision);
                self.store(command, *if_revision, revision)
            }
            Command::DeleteEvent { event, if_revision } => match self.event(event) {
                None => Answer::Refused("event_missing"),
                Some((_, revision)) if if_revision.is_some_and(|it| it != revision) => {
                    Answer::Refused("revision_conflict")
                }
                Some(_) => self.told(command),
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
                None => Answer::Refused("unknown_category"),
                Some((_, revision)) if if_revision.is_some_and(|it| it != revision) => {
                    Answer::Refused("revision_conflict")
                }
                Some(_) if self.has_events(category) => Answer::Refused("in_use"),
                Some(_) => self.told(command),
            },
            Command::PutServer {
                server,
                if_revision,
            } => {
                let revision = self.server_definition(&server.id).map_or(0, |(_, it)| it);
                self.store(command, *if_revision, revision)
            }
            Command::PutSettings { if_revision, .. } => {
                let (_, revision) = self.stored_settings();
                let answer = self.store(command, *if_revision, revision);
                self.forget();
                answer
            }
            Command::DeleteServer {
                server,
                if_revision,
            } => match self.server_definition(server) {
                None => Answer::Refused("unknown_server"),
                Some((_, revision)) if if_revision.is_some_and(|it| it != revision) => {
                    Answer::Refused("revision_conflict")
                }
                Some(_) if self.runs_at(server) => Answer::Refused("in_use"),
                Some(_) => {
                    self.lose(server, false);
                    self.told(command)
                }
            },
            Command::ServerSeen(holder) => self.about_server(holder, true, Model::seen),
            Command::ServerOffline(holder) => self.about_server(holder, false, |model, holder| {
                model.lose(&holder.server, false);
                model.push(Fact::Offline(holder.server.clone()));
            }),
            Command::ServerLost(holder) => self.about_server(holder, false, |model, holder| {
                model.lose(&holder.server, true);
                model.push(Fact::Offline(holder.server.clone()));
            }),
            Command::DrainServer { server } => self.drain(server),
            Command::ServerTold {
                worker,
                settings_revision,
            } => match self.about_server(worker, false, |_, _| {}) {
                Answer::Done if self.stored_settings().1 != *settings_revision => {
                    Answer::Refused("revision_conflict")
                }
                answer => answer,
            },
            Command::ServerDraining(holder) => self.about_server(holder, false, |model, holder| {
                model.push(Fact::Draining(holder.server.clone()));
                model.lose(&holder.server, false);
            }),
            Command::Reset { scope } => self.reset(|name| *name == **scope),
            Command::ResetAll => self.reset(|_| true),
            Command::PutOverride { scope, sizes } if !is_valid_override(scope, sizes) => {
                Answer::Refused("invalid_request")
            }
            // Deleting a missing override does nothing.
            Command::DeleteOverride { scope } if self.override_of(scope).is_none() => Answer::Done,
            Command::PutOverride { .. }
            | Command::DeleteOverride { .. }
            | Command::ResetStats
            | Command::RaiseFormat { .. } => self.told(command),
            other => self.quota_command(other),
        };
        self.examine_queues();
        answer
    }

    fn runs_at(&self, server: &str) -> bool {
        self.unfinished().into_iter().any(|number| {
            let job = self.job(number);
            job.server() == Some(server) && job.phase == Phase::Active
        })
    }

    /// Removes the matching open windows. Other scopes have no waiters to wake (S32).
    fn reset(&mut self, meant: impl Fn(&str) -> bool) -> Answer {
        for scope in self.scopes() {
            if meant(&scope) && self.window(&scope).is_some() {
                self.push(Fact::Reset(scope));
            }
        }
        Answer::Done
    }

    fn drain(&mut self, id: &str) -> Answer {
        let Some((definition, _)) = self.server_definition(id) else {
            return Answer::Refused("unknown_server");
        };
        if definition.enabled {
            let mut disabled = definition.clone();
            disabled.enabled = false;
            self.tell(&Command::PutServer {
                server: disabled,
                if_revision: None,
            });
        }
        self.push(Fact::Draining(id.into()));
        self.lose(id, false);
        Answer::Done
    }

    fn told(&mut self, command: &Command) -> Answer {
        self.tell(command);
        Answer::Done
    }

    fn store(&mut self, command: &Command, asked: Option<u64>, revision: u64) -> Answer {
        if asked.is_some_and(|it| it != revision) {
            return Answer::Refused("revision_conflict");
        }
        self.tell(command);
        let stored = self.last_told(|told| (told == command).then_some(Some(told)));
        Answer::Stored(stored.map_or(0, |(_, revision)| revision))
    }

    /// Applies a worker's command if its incarnation is current. `seen` also accepts a new one.
    fn about_server(
        &mut self,
        holder: &Holder,
        seen: bool,
        then: impl FnOnce(&mut Model, &Holder),
    ) -> Answer {
        let Some(server) = self.server(&holder.server) else {
            return Answer::Refused("unknown_server");
        };
        let lives = &server.incarnations;
        let is_new = !lives.contains(&&*holder.incarnation);
        if lives.last() != Some(&&*holder.incarnation) && !(seen && is_new) {
            return Answer::Refused("superseded");
        }
        then(self, holder);
        Answer::Done
    }

    fn seen(&mut self, holder: &Holder) {
        let last = self.server(&holder.server);
        let last = last.and_then(|server| server.incarnations.last().map(|it| (*it).to_string()));
        if last.is_some_and(|last| *last != *holder.incarnation) {
            self.lose(&holder.server, true);
        }
        self.push(Fact::Seen {
            server: holder.server.clone(),
            incarnation: holder.incarnation.clone(),
        });
    }

    /// Requeues a server's starting jobs, and aborts its active jobs if it is `lost`.
    fn lose(&mut self, server: &str, lost: bool) {
        for number in self.unfinished() {
            let job = self.job(number);
            if job.server() != Some(server) {
                continue;
            }
            match job.phase {
                Phase::Starting => self.put_back(number, false),
                Phase::Active if lost => self.end(number, Err(Reason::ServerLost)),
                _ => {}
            }
        }
    }
}

fn is_valid_override(scope: &str, sizes: &Override) -> bool {
    let some = sizes.count.is_some() || sizes.window_s.is_some() || sizes.amount.is_some();
    let bounded = sizes.count.is_none_or(|count| count <= 1_000_000)
        && sizes.window_s.is_none_or(|it| (1..=604_800).contains(&it))
        && sizes.amount.is_none_or(|amount| amount <= 10_000_000);
    some && bounded && (sizes.amount.is_none() || !scope.starts_with("rate:"))
}
