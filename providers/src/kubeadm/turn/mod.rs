//! The change of one node: `decision_table` says which it gets, `order` when, and `guards` what
//! comes before and after it.

pub(crate) mod crash;
pub(crate) mod decision_table;
pub(crate) mod guards;
pub(crate) mod manifest_edit;
pub mod order;
pub(crate) mod pod_network;
pub mod restart;
