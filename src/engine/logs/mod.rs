//! Reads and follows the log files of containers.

pub(crate) mod cri_format;
pub(crate) mod entries;
pub(crate) mod files;
