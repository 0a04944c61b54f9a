//! The HTML of the web dashboard.
//!
//! Each view is a pure function of the API's wire types, so it shows only what the client's role
//! may read. `maud` escapes every value. The script in [`assets`] polls the current page and
//! patches the document, so a page's HTML must change only when something visible changes.

pub mod assets;
mod chart;
pub mod cluster_workloads;
pub mod frame;
pub mod graph;
mod graph_layout;
pub mod listing;
pub mod nodes;
pub mod rollouts;
mod sections;
mod widgets;
pub mod workload;
pub mod workloads;

#[cfg(test)]
mod tests;
