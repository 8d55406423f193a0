//! The resource types `etcd_static_pod`, `etcd_service` and `etcd_cluster`.

pub mod cluster;
mod import;
pub(super) mod member;
