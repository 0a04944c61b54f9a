//! The inputs and outputs of the reconciler: events go in, effects come out.

pub mod commit;
pub mod effect;
pub mod event;
pub mod operation;
pub mod request;
pub mod response;
pub mod scan;
