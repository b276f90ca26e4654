//! Decides what an API key may do.

mod authorization;
pub(super) mod derived_ids;
mod inherited_limits;
mod ownership;
mod parent_keys;
mod restrictions;
mod steps;
mod workers;

pub(crate) use self::authorization::Sender;
use crate::engine::quotas::QuotaView;
use crate::engine::resolver::Resolver;
use crate::parts::access::Access;
use crate::parts::gates::Gates;

#[derive(Clone, Copy)]
pub(crate) struct Authorizer<'a> {
    pub(super) gates: Gates<'a>,
    pub(super) access: &'a Access,
    pub(super) resolver: Resolver<'a>,
}

impl<'a> Authorizer<'a> {
    fn quota_view(self) -> QuotaView<'a> {
        QuotaView { gates: self.gates }
    }
}
