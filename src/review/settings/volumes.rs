//! Shows each of kubeadm's `extraVolumes` as one setting instead of four.

use quorate_providers::kube_formats::fields::Fields;

/// Replaces the fields of each volume with one in Docker's notation: `/on/host:/in/pod:ro`.
pub fn merge(fields: &mut Fields) {
    let volumes = fields.keys().filter_map(|path| path.strip_suffix(".hostPath"));
    let volumes = volumes.filter(|path| path.split('.').nth(1) == Some("extraVolumes"));
    for volume in volumes.map(str::to_owned).collect::<Vec<_>>() {
        let mut take = |key: &str| fields.remove(&format!("{volume}.{key}"));
        let host_path = take("hostPath").unwrap_or_default();
        let mount_path = take("mountPath").unwrap_or_default();
        let mode = if take("readOnly").as_deref() == Some("true") { "ro" } else { "rw" };
        let path_type = take("pathType").map(|name| format!(",{name}")).unwrap_or_default();
        fields.insert(volume, format!("{host_path}:{mount_path}:{mode}{path_type}"));
    }
}
