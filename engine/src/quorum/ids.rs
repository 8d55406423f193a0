//! The IDs of clusters and members. Each kind has its own type, so that one cannot be passed or
//! compared in place of the other.

use std::fmt;
use std::ops::Deref;

use serde::{Deserialize, Serialize};

use crate::value::Text;

macro_rules! id_type {
    ($(#[doc = $doc:literal])+ $name:ident) => {
        $(#[doc = $doc])+
        #[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[derive(Serialize, Deserialize)]
        #[serde(transparent)]
        pub struct $name(Text);

        impl From<&str> for $name {
            fn from(id: &str) -> $name {
                $name(id.into())
            }
        }

        impl From<String> for $name {
            fn from(id: String) -> $name {
                $name(id.into())
            }
        }

        impl Deref for $name {
            type Target = str;

            fn deref(&self) -> &str {
                &self.0
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }
    };
}

id_type! {
    /// The ID of a cluster in hexadecimal, as `etcdctl` prints it. Each bootstrap and each restore
    /// creates a new one. [`super::lineage`] decides what an ID means for a member's data.
    ClusterId
}

id_type! {
    /// The ID of a member in hexadecimal, as `etcdctl` prints it. It is unique only within its
    /// cluster.
    MemberId
}

/// The IDs that identify a member and its data.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberIds {
    /// The ID of the member's cluster.
    pub cluster_id: ClusterId,
    /// The ID of the member in that cluster.
    pub member_id: MemberId,
}
