//! Relates pool and window ids to the quota, unit and tenant that they stand for.

use fermata_api::named_quotas as api;
use fermata_pool::ClusterState;
use fermata_pool::id::QuotaWindow;

use super::named_quotas::period;

/// What a pool or window has to do with a quota. All fields are unset for any other.
#[derive(Default)]
pub(crate) struct WindowLabel {
    pub(crate) quota: Option<String>,
    pub(crate) unit: Option<String>,
    pub(crate) period: Option<api::Period>,
    pub(crate) tenant: Option<String>,
}

impl WindowLabel {
    pub(crate) fn of(state: &ClusterState, id: &str) -> Self {
        // The window of a removed rate stays until it expires, so the id is the better source.
        if let Some(window) = QuotaWindow::parse(id) {
            return Self {
                unit: (!window.is_whole_tenant()).then(|| window.unit.to_owned()),
                quota: Some(window.quota.into_owned()),
                period: state.quota_rate_of(id).and_then(period),
                tenant: window.tenant.map(str::to_owned),
            };
        }
        state
            .quota_of_pool(id)
            .map_or_else(Self::default, |quota| Self {
                quota: Some(quota.name.to_string()),
                unit: quota.rates.first().map(|rate| rate.unit.to_string()),
                period: quota.rates.first().and_then(period),
                tenant: None,
            })
    }
}

/// The windows of a quota's pool other than its own and its tenants'.
pub(crate) fn further_windows<'a>(
    state: &'a ClusterState,
    id: &str,
) -> impl Iterator<Item = String> + use<'a> {
    state.quota_of_pool(id).into_iter().flat_map(|quota| {
        let rates = quota.rates.iter().skip(1);
        rates.map(move |rate| quota.window_id(rate, None))
    })
}
