//! Decides which workers a worker key may act for, and which groups it may give them (S108).
//!
//! Worker ids and groups are both targets, so a worker that chose either freely could receive the
//! jobs of another.

use super::Authorizer;
use crate::model::access::{ApiKey, GroupSource, Role};
use crate::model::attribute::{Attribute, find_attribute};
use crate::model::definitions::WorkerDefinition;
use crate::model::limits::InvalidField;
use crate::model::outcome::Refusal;
use crate::model::restrictions::check_listed;
use alloc::boxed::Box;
use alloc::format;

impl Authorizer<'_> {
    /// Checks that a worker key may store this definition.
    pub(crate) fn authorize_definition(
        self,
        key: &ApiKey,
        definition: &WorkerDefinition,
    ) -> Result<(), InvalidField> {
        let WorkerDefinition { id, groups, .. } = definition;
        if let Some(kept) = self.gates.fleet.admin_groups(id) {
            let error = || InvalidField::new("groups", "other groups", "those that an admin set");
            return (kept == &groups[..]).then_some(()).ok_or_else(error);
        }
        if key.worker.is_none()
            && self.gates.fleet.takes_name(definition)
            && self.is_group_name(key, id)
        {
            let allowed = "an id that is not the name of a group, or a key that is bound to it";
            return Err(InvalidField::new("id", format!("server \"{id}\""), allowed));
        }
        if let Some(allowed) = self.access.allowed_groups(key) {
            self.check_id_unlisted(key, id)?;
            return groups
                .iter()
                .try_for_each(|it| check_listed("groups", it, allowed));
        }
        let before = self.gates.fleet.groups_of(id).unwrap_or_default();
        let mut joined = groups
            .iter()
            .filter(|it| ***it != **id && !before.contains(it));
        match joined.find(|group| self.is_worker_name(group)) {
            Some(group) => {
                let allowed = "a group that is not the id of another server";
                Err(InvalidField::new(
                    "groups",
                    format!("group \"{group}\""),
                    allowed,
                ))
            }
            None => Ok(()),
        }
    }

    /// Checks that a worker key may receive the jobs of a worker's id and current groups.
    pub(crate) fn authorize_membership(
        self,
        key: &ApiKey,
        worker: &str,
    ) -> Result<(), InvalidField> {
        match self.gates.fleet.admin_groups(worker) {
            Some(_) => Ok(()),
            None => self
                .check_groups_listed(key, worker)
                .and_then(|()| self.check_id_unlisted(key, worker)),
        }
    }

    /// Keeps an unbound key with `groups` from serving under a name that another owner uses.
    fn check_id_unlisted(self, key: &ApiKey, worker: &str) -> Result<(), InvalidField> {
        let Some(groups) = self.access.allowed_groups(key) else {
            return Ok(());
        };
        let is_approved = key.worker.is_some() || groups.iter().any(|it| **it == *worker);
        let mut listers = self.access.keys_listing(worker);
        if is_approved || listers.all(|other| other.owner == key.owner) {
            return Ok(());
        }
        let allowed = "an id that is not a target or group of another owner, \
                       or a key that is bound to it";
        Err(InvalidField::new(
            "id",
            format!("server \"{worker}\""),
            allowed,
        ))
    }

    fn check_groups_listed(self, key: &ApiKey, worker: &str) -> Result<(), InvalidField> {
        let Some(allowed) = self.access.allowed_groups(key) else {
            return Ok(());
        };
        let mut groups = self
            .gates
            .fleet
            .groups_of(worker)
            .unwrap_or_default()
            .iter();
        if groups.all(|group| allowed.contains(group)) {
            return Ok(());
        }
        let allowed = "a server in no groups but those that the key lists";
        Err(InvalidField::new(
            "id",
            format!("server \"{worker}\""),
            allowed,
        ))
    }

    /// A worker that is in a group of its own name shares that name with the group.
    pub(crate) fn is_worker_name(self, name: &str) -> bool {
        match self.gates.fleet.groups_of(name) {
            Some(groups) => groups.iter().all(|it| **it != *name),
            None => self
                .access
                .keys("")
                .any(|it| it.key.worker.as_deref() == Some(name)),
        }
    }

    /// A group whose workers are all gone is still known from the keys that list it.
    fn is_group_name(self, key: &ApiKey, name: &str) -> bool {
        let lists = |groups: &[Box<str>]| groups.iter().any(|it| **it == *name);
        let mut all = self
            .access
            .keys_listing(name)
            .filter_map(|other| self.access.allowed_groups(other));
        !self.access.allowed_groups(key).is_some_and(lists)
            && (!self.gates.fleet.other_members(name).is_empty() || all.any(lists))
    }

    /// Checks the key that stores a worker, if any, and returns who will have chosen its groups.
    pub(crate) fn authorize_groups(
        self,
        definition: &WorkerDefinition,
        attributes: &[Attribute],
    ) -> Result<Option<GroupSource>, Refusal> {
        let number = self.gates.fleet.capacity().number(&definition.id);
        let before = number.and_then(|number| self.gates.fleet.group_source(number));
        let is_same = self
            .gates
            .fleet
            .groups_of(&definition.id)
            .unwrap_or_default()
            == &definition.groups[..];
        let Some(id) = find_attribute!(attributes, Key) else {
            return Ok(before.filter(|_| is_same));
        };
        let Some(key) = self
            .access
            .sender(id)?
            .filter(|key| key.role != Role::Admin)
        else {
            let is_edit = !attributes.contains(&Attribute::SelfRegistered);
            return Ok(if is_same {
                before
            } else {
                is_edit.then_some(GroupSource::Admin)
            });
        };
        self.authorize_worker(key, &definition.id)
            .and_then(|()| self.authorize_definition(key, definition))
            .map_err(Refusal::Invalid)?;
        let is_unapproved =
            self.access.allowed_groups(key).is_none() && !definition.groups.is_empty();
        Ok(before
            .filter(|it| *it == GroupSource::Admin)
            .or(is_unapproved.then_some(GroupSource::Worker)))
    }

    /// Whether an owner's worker may keep an event's jobs from other workers. A team with an isolated worker key
    /// could otherwise stop another team's event by naming it (S218).
    pub(crate) fn may_dedicate(self, owner: &str, event: &str) -> bool {
        let of_owner = || {
            let keys = self.access.keys("").map(|it| &*it.key);
            keys.filter(|key| *key.owner == *owner)
        };
        let is_isolated = self.access.has_isolated_worker(&owner.into());
        let is_owners_event = self.gates.definitions.event_triggers(event).owner == Some(owner)
            || of_owner().any(|key| key.events.iter().any(|it| **it == *event));
        !is_isolated || is_owners_event
    }

    /// Checks that a worker key may act for a worker, which need not exist.
    pub(crate) fn authorize_worker(self, key: &ApiKey, worker: &str) -> Result<(), InvalidField> {
        if key.role == Role::Admin {
            return Ok(());
        }
        if let Some(bound) = key.worker.as_deref().filter(|bound| *bound != worker) {
            let allowed = format!("\"{bound}\", which the key is bound to");
            return Err(InvalidField::new(
                "id",
                format!("server \"{worker}\""),
                allowed,
            ));
        }
        if self.gates.fleet.worker_owner(worker) == Some(&key.owner) {
            return Ok(());
        }
        if key.worker.is_none() && self.access.allowed_groups(key).is_some() {
            if self.gates.fleet.worker_owner(worker).is_some() {
                let given = format!("server \"{worker}\" of another owner");
                return Err(InvalidField::new(
                    "id",
                    given,
                    "a new server or the owner's",
                ));
            }
            self.check_groups_listed(key, worker)?;
        }
        if key.worker.is_none() && self.access.is_reserved_from(key, worker) {
            let allowed = "a server to which no key of another owner is bound";
            return Err(InvalidField::new(
                "id",
                format!("server \"{worker}\""),
                allowed,
            ));
        }
        let is_in_use = self
            .gates
            .fleet
            .worker_named(worker)
            .is_ok_and(|(_, it)| it.online || it.jobs > 0);
        match self.gates.fleet.worker_owner(worker) {
            Some(owner) if is_in_use => Err(InvalidField::new(
                "id",
                if self.access.restrictions(key).is_some_and(|it| it.reads_own) {
                    format!("server \"{worker}\" of another owner")
                } else {
                    format!("server \"{worker}\" of owner \"{owner}\"")
                },
                "a server of the key's owner, or one that is offline and has no jobs",
            )),
            _ => Ok(()),
        }
    }
}
