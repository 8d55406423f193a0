//! What the hosts must confirm before an upgrade or a new cluster.

pub mod subnets;
pub mod upgrade;
