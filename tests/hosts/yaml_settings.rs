//! Checks the YAML settings file against real etcd binaries, which silently ignore unknown keys.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use quorate_providers::etcd::settings_file::{SettingsFormat, has_yaml_key};
use quorate_providers::etcd::{Arg, EtcdRelease, has_flag};

use crate::cluster::combined_output;
use crate::lab;

const TABLE: &str = include_str!("../../providers/src/etcd/spec/lint/flags.txt");
const RELEASES: [(u32, u32); 6] = [(4, 23), (5, 1), (5, 16), (5, 36), (6, 17), (7, 4)];
const ALLOWED_CIPHER: &str = "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256";

/// Returns the selected releases and their binaries. Releases that need Go run only on request.
fn releases() -> impl Iterator<Item = (EtcdRelease, PathBuf)> {
    RELEASES.into_iter().filter_map(|(minor, patch)| {
        let release = EtcdRelease::v3(minor, patch);
        let is_quick = [(4, 23), (5, 16)].contains(&(minor, patch));
        let is_wanted = lab::is_wanted(&format!("YAML settings of {release}"), is_quick);
        let binary = format!("{}/{release}/etcd", lab::env("LAB_ETCD")).into();
        is_wanted.then_some((release, binary))
    })
}

/// Returns every flag that Quorate would write for a release, with a value of the right type.
fn accepted_flags(release: EtcdRelease) -> Vec<Arg> {
    let rows = TABLE.lines().filter(|line| !line.starts_with('#'));
    let flags = rows.filter_map(|line| {
        let words: Vec<&str> = line.split(' ').collect();
        let value = match words[2] {
            "action" => return None,
            "duration" => "1s",
            "listen" | "urls" => "http://127.0.0.1:1",
            "logs" => "stderr",
            _ => "1",
        };
        Some(Arg::new(words[0], value)).filter(|flag| flag.name != "config-file")
    });
    flags
        .filter(|it| has_flag(release, &it.name) && has_yaml_key(&it.name, Some(release)))
        .collect()
}

/// Returns the output of an etcd that is expected to reject its configuration file.
fn rejection(binary: &Path, yaml: &str) -> String {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("etcd.yml"), yaml).unwrap();
    let mut command = lab::operator("timeout");
    command.arg("20").arg(binary).arg("--config-file=etcd.yml").current_dir(dir.path());
    combined_output(&command.output().unwrap())
}

/// etcd reports a value of the wrong type only under a key that it reads.
#[test]
#[ignore = "needs the lab"]
fn etcd_reads_the_yaml_key_of_every_accepted_flag() {
    for (release, binary) in releases() {
        let flags = accepted_flags(release);
        assert!(flags.len() > 70, "{release}");
        // The values have the right types, but etcd exits because many are invalid.
        let output = rejection(&binary, &SettingsFormat::Yaml.write(&flags));
        assert!(!output.is_empty() && !output.contains("unmarshal"), "{release}: {output}");
        let is_ignored = |flag: &&Arg| {
            let yaml = SettingsFormat::Yaml.write(std::slice::from_ref(flag));
            let own_key = format!("{}:", flag.name);
            let keys = yaml.rsplit_once(':').unwrap().0.to_owned() + ":";
            let keys = if yaml.lines().any(|it| it.starts_with(&own_key)) { own_key } else { keys };
            !rejection(&binary, &format!("{keys} {{wrong: type}}\n")).contains("cannot unmarshal")
        };
        assert_eq!(
            flags.iter().filter(is_ignored).collect::<Vec<_>>(),
            [&flags[0]; 0],
            "{release}"
        );
    }
}

/// A single member on the operator's loopback address, whose certificate is its own CA.
struct YamlMember {
    process: Child,
    dir: tempfile::TempDir,
}

impl YamlMember {
    fn start(binary: &Path, extra_flags: &[(&str, &str)]) -> YamlMember {
        let dir = tempfile::tempdir().unwrap();
        let request = "req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256 -subj /CN=member \
                       -addext subjectAltName=IP:127.0.0.1 -keyout tls.key -out tls.crt";
        Command::new("openssl").args(request.split(' ')).current_dir(&dir).output().unwrap();
        let (client, peer) = ("https://127.0.0.1:2379", "https://127.0.0.1:2380");
        let mut flags = vec![
            Arg::new("listen-client-urls", client),
            Arg::new("advertise-client-urls", client),
            Arg::new("listen-peer-urls", peer),
            Arg::new("initial-advertise-peer-urls", peer),
            Arg::new("initial-cluster", format!("default={peer}")),
        ];
        for prefix in ["", "peer-"] {
            let files = [("cert", "tls.crt"), ("key", "tls.key"), ("trusted-ca", "tls.crt")];
            flags.extend(files.map(|(name, file)| Arg::new(format!("{prefix}{name}-file"), file)));
        }
        flags.extend(extra_flags.iter().map(|(name, value)| Arg::new(*name, *value)));
        fs::write(dir.path().join("etcd.yml"), SettingsFormat::Yaml.write(&flags)).unwrap();
        let mut command = lab::operator(binary);
        command.arg("--config-file=etcd.yml").current_dir(&dir);
        let log = fs::File::create(dir.path().join("log")).unwrap();
        let member = YamlMember { process: command.stderr(log).spawn().unwrap(), dir };
        let deadline = Instant::now() + Duration::from_secs(60);
        while !member.log().contains("serving client") {
            assert!(Instant::now() < deadline, "{}", member.log());
            std::thread::sleep(Duration::from_millis(100));
        }
        member
    }

    fn log(&self) -> String {
        fs::read_to_string(self.dir.path().join("log")).unwrap()
    }

    /// Returns true if a TLS 1.2 handshake with the member's own certificate succeeds.
    fn accepts(&self, port: u16, cipher: &str) -> bool {
        let arguments = format!(
            "s_client -connect 127.0.0.1:{port} -tls1_2 -cipher {cipher} -cert tls.crt -key tls.key"
        );
        let mut command = lab::operator("openssl");
        command.args(arguments.split(' ')).current_dir(&self.dir).stdin(Stdio::null());
        command.output().unwrap().status.success()
    }
}

impl Drop for YamlMember {
    fn drop(&mut self) {
        self.process.kill().unwrap();
        self.process.wait().unwrap();
    }
}

#[test]
#[ignore = "needs the lab"]
fn yaml_settings_take_effect() {
    let (aes128, aes256) = ("ECDHE-ECDSA-AES128-GCM-SHA256", "ECDHE-ECDSA-AES256-GCM-SHA384");
    for (release, binary) in releases() {
        let flags = [
            ("logger", "zap"),
            ("cipher-suites", ALLOWED_CIPHER),
            ("auto-compaction-retention", "2"),
            ("initial-election-tick-advance", "F"),
        ];
        let member = YamlMember::start(&binary, &flags);
        assert!(member.accepts(2379, aes128) && member.accepts(2380, aes128), "{release}");
        assert!(!member.accepts(2379, aes256), "{release}");
        for setting in ["compaction-interval\":\"2h0m0s", "election-tick-advance\":false"] {
            assert!(member.log().contains(setting), "{release}: {}", member.log());
        }
        drop(member);
        for (flag, restricted, open) in
            [("peer-cert-allowed-cn", 2380, 2379), ("client-cert-allowed-hostname", 2379, 2380)]
        {
            if has_yaml_key(flag, Some(release)) {
                let member = YamlMember::start(&binary, &[(flag, "other,another")]);
                assert!(member.accepts(open, aes256), "{release} {flag}");
                assert!(!member.accepts(restricted, aes256), "{release} {flag}");
            }
        }
    }
}
