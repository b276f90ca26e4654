//! Checks the time zones of quotas and events, so that a misspelled one stops `apply` before any change.

use std::collections::BTreeSet;

use fermata_api::named_quotas::Quota;
use fermata_api::problem::{ErrorCode, ProblemDetails};
use fermata_server::member::Zone;

use super::Definition;

/// The zones found so far. Opening one is too slow to repeat for each quota.
#[derive(Default)]
pub(super) struct Zones(BTreeSet<String>);

impl Zones {
    pub(super) fn check(&mut self, definition: &Definition) -> Result<(), ProblemDetails> {
        match definition {
            Definition::Quota(quota) => self.check_quota(quota),
            Definition::Event(event) => match &event.time_zone {
                Some(Some(name)) => self.check_name("time_zone", name),
                _ => Ok(()),
            },
            _ => Ok(()),
        }
    }

    fn check_quota(&mut self, quota: &Quota) -> Result<(), ProblemDetails> {
        let of_tenants = quota.per_tenant.as_ref().map(|it| it.rates.as_slice());
        let of_plans = quota
            .plans
            .iter()
            .map(|(name, plan)| (format!("plans.{name}.rates"), plan.rates.as_slice()));
        let own = [
            ("rates".to_owned(), quota.rates.as_slice()),
            (
                "per_tenant.rates".to_owned(),
                of_tenants.unwrap_or_default(),
            ),
        ];
        for (list, rates) in own.into_iter().chain(of_plans) {
            for (position, rate) in rates.iter().enumerate() {
                if let Some(name) = &rate.time_zone {
                    self.check_name(&format!("{list}[{position}].time_zone"), name)?;
                }
            }
        }
        Ok(())
    }

    fn check_name(&mut self, field: &str, name: &str) -> Result<(), ProblemDetails> {
        if !self.0.contains(name) && Zone::named(name).is_err() {
            let detail = format!(
                "invalid {field}: got {name:?}, expected an IANA time zone such as Europe/Berlin or UTC"
            );
            return Err(ProblemDetails::new(ErrorCode::InvalidRequest, detail).with_field(field));
        }
        self.0.insert(name.to_owned());
        Ok(())
    }
}
