//! Pure functions for Kubernetes release differences, file formats, and kubeadm and kubelet
//! configuration: typed structs in, text out.
//!
//! This module does no I/O and reads no clock. Of the engine, it uses only the YAML reader. The
//! resource types that write these files to hosts are built on top of it.

pub mod container;
pub(crate) mod duration;
pub mod encryption;
pub mod fields;
pub(crate) mod flag_files;
pub mod kube_proxy;
pub mod kubeadm_config;
pub mod kubelet;
pub(crate) mod kubelet_fields;
pub(crate) mod label;
pub mod manifest;
pub mod node_marks;
pub mod pod;
pub mod release;
pub mod taint;
pub mod version;
pub mod yaml;
