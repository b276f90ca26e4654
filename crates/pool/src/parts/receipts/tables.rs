//! The stored rows of this part, which `schema/rows.rs` describes. Everything else is derived from them.

use super::Receipts;
use crate::collections::table::PagedTable;
use crate::model::receipt::Receipt;
use crate::schema::tables::tables;

tables! {
    struct ReceiptsTables of Receipts {}

    receipts: PagedTable<u64, Receipt> as Receipt(number, receipt),
        write |number, receipt| (*number, *receipt),
        read (number, receipt);
}
