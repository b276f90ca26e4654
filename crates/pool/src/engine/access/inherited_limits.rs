//! Keeps a key's submission in the pool and buckets that it inherits, where its binding or an admin requires
//! that (S107).

use super::Authorizer;
use crate::engine::resolver::Definition;
use crate::model::access::ApiKey;
use crate::model::command::Parent;
use crate::model::id::{QuotaWindow, ScopeId};
use crate::model::interned_spec::{InternedSpec, pool_name};
use crate::model::job_spec::{JobSpec, SourcedLimit};
use crate::model::limits::InvalidField;
use crate::model::submission::Submission;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

impl Authorizer<'_> {
    /// Checks a submission whose own limits may take it out of the pool or buckets that it inherits.
    pub(super) fn authorize_own_limits(
        self,
        key: &ApiKey,
        submission: &Submission<'_>,
        definition: &Definition<'_>,
    ) -> Result<(), InvalidField> {
        let Submission {
            request, options, ..
        } = submission;
        let (event, node) = (definition.event, definition.node);
        let is_plain =
            request.limits.is_empty() && node.is_none() && !options.drops_inherited_rates;
        if is_plain || (event.is_none() && node.is_none()) {
            return Ok(());
        }
        let event_id = event.map(|event| event.id.clone());
        let resolve = |limits: Vec<SourcedLimit>, parent: Option<&Parent>| {
            let event = event_id.clone();
            let spec = InternedSpec::of(Arc::new(JobSpec {
                event,
                limits,
                ..JobSpec::default()
            }));
            (
                pool_name(&spec, parent, &request.id).into_owned(),
                spec.rules,
            )
        };
        let own_node = node.filter(|node| node.event == event_id);
        let (home, inherited) = resolve(
            self.gates.definitions.resolve(
                &[],
                event,
                own_node.map_or(&[][..], |node| &node.limits),
                self.gates.header,
            ),
            own_node.and(request.parent.as_ref()),
        );
        let node_limits = node.map_or(&[][..], |node| &node.limits);
        let (pool, rules) = resolve(
            self.gates.definitions.resolve_for(
                options,
                &request.limits,
                event,
                node_limits,
                self.gates.header,
            ),
            request.parent.as_ref(),
        );
        let is_listed = rules.cap_key.as_deref().is_some_and(|it| key.lists_key(it));
        let is_unbinding = key.is_bound() && inherited.cap_key.is_some() && !is_listed;
        let tenant = options.tenant.as_ref();
        let leaves = |allowed| {
            let given = format!("limits that move the job to pool \"{pool}\"");
            Err(InvalidField::new("limits", given, allowed))
        };
        if pool != home && is_unbinding {
            return leaves(format!(
                "a `cap_key` that the key is bound to, or the limits of \"{home}\""
            ));
        }
        if pool != home {
            let kept = self.limiting_scopes(&pool, tenant);
            let mut left = self
                .limiting_scopes(&home, tenant)
                .into_iter()
                .filter(|id| !kept.contains(id));
            match left.find_map(|id| Some((self.intervention_at(&id)?, id))) {
                Some((state, id)) if id == home => {
                    return leaves(format!("limits that keep it in \"{home}\", which {state}"));
                }
                Some((state, id)) => {
                    return leaves(format!(
                        "limits that keep it in \"{home}\", since \"{id}\" {state}"
                    ));
                }
                None => {}
            }
        }
        let buckets = inherited.buckets.iter().map(|it| &*it.name);
        let mut dropped = buckets.filter(|name| rules.buckets.iter().all(|it| *it.name != **name));
        match dropped.find_map(|name| Some((name, self.intervention_at(name)?))) {
            Some((name, state)) => {
                let allowed = format!("true, because \"{name}\" {state}");
                Err(InvalidField::new("inherit_rates", false, allowed))
            }
            None => Ok(()),
        }
    }

    /// The ID of a pool, and those of the quotas, rates and tenants that limit this tenant's jobs there.
    fn limiting_scopes(self, pool: &str, tenant: Option<&Arc<str>>) -> Vec<String> {
        let (definitions, mut ids) = (self.gates.definitions, Vec::from([pool.into()]));
        let number = self.gates.windows.number(pool);
        let number = number.filter(|_| self.gates.features().guards_inherited_scopes());
        for level in number.into_iter().flat_map(|it| definitions.lineage(it)) {
            let Some(quota) = definitions.quota_at(level).map(|it| &*it.quota.name) else {
                continue;
            };
            ids.push(ScopeId::Capacity(quota).name());
            ids.extend(tenant.map(|tenant| QuotaWindow::whole_tenant(quota, tenant)));
            let own = tenant
                .into_iter()
                .flat_map(|it| definitions.rates_in(level, Some(it)));
            let rates = definitions.rates_in(level, None).chain(own);
            ids.extend(rates.map(|rate| rate.id().into_owned()));
        }
        ids
    }

    /// What an admin has done to a scope that a job would escape by leaving it.
    fn intervention_at(self, id: &str) -> Option<&'static str> {
        if self.gates.windows.override_of(id).is_some() {
            return Some("has an override");
        }
        // The pause of an event follows its jobs into any pool (S183).
        let is_event = ScopeId::parse(id).is_some_and(|scope| scope.event().is_some());
        let is_paused = self.gates.features().guards_inherited_scopes()
            && self.gates.named_pause(id, self.gates.now()).is_some();
        (is_paused && !is_event).then_some("is paused")
    }
}
