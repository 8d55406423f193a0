//! What kubeadm registers a node with: its address, its taints and the flags of its kubelet.
//! Quorate adds its labels.
//!
//! kubeadm reads these once, and keeps no record of them. Its `kubeadm_join` plans a later edit.

use std::collections::BTreeMap;
use std::net::IpAddr;

use quorate_engine::value::Value;

use crate::attrs::typed::{attributes, record};
use crate::host::facts::Facts;
use crate::kube_formats::label::{self, Labels};
use crate::kube_formats::node_marks::CONTROL_PLANE_LABEL;
use crate::kube_formats::taint::Taint;

/// The flags of a kubelet, by their names without dashes.
pub(crate) type KubeletFlags = BTreeMap<String, String>;

/// The flags that a kubelet reads only when it creates its Node object.
pub(crate) const LABELS_FLAG: &str = "node-labels";
const TAINTS_FLAG: &str = "register-with-taints";

/// The flags that would contradict what Quorate knows of a node, each with the input to use.
const RESERVED_FLAGS: [(&str, &str); 8] = [
    ("bootstrap-kubeconfig", "control_plane_endpoint"),
    ("cgroup-driver", "kubelet_configuration"),
    ("config", "kubelet_configuration"),
    ("container-runtime-endpoint", "cri_socket"),
    ("hostname-override", "nodes"),
    ("kubeconfig", "control_plane_endpoint"),
    ("pod-manifest-path", "kubelet_configuration"),
    (TAINTS_FLAG, "taints"),
];

attributes! {
    /// The declared registration of a node.
    pub(crate) struct RegistrationAttrs {
        /// The taints, each as `KEY=VALUE:EFFECT`. By default, only a control plane node has one,
        /// which keeps pods away.
        optional taints: Option<Vec<String>> [unordered().validated_by(no_taints)] = None,
        /// The labels of the Node object. It keeps any others that it has.
        optional labels: Option<Labels> [validated_by(no_labels)] = None,
        /// The flags of the kubelet, without dashes. Only `node-labels` can change after the node
        /// has joined.
        optional kubelet_flags: Option<KubeletFlags> [validated_by(no_flags)] = None,
    }
}

record! {
    /// The part of a [`Registration`] that kubeadm has a field for.
    pub(crate) struct KubeadmRegistration {
        taints: Option<Vec<String>>,
        kubelet_flags: Option<KubeletFlags>,
    }
}

attributes! {
    /// What the node on which `kubeadm init` runs has of its own.
    pub(crate) struct FirstNodeAttrs {
        /// The `taints` and `kubelet_flags` for `kubeadm init`, by node name. They must be those of
        /// the node's `kubeadm_join`.
        optional node_registration: Option<BTreeMap<String, KubeadmRegistration>> = None,
        /// The same for its `labels`.
        optional node_labels: Option<BTreeMap<String, Labels>> [write_only()] = None,
        /// The same for its `kubelet_patch`.
        optional kubelet_patches: Option<BTreeMap<String, String>> [write_only()] = None,
    }
}

/// The values of [`RegistrationAttrs`].
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Registration {
    pub taints: Option<Vec<String>>,
    pub labels: Option<Labels>,
    pub kubelet_flags: Option<KubeletFlags>,
}

impl Registration {
    /// Nothing is declared.
    pub const DEFAULT: Registration =
        Registration { taints: None, labels: None, kubelet_flags: None };

    /// Reads the [`RegistrationAttrs`] of an object.
    pub fn of(object: &Value) -> Registration {
        let given = RegistrationAttrs::of(object);
        Registration {
            taints: given.taints(),
            labels: given.labels(),
            kubelet_flags: given.kubelet_flags(),
        }
    }

    /// Reads that of the node `name` from the configuration of a `kubeadm_cluster`.
    pub fn of_first_node(cluster: &Value, name: &str) -> Registration {
        let given = FirstNodeAttrs::of(cluster);
        let labels = given.node_labels().and_then(|mut all| all.remove(name));
        match given.node_registration().and_then(|mut all| all.remove(name)) {
            Some(KubeadmRegistration { taints, kubelet_flags }) => {
                Registration { taints, labels, kubelet_flags }
            }
            None => Registration { labels, ..Registration::DEFAULT },
        }
    }

    /// Returns the labels that the Node object should have, including those of `node-labels`.
    pub fn all_labels(&self) -> Labels {
        let of_flag = self.flags().get(LABELS_FLAG).map(|list| label::in_flag(list));
        of_flag.into_iter().chain(self.labels.clone()).flatten().collect()
    }

    /// Returns true if the kubelet creates its Node object without some of the labels. It may not
    /// give itself all kinds, such as a role.
    pub fn has_labels(&self) -> bool {
        self.labels.as_ref().is_some_and(|labels| !labels.is_empty())
    }

    /// Returns the taints that the Node object should have.
    pub fn all_taints(&self, is_control_plane: bool) -> Vec<Taint> {
        match self.taints() {
            Some(taints) => taints,
            None if is_control_plane => vec![Taint::of_control_plane()],
            None => Vec::new(),
        }
    }

    /// Returns the flags with which a kubelet creates a Node object that takes no wrong pod.
    pub fn flags_for_new_object(&self, is_control_plane: bool) -> KubeletFlags {
        let mut flags = self.flags();
        flags.retain(|name, _| name == LABELS_FLAG);
        let mut taints = self.all_taints(is_control_plane);
        if self.has_labels() {
            taints.push(Taint::until_labeled());
        }
        if !taints.is_empty() {
            let list = Vec::from_iter(taints.iter().map(Taint::to_string)).join(",");
            flags.insert(TAINTS_FLAG.to_owned(), list);
        }
        flags
    }

    /// Returns the declared taints, or `None` for kubeadm's default.
    pub fn taints(&self) -> Option<Vec<Taint>> {
        Some(self.taints.as_ref()?.iter().filter_map(|text| text.parse().ok()).collect())
    }

    /// Returns the declared flags.
    pub fn flags(&self) -> KubeletFlags {
        self.kubelet_flags.clone().unwrap_or_default()
    }

    /// Returns the flags of a new node with this declared `address`. Without `node-ip`, the kubelet
    /// would report the address of the default route, which is often public.
    pub fn flags_of_new_node(
        &self,
        is_control_plane: bool,
        address: Option<&str>,
        facts: Option<Facts>,
    ) -> KubeletFlags {
        let mut flags = self.flags();
        // Without labels, what kubeadm does with the taints is enough.
        if self.has_labels() {
            flags.extend(self.flags_for_new_object(is_control_plane));
        }
        let Some(Ok(address)) = address.map(str::parse::<IpAddr>) else { return flags };
        // Given an address that no interface has, as behind NAT, the kubelet reports none at all.
        if let Some(own) = facts.and_then(|facts| facts.addresses)
            && !own.iter().any(|own| own.parse() == Ok(address))
        {
            return flags;
        }
        flags.entry("node-ip".to_owned()).or_insert_with(|| address.to_string());
        flags
    }
}

/// Validates `taints`.
fn no_taints(value: &Value) -> Option<String> {
    let mut earlier: Vec<Taint> = Vec::new();
    for text in value.elements()?.iter().filter_map(Value::as_str) {
        let taint: Taint = match text.parse() {
            Ok(taint) => taint,
            Err(why) => return Some(why),
        };
        if earlier.iter().any(|other| other.conflicts_with(&taint)) {
            return Some(format!("two taints have the key and the effect of {text:?}"));
        }
        earlier.push(taint);
    }
    None
}

/// Validates `labels`.
fn no_labels(value: &Value) -> Option<String> {
    value.entries()?.iter().find_map(|(key, value)| {
        if **key == *CONTROL_PLANE_LABEL {
            return Some(format!("kubeadm gives the label {key} to the machines in `nodes`"));
        }
        if label::OF_MACHINE.contains(&&**key) {
            return Some(format!("the kubelet sets the label {key} whenever it starts"));
        }
        label::objection(key, value.as_str().unwrap_or_default())
    })
}

/// Validates `kubelet_flags`.
fn no_flags(value: &Value) -> Option<String> {
    let mut flags = value.entries()?.iter();
    flags.find_map(|(name, value)| objection_to_flag(name, value.as_str().unwrap_or_default()))
}

/// Returns why a flag cannot be one of the `kubelet_flags`.
pub(crate) fn objection_to_flag(name: &str, value: &str) -> Option<String> {
    let is_in_name = |byte: u8| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-');
    if name.is_empty() || name.starts_with('-') || !name.bytes().all(is_in_name) {
        return Some(format!("{name:?} is not the name of a flag, such as \"node-labels\""));
    }
    if let Some((_, input)) = RESERVED_FLAGS.iter().find(|(reserved, _)| *reserved == name) {
        return Some(format!("the kubelet's `{name}` follows from `{input}`"));
    }
    // kubeadm writes all flags into one variable without quoting them, and systemd splits that.
    if value.contains(|letter: char| !letter.is_ascii_graphic() || "\"'\\".contains(letter)) {
        return Some(format!("the value of `{name}` has a space, a quote or a backslash"));
    }
    if name == LABELS_FLAG {
        return objection_to_own_labels(&label::in_flag(value));
    }
    None
}

/// The kubelet would exit at once, and kubeadm would wait for it for four minutes.
fn objection_to_own_labels(labels: &Labels) -> Option<String> {
    if let Some(key) = labels.keys().find(|key| !label::is_allowed_for_kubelet(key)) {
        return Some(format!(
            "a kubelet may not give itself the label {key:?}. Move it from `{LABELS_FLAG}` to \
             `labels`, which Quorate sets through the API"
        ));
    }
    labels.iter().find_map(|(key, value)| label::objection(key, value))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_registers_its_declared_address_if_it_has_it() {
        let host = Value::object([Facts::addresses(vec!["10.0.0.6".to_owned()])]);
        let node_ip = |registration: &Registration, address| {
            registration
                .flags_of_new_node(false, Some(address), Facts::read(&host).ok())
                .remove("node-ip")
        };
        let mut registration = Registration::DEFAULT;
        assert_eq!(node_ip(&registration, "10.0.0.6").unwrap(), "10.0.0.6");
        assert_eq!(node_ip(&registration, "203.0.113.6"), None);
        assert_eq!(node_ip(&registration, "worker0.example.org"), None);
        registration.kubelet_flags = Some([("node-ip".into(), "10.0.0.6,fd00::6".into())].into());
        assert_eq!(node_ip(&registration, "10.0.0.6").unwrap(), "10.0.0.6,fd00::6");
    }

    #[test]
    fn flag_cannot_rename_the_node_or_smuggle_another_flag() {
        assert_eq!(objection_to_flag("node-labels", "a=b,c=d"), None);
        for (name, value) in
            [("hostname-override", "a"), ("hostname_override", "a"), ("--v", "2"), ("v", "2 --a")]
        {
            assert!(objection_to_flag(name, value).is_some(), "{name}");
        }
    }
}
