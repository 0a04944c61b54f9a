//! Allocates the CPUs and memory of the node.

pub mod cpuset;
