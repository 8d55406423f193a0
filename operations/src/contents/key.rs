//! The names of keys: how to print one, and which Kubernetes object it stands for.

/// The API server's default `--etcd-prefix`.
pub const REGISTRY: &str = "/registry/";
/// Every Kubernetes cluster has this key. Without it, `/registry` belongs to another application.
pub const KUBE_SYSTEM: &[u8] = b"/registry/namespaces/kube-system";

/// Returns the content of a Go string literal for these bytes, as `etcdctl txn` reads it. It has
/// only printable ASCII characters and no space, so it is also safe for terminals and for `read`.
pub fn escaped(bytes: &[u8]) -> String {
    const DIGITS: &[u8; 16] = b"0123456789abcdef";
    let digit = |nibble: u8| char::from(DIGITS[usize::from(nibble)]);
    let mut text = String::with_capacity(bytes.len());
    for &byte in bytes {
        match byte {
            b'"' | b'\\' => text.extend(['\\', char::from(byte)]),
            _ if byte.is_ascii_graphic() => text.push(char::from(byte)),
            _ => text.extend(['\\', 'x', digit(byte >> 4), digit(byte & 0xf)]),
        }
    }
    text
}

/// The parts of `/registry/[GROUP/]PLURAL/[NAMESPACE/]NAME`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ObjectKey<'k> {
    /// The API group of a custom resource. The keys of most built-in resources have none.
    pub group: Option<&'k str>,
    /// The resource, as kubectl calls it.
    pub plural: &'k str,
    /// `None` for a cluster-scoped object.
    pub namespace: Option<&'k str>,
    /// The object's name.
    pub name: &'k str,
}

impl<'k> ObjectKey<'k> {
    /// Returns `None` for a key that the API server would not write.
    pub fn parse(key: &'k [u8]) -> Option<ObjectKey<'k>> {
        let path = str::from_utf8(key).ok()?.strip_prefix(REGISTRY)?;
        let (first, rest) = path.split_once('/')?;
        // Kubernetes: `SpecialDefaultResourcePrefixes` in
        // pkg/kubeapiserver/default_storage_factory_builder.go.
        let (group, plural, rest) = match (first, rest.split_once('/')) {
            ("services", Some(("specs", rest))) => (None, "services", rest),
            ("services", Some(("endpoints", rest))) => (None, "endpoints", rest),
            ("minions", _) => (None, "nodes", rest),
            ("controllers", _) => (None, "replicationcontrollers", rest),
            ("ingress", _) => (None, "ingresses", rest),
            // The group of a custom resource must contain a dot.
            (group, Some((plural, rest))) if group.contains('.') => (Some(group), plural, rest),
            (plural, _) => (None, plural, rest),
        };
        match rest.split_once('/') {
            None => Some(ObjectKey { group, plural, namespace: None, name: rest }),
            Some((_, name)) if name.contains('/') => None,
            Some((namespace, name)) => {
                Some(ObjectKey { group, plural, namespace: Some(namespace), name })
            }
        }
    }

    /// Returns `secrets`, or `certificates.cert-manager.io` for a custom resource.
    pub fn resource(&self) -> String {
        match self.group {
            Some(group) => format!("{}.{group}", self.plural),
            None => self.plural.to_owned(),
        }
    }

    /// Returns true for events and leases, which change all the time and expire.
    pub fn is_transient(&self) -> bool {
        const TRANSIENT: [&str; 4] = ["events", "leases", "masterleases", "peerserverleases"];
        self.group.is_none() && TRANSIENT.contains(&self.plural)
    }
}
