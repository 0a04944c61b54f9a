//! Formats values for people, and makes untrusted text safe to print.

pub(crate) use crate::util::human::{bytes, duration, percent};
pub(crate) use crate::util::text::single_line as sanitize;

/// Formats a count with its noun: `1 entry`, `2 entries`.
pub(crate) fn count(count: usize, singular: &str, plural: &str) -> String {
    format!("{count} {}", if count == 1 { singular } else { plural })
}

/// Joins the non-empty strings in `parts` with `separator`.
pub(crate) fn join_nonempty(parts: &[&str], separator: &str) -> String {
    let parts: Vec<_> = parts.iter().copied().filter(|part| !part.is_empty()).collect();
    parts.join(separator)
}

/// Formats `subject` with its node, as in `shop/web on gateway-7`, or alone if `node` is empty.
pub(crate) fn on_node(subject: &str, node: &str) -> String {
    join_nonempty(&[subject, node], " on ")
}
