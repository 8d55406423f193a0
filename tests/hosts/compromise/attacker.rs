//! What an attacker does with stolen keys, using only standard tools.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::cluster::combined_output;
use crate::lab;
use crate::workspace::Workspace;

/// The paths of a certificate and its key.
pub struct KeyPair {
    pub certificate: PathBuf,
    pub key: PathBuf,
}

impl KeyPair {
    /// Returns the files `STEM.crt` and `STEM.key`.
    pub fn at(stem: &Path) -> KeyPair {
        KeyPair { certificate: stem.with_extension("crt"), key: stem.with_extension("key") }
    }

    /// Signs a certificate with `ca.crt` and `ca.key` in a directory of the attacker's workspace.
    /// Its names are those that a peer port demands of the operator's side of the network.
    pub fn forge(attacker: &Workspace, dir: &str, subject: &str) -> KeyPair {
        attacker.shell(&format!(
            "cd {dir}; openssl req -x509 -CA ca.crt -CAkey ca.key -subj {subject} -days 1 -nodes \
               -newkey ec -pkeyopt ec_paramgen_curve:P-256 -keyout forged.key -out forged.crt \
               -addext basicConstraints=CA:FALSE \
               -addext subjectAltName=DNS:peer.etcd.invalid,IP:10.77.0.1"
        ));
        KeyPair::at(&attacker.work().join(dir).join("forged"))
    }

    /// Counts the client and peer ports of these members that answer this pair.
    pub fn open_ports(&self, members: &[&str]) -> usize {
        self.count_open_ports(lab::operator("python3"), members)
    }

    /// The same, from a host's address. A peer port compares that with the certificate.
    pub fn open_ports_from(&self, host: &str, members: &[&str]) -> usize {
        let mut python = Command::new("nsenter");
        python.arg(format!("--net=/run/netns/{}-{host}", lab::env("LAB"))).arg("python3");
        self.count_open_ports(python, members)
    }

    /// The servers are not verified, so that only they can make a handshake fail.
    fn count_open_ports(&self, mut python: Command, members: &[&str]) -> usize {
        let script = "import ssl, sys, urllib.request
tls = ssl._create_unverified_context(certfile=sys.argv[1], keyfile=sys.argv[2])
for url in (f'https://{host}:{port}/version' for host in sys.argv[3:] for port in (2379, 2380)):
    try: print(urllib.request.urlopen(url, context=tls, timeout=30).read())
    except OSError as error: print(error)";
        python.args(["-c", script]).arg(&self.certificate).arg(&self.key).args(members);
        let output = python.env("no_proxy", "*").output().unwrap();
        let answers = combined_output(&output);
        assert!(output.status.success(), "{answers}");
        assert!(!answers.contains("refused") && !answers.contains("timed out"), "{answers}");
        answers.matches("etcdserver").count()
    }
}

/// Returns the path of a workspace's age identity.
pub fn identity(workspace: &Workspace) -> PathBuf {
    workspace.path().join("home/.config/quorate/identity.txt")
}

/// Returns the plaintext of an age file, if the attacker's identity can decrypt it.
pub fn decrypt(attacker: &Workspace, ciphertext: &[u8]) -> Option<Vec<u8>> {
    let file = attacker.path().join("stolen.age");
    std::fs::write(&file, ciphertext).unwrap();
    let mut age = Command::new("age");
    let output = age.arg("-d").arg("-i").arg(identity(attacker)).arg(file).output().unwrap();
    output.status.success().then_some(output.stdout)
}

/// Counts the ciphertexts in a state that the attacker can decrypt.
pub fn readable_secrets(attacker: &Workspace, state: &str) -> usize {
    let armor = regex::Regex::new("-----BEGIN AGE [^-]*-----[^-]*-----END AGE [^-]*-----").unwrap();
    let texts: Vec<String> =
        armor.find_iter(state).map(|found| found.as_str().replace("\\n", "\n")).collect();
    assert!(!texts.is_empty(), "the state has no secrets");
    texts.iter().filter(|text| decrypt(attacker, text.as_bytes()).is_some()).count()
}

/// Decrypts the key of the only etcd CA in a state, and signs a certificate that nothing records.
pub fn forge_etcd_certificate(attacker: &Workspace, state: &str) -> KeyPair {
    let state: serde_json::Value = serde_json::from_str(state).unwrap();
    let ca = &state["objects"]["module.etcd.pki_ca.this[\"etcd-ca\"]"]["attributes"];
    let key = decrypt(attacker, ca["sealed_key"].as_str().unwrap().as_bytes()).unwrap();
    let dir = attacker.work().join("etcd-ca");
    std::fs::create_dir(&dir).unwrap();
    std::fs::write(dir.join("ca.key"), key).unwrap();
    std::fs::write(dir.join("ca.crt"), ca["certificate_pem"].as_str().unwrap()).unwrap();
    KeyPair::forge(attacker, "etcd-ca", "/CN=infra0")
}
