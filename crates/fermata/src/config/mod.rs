//! Input from flags, environment variables and files.

pub(crate) mod arguments;
pub(crate) mod cost;
pub(crate) mod count;
pub(crate) mod definitions;
pub(crate) mod duration;
pub(crate) mod grace;
pub(crate) mod quota_rate;
pub(crate) mod rate;
pub(crate) mod remote;
pub(crate) mod secrets;
pub(crate) mod settings;
pub(crate) mod submit;
pub(crate) mod time;
pub(crate) mod trace;
pub(crate) mod zone;
