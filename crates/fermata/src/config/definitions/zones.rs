//! Checks the time zones of quotas, so that a misspelled one stops `apply` before any change.

use std::collections::BTreeSet;

use fermata_api::problem::{ErrorCode, ProblemDetails};
use fermata_server::member::Zone;

use super::Definition;

/// The zones found so far. Opening one is too slow to repeat for each quota.
#[derive(Default)]
pub(super) struct Zones(BTreeSet<String>);

impl Zones {
    pub(super) fn check(&mut self, definition: &Definition) -> Result<(), ProblemDetails> {
        let Definition::Quota(quota) = definition else {
            return Ok(());
        };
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
                let Some(name) = rate.time_zone.as_ref().filter(|it| !self.0.contains(*it)) else {
                    continue;
                };
                if Zone::named(name).is_err() {
                    let field = format!("{list}[{position}].time_zone");
                    let detail = format!(
                        "invalid {field}: got {name:?}, expected an IANA time zone such as \
                         Europe/Berlin or UTC"
                    );
                    let problem = ProblemDetails::new(ErrorCode::InvalidRequest, detail);
                    return Err(problem.with_field(field.as_str()));
                }
                self.0.insert(name.clone());
            }
        }
        Ok(())
    }
}
