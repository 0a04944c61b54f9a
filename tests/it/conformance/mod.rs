//! The conformance suite for the engine interface. The same cases run on real Docker, Podman and
//! containerd, and on the in-memory engine. Fault injection checks that the cases detect engine
//! bugs, and recorded Docker responses check that the in-memory engine is realistic.

mod broken;
mod cases;
mod deaf;
mod kit;
mod lists;
mod recorded;
mod tested;
