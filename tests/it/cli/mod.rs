//! The API over a real socket, and the commands over the API, with a made-up agent behind both.

mod access;
mod commands;
mod dependencies;
mod deploying;
mod exec;
mod fake;
mod following;
mod guard;
mod http;
mod journal;
mod limits;
mod metrics;
mod openapi;
mod quiesce;
mod recovering;
mod routes;
mod running;
mod selecting;
mod stock;
mod streams;
mod terminal;
