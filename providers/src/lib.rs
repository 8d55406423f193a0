//! Quorate's resource types, PKI, state backends and etcd client.
//!
//! | Core resource | Type | Module |
//! |---|---|---|
//! | CA | `pki_ca` | [`pki`] |
//! | Member certificate | `pki_certificate` | [`pki`] |
//! | Kubelet drop-in | `kubelet_dropin` | [`kubelet`] |
//! | Static pod | `etcd_static_pod` | [`etcd`] |
//! | Control plane configuration | `kubeadm_external_etcd` | [`kubeadm`] |

#![warn(missing_docs)]
#![cfg_attr(not(test), warn(unused_crate_dependencies))]

pub mod advice;
pub mod attrs;
pub mod backend;
pub mod builtin_block;
pub mod downloads;
pub mod etcd;
pub mod etcd_api;
pub mod host;
mod import_id;
pub mod kube_formats;
pub mod kubeadm;
pub mod kubelet;
pub mod lint;
pub mod modules;
pub mod pki;
pub mod registry;
pub mod release_catalog;
mod rules;
pub mod seal;
pub mod service_clients;
pub mod state_recipients;
mod tables;
#[cfg(test)]
#[path = "../testing/resources.rs"]
mod testing;
pub mod tls;
pub mod units;
pub mod waits;
