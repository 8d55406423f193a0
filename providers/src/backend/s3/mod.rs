//! What the clients for the state and for snapshots need to reach a bucket.

mod access_key;
pub(super) mod address;
mod connector;
mod profile;
mod region;

pub use access_key::AccessKey;
pub use connector::Connector;
pub use region::region_of;
