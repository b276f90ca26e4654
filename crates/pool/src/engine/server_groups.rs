//! Decides which groups a worker key may give its server (S108).
//!
//! Server ids and groups are both targets, so a worker that chose either freely could receive the
//! jobs of another server.

use crate::model::access::{ApiKey, GroupSource, Role};
use crate::model::attribute::{Attribute, find_attribute};
use crate::model::definitions::ServerDefinition;
use crate::model::job::ServerNumber;
use crate::model::limits::InvalidField;
use crate::model::outcome::Refusal;
use crate::model::restrictions::check_listed;
use crate::state::Pool;
use alloc::boxed::Box;
use alloc::format;
use alloc::vec::Vec;

impl Pool {
    /// The groups of a server, if an admin key set them.
    #[must_use]
    pub fn admin_groups(&self, server: &str) -> Option<&[Box<str>]> {
        let (number, stored) = self.server_named(server).ok()?;
        let is_admins = self.group_sources.get(&number) == Some(&GroupSource::Admin);
        is_admins.then_some(&stored.definition.groups)
    }

    /// Checks that a worker key may store this definition.
    ///
    /// # Errors
    /// The key may not join one of the groups, or use the id.
    pub fn authorize_definition(
        &self,
        key: &ApiKey,
        definition: &ServerDefinition,
    ) -> Result<(), InvalidField> {
        let ServerDefinition { id, groups, .. } = definition;
        if let Some(kept) = self.admin_groups(id) {
            let error = || InvalidField::new("groups", "other groups", "those that an admin set");
            return (kept == &groups[..]).then_some(()).ok_or_else(error);
        }
        if key.server.is_none() && self.takes_name(definition) && self.is_group_name(key, id) {
            let allowed = "an id that is not the name of a group, or a key that is bound to it";
            return Err(InvalidField::new("id", format!("server \"{id}\""), allowed));
        }
        if let Some(allowed) = self.allowed_groups(key) {
            self.check_id_unlisted(key, id)?;
            return groups
                .iter()
                .try_for_each(|it| check_listed("groups", it, allowed));
        }
        let before = self.groups_of(id).unwrap_or_default();
        let mut joined = groups
            .iter()
            .filter(|it| ***it != **id && !before.contains(it));
        match joined.find(|group| self.is_server_name(group)) {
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

    /// Checks that a worker key may receive the jobs of a server's id and current groups.
    ///
    /// # Errors
    /// Another key has put the server in a group that this one may not join, or lists its id.
    pub fn authorize_membership(&self, key: &ApiKey, server: &str) -> Result<(), InvalidField> {
        match self.admin_groups(server) {
            Some(_) => Ok(()),
            None => self
                .check_groups_listed(key, server)
                .and_then(|()| self.check_id_unlisted(key, server)),
        }
    }

    /// Keeps an unbound key with `groups` from serving under a name that another owner uses.
    fn check_id_unlisted(&self, key: &ApiKey, server: &str) -> Result<(), InvalidField> {
        let (Some(keys), Some(groups)) =
            (self.index.target_keys.get(server), self.allowed_groups(key))
        else {
            return Ok(());
        };
        let is_approved = key.server.is_some() || groups.iter().any(|it| **it == *server);
        let mut listers = keys.iter().filter_map(|id| self.key(id));
        if is_approved || listers.all(|it| it.key.owner == key.owner) {
            return Ok(());
        }
        let allowed = "an id that is not a target or group of another owner, \
                       or a key that is bound to it";
        Err(InvalidField::new(
            "id",
            format!("server \"{server}\""),
            allowed,
        ))
    }

    pub(super) fn check_groups_listed(
        &self,
        key: &ApiKey,
        server: &str,
    ) -> Result<(), InvalidField> {
        let Some(allowed) = self.allowed_groups(key) else {
            return Ok(());
        };
        let mut groups = self.groups_of(server).unwrap_or_default().iter();
        if groups.all(|group| allowed.contains(group)) {
            return Ok(());
        }
        let allowed = "a server in no groups but those that the key lists";
        Err(InvalidField::new(
            "id",
            format!("server \"{server}\""),
            allowed,
        ))
    }

    pub(super) fn allowed_groups(&self, key: &ApiKey) -> Option<&[Box<str>]> {
        self.restrictions(key)?.groups.as_deref()
    }

    fn groups_of(&self, server: &str) -> Option<&[Box<str>]> {
        Some(&self.server_named(server).ok()?.1.definition.groups)
    }

    /// A server that is in a group of its own name shares that name with the group.
    fn is_server_name(&self, name: &str) -> bool {
        match self.groups_of(name) {
            Some(groups) => groups.iter().all(|it| **it != *name),
            None => self
                .keys("")
                .any(|it| it.key.server.as_deref() == Some(name)),
        }
    }

    /// A group whose workers are all gone is still known from the keys that list it.
    fn is_group_name(&self, key: &ApiKey, name: &str) -> bool {
        let lists = |groups: &[Box<str>]| groups.iter().any(|it| **it == *name);
        let mut all = self
            .key_restrictions
            .iter()
            .filter_map(|(_, it)| it.groups.as_deref());
        !self.allowed_groups(key).is_some_and(lists)
            && (!self.other_members(name).is_empty() || all.any(lists))
    }

    /// Whether the definition makes its id the name of this server alone.
    pub(super) fn takes_name(&self, definition: &ServerDefinition) -> bool {
        let lists = |groups: &[Box<str>]| groups.iter().any(|it| **it == *definition.id);
        !lists(&definition.groups) && self.groups_of(&definition.id).is_none_or(lists)
    }

    /// The members of a group, except a server of that name.
    fn other_members(&self, group: &str) -> Vec<ServerNumber> {
        let (target, own) = ([Box::from(group)], self.index.fleet.number(group));
        let members = self.index.fleet.targeted(&target);
        members.filter(|it| Some(*it) != own).collect()
    }

    /// Checks the key that stores a server, if any, and returns who will have chosen its groups.
    pub(super) fn authorize_groups(
        &self,
        definition: &ServerDefinition,
        attributes: &[Attribute],
    ) -> Result<Option<GroupSource>, Refusal> {
        let number = self.index.fleet.number(&definition.id);
        let before = number.and_then(|it| self.group_sources.get(&it)).copied();
        let is_same = self.groups_of(&definition.id).unwrap_or_default() == &definition.groups[..];
        let Some(id) = find_attribute!(attributes, Key) else {
            return Ok(before.filter(|_| is_same));
        };
        let Some(key) = self.sender(id)?.filter(|key| key.role != Role::Admin) else {
            let is_edit = !attributes.contains(&Attribute::SelfRegistered);
            return Ok(if is_same {
                before
            } else {
                is_edit.then_some(GroupSource::Admin)
            });
        };
        self.authorize_server(key, &definition.id)
            .and_then(|()| self.authorize_definition(key, definition))
            .map_err(Refusal::Invalid)?;
        let is_unapproved = self.allowed_groups(key).is_none() && !definition.groups.is_empty();
        Ok(before
            .filter(|it| *it == GroupSource::Admin)
            .or(is_unapproved.then_some(GroupSource::Worker)))
    }

    /// Takes servers out of a group that their own workers joined, once it names a server.
    pub(super) fn reserve_server_name(&mut self, name: &str) {
        if self.group_sources.len() == 0 || !self.is_server_name(name) {
            return;
        }
        for number in self.other_members(name) {
            if self.group_sources.get(&number) == Some(&GroupSource::Worker) {
                self.index.fleet.define(number, &[name.into()], &[]);
                self.change_server(number, |server| {
                    server.definition.groups.retain(|it| **it != *name);
                    server.revision += 1;
                });
            }
        }
    }
}
