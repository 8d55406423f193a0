//! The taints of a Node, in the notation of `kubectl taint`.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

use super::label;

/// The key of the taint that kubeadm gives a control plane node.
pub(crate) const CONTROL_PLANE_TAINT: &str = "node-role.kubernetes.io/control-plane";
/// The key of the taint with which a node registers if it has labels that only the API can give it.
const UNLABELED_TAINT: &str = "quorate/unlabeled";
/// The taints that controllers or Quorate add and remove begin with these.
const TRANSIENT_TAINTS: [&str; 3] =
    ["node.kubernetes.io/", "node.cloudprovider.kubernetes.io/", UNLABELED_TAINT];

/// What a taint does to the pods that do not tolerate it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Effect {
    NoSchedule,
    PreferNoSchedule,
    NoExecute,
}

/// A valid taint. It serializes as in a Node object.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Taint {
    key: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    value: String,
    effect: Effect,
}

impl Taint {
    /// Returns the taint that kubeadm gives a control plane node.
    pub(crate) fn of_control_plane() -> Taint {
        let key = CONTROL_PLANE_TAINT.to_owned();
        Taint { key, value: String::new(), effect: Effect::NoSchedule }
    }

    /// Returns the taint that keeps pods away from a new Node object until it has its labels.
    pub(crate) fn until_labeled() -> Taint {
        Taint { key: UNLABELED_TAINT.to_owned(), value: String::new(), effect: Effect::NoSchedule }
    }

    /// Returns the taints of a Node object.
    pub(crate) fn all_of(node: &Json) -> Vec<Taint> {
        let taints = node["spec"]["taints"].as_array().into_iter().flatten();
        taints.filter_map(|taint| Taint::deserialize(taint).ok()).collect()
    }

    /// Returns false for a taint that mirrors the state of a node, and goes away by itself.
    pub(crate) fn is_lasting(&self) -> bool {
        !TRANSIENT_TAINTS.iter().any(|prefix| self.key.starts_with(prefix))
    }

    /// Returns true if the taint also deletes running pods.
    pub fn evicts(&self) -> bool {
        self.effect == Effect::NoExecute
    }

    /// A Node has at most one taint for each key and effect.
    pub(crate) fn conflicts_with(&self, other: &Taint) -> bool {
        self.key == other.key && self.effect == other.effect
    }
}

impl FromStr for Taint {
    type Err = String;

    fn from_str(text: &str) -> Result<Taint, String> {
        let invalid = || {
            format!(
                "{text:?} is not a taint such as \"KEY=VALUE:NoSchedule\". The other effects are \
                 PreferNoSchedule and NoExecute"
            )
        };
        let (pair, effect) = text.split_once(':').ok_or_else(invalid)?;
        let effect = Effect::deserialize(json!(effect)).map_err(|_| invalid())?;
        let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
        if !label::is_key(key) || !label::is_value(value) {
            return Err(invalid());
        }
        Ok(Taint { key: key.to_owned(), value: value.to_owned(), effect })
    }
}

impl fmt::Display for Taint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Taint { key, value, effect } = self;
        let separator = if value.is_empty() { "" } else { "=" };
        write!(f, "{key}{separator}{value}:{effect:?}")
    }
}

/// A change of some taints of a node. Those of controllers and operators stay.
#[derive(Debug, Serialize, Deserialize)]
pub struct TaintChange {
    pub(crate) removed: Vec<Taint>,
    pub(crate) added: Vec<Taint>,
}

impl TaintChange {
    /// Returns `None` if both lists have the same taints.
    pub(crate) fn between(old: &[Taint], new: &[Taint]) -> Option<TaintChange> {
        let removed: Vec<_> = old.iter().filter(|taint| !new.contains(taint)).cloned().collect();
        let added: Vec<_> = new.iter().filter(|taint| !old.contains(taint)).cloned().collect();
        if removed.is_empty() && added.is_empty() {
            return None;
        }
        Some(TaintChange { removed, added })
    }

    /// Changes a Node object. Unlike `kubectl taint`, this can be repeated.
    pub(crate) fn edit(&self, node: &mut Json) {
        let Some(Json::Object(spec)) = node.get_mut("spec") else { return };
        let mut taints = spec.get("taints").and_then(Json::as_array).cloned().unwrap_or_default();
        taints.retain(|found| {
            let Ok(found) = Taint::deserialize(found) else { return true };
            !self.removed.iter().chain(&self.added).any(|taint| taint.conflicts_with(&found))
        });
        taints.extend(self.added.iter().map(|taint| json!(taint)));
        spec.insert("taints".to_owned(), taints.into());
    }
}

impl fmt::Display for TaintChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let removed = self.removed.iter().map(|taint| format!("remove {taint}"));
        let added = self.added.iter().map(|taint| format!("add {taint}"));
        f.write_str(&removed.chain(added).collect::<Vec<_>>().join(", "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_taints_that_kubernetes_accepts_are_parsed() {
        for text in ["a:NoSchedule", "example.org/gpu=A_1:NoExecute", "a=b:PreferNoSchedule"] {
            assert_eq!(text.parse::<Taint>().unwrap().to_string(), text);
        }
        for text in ["a", "a:noschedule", ":NoSchedule", "a b:NoSchedule", "A/b:NoSchedule"] {
            assert!(text.parse::<Taint>().is_err(), "{text}");
        }
    }

    #[test]
    fn change_keeps_other_taints_and_can_be_repeated() {
        let [old, new, other] = ["a=1:NoSchedule", "a=2:NoSchedule", "a:NoExecute"]
            .map(|text| text.parse::<Taint>().unwrap());
        let mut node = json!({ "spec": { "taints": [old, other] } });
        let expected = json!([other, new]);
        let change = TaintChange::between(&[old], &[new]).unwrap();
        for _ in 0..2 {
            change.edit(&mut node);
            assert_eq!(node["spec"]["taints"], expected);
        }
    }
}
