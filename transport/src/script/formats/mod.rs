//! Parsers for the files and the output of other programs on a host. All are pure.

pub(super) mod containerd;
pub(super) mod environment;
pub(super) mod firewalls;
pub(super) mod fstab;
pub(super) mod unit_file;
pub(super) mod unit_properties;
