//! Runs a member on its host, as a kubelet static pod or as a systemd unit.

pub(super) mod bootstrap_guard;
mod dispatch;
mod interface;
pub mod sandbox;
pub mod stacked;
pub(super) mod static_pod;
pub mod systemd;
pub mod temporary;
pub mod test_pod;
pub mod throwaway_ca;
pub mod unit_settings;

pub use self::dispatch::flags_of;
pub use self::dispatch::listeners_of;
pub use self::dispatch::of;
pub(super) use self::dispatch::{has_bootstrap_guard, initial_size, is_guarded, wal_path};
pub use self::interface::*;
