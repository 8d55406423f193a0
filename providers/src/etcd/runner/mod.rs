//! Runs a member on its host, as a kubelet static pod or as a systemd unit.

pub(super) mod bootstrap_guard;
mod dispatch;
mod interface;
pub(super) mod sandbox;
pub(super) mod static_pod;
pub(super) mod systemd;
pub(super) mod temporary;
pub(super) mod test_pod;
pub(super) mod throwaway_ca;
pub(super) mod unit_settings;

pub(super) use self::dispatch::{
    flags_of, has_bootstrap_guard, initial_size, is_guarded, of, wal_path,
};
pub(super) use self::interface::*;
