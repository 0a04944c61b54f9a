//! The pure core of the agent: all decisions, as functions from values to values. This code may not
//! use clocks, threads, channels, files, sockets, randomness or logging, and a test enforces that.

pub mod names;

pub mod id_map;

pub mod gather;

pub mod time;

pub mod timing;

pub mod declared;

pub mod dependencies;

pub mod health_check;

pub mod isolation;

pub mod fields;

pub mod seal;

pub mod environment;

pub mod spec_hash;

pub mod fault;

pub mod errand;

pub mod observed;

pub mod cores;

pub mod given;

pub mod diary;

pub mod record;

pub mod intent;

pub mod registry;

pub mod directory;

pub mod view;

pub mod stock;

pub mod pulled;

pub mod restart;

pub mod backoff;

pub mod lifecycle;

mod heard;

mod discards;

mod slow;

mod stops;

pub mod leaving;

mod rebuild;

pub mod health;

pub mod probes;

mod stable;

pub mod stuck;

pub mod news;

mod elsewhere;

pub mod discovery;

pub mod cause;

pub mod changeover;

mod boot;

pub mod judge;

pub mod recent;

pub mod quiesce;

pub mod drain;

pub mod once;

pub mod plan;

mod probation;

pub mod last_output;

pub mod show;

pub mod output;

pub mod event;

pub mod effect;

pub mod machine;
