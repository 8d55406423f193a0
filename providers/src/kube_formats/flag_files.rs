//! The files that the flags of a control plane component name.
//! (kubernetes.io: "Component tools", the pages of the three components)

use quorate_transport::path::below;

use crate::kube_formats::container::Container;
use crate::kube_formats::encryption;
use crate::kube_formats::pod::flags_in;

/// How the names of the flags end that name a file to read. A list of whole names would miss the
/// flags of the next release.
const INPUT_ENDINGS: [&str; 5] = ["file", "config", "-certificate", "-authority", "-key"];
/// The flags with such an ending that name none.
const NOT_INPUTS: [&str; 2] = ["log-file", "runtime-config"];
/// How the names of the flags end whose file is in PEM format.
const PEM_ENDINGS: [&str; 9] = [
    "ca-file",
    "cafile",
    "cert-file",
    "certfile",
    "key-file",
    "keyfile",
    "-certificate",
    "-authority",
    "-key",
];
/// How the names of the flags begin whose file a running component reads again.
/// (k8s.io/apiserver: `dynamiccertificates`; client-go: `transport/cert_rotation.go`)
const RELOADED: [&str; 10] = [
    "authentication-config",
    "authorization-config",
    "client-ca-file",
    "cluster-signing-",
    "etcd-certfile",
    "etcd-keyfile",
    "kubelet-client-",
    "proxy-client-",
    "requestheader-client-ca-file",
    "tls-",
];
const AUDIT_LOG: &str = "audit-log-path";

/// A file that a component reads when it starts.
#[derive(Debug, PartialEq)]
pub(crate) struct FlagFile {
    /// The flag, without its dashes.
    pub flag: String,
    /// The path in the container.
    pub path: String,
}

impl FlagFile {
    pub fn is_pem(&self) -> bool {
        PEM_ENDINGS.iter().any(|ending| self.flag.ends_with(ending))
    }

    /// Returns true if a change of the file takes effect without a restart.
    pub fn is_reloaded(&self, container: &Container) -> bool {
        if self.flag == encryption::FLAG {
            let reload = container.flag("encryption-provider-config-automatic-reload");
            return reload.is_some_and(|value| value.eq_ignore_ascii_case("true"));
        }
        RELOADED.iter().any(|start| self.flag.starts_with(start))
    }
}

/// Returns the files that a component reads when it starts.
pub(crate) fn inputs(container: &Container) -> Vec<FlagFile> {
    let mut files: Vec<FlagFile> = Vec::new();
    let uses = container.command.chunk_by(|_, next| !next.starts_with('-'));
    for (flag, value) in uses.flat_map(|words| flags_in(words.iter().map(String::as_str))) {
        let flag = flag.replace('_', "-");
        let paths: Vec<&str> = match flag.as_str() {
            // These two can be repeated. This one is `CERTIFICATE,KEY:DOMAINS`.
            "tls-sni-cert-key" => {
                value.split(':').take(1).flat_map(|pair| pair.split(',')).collect()
            }
            "service-account-key-file" => vec![&value],
            name if is_input(name, &value) => {
                files.retain(|earlier| earlier.flag != flag);
                vec![&value]
            }
            _ => continue,
        };
        let paths = paths.into_iter().filter(|path| needs_volume(path));
        files.extend(paths.map(|path| FlagFile { flag: flag.clone(), path: path.to_owned() }));
    }
    files
}

fn is_input(flag: &str, value: &str) -> bool {
    if NOT_INPUTS.contains(&flag) {
        return false;
    }
    // With any other ending, a word without a leading slash may be no path at all.
    if !value.starts_with('/') {
        return flag.ends_with("-file");
    }
    INPUT_ENDINGS.iter().any(|ending| flag.ends_with(ending))
}

/// Returns false for no path, for one that every container has, and for one with a variable, which
/// only the kubelet can expand.
fn needs_volume(path: &str) -> bool {
    let is_special = ["/dev", "/proc"].iter().any(|dir| below(path, dir).is_some());
    !matches!(path, "" | "-") && !is_special && !path.contains("$(")
}

/// Returns why a component cannot use the paths in its flags, whatever its host has.
pub(crate) fn unusable(container: &Container) -> Vec<String> {
    let mut reasons = Vec::new();
    for FlagFile { flag, path } in inputs(container) {
        let Some(mount) = container.mount_of(&path) else {
            reasons.push(format!("--{flag} names {path}, which no volume covers"));
            continue;
        };
        let is_directory =
            mount.path_type.as_ref().is_some_and(|kind| kind.starts_with("Directory"));
        if is_directory && mount.mount_path == path {
            let name = &mount.name;
            reasons.push(format!("--{flag} names {path}, but the volume {name} is a directory"));
        }
    }
    if let Some(path) = audit_log(container)
        && let Some(mount) = container.mount_of(&path)
        && mount.is_read_only
    {
        let name = &mount.name;
        reasons.push(format!("--{AUDIT_LOG} names {path}, but the volume {name} is read-only"));
    }
    reasons
}

/// Returns the path of the API server's audit log in its container, if that is a file.
pub(crate) fn audit_log(container: &Container) -> Option<String> {
    container.flag(AUDIT_LOG).filter(|path| needs_volume(path))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kube_formats::container::VolumeMount;

    fn container(flags: &str) -> Container {
        let path_type = Some("DirectoryOrCreate".to_owned());
        let mount =
            VolumeMount { path_type, is_read_only: true, ..VolumeMount::new("v", "/host", "/in") };
        Container { command: flags.split(' ').map(str::to_owned).collect(), mounts: vec![mount] }
    }

    #[test]
    fn only_a_path_that_the_component_could_not_open_is_unusable() {
        for (flags, expected) in [
            ("--audit-policy-file=/in/a --config=/in/b", ""),
            ("--audit-policy-file=/host/a", "/host/a, which no volume covers"),
            ("--audit_policy_file policy.yaml", "policy.yaml, which no volume covers"),
            ("--config=/a", "--config names /a"),
            ("--config=/a --config=/in/a", ""),
            ("--kubelet-certificate-authority=/a", "names /a"),
            ("--tls-sni-cert-key=/in/a,/b:example.org", "names /b,"),
            ("--service-account-key-file=/a --service-account-key-file=/in/a", "names /a"),
            ("--oidc-ca-file=/in", "the volume v is a directory"),
            ("--audit-log-path=/in/log", "the volume v is read-only"),
            ("--audit-log-path=/log --etcd-prefix=/registry --runtime-config=api/all=true", ""),
            ("--token-auth-file=/dev/null --oidc-ca-file= --config=/$(DIR)/a", ""),
        ] {
            let found = unusable(&container(flags)).join("; ");
            assert!(found.contains(expected), "{flags}: {found}");
            assert_eq!(found.is_empty(), expected.is_empty(), "{flags}: {found}");
        }
    }

    #[test]
    fn encryption_configuration_is_reloaded_only_on_request() {
        let flag = "--encryption-provider-config";
        for is_on in [false, true] {
            let container = container(&format!("{flag}=/in/a {flag}-automatic-reload={is_on}"));
            assert_eq!(inputs(&container)[0].is_reloaded(&container), is_on);
        }
    }
}
