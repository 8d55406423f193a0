//! What kubeadm registers a node with: its address, its taints and the flags of its kubelet.
//!
//! kubeadm reads these once, and keeps no record of them. Its `kubeadm_join` plans a later edit.

use std::collections::BTreeMap;
use std::net::IpAddr;

use quorate_engine::value::Value;

use crate::attrs::typed::{attributes, record};
use crate::host::facts::Facts;
use crate::kube_formats::taint::Taint;

/// The flags of a kubelet, by their names without dashes.
pub(crate) type KubeletFlags = BTreeMap<String, String>;

/// The flags that would contradict what Quorate knows of a node, each with the input to use.
const RESERVED_FLAGS: [(&str, &str); 8] = [
    ("bootstrap-kubeconfig", "control_plane_endpoint"),
    ("cgroup-driver", "kubelet_configuration"),
    ("config", "kubelet_configuration"),
    ("container-runtime-endpoint", "cri_socket"),
    ("hostname-override", "nodes"),
    ("kubeconfig", "control_plane_endpoint"),
    ("pod-manifest-path", "kubelet_configuration"),
    ("register-with-taints", "taints"),
];

attributes! {
    /// The declared registration of a node.
    pub(crate) struct RegistrationAttrs {
        /// The taints, each as `KEY=VALUE:EFFECT`. By default, only a control plane node has one,
        /// which keeps pods away.
        optional taints: Option<Vec<String>> [unordered().validated_by(no_taints)] = None,
        /// The flags of the kubelet, without dashes. They cannot change after the node has joined.
        optional kubelet_flags: Option<KubeletFlags> [validated_by(no_flags)] = None,
    }
}

record! {
    /// The values of [`RegistrationAttrs`].
    pub(crate) struct Registration {
        taints: Option<Vec<String>>,
        kubelet_flags: Option<KubeletFlags>,
    }
}

impl Registration {
    /// Nothing is declared.
    pub const DEFAULT: Registration = Registration { taints: None, kubelet_flags: None };

    /// Reads the [`RegistrationAttrs`] of an object.
    pub fn of(object: &Value) -> Registration {
        let given = RegistrationAttrs::of(object);
        Registration { taints: given.taints(), kubelet_flags: given.kubelet_flags() }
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
    pub fn flags_of_new_node(&self, address: Option<&str>, facts: Option<Facts>) -> KubeletFlags {
        let mut flags = self.flags();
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
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_registers_its_declared_address_if_it_has_it() {
        let host = Value::object([Facts::addresses(vec!["10.0.0.6".to_owned()])]);
        let node_ip = |registration: &Registration, address| {
            registration.flags_of_new_node(Some(address), Facts::read(&host).ok()).remove("node-ip")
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
