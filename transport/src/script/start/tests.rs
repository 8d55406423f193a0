//! Each row changes some answers of a healthy host, and names a part of the expected obstacle.

use std::io::Write as _;
use std::process::{Command, Stdio};

use quorate_engine::world::StartRequirement::{self, *};
use quorate_engine::world::{EffectRequirement, KubeletSetting, Op};

use super::{Inspection, PodSettings, not_in_effect, obstacle};

/// The end of a command, its exit status and its output. The first match counts. The properties of
/// a unit come from all matches.
type Stub<'a> = (&'a str, u8, &'a str);

const NONE: &str = "";
const MANIFEST: &str = "/pods/etcd.yaml";
const KUBELET: &str = "-- kubelet.service";
const CONFIG: &str = "read_file /config";
const DUMP: &str = "config dump";
const EDITED: Stub<'_> = ("written_since /proc/7 /unit /env", 0, "");
const SWAP: Stub<'_> = ("/proc/swaps", 0, "Filename\n/dev/sda2");
const HEALTHY: &[Stub<'_>] = &[
    (
        KUBELET,
        0,
        "LoadState=loaded\nMainPID=7\nFragmentPath=/unit\n\
         EnvironmentFiles=/env (ignore_errors=yes)\n\
         ExecStart={ path=/kubelet ; argv[]=/kubelet --config /config $ARGS ; ignore_errors=no }",
    ),
    (
        "-- containerd.service",
        0,
        "LoadState=loaded\nMainPID=8\n\
         ExecStart={ path=/bin/containerd ; argv[]=/bin/containerd ; ignore_errors=no }",
    ),
    ("-p Environment", 0, "Environment=LANG=C"),
    ("read_file /env", 1, ""),
    (CONFIG, 0, "kind: KubeletConfiguration\nstaticPodPath: /pods"),
    (DUMP, 0, "version = 2\nplugins.cri.sandbox_image = 'k8s.io/pause:3'"),
    ("/proc/net/unix", 0, "/run/containerd/containerd.sock"),
    ("plugins list", 0, "TYPE ID PLATFORMS STATUS\nio.containerd.grpc.v1  cri  linux/amd64  ok  "),
    ("list --quiet", 0, "k8s.io/pause:3\ndocker.io/library/etcd:latest\na/b@sha256:1"),
    ("-f /pods/etcd.yaml", 0, ""),
    ("//pods -ef /pods", 0, ""),
    ("-ef /pods", 1, ""),
    ("-ef /pods/etcd.yaml", 1, ""),
];

/// Returns the verdict, and the number of round trips.
fn inspect<T>(changes: &[Stub<'_>], judge: impl Fn(&Inspection) -> T) -> (T, usize) {
    let mut host = Inspection::default();
    let mut rounds = 0;
    loop {
        let verdict = judge(&host);
        if host.next_request().is_none() {
            return (verdict, rounds);
        }
        rounds += 1;
        host.answer(|_, command| {
            let mut stubs =
                changes.iter().chain(HEALTHY).filter(|(end, ..)| command.ends_with(end));
            let (_, status, output) = stubs.next()?;
            let mut lines = vec![*output];
            if command.starts_with("systemctl") {
                lines.extend(stubs.map(|(_, _, properties)| *properties));
            }
            Some((*status, lines.join("\n")))
        });
    }
}

#[track_caller]
fn check(requirement: &StartRequirement, changes: &[Stub<'_>], expected: &str) {
    let (found, rounds) = inspect(changes, |host| obstacle(host, requirement));
    let found = found.unwrap_or_default();
    assert_eq!(found.is_empty(), expected.is_empty(), "{changes:?}: {found}");
    assert!(found.contains(expected), "{changes:?}: {found}");
    assert!(!found.contains("secret"), "{found}");
    assert!(rounds <= 5, "{changes:?}: {rounds} round trips");
}

#[track_caller]
fn check_kubelet(flags: &str, yaml: &str, changes: &[Stub<'_>], expected: &str) {
    let variables = format!("ARGS={flags}");
    let config = format!("kind: KubeletConfiguration\n{yaml}");
    let files = [("read_file /env", 0, &*variables), (CONFIG, 0, &*config)];
    check(&KubeletStarts(MANIFEST.into()), &[changes, &files].concat(), expected);
}

#[test]
fn static_pod_path_is_read_in_every_spelling() {
    for (flags, yaml) in [
        ("", "staticPodPath: DIR # comment"),
        ("", "\"staticPodPath\" : 'DIR'\r\n"),
        ("", "staticPodPath:\n  DIR"),
        ("", "staticPodPath: >-\n  DIR\n"),
        ("", "a: &pods DIR\nstaticPodPath: *pods"),
        ("", "staticPodPath: DIR/etcd.yaml"),
        ("--pod-manifest-path DIR", "staticPodPath: /overridden"),
        ("--pod-manifest-path=/overridden --pod_manifest_path='DIR'", ""),
    ] {
        for (dir, expected) in [("/pods", NONE), ("/other", "staticPodPath is /other")] {
            check_kubelet(&flags.replace("DIR", dir), &yaml.replace("DIR", dir), &[], expected);
        }
    }
    let json = (CONFIG, 0, r#"{"kind":"KubeletConfiguration","staticPodPath":"/other"}"#);
    check_kubelet("", "", &[json], "is /other");
    check_kubelet("", "staticPodPath: pods", &[], NONE);
    check_kubelet("", "nested:\n  staticPodPath: /pods", &[], "is not set");
    check_kubelet("--pod-manifest-path=", "staticPodPath: /pods", &[], "is not set");
}

#[test]
fn settings_that_cannot_be_read_are_no_obstacle() {
    check_kubelet("", "", &[], "is not set");
    check_kubelet("--config-dir=/more", "", &[], NONE);
    check_kubelet("--pod-manifest-path=/my pods", "", &[], NONE);
    check_kubelet("", "token: [secret", &[], NONE);
    for change in [
        (KUBELET, 1, ""),
        (KUBELET, 0, "RootDirectory=/jail"),
        (KUBELET, 0, "EnvironmentFiles=/env.d/* (ignore_errors=yes)"),
        ("head -c 2 -- /kubelet", 0, "#!"),
        ("read_file /env", 2, ""),
        (CONFIG, 0, "[]"),
    ] {
        check_kubelet("", "", &[change], NONE);
    }
}

#[test]
fn kubelet_refuses_flags_swap_and_cgroups() {
    let unknown = ("--old=secret", 1, "E0101 err=\"failed to parse: unknown flag: --old\"");
    let new = ("--version --config /config", 0, "Flag --a is deprecated\nKubernetes v1.35.0");
    let old = ("--version --config /config", 0, "Kubernetes v1.34.3");
    let v1 = ("cgroup.controllers", 1, "");
    let fstab = ("/etc/fstab", 0, "/swap none swap sw");
    let exists = ("-e /swap", 0, "");
    let systemd = (DUMP, 0, "version = 2\nplugins.cri.systemd_cgroup = true");
    let rows: &[(&str, &str, &[Stub<'_>], &str)] = &[
        ("--old=secret", "", &[EDITED, unknown], "(unknown flag: --old)"),
        ("--old=secret", "", &[unknown], NONE),
        ("", "", &[("-s /config", 1, "")], "/config is missing or empty"),
        ("", "", &[SWAP], "swap is on"),
        ("", "'failSwapOn':\n  False", &[SWAP], NONE),
        ("", "failSwapOn: no", &[SWAP], NONE),
        ("--fail-swap-on=0", "", &[SWAP], NONE),
        ("--fail-swap-on", "failSwapOn: false", &[SWAP], "swap is on"),
        ("", "", &[SWAP, (KUBELET, 0, "ExecStartPre={ path=/sbin/swapoff }")], NONE),
        ("", "", &[fstab, exists, ("units /swap", 0, "LoadState=loaded")], "turns on swap"),
        ("", "", &[fstab, exists, ("units /swap", 0, "LoadState=masked")], NONE),
        ("", "", &[EDITED, new, v1], "refuses cgroup v1"),
        ("", "", &[EDITED, old, v1], NONE),
        ("", "failCgroupV1: false", &[EDITED, new, v1], NONE),
        ("", "", &[systemd], "driver is cgroupfs"),
        ("", "cgroupDriver:\n  systemd", &[systemd], NONE),
    ];
    for (flags, yaml, changes, expected) in rows {
        check_kubelet(flags, &format!("staticPodPath: /pods\n{yaml}"), changes, expected);
    }
}

#[test]
fn only_the_certificate_of_the_current_context_counts() {
    let mut params = rcgen::CertificateParams::default();
    params.not_after = rcgen::date_time_ymd(2000, 1, 1);
    let pem = params.self_signed(&rcgen::KeyPair::generate().unwrap()).unwrap().pem();
    let kubeconfig = "current-context: c\ncontexts: [{name: c, context: {user: new}}]\nusers:\n\
                      - {name: old, user: {client-certificate: /old.pem}}\n\
                      - {name: new, user: {client-certificate: new.pem, token: secret}}";
    let files = [
        ("keys /k/conf", 0, kubeconfig),
        ("certificates /k/new.pem", 0, &pem),
        ("-e /boot", 1, ""),
    ];
    let rows: &[(&[Stub<'_>], &str)] = &[
        (&[("date +%s", 0, "900000000"), ("-e /old.pem", 1, "")], NONE),
        (&[("date +%s", 0, "1000000000")], "/k/new.pem has expired"),
        (&[("-e /k/new.pem", 1, "")], "/k/new.pem is missing"),
        (&[("-e /k/conf", 1, "")], "/k/conf is missing"),
        (&[("-e /k/conf", 1, ""), ("-e /boot", 0, "")], NONE),
    ];
    for (changes, expected) in rows {
        let flags = "--kubeconfig=/k/conf --bootstrap-kubeconfig=/boot";
        check_kubelet(flags, "staticPodPath: /pods", &[changes, &files[..]].concat(), expected);
    }
}

#[test]
fn units_are_judged_by_their_properties() {
    type Row<'a> = (fn(String) -> StartRequirement, &'a str, &'a [Stub<'a>], &'a str);
    let stale = "NeedDaemonReload=yes";
    let before = "NeedDaemonReload=yes\nExecStartPre={ path=/a ; argv[]=/a ; ignore_errors=no }";
    let drop_in = |text| [("service.d", 0, "/x.conf"), ("/x.conf", 0, text), ("-x /a", 1, "")];
    let verified = |text| [("--man=no -- kubelet.service", 1, text)];
    let replaced = ("-ef /kubelet", 1, "");
    let rows: &[Row<'_>] = &[
        (UnitLoads, "LoadState=masked", &[], "is masked"),
        (UnitLoads, "LoadState=bad-setting", &[], "cannot load"),
        (UnitLoads, "", &[("-e /unit", 1, ""), ("system/kubelet.service", 1, "")], "is missing"),
        (UnitLoads, "", &[("-e /unit", 1, "")], NONE),
        (UnitLoads, stale, &verified("kubelet.service: No ExecStart=. Refusing."), "is invalid"),
        (UnitLoads, stale, &verified("other.service: No ExecStart=. Refusing."), NONE),
        (UnitDependencies, "BindsTo=a.service", &[("a.service", 0, "LoadState=masked")], "masked"),
        (UnitDependencies, before, &drop_in(""), "first runs /a"),
        (UnitDependencies, before, &drop_in("[Service]\nExecStartPre="), NONE),
        (UnitDependencies, stale, &drop_in("[Service]\nExecStartPre = /a"), "first runs /a"),
        (UnitDependencies, stale, &drop_in("[Service]\nExecStartPre=-/a"), NONE),
        (UnitUser, "User=etcd", &[("-- etcd", 2, "")], "no such user"),
        (UnitUser, "User=12", &[("-- 12", 2, "")], NONE),
        (UnitCommand, "", &[("-e /kubelet", 1, "")], "is missing"),
        (UnitCommand, "", &[("-x /kubelet", 1, "")], "cannot execute"),
        (UnitCommand, "", &[replaced, ("--version", 139, "")], "has been replaced"),
        (UnitCommand, "", &[replaced, ("--version", 124, "")], NONE),
        (UnitCommand, "", &[replaced, ("--version", 0, "v1")], NONE),
        (UnitEnvironment, "", &[("-e /env", 1, "")], NONE),
        (UnitEnvironment, "EnvironmentFiles=/a b (ignore_errors=no)", &[("b'", 1, "")], "/a b"),
        (UnitEnabled, "UnitFileState=disabled\nWantedBy=a.services.target", &[], "is disabled"),
        (UnitEnabled, "UnitFileState=disabled\nWantedBy=docker.service", &[], NONE),
        (UnitRuns, "SubState=auto-restart", &[], "keeps exiting"),
        (UnitRuns, "ActiveState=failed", &[], "is not running"),
        (UnitRuns, "", &[("/7/status", 0, "State:\tT (stopped)")], "is suspended"),
        (UnitRuns, "", &[("/7/status", 0, "State:\tS (sleeping)")], NONE),
    ];
    for (requirement, properties, changes, expected) in rows {
        let changes = [changes, &[(KUBELET, 0, *properties)][..]].concat();
        check(&requirement("kubelet.service".into()), &changes, expected);
    }
}

#[test]
fn runtimes_manifests_and_files_are_judged() {
    let images = || Images { manifest: Some(MANIFEST.into()) };
    let only = || OnlyManifest { manifest: MANIFEST.into(), pod: "etcd".into() };
    let pod = |text| [("read_file /pods/etcd.yaml", 0, text)];
    let copy = |text| [("list /pods", 0, "/pods/copy"), ("/pods/copy", 0, text)];
    let crun = (DUMP, 0, "plugins.cri.containerd.runtimes.runc.options.BinaryName = 'crun'");
    let next = OfRuntime { endpoint: "unix:///a".into(), requirement: Box::new(RuntimeRuns) };
    let data = || WritableData { unit: None, path: "/data".into() };
    let rows: &[(StartRequirement, &[Stub<'_>], &str)] = &[
        (RuntimeRuns, &[], NONE),
        (RuntimeRuns, &[("/proc/net/unix", 1, "")], "no container runtime listens"),
        (RuntimeRuns, &[("plugins list", 0, "io.containerd.grpc.v1 cri - error")], "CRI plugin"),
        (RuntimeRuns, &[("/bin runc", 1, "")], "needs runc"),
        (RuntimeRuns, &[("/bin runc", 1, ""), crun], NONE),
        (next, &[("-S /a", 1, "")], "listens on /a"),
        (RuntimeStarts, &[], NONE),
        (RuntimeStarts, &[(DUMP, 1, "password = secret\nbad TOML")], "(bad TOML)"),
        (RuntimeStarts, &[(DUMP, 0, "disabled_plugins = [\n'cri']")], "disables"),
        (RuntimeDriver("cgroupfs".into()), &[], NONE),
        (RuntimeDriver("systemd".into()), &[], "driver is cgroupfs"),
        (RuntimeDriver("cgroupfs".into()), &[("config.toml", 0, "")], "not been restarted"),
        (images(), &[("list --quiet", 0, "not-k8s.io/pause:3")], "k8s.io/pause:3"),
        (images(), &pod("spec: {containers: [{image: 'etcd'}, {image: 'b:1@sha256:1'}]}"), NONE),
        (images(), &pod("spec: {containers: [{image: 'etcd:3'}]}"), "image etcd:3"),
        (images(), &pod("metadata:\n  labels:\n    image: other"), NONE),
        (only(), &copy("kind: Pod\nmetadata: {name: etcd, namespace: kube-system}"), "same pod"),
        (only(), &copy("kind: Pod\nmetadata:\n  namespace: kube-system\nx:\n  name: etcd"), NONE),
        (ReadablePem { unit: None, path: "/key".into() }, &[("-- /key", 1, "")], "not a PEM"),
        (data(), &[("-e /data", 0, ""), ("-quit", 0, "/data/db")], "cannot write to /data/db"),
        (data(), &[("-e /data", 1, ""), ("-w /data", 1, "")], NONE),
    ];
    for (requirement, changes, expected) in rows {
        check(requirement, changes, expected);
    }
}

#[test]
fn only_steps_with_pods_inspect_the_kubelet() {
    let settings =
        |op: &Op, changes: &[Stub<'_>]| inspect(changes, |host| PodSettings::of(host, &[op]));
    assert_eq!(settings(&Op::DaemonReload, &[]), (PodSettings::default(), 0));
    let pull = Op::PullImage { image: "etcd".into() };
    for (change, expected) in [
        (SWAP, "IS_KUBELET_DOWN=false\nIS_NODE=false\nMANIFESTS_DIR=/pods\n"),
        (("/proc/net/unix", 1, ""), "IS_KUBELET_DOWN=true"),
        (("read_file /env", 0, "ARGS=--kubeconfig /a"), "IS_NODE=true"),
        ((CONFIG, 0, "kind: KubeletConfiguration\npodLogsDir: /$(a)"), "POD_LOGS_DIR='/$(a)'"),
        ((DUMP, 0, "plugins.cri.registry.config_path = '/a:/b'"), "HOSTS_DIR=/a\n"),
    ] {
        let (settings, _) = settings(&pull, &[change]);
        assert!(settings.assignments().contains(expected), "{settings:?}");
    }
}

/// Like `inspect`, with the real script and real files. Only systemctl is a stub.
fn inspect_in_shell<T>(properties: &str, judge: impl Fn(&Inspection) -> T) -> T {
    let mut host = Inspection::default();
    loop {
        let verdict = judge(&host);
        let Some(request) = host.next_request() else { return verdict };
        let (_length, script) = str::from_utf8(&request.input).unwrap().split_once('\n').unwrap();
        let script = script.replace("[ -O / ]", "true");
        let mut shell = Command::new("sh");
        shell.env("UNIT", properties).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut shell = shell.spawn().unwrap();
        write!(shell.stdin.take().unwrap(), "systemctl() {{ echo \"$UNIT\"; }}\n{script}").unwrap();
        let output = String::from_utf8(shell.wait_with_output().unwrap().stdout).unwrap();
        let lines = output.lines().skip_while(|line| *line != "@quorate ask").skip(1);
        host.record(&lines.collect::<Vec<_>>());
    }
}

#[test]
fn script_follows_the_unit_to_the_configuration() {
    let root = tempfile::tempdir().unwrap();
    let dir = root.path().to_str().unwrap();
    let manifest = format!("{dir}/etcd.yaml");
    std::fs::write(&manifest, "").unwrap();
    for (flag, yaml) in [
        ("--pod-manifest-path=${PODS}", ""),
        ("", "\"staticPodPath\": DIR"),
        ("", "staticPodPath:\n  DIR"),
    ] {
        for (pods, is_wrong) in [(dir, false), ("/nowhere", true)] {
            let config = format!("kind: KubeletConfiguration\nfailSwapOn: false\n{yaml}");
            std::fs::write(root.path().join("config"), config.replace("DIR", pods)).unwrap();
            let unit = format!(
                "ExecStart={{ path={dir}/kubelet ; argv[]=kubelet --config={dir}/config {flag} ; \
                 ignore_errors=no }}\nEnvironment=PODS={pods}"
            );
            let found =
                inspect_in_shell(&unit, |host| obstacle(host, &KubeletStarts(manifest.clone())));
            assert_eq!(found.is_some(), is_wrong, "{flag}{yaml}: {found:?}");
        }
    }
}

#[test]
fn private_keys_stay_on_the_host() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let key = "S0VZ".repeat(16);
    let text = format!("client-key-data:\n  {key}\n-----BEGIN CERTIFICATE-----\nMII\n-----\n{key}");
    std::fs::write(&file, text).unwrap();
    for function in ["read_without_keys", "read_certificates"] {
        let command = [function, file.path().to_str().unwrap()];
        let read = inspect_in_shell("", |host| host.output(&command).map(str::to_owned)).unwrap();
        assert!(read.contains("MII") && !read.contains("S0VZ"), "{read}");
    }
}

/// A member that was removed from its cluster exits every few seconds. Here, a pipe stands for its
/// status in `/proc`, and disappears during the first read.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn process_that_exits_is_not_denied_access() {
    let process = tempfile::tempdir().unwrap();
    let path = process.path().join("status");
    assert!(Command::new("mkfifo").arg(&path).status().unwrap().success());
    let exit = std::thread::spawn(move || {
        let mut status = std::fs::File::options().write(true).open(&path).unwrap();
        std::fs::remove_file(&path).unwrap();
        status.write_all(b"Uid:\t7\nGid:\t7\nGroups:\t7\nCapEff:\t0000000000000000\n").unwrap();
    });
    let command = ["as_process", process.path().to_str().unwrap(), "test", "-r", "/"];
    assert!(!inspect_in_shell("", |host| host.denies(&command)));
    exit.join().unwrap();
}

#[track_caller]
fn check_effect(requirement: &EffectRequirement, changes: &[Stub<'_>], expected: &str) {
    let found = inspect(changes, |host| not_in_effect(host, requirement, &[requirement]))
        .0
        .unwrap_or_default();
    assert_eq!(found.is_empty(), expected.is_empty(), "{changes:?}: {found}");
    assert!(found.contains(expected) && !found.contains("secret"), "{changes:?}: {found}");
}

#[test]
fn process_is_compared_with_its_manifest() {
    let arguments = vec!["--a=1".into(), "--b=$(B)".into()];
    let requirement = EffectRequirement::Arguments { program: "api".into(), arguments };
    for (processes, command, expected) in [
        ("/proc/9", "api\n--b=2\n--a=1", NONE),
        ("/proc/9", "api\n--a=secret\n--b=2\n--c", "in --a, --c"),
        ("/proc/9", "api", "in --a"),
        ("/proc/9", "", NONE),
        ("/proc/8\n/proc/9", "api", NONE),
        ("", "api", NONE),
    ] {
        let stubs = [("host_processes api", 0, processes), ("command_line /proc/9", 0, command)];
        check_effect(&requirement, &stubs, expected);
    }
}

#[test]
fn file_is_not_loaded_if_it_was_written_between_the_start_and_now() {
    let requirement = EffectRequirement::Loaded { program: "api".into(), path: "/a".into() };
    for (status, future, expected) in [(0, "", "since /a changed"), (1, "", NONE), (0, "/a", NONE)]
    {
        let stubs = [
            ("host_processes api", 0, "/proc/9"),
            ("written_since /proc/9 /a", status, ""),
            ("-newermt now", 0, future),
        ];
        check_effect(&requirement, &stubs, expected);
    }
}

#[test]
fn flags_and_drop_ins_override_the_settings_of_the_kubelet() {
    for (field, value, flags, expected) in [
        ("maxPods", "5", "--max-pods=9", "--max-pods overrides maxPods"),
        ("maxPods", "5", "--max-pods=9 --max_pods 5", NONE),
        ("authentication.anonymous.enabled", "false", "--anonymous-auth", "--anonymous-auth"),
        ("clusterDNS", "a, b", "--cluster-dns=a,b", NONE),
        ("evictionHard.memory.available", "1Gi", "--eviction-hard=memory.available<1Gi", NONE),
        ("kubeReserved.cpu", "1", "--kube-reserved=memory=1Gi", "--kube-reserved"),
        ("featureGates.A", "true", "--feature-gates=B=true", NONE),
        ("featureGates.A", "true", "--feature-gates=A=false", "--feature-gates"),
        ("maxPods", "5", "--config-dir=/d", "/d/2.conf overrides maxPods"),
        ("maxPods", "7", "--config-dir=/d", NONE),
        ("maxPods", "5", "--config=/other", "does not name /config"),
    ] {
        let setting =
            KubeletSetting { file: "/config".into(), field: field.into(), value: value.into() };
        let files = [
            ("*.conf'", 0, "/d/2.conf\n/d/1.conf"),
            ("read_file /d/1.conf", 0, "maxPods: 5"),
            ("read_file /d/2.conf", 0, "maxPods: 7"),
            ("-ef /config", 1, ""),
            ("host_processes kubelet", 0, "/proc/7"),
        ];
        let variables = format!("ARGS={flags}");
        let next_start = [&files[..], &[("read_file /env", 0, &*variables)]].concat();
        check_effect(&EffectRequirement::KubeletWouldHave(setting.clone()), &next_start, expected);
        let command = format!("kubelet --config=/config {flags}").replace(' ', "\n");
        let running = [&files[..], &[("command_line /proc/7", 0, &*command)]].concat();
        check_effect(&EffectRequirement::KubeletHas(setting), &running, expected);
    }
}
