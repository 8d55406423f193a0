//! Makes sure that a node has the images of a release, before anything needs them.

use quorate_engine::world::{Content, Host, Step};

use super::binaries::Binary;
use super::node;
use crate::host::{files, steps};

/// The configuration from which kubeadm lists the images.
const CONFIG: &str = "/etc/kubernetes/quorate-images.yaml";

/// Returns the steps that pull the images of the `programs`, unless the node has them. They fail
/// with the names of those that stay missing. `config` is kubeadm's, for the staged `release`.
pub(crate) fn ensure(host: &Host, release: &str, config: &str, programs: &[&str]) -> Vec<Step> {
    let kubeadm = Binary::Kubeadm.staged(release);
    let words = [&[include_str!("images.sh"), "images", &kubeadm, CONFIG], programs].concat();
    let what = format!("pull any missing image of Kubernetes {release}: {}", programs.join(", "));
    vec![
        node::write(host, CONFIG, Content::Plain(config.as_bytes().into())),
        steps::script(host, what, &words, node::LIMIT),
        files::remove(host, CONFIG),
    ]
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::PermissionsExt;
    use std::process::Command;

    /// A registry that has only the images in the file `served`.
    const KUBEADM: &str = r#"#!/bin/sh
        [ "$3" = list ] && exec printf 'r/%s:v1\n' kube-apiserver kube-proxy pause
        cat served >>present; echo "error: not found" >&2; exit 1"#;

    #[test]
    #[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
    fn only_a_needed_image_that_stays_missing_fails() {
        for (present, served, missing) in [
            ("r/kube-apiserver:v1\nr/kube-proxy:v1\n", "", None),
            ("r/kube-apiserver:v1\n", "r/kube-proxy:v1\n", None),
            ("r/kube-apiserver:v1\nr/kube-proxy:v10\n", "", Some("pulled: r/kube-proxy:v1\n")),
        ] {
            let dir = tempfile::tempdir().unwrap();
            let ctr = "#!/bin/sh\ncat present";
            let files =
                [("kubeadm", KUBEADM), ("ctr", ctr), ("present", present), ("served", served)];
            for (name, text) in files {
                fs::write(dir.path().join(name), text).unwrap();
                fs::set_permissions(dir.path().join(name), fs::Permissions::from_mode(0o755))
                    .unwrap();
            }
            let output = Command::new("/bin/sh")
                .args(["-c", include_str!("images.sh"), "images", "./kubeadm", "config"])
                .args(["kube-apiserver", "kube-proxy"])
                .env("PATH", ".:/usr/bin:/bin")
                .current_dir(&dir)
                .output()
                .unwrap();
            let text = String::from_utf8(output.stdout).unwrap();
            assert_eq!(output.status.success(), missing.is_none(), "{text}");
            assert!(text.contains(missing.unwrap_or_default()), "{text}");
        }
    }
}
