//! Reports on past usage: the history of a pool, bucket or quota, and spending by billing month.

mod billing_months;
pub(crate) mod history;
pub(crate) mod spending;
