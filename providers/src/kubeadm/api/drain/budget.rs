//! A PodDisruptionBudget. (kubernetes.io: "Specifying a Disruption Budget for your Application")

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

/// The labels of a pod.
pub(super) type Labels = BTreeMap<String, String>;

/// A budget of some namespace. It only explains and predicts: the API server enforces it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Budget {
    pub name: String,
    #[serde(skip)]
    selector: Option<Selector>,
    /// The evictions that it allows now.
    pub allowed_now: usize,
    /// The number of its pods that may be unavailable at once.
    pub max_unavailable: usize,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Selector {
    match_labels: Labels,
    match_expressions: Vec<Expression>,
}

/// A requirement of a selector of pods or nodes.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Expression {
    pub key: String,
    pub operator: String,
    pub values: Vec<String>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Status {
    disruptions_allowed: usize,
    expected_pods: usize,
    desired_healthy: usize,
}

impl Budget {
    pub fn of(object: &Json) -> Budget {
        let status = Status::deserialize(&object["status"]).unwrap_or_default();
        let spare = status.expected_pods.saturating_sub(status.desired_healthy);
        Budget {
            name: object["metadata"]["name"].as_str().unwrap_or_default().to_owned(),
            selector: Selector::deserialize(&object["spec"]["selector"]).ok(),
            allowed_now: status.disruptions_allowed,
            max_unavailable: spare.max(status.disruptions_allowed),
        }
    }

    /// In `policy/v1`, an empty selector matches every pod, and a missing one matches none.
    pub fn covers(&self, labels: &Labels) -> bool {
        let Some(selector) = &self.selector else { return false };
        selector.match_labels.iter().all(|(key, value)| labels.get(key) == Some(value))
            && selector.match_expressions.iter().all(|expression| expression.holds(labels))
    }
}

impl Expression {
    fn holds(&self, labels: &Labels) -> bool {
        let label = labels.get(&self.key);
        let is_listed = label.is_some_and(|label| self.values.contains(label));
        match self.operator.as_str() {
            "In" => is_listed,
            "NotIn" => !is_listed,
            "Exists" => label.is_some(),
            _ => label.is_none(),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn selector_follows_the_rules_of_policy_v1() {
        let expression = |key: &str, operator: &str| {
            let expression = json!({ "key": key, "operator": operator, "values": ["web"] });
            json!({ "matchExpressions": [expression] })
        };
        let labels = Labels::from([("app".to_owned(), "web".to_owned())]);
        for (selector, expected) in [
            (Json::Null, false),
            (json!({}), true),
            (json!({ "matchLabels": { "app": "web" } }), true),
            (json!({ "matchLabels": { "app": "web", "tier": "db" } }), false),
            (expression("app", "In"), true),
            (expression("app", "NotIn"), false),
            (expression("tier", "NotIn"), true),
            (expression("tier", "Exists"), false),
            (expression("tier", "DoesNotExist"), true),
        ] {
            let budget = Budget::of(&json!({ "spec": { "selector": selector } }));
            assert_eq!(budget.covers(&labels), expected, "{selector}");
        }
    }
}
