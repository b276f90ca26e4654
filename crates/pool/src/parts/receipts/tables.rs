//! The stored rows of this part, which `schema/rows.rs` describes. Everything else is derived from them.

use super::Receipts;
use crate::collections::table::{PagedTable, Table};
use crate::model::receipt::{Grants, Receipt};
use crate::schema::tables::tables;
use alloc::borrow::Cow;

tables! {
    struct ReceiptsTables of Receipts {}

    receipts: PagedTable<u64, Receipt> as Receipt(number, receipt),
        write |number, receipt| (*number, *receipt),
        read (number, receipt);

    grants: Table<u64, Grants> as BatchGrants(number, grants),
        write |number, row| (*number, Cow::Borrowed(row)),
        read (number, grants.into_owned());

    chosen: PagedTable<u64, Receipt> as ChosenReceipt(number, receipt),
        write |number, receipt| (*number, *receipt),
        read (number, receipt);
}
