//! The API over a real socket, and the commands over the API, with a made-up agent behind both.

mod commands;
mod dependencies;
mod deploying;
mod exec;
mod following;
mod journal;
mod limits;
mod quiesce;
mod recovering;
mod running;
mod stock;
pub mod terminal;
