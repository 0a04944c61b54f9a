//! Tests a node and its session together, against an in-memory cluster store.
