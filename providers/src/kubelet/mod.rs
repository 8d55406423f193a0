//! The kubelet as etcd's service manager.

pub(crate) mod dropin;
pub mod failure_log;
mod inputs;
pub(crate) mod readiness;

pub use dropin::KubeletDropin;
pub(crate) use dropin::leaves_systemd_driver;
