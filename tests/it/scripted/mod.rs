//! Tests of the `bargee` binary against a fake, test-controlled container engine, and against
//! hostile input.

mod agent_log;
mod away;
mod directory;
mod disk;
mod events;
mod floods;
mod garbage;
mod limits;
mod manifests;
mod many;
mod odd;
mod operating;
mod recorded;
mod stops;
mod store;
mod stream;
mod watching;
