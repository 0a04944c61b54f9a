//! The HTML of the web dashboard.

pub mod assets;
