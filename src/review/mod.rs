//! A format-independent model of a rendered plan: rows with a kind and a symbol. The terminal,
//! Markdown and HTML views only draw these rows.

mod access;
mod action;
mod attributes;
pub mod ca_rotation;
mod causes;
mod changes;
mod control_plane;
mod creation;
mod data_loss;
mod earlier_data;
mod folded;
mod headline;
pub mod kubernetes;
mod new_quorate;
mod node_changes;
mod node_reports;
mod object_diff;
mod offline;
mod overview;
mod pem;
mod pieces;
mod preparation;
mod recipients;
mod removed_machines;
mod resource_type;
mod rollback;
pub mod rollout;
mod row;
mod schemas;
mod sealed_keys;
mod sections;
mod settings;
mod summary;
mod text_diff;
mod timeline;
mod unreached;
mod value;
mod value_diff;

pub use access::kubernetes_access;
pub use access::{Access, AccessKind, Effect};
pub use control_plane::KubernetesSummary;
pub use data_loss::lost_in_drains;
pub use folded::is_folded;
pub use headline::{counts, counts_done, no_changes_sentence, plan_counts};
pub use node_changes::{is_kubeadm, kubernetes_changes, outside_change};
pub use object_diff::{Object, drift, drift_title, mark, outputs, step_line, title};
pub use overview::Overview;
pub use pieces::{Piece, pieces};
pub use rollback::{NOTHING_TO_REVERT, Rollback, RollbackKind};
pub use row::{Kind, Mark, Row};
pub use schemas::is_member;
pub use sealed_keys::SealedKeys;
pub use sections::{Place, Section, host_of, sections};
pub use summary::{Field, Summary, cluster_name};
pub use timeline::{Availability, Timeline, TimelineStep, machine_names};
pub use unreached::{held_back, unreached};
pub use value::attribute_rows;

/// The level of detail of a rendered plan. Neither level omits a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Detail {
    /// Folds the resources of built-in modules, and hides derived attributes.
    Brief,
    /// Shows every object in full.
    Full,
}

/// Groups values by key, in the order in which the keys first appear.
pub fn grouped<K: Ord + Clone, V>(pairs: impl IntoIterator<Item = (K, V)>) -> Vec<(K, Vec<V>)> {
    let mut positions = std::collections::BTreeMap::new();
    let mut groups: Vec<(K, Vec<V>)> = Vec::new();
    for (key, value) in pairs {
        let position = *positions.entry(key.clone()).or_insert(groups.len());
        match groups.get_mut(position) {
            Some((_, values)) => values.push(value),
            None => groups.push((key, vec![value])),
        }
    }
    groups
}
