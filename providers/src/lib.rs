//! Quorate's resource types, host transports, state backends and etcd client.

#![warn(missing_docs)]
#![cfg_attr(not(test), warn(unused_crate_dependencies))]

pub mod advice;
mod attrs;
pub mod backend;
pub mod builtin_block;
pub mod etcd;
pub mod etcd_api;
pub mod host;
mod import_id;
pub mod kube;
pub mod kubeadm;
pub mod kubelet;
pub mod lint;
pub mod modules;
pub mod pki;
pub mod registry;
mod releases;
mod rules;
pub mod seal;
pub mod service_clients;
#[cfg(test)]
#[path = "../testing/resources.rs"]
mod testing;
pub mod tls;
pub mod transport;
pub mod units;
