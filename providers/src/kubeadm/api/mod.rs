//! Requests to the API server of a node.

pub mod add_ons;
pub mod bindings;
pub(crate) mod client;
pub(crate) mod crossing;
pub mod drain;
pub(crate) mod dry_run;
pub mod kube_proxy;
pub(crate) mod kubeconfig;
pub mod kubelets;
pub mod network;
pub mod objects;
pub(crate) mod paging;
pub(crate) mod request;
pub(crate) mod response;
mod shallow_json;
pub mod trust;
