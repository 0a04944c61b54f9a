//! The conformance suite for the engine interface. The same cases run on real Docker, Podman and
//! containerd, and on the in-memory engine. Fault injection checks that the cases detect engine
//! bugs, and recorded Docker responses check that the in-memory engine is realistic.

mod cases;
mod dropping_proxy;
mod engines;
mod faulty_engines;
mod helpers;
mod lists;
mod recorded;
