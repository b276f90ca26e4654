//! Merges the limits that code declares into a stored quota (S227).
//!
//! A quota is taken apart into named *settings*, so that a declaration changes only those that it names.

use fermata_api::named_quotas::{Quota, QuotaRate};
use fermata_pool::declaration::{Declarations, DeclaredValue};
use serde_json::Value as Json;

/// One limit or option of a quota.
#[derive(Clone, PartialEq)]
pub(crate) struct Setting {
    scope: Scope,
    value: Value,
}

#[derive(Clone, PartialEq)]
enum Scope {
    Shared,
    Tenants,
    Plan(String),
}

#[derive(Clone, PartialEq)]
enum Value {
    Max(u64),
    Queue(u64),
    Rate(QuotaRate),
    /// A plan lifts the limit of this name.
    Lifted(String),
    Reserve(u64),
    FollowVendor(bool),
    Parent(String),
    Unit(String),
    /// The plan exists.
    Plan,
    Weight(u64),
}

impl Setting {
    /// Such as `max`, `per_tenant.tokens/month` or `plans.gold.queue`. The record of declarations stores it.
    pub(crate) fn name(&self) -> String {
        let own = match &self.value {
            Value::Max(_) => "max",
            Value::Queue(_) => "queue",
            Value::Rate(rate) => &rate.name(),
            Value::Lifted(name) => name,
            Value::Reserve(_) => "reserve_percent",
            Value::FollowVendor(_) => "follow_vendor",
            Value::Parent(name) => &format!("parents.{name}"),
            Value::Unit(name) => &format!("units.{name}"),
            Value::Plan => "plan",
            Value::Weight(_) => "weight",
        };
        match &self.scope {
            Scope::Shared => own.to_owned(),
            Scope::Tenants => format!("per_tenant.{own}"),
            Scope::Plan(plan) => format!("plans.{plan}.{own}"),
        }
    }

    /// The numbers by which a later declaration is recognized as the same.
    pub(crate) fn numbers(&self) -> DeclaredValue {
        match &self.value {
            Value::Max(number)
            | Value::Queue(number)
            | Value::Reserve(number)
            | Value::Weight(number) => [*number, 0],
            Value::Rate(rate) => [rate.count, rate.burst.unwrap_or(0)],
            Value::Lifted(_) => [u64::MAX, 0],
            Value::FollowVendor(follows) => [u64::from(*follows), 0],
            Value::Parent(_) | Value::Unit(_) | Value::Plan => [1, 0],
        }
    }

    /// Whether work could exceed what the code expects if this did not apply.
    fn is_limit(&self) -> bool {
        matches!(
            self.value,
            Value::Max(_) | Value::Queue(_) | Value::Rate(_) | Value::Parent(_)
        )
    }

    fn text(&self) -> String {
        match &self.value {
            Value::Rate(QuotaRate {
                count,
                burst: Some(burst),
                ..
            }) => format!("{count} with a burst of {burst}"),
            Value::Lifted(_) => "none".to_owned(),
            Value::FollowVendor(follows) => follows.to_string(),
            Value::Parent(_) | Value::Unit(_) | Value::Plan => "it".to_owned(),
            _ => self.numbers()[0].to_string(),
        }
    }

    /// This setting in place of another, whose options stay where a rate omits them.
    fn over(&self, old: Option<&Self>) -> Self {
        let mut new = self.clone();
        if let (Value::Rate(given), Some(Value::Rate(old))) =
            (&mut new.value, old.map(|it| &it.value))
        {
            let mut merged = old.clone();
            merged.update(given);
            *given = merged;
        }
        new
    }

    /// What `old` becomes if it takes only the stricter parts of this setting. `None` if it stays.
    fn tightened(&self, old: Option<&Self>) -> Option<Self> {
        let value = match (&self.value, old.map(|it| &it.value)) {
            (Value::Lifted(_) | Value::Weight(_), _) => return None,
            (new, None | Some(Value::Lifted(_))) => new.clone(),
            (Value::Max(new), Some(Value::Max(old))) => Value::Max(*new.min(old)),
            (Value::Queue(new), Some(Value::Queue(old))) => Value::Queue(*new.min(old)),
            (Value::Reserve(new), Some(Value::Reserve(old))) => Value::Reserve(*new.max(old)),
            (Value::FollowVendor(new), Some(Value::FollowVendor(old))) => {
                Value::FollowVendor(*new || *old)
            }
            (Value::Rate(new), Some(Value::Rate(old))) => {
                let mut rate = old.clone();
                rate.count = new.count.min(old.count);
                if let Some(burst) = new.burst.filter(|it| *it < old.burst.unwrap_or(rate.count)) {
                    (rate.style, rate.burst) = (new.style, Some(burst));
                }
                Value::Rate(rate)
            }
            _ => return None,
        };
        let scope = self.scope.clone();
        old.is_none_or(|old| old.value != value)
            .then_some(Self { scope, value })
    }
}

/// The settings of a quota, in the order of its lists.
#[derive(Clone, PartialEq)]
pub(crate) struct Settings(Vec<Setting>);

impl Settings {
    pub(crate) fn of(quota: Quota) -> Self {
        let mut settings = Vec::new();
        let mut add = |scope: Scope,
                       (max, queue, rates): (Option<u64>, Option<u64>, Vec<QuotaRate>),
                       rest: Vec<Value>| {
            let bounds = max
                .map(Value::Max)
                .into_iter()
                .chain(queue.map(Value::Queue));
            let values = bounds.chain(rates.into_iter().map(Value::Rate)).chain(rest);
            settings.extend(values.map(|value| Setting {
                scope: scope.clone(),
                value,
            }));
        };
        let mut options = vec![
            Value::Reserve(quota.reserve_percent),
            Value::FollowVendor(quota.follow_vendor),
        ];
        options.extend(quota.parents.into_iter().map(Value::Parent));
        options.extend(quota.units.into_iter().map(Value::Unit));
        add(
            Scope::Shared,
            (quota.max, Some(quota.queue), quota.rates),
            options,
        );
        let each = quota.per_tenant.unwrap_or_default();
        add(
            Scope::Tenants,
            (each.max, each.queue, each.rates),
            Vec::new(),
        );
        for (name, plan) in quota.plans {
            let mut options = vec![Value::Plan, Value::Weight(plan.weight)];
            options.extend(plan.none.into_iter().map(Value::Lifted));
            add(
                Scope::Plan(name),
                (plan.max, plan.queue, plan.rates),
                options,
            );
        }
        Self(settings)
    }

    /// Drops the settings that have a default, unless the request's body has them.
    pub(crate) fn named_in(mut self, body: &Json) -> Self {
        self.0
            .retain(|setting| match (&setting.scope, &setting.value) {
                (Scope::Shared, Value::Queue(_) | Value::Reserve(_) | Value::FollowVendor(_)) => {
                    !body[setting.name()].is_null()
                }
                (Scope::Plan(plan), Value::Weight(_)) => !body["plans"][plan]["weight"].is_null(),
                _ => true,
            });
        self
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Setting> {
        self.0.iter()
    }

    pub(crate) fn into_quota(self) -> Quota {
        let mut quota = Quota::default();
        for Setting { scope, value } in self.0 {
            match (scope, value) {
                (Scope::Shared, Value::Max(max)) => quota.max = Some(max),
                (Scope::Shared, Value::Queue(queue)) => quota.queue = queue,
                (Scope::Shared, Value::Rate(rate)) => quota.rates.push(rate),
                (_, Value::Reserve(percent)) => quota.reserve_percent = percent,
                (_, Value::FollowVendor(follows)) => quota.follow_vendor = follows,
                (_, Value::Parent(parent)) => quota.parents.push(parent),
                (_, Value::Unit(unit)) => quota.units.push(unit),
                (Scope::Plan(name), value) => {
                    let plan = quota.plans.entry(name).or_default();
                    match value {
                        Value::Max(max) => plan.max = Some(max),
                        Value::Queue(queue) => plan.queue = Some(queue),
                        Value::Rate(rate) => plan.rates.push(rate),
                        Value::Lifted(name) => plan.none.push(name),
                        Value::Weight(weight) => plan.weight = weight,
                        _ => {}
                    }
                }
                (_, value) => {
                    let each = quota.per_tenant.get_or_insert_default();
                    match value {
                        Value::Max(max) => each.max = Some(max),
                        Value::Queue(queue) => each.queue = Some(queue),
                        Value::Rate(rate) => each.rates.push(rate),
                        _ => {}
                    }
                }
            }
        }
        quota
    }

    fn position(&self, name: &str) -> Option<usize> {
        self.0.iter().position(|it| it.name() == name)
    }

    /// The setting in effect under the same name, which for a plan may be one that it follows.
    fn in_place_of(&self, setting: &Setting) -> Option<&Setting> {
        let ordinary = Setting {
            scope: Scope::Tenants,
            value: setting.value.clone(),
        };
        let followed = || {
            self.position(&ordinary.name())
                .filter(|_| matches!(setting.scope, Scope::Plan(_)))
        };
        Some(&self.0[self.position(&setting.name()).or_else(followed)?])
    }

    fn set(&mut self, setting: Setting) {
        match self.position(&setting.name()) {
            Some(position) => self.0[position] = setting,
            None => self.0.push(setting),
        }
    }

    /// Sets what is `declared`, and removes what belongs to code but is no longer declared.
    pub(crate) fn define(&mut self, declared: &Self, record: &Declarations) {
        let is_dropped =
            |it: &Setting| record.owns(&it.name()) && declared.position(&it.name()).is_none();
        let dropped_plans = self
            .iter()
            .filter(|it| it.value == Value::Plan && is_dropped(it));
        let dropped_plans = Vec::from_iter(dropped_plans.map(|it| it.scope.clone()));
        self.0
            .retain(|it| !is_dropped(it) && !dropped_plans.contains(&it.scope));
        for setting in declared.iter() {
            self.set(setting.over(self.in_place_of(setting)));
        }
    }

    /// Applies what is newly declared and stricter, and adds new plans. Returns the first limit that it lowered.
    pub(crate) fn tighten<'a>(
        &mut self,
        declared: &'a Self,
        record: &Declarations,
    ) -> Option<&'a Setting> {
        let (stored, mut lowered) = (self.clone(), None);
        let is_new = |it: &&Setting| !record.is_incomplete && !record.has(&it.name(), it.numbers());
        for setting in declared.iter().filter(is_new) {
            let is_of_new_plan = matches!(setting.scope, Scope::Plan(_))
                && stored.iter().all(|it| it.scope != setting.scope);
            if is_of_new_plan {
                self.set(setting.over(self.in_place_of(setting)));
            } else if let Some(stricter) = setting.tightened(self.in_place_of(setting)) {
                self.set(stricter);
                lowered = lowered.or(setting.is_limit().then_some(setting));
            }
        }
        lowered
    }

    /// Says how a declared setting differs from the one in effect, if it does.
    pub(crate) fn difference(&self, declared: &Setting) -> Option<String> {
        let (name, wanted) = (declared.name(), declared.text());
        let Some(stored) = self.in_place_of(declared) else {
            return Some(format!("has no {name}, but the code declares {wanted}"));
        };
        let options = if stored.text() == wanted {
            " with other options"
        } else {
            ""
        };
        (declared.over(Some(stored)).value != stored.value).then(|| {
            format!(
                "has {name} {}, but the code declares {wanted}{options}",
                stored.text()
            )
        })
    }
}
