//! The stored rows of this part, which `schema/rows.rs` describes. Everything else is derived from them.

use crate::collections::table::Table;
use crate::model::access::{KeyHash, Restrictions, StoredKey};
use crate::model::audit::{AuditRecord, AuditValues};
use crate::model::session::EndedSessions;
use crate::parts::access::Access;
use crate::schema::tables::tables;
use alloc::borrow::Cow;
use alloc::boxed::Box;
use alloc::sync::Arc;

tables! {
    struct AccessTables of Access {}

    audit: Table<u64, Box<AuditRecord>> as Audit(number, record),
        write |number, row| (*number, Cow::Borrowed(row)),
        read (number, Box::new(record.into_owned()));

    audit_values: Table<u64, AuditValues> as AuditValues(number, values),
        write |number, row| (*number, Cow::Borrowed(row)),
        read (number, values.into_owned());

    keys: Table<Box<str>, StoredKey> as Key(stored),
        write |_, stored| (stored.clone()),
        read (Box::from(&*stored.key.id), stored);

    revoked_keys: Table<u64, KeyHash> as RevokedKey(number, hash),
        write |number, hash| (*number, *hash),
        read (number, hash);

    keys_required: Table<(), bool> as KeysRequired(required),
        write |(), required| (*required),
        read ((), required);

    non_admin_audit: Table<u64, ()> as NonAdminAudit(number),
        write |number, ()| (*number),
        read (number, ());

    ended_sessions: Table<Box<str>, EndedSessions> as EndedSessions(key, ended),
        write |key, row| (key.clone(), Cow::Borrowed(row)),
        read (key, ended.into_owned());

    key_restrictions: Table<Arc<str>, Arc<Restrictions>> as KeyRestrictions(key, restrictions),
        write |key, row| (Arc::clone(key), Arc::clone(row)),
        read (key, restrictions);

    bound_readers: Table<Arc<str>, ()> as BoundReader(key),
        write |key, ()| (Arc::clone(key)),
        read (key, ());

    tenant_readers: Table<Arc<str>, ()> as TenantReader(key),
        write |key, ()| (Arc::clone(key)),
        read (key, ());
}
