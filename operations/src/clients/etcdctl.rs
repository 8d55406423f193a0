//! Runs `etcdctl` on a member's host, with the client certificate that is already there.
//!
//! Its version thus matches, and no key leaves the host. A local etcdctl through forwarded ports
//! would need an installation and a key on disk, and could not follow `--cluster`.
//!
//! For a static pod, the binary comes from the image, which is mounted only until the binary is
//! open. The binary of the running process is not used, because a pod could imitate that process.

use quorate_providers::etcd::topology::probe;
use quorate_providers::etcd::{KnownMember, ManagedCluster};
use quorate_providers::etcd_api::tool::Tools;
use quorate_transport::login::Login;
use quorate_transport::sh;
use zeroize::Zeroizing;

/// Moves the password from the first line of the input to the environment. Any user of the host
/// could read it in the script, or in the arguments of `env`.
const READ_PASSWORD: &str =
    r#"IFS= read -r line; export ETCDCTL_PASSWORD="$(printf %b "$line")"; exec "$0" "$@""#;

/// Returns the script that runs `etcdctl` with `args` on the host of `member`, and with a login,
/// the line that must precede its standard input.
pub fn etcdctl_script(
    cluster: &ManagedCluster,
    member: &KnownMember,
    args: &[String],
    login: Option<&Login>,
) -> (String, Option<Zeroizing<String>>) {
    let [ca, cert, key] = probe::credentials(&member.object).files();
    let defaults =
        [("endpoints", super::endpoints(cluster)), ("cacert", ca), ("cert", cert), ("key", key)];
    // etcdctl exits if a setting is both a flag and a variable (etcd: `pkg/flags/flag.go`).
    let flags = || args.iter().take_while(|arg| *arg != "--").flat_map(|arg| arg.split('=').next());
    let is_unset = |name: &str| flags().all(|arg| arg != format!("--{name}"));
    let login = if is_unset("user") && is_unset("password") { login } else { None };
    let defaults = defaults.into_iter().chain(login.map(|login| ("user", login.user.clone())));
    let defaults = defaults.filter(|(name, _)| is_unset(name));
    // The values come from the state, and etcdctl prints them unescaped.
    let variables = defaults.map(|(name, value)| {
        format!("ETCDCTL_{}={}", name.to_uppercase(), value.replace(char::is_control, "?"))
    });
    let wrapper = login.iter().flat_map(|_| ["/bin/sh", "-c", READ_PASSWORD].map(str::to_owned));
    let environment = sh::join(variables.chain(wrapper));
    let args = sh::join(args);
    let run = format!("run() {{ exec env -i {environment} \"$1\" {args}; }}");
    let script = Tools::of(&member.object).script("etcdctl", &run);
    let line = |login: &Login| login.password.replace('\\', r"\\").replace('\n', r"\n") + "\n";
    (script, login.map(line).map(Zeroizing::new))
}
