//! Limits the size of a job's parameters, in a submission or in an event's defaults.

use fermata_api::bounds::PARAMS_BYTES_MAX;
use fermata_api::params::Params;
use fermata_api::problem::ProblemDetails;
use fermata_pool::limits::InvalidField;
use fermata_pool::outcome::Refusal;

use crate::convert::rejections;
use crate::state::AppState;

impl AppState {
    /// Rejects params that no setting allows, naming the limit in force. The state machine checks the rest.
    pub(crate) fn check_params(&self, params: Option<&Params>) -> Result<(), ProblemDetails> {
        let bytes = params.map_or(0, |it| it.as_json().len());
        if bytes <= PARAMS_BYTES_MAX {
            return Ok(());
        }
        let limit = self.replica.read(|state| state.settings().params_bytes_max);
        let fault = InvalidField::new(
            "params",
            format!("{bytes} bytes"),
            format!("at most {limit} bytes"),
        );
        Err(rejections::refusal(Refusal::Invalid(fault)))
    }
}
