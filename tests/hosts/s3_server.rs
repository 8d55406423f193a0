//! SeaweedFS, an S3 server that checks signatures.

use std::fs;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use crate::lab;

/// The server's URL.
pub const ENDPOINT: &str = "http://10.77.0.1:8333";

/// The S3 server, on the operator's side of the network.
pub struct S3Server {
    process: Child,
    dir: tempfile::TempDir,
    credentials: String,
}

impl S3Server {
    /// Starts a server without buckets that accepts this access key. The key `uploader` has the
    /// same secret, and may neither list nor read.
    pub fn start(access_key: &str, secret_key: &str) -> S3Server {
        let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/lab/seaweedfs");
        let weed = Command::new(script).stderr(Stdio::inherit()).output().unwrap();
        assert!(weed.status.success());
        let dir = tempfile::tempdir().unwrap();
        let users = serde_json::json!({ "identities": [{ "name": "backup", "actions": ["Admin"],
            "credentials": [{ "accessKey": access_key, "secretKey": secret_key }] },
            { "name": "uploader", "actions": ["Write"],
              "credentials": [{ "accessKey": "uploader", "secretKey": secret_key }] }] });
        fs::write(dir.path().join("s3.json"), users.to_string()).unwrap();
        let flags = "server -dir=. -ip=10.77.0.1 -s3 -s3.config=s3.json -volume.max=100 \
                     -master.telemetry=false -master.volumeSizeLimitMB=64";
        // The parts of the server reach each other through sockets in /tmp that are named after
        // their ports. Those are the same in every lab, so each server needs a /tmp of its own.
        // The binary is opened first, because the cache may be in /tmp too.
        let private_tmp = r#"exec 3<"$0" && mount --bind . /tmp && cd /tmp && exec /dev/fd/3 "$@""#;
        let mut command = lab::operator("unshare");
        command.args(["--mount", "--propagation=slave", "sh", "-c", private_tmp]);
        command.arg(String::from_utf8(weed.stdout).unwrap().trim());
        command.args(flags.split_whitespace()).current_dir(&dir).env_clear();
        command.env("PATH", lab::env("PATH")).stdout(Stdio::null()).stderr(Stdio::null());
        let credentials = format!("{access_key}:{secret_key}");
        let server = S3Server { process: command.spawn().unwrap(), dir, credentials };
        let started = Instant::now();
        while server.request(&[], "").is_none() {
            assert!(started.elapsed() < Duration::from_secs(120), "SeaweedFS did not start");
            std::thread::sleep(Duration::from_millis(500));
        }
        server
    }

    /// Sends a signed request with these curl flags. Returns `None` if it fails.
    pub fn request(&self, flags: &[&str], path: &str) -> Option<Vec<u8>> {
        let mut curl = lab::operator("curl");
        curl.args(["-sf", "--retry", "3", "--noproxy", "*", "--aws-sigv4", "aws:amz:us-east-1:s3"]);
        curl.args(["-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD", "-u"]);
        curl.arg(&self.credentials).args(flags).arg(format!("{ENDPOINT}/{path}"));
        let output = curl.current_dir(&self.dir).output().unwrap();
        output.status.success().then_some(output.stdout)
    }

    /// Uploads an object to `s3://backups/etcd/prod`.
    pub fn put(&self, name: &str, content: &[u8]) {
        fs::write(self.dir.path().join("upload"), content).unwrap();
        self.request(&["-T", "upload"], &format!("backups/etcd/prod/{name}")).unwrap();
    }

    /// Returns the sorted names of all objects.
    pub fn names(&self) -> Vec<String> {
        let listing = String::from_utf8(self.request(&[], "backups").unwrap()).unwrap();
        let keys = listing.split("<Key>etcd/prod/").skip(1);
        let mut names = Vec::from_iter(keys.map(|key| key.split('<').next().unwrap().to_owned()));
        names.sort();
        names
    }
}

impl Drop for S3Server {
    fn drop(&mut self) {
        self.process.kill().unwrap();
        self.process.wait().unwrap();
    }
}
