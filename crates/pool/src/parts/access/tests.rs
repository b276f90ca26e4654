//! Tests of this part without `ClusterState`.

use super::*;
use crate::model::access::{Restrictions, Role};
use crate::model::attribute::Attribute;
use crate::parts::fixtures::{reloaded, second};
use crate::schema::tables::Tables;

#[test]
fn revocation_leaves_only_the_ban_on_the_secret() {
    let key = Arc::new(ApiKey {
        id: "k".into(),
        owner: "team".into(),
        role: Role::Worker,
        ..ApiKey::default()
    });
    let restrictions = Restrictions {
        groups: Some(["gpu".into()].into()),
        ..Restrictions::NONE
    };
    let attributes = [Attribute::Restrictions(restrictions.into())];
    let mut access = Access::default();
    assert_eq!(access.insert_key(&key, &attributes, second(0)), Ok(true));
    assert_eq!(access.insert_key(&key, &attributes, second(0)), Ok(false));
    access.end_session("k", second(60), second(0));
    let mut access = reloaded(&mut access);
    access.rebuild_indexes();
    assert_eq!(access.key_with_hash(&key.hash), Some(&key));
    assert_eq!(access.keys_listing("gpu").count(), 1);

    access.revoke_key("k");
    assert_eq!(access.key_with_hash(&key.hash), None);
    assert_eq!(access.keys_listing("gpu").count(), 0);
    assert_eq!(access.row_count(), 1);
    assert!(access.insert_key(&key, &attributes, second(0)).is_err());
}
