//! What a node has. Nothing here changes a host.
//!
//! `health` gives a node its one state. `reading` adds its files, which only a plan needs.

pub(crate) mod addons;
pub(crate) mod capture;
pub(crate) mod condition;
pub(crate) mod drift;
pub(crate) mod effect;
pub mod health;
pub mod in_effect;
pub(crate) mod inspection;
pub(crate) mod other_pods;
pub(crate) mod pod_traffic;
pub(crate) mod reading;
pub mod startup;
pub(crate) mod trust;
