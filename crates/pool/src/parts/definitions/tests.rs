//! Tests of this part without `ClusterState`.

use super::*;
use crate::model::definitions::{Category, Event};
use crate::model::outcome::{Outcome, Refusal};
use crate::parts::fixtures::header;

#[test]
fn category_outlives_its_events_and_revisions_never_repeat() {
    let (mut definitions, mut header) = (Definitions::default(), header());
    let category = Category {
        id: "c".into(),
        ..Category::default()
    };
    let event = Event {
        id: "e".into(),
        category: Some("c".into()),
        ..Event::default()
    };
    assert!(definitions.put_event(&event, None, &[], &header).is_err());
    definitions.put_category(&category, None, &header).unwrap();
    definitions.put_event(&event, None, &[], &header).unwrap();
    let deleted = definitions.delete_category("c", None, &mut header);
    assert_eq!(deleted, Err(Refusal::InUse { by: "e".into() }));

    definitions.delete_event("e", Some(1), &mut header).unwrap();
    let stored = definitions.put_event(&event, None, &[], &header);
    assert_eq!(stored, Ok(Outcome::Stored { revision: 2 }));
}

#[test]
fn edit_clears_the_cached_specs() {
    let (mut definitions, mut header) = (Definitions::default(), header());
    definitions.cache_inherited_spec("e".into(), SpecNumber(1));
    assert_eq!(definitions.inherited_spec("e"), Some(SpecNumber(1)));
    definitions.store_settings(&header.settings.clone(), &mut header);
    assert_eq!(definitions.inherited_spec("e"), None);
}
