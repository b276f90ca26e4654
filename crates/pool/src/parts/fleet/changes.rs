//! Adds servers and changes their rows (S42).

use crate::collections::violations::Required;
use crate::model::access::GroupSource;
use crate::model::change::Change;
use crate::model::definitions::{SERVERS_MAX, ServerDefinition};
use crate::model::job::ServerNumber;
use crate::model::outcome::Refusal;
use crate::model::preconditions::check_count;
use crate::model::server::{SUPERSEDED_MAX, Server};
use crate::model::time::Instant;
use crate::parts::fleet::Fleet;
use crate::schema::header::Header;
use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;

/// Something that happens to a server.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ServerChange<'a> {
    Define {
        definition: &'a ServerDefinition,
        revision: u64,
    },
    LeaveGroup(&'a str),
    /// It has become isolated, or is no longer.
    Isolation,
    Disable,
    /// It finishes its jobs and gets no new ones.
    Drain,
    Offline,
    /// The leader has heard from this run of its worker, which fences any earlier one.
    Seen {
        incarnation: &'a str,
    },
    /// Its worker now uses the lease of the current settings.
    SettingsAcknowledged,
    AttemptStarted {
        weight: u32,
    },
    AttemptEnded {
        weight: u32,
    },
}

impl ServerChange<'_> {
    fn apply_to(self, server: &mut Server, header: &Header) {
        match self {
            Self::Define {
                definition,
                revision,
            } => {
                server.definition = definition.clone();
                server.revision = revision;
                // Enabling cancels a drain. A worker that is shutting down will report it again.
                server.draining &= !definition.enabled;
            }
            Self::LeaveGroup(name) => {
                server.definition.groups.retain(|group| **group != *name);
                server.revision += 1;
            }
            Self::Disable => {
                server.revision += u64::from(server.definition.enabled);
                server.definition.enabled = false;
            }
            Self::Isolation => {}
            Self::Drain => server.draining = true,
            Self::Offline => server.online = false,
            Self::Seen { incarnation } => {
                if server.incarnation.as_deref() != Some(incarnation) {
                    server.draining = false;
                    server.told_until = Instant::EPOCH;
                    let earlier = server.incarnation.replace(incarnation.into());
                    server.superseded.extend(earlier);
                    let surplus = server.superseded.len().saturating_sub(SUPERSEDED_MAX);
                    server.superseded.drain(..surplus);
                }
                server.online = true;
                server.seen_under = header.takeovers;
                server.heard_at = header.now();
            }
            Self::SettingsAcknowledged => server.told_until = Instant::EPOCH,
            Self::AttemptStarted { weight } => {
                server.jobs += 1;
                server.used = server.used.saturating_add(weight);
            }
            Self::AttemptEnded { weight } => {
                server.jobs = server.jobs.checked_sub(1).required().unwrap_or(0);
                server.used = server.used.saturating_sub(weight);
            }
        }
    }
}

impl Fleet {
    /// Adds a blank server, which the caller must define. At the limit, it replaces the next to expire.
    pub(crate) fn add_server(
        &mut self,
        may_expire: bool,
        header: &mut Header,
    ) -> Result<ServerNumber, Refusal> {
        if self.len() >= SERVERS_MAX {
            self.expire_next_server(header);
        }
        check_count(false, self.len(), SERVERS_MAX)?;
        header.last.server += 1;
        let number = ServerNumber(header.last.server);
        self.tables.servers.insert(number, Box::default());
        if may_expire {
            self.tables.server_expiries.insert(number, None);
        }
        Ok(number)
    }

    /// Changes a server's row, and with it the indexes and its expiry.
    pub(crate) fn apply(
        &mut self,
        number: ServerNumber,
        change: ServerChange<'_>,
        header: &Header,
    ) {
        self.changes.push(Change::Server(number));
        let (capacity, events) = (&mut self.capacity, &self.tables.server_events);
        let is_edit = matches!(change, ServerChange::Define { .. });
        let may_regroup = is_edit
            || matches!(
                change,
                ServerChange::LeaveGroup(_) | ServerChange::Isolation
            );
        let is_withdrawn = matches!(
            change,
            ServerChange::Disable | ServerChange::Drain | ServerChange::Offline
        );
        if may_regroup || is_withdrawn {
            self.changes.push(Change::ServerWithdrawn);
        }
        let restarts_expiry = self.tables.servers.change(&number, |server| {
            let was_idle = server.is_idle();
            let old_groups = may_regroup.then(|| server.definition.groups.clone());
            change.apply_to(server, header);
            if let Some(old_groups) = old_groups {
                let events = events.get(&number).map_or(&[][..], |it| it);
                capacity.define(number, &old_groups, server, events);
            }
            capacity.reindex(&server.definition.id, number, Some(server));
            is_edit || server.is_idle() != was_idle
        });
        if restarts_expiry.required() == Some(true) {
            self.reset_server_expiry(number, header.now());
        }
    }

    /// Sets weight aside on a server, which may be gone, or with `None` ends that.
    pub(crate) fn set_reserved(&mut self, number: ServerNumber, weight: Option<u32>) {
        let server = self.tables.servers.get(&number).map(|server| &**server);
        self.capacity.reserve(number, weight, server);
    }

    pub(crate) fn set_owner(&mut self, number: ServerNumber, owner: Arc<str>) {
        self.tables.server_owners.insert(number, owner);
    }

    /// Limits a server to its owner's jobs and those that target it, or lifts that (S229).
    pub(crate) fn set_isolated(
        &mut self,
        number: ServerNumber,
        is_isolated: bool,
        header: &Header,
    ) {
        let owner = self.owner_at(number).filter(|_| is_isolated).cloned();
        if self.isolated_owner(number) == owner.as_ref() {
            return;
        }
        self.capacity.isolate(number, owner.as_deref());
        match owner {
            Some(owner) => self.tables.isolated_servers.insert(number, owner),
            None => drop(self.tables.isolated_servers.remove(&number)),
        }
        self.apply(number, ServerChange::Isolation, header);
    }

    pub(crate) fn set_requeues_if_lost(&mut self, number: ServerNumber, requeues: bool) {
        if requeues {
            self.tables.requeues_if_lost.insert(number, ());
        } else {
            self.tables.requeues_if_lost.remove(&number);
        }
    }

    pub(crate) fn set_group_source(&mut self, number: ServerNumber, source: Option<GroupSource>) {
        self.tables.group_sources.remove(&number);
        if let Some(source) = source {
            self.tables.group_sources.insert(number, source);
        }
    }

    /// Keeps existing worker leases valid until `until` when the settings shorten them.
    pub(crate) fn preserve_granted_leases(&mut self, until: Instant) {
        let told = self.tables.servers.iter();
        let told = told.filter(|(_, server)| server.incarnation.is_some());
        let told: Vec<ServerNumber> = told.map(|(number, _)| *number).collect();
        for number in told {
            self.tables.servers.change(&number, |server| {
                server.told_until = server.told_until.max(until);
            });
        }
    }

    /// Restarts the leases of the workers that the leader with this takeover number has seen.
    pub(crate) fn restart_leases(&mut self, takeover: u64, now: Instant) {
        let seen = self
            .iter()
            .filter(|(_, server)| server.seen_under == takeover);
        for number in Vec::from_iter(seen.map(|(number, _)| number)) {
            self.tables
                .servers
                .change(&number, |server| server.heard_at = now);
        }
    }
}
