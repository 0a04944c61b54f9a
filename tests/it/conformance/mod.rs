//! The engine contract. The same cases run on a real Docker and on the engine in memory; engines
//! that are broken on purpose fail them, and recorded answers tie the two together.

mod broken;
mod cases;
mod deaf;
mod kit;
mod lists;
mod recorded;
mod tested;
