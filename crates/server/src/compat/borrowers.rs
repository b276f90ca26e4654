//! Recognizes the nested permits of the Python and TypeScript clients of release 0.4.0.
//!
//! They name the holder of a slot where others name the innermost permit, and would wait for their
//! own caller (S142). No header identifies them, and proxies add and drop headers anyway. Each writes
//! its launch in one fixed layout, which reaches the leader unchanged, also in a batch. Later clients
//! do not start a borrower's launch with `id`.

/// Whether one of those clients wrote this launch, which has `borrows`.
pub(crate) fn names_holder(json: &str) -> bool {
    const PERMIT: &str = r#"","executor":"caller","confirm":true,"#;
    const NO_RETRY: &str = r#""limits":[{"type":"retry","amount":0,"duration":0}]"#;

    let fields = json.strip_prefix(r#"{"id":""#);
    let Some((before, after)) = fields.and_then(|it| it.split_once(PERMIT)) else {
        return false;
    };
    let is_python = before.contains(r#","borrows":""#)
        && after.starts_with(r#""lease_s":"#)
        && after.trim_end_matches('}').ends_with(NO_RETRY);
    let is_typescript = !before.contains('"')
        && after
            .strip_prefix(NO_RETRY)
            .is_some_and(|rest| rest.starts_with(r#","quota":"#));
    is_python || is_typescript
}
