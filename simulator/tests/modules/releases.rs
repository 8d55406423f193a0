//! Replaces the data sources of releases, whose lock file in the working directory all tests
//! would share. `tests/cli/releases.rs` tests the real one.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::path::Path;
use std::sync::Arc;

use quorate_engine::digest::sha256_hex;
use quorate_engine::provider::schema::Schema;
use quorate_engine::provider::{DataSource, Refusal, Registry};
use quorate_engine::value::Value;
use quorate_engine::world::{Ask, Reply};
use quorate_providers::downloads::{Product, ReleaseData};
use quorate_simulator::FOREIGN_BINARY;

/// Provides every version, with binaries that simulated hosts can run.
pub(crate) struct FakeReleases {
    product: Product,
    real: ReleaseData,
}

impl FakeReleases {
    pub(crate) fn register(registry: &mut Registry) {
        for product in Product::ALL {
            let real = ReleaseData::new(product, Arc::default());
            registry.data_source(Arc::new(FakeReleases { product, real }));
        }
    }
}

/// Returns the directory in which `etcd_version` installs a release on the hosts.
pub(crate) fn installed_in(version: &str) -> String {
    format!("/opt/etcd-v{version}")
}

/// Returns the module inputs that `quorate adopt` writes for members that run a release.
pub(crate) fn unmanaged_inputs(version: &str) -> String {
    let dir = installed_in(version);
    format!("packages = []\n binary_version = {version:?}\n binaries_dir = {dir:?}")
}

/// Returns the content of `etcd`. Every mirror has a build of its own, and two have a bad one.
pub(crate) fn etcd_binary(version: &str, mirror: Option<&str>) -> String {
    match mirror {
        None => format!("etcd {version}"),
        Some("WrongArchitecture") => FOREIGN_BINARY.to_owned(),
        Some("WrongVersion") => "etcd 3.5.21".to_owned(),
        Some(mirror) => format!("etcd {version}\n{mirror}"),
    }
}

impl DataSource for FakeReleases {
    fn schema(&self) -> &Schema {
        self.real.schema()
    }

    fn check(&self, config: &Value) -> Vec<Refusal> {
        self.real.check(config)
    }

    fn look(&self, config: &Value) -> Vec<Ask> {
        self.real.look(config)
    }

    fn reads_host(&self) -> bool {
        self.real.reads_host()
    }

    fn read(&self, config: &Value, _: &[Reply], _: &RangeInclusive<i64>) -> Result<Value, Refusal> {
        let text = |name| config.attr(name).and_then(Value::as_str);
        let version = text("version").unwrap();
        let mirror = text("mirror").unwrap_or_default();
        let binary = |name: &'static str| (name, format!("{name} v{version}\n{mirror}"));
        let files = match self.product {
            Product::Etcd => vec![
                ("etcd", etcd_binary(version, text("mirror"))),
                ("etcdctl", format!("etcdctl {version}")),
                ("etcdutl", format!("etcdutl {version}")),
            ],
            Product::Kubernetes => ["kubeadm", "kubelet", "kubectl"].map(binary).into(),
            Product::Containerd => vec![binary("containerd")],
            Product::Runc => vec![binary("runc")],
            Product::CniPlugins => ["bridge", "portmap"].map(binary).into(),
        };
        let sha256 = sha256_hex(format!("{files:?}").as_bytes());
        let dir = Path::new(env!("CARGO_TARGET_TMPDIR")).join("releases").join(&sha256);
        for (name, content) in files.iter().filter(|(name, _)| !dir.join(name).exists()) {
            std::fs::create_dir_all(&dir).unwrap();
            // Another test may read the file at any time.
            let new = tempfile::NamedTempFile::new_in(&dir).unwrap();
            std::fs::write(&new, content).unwrap();
            new.persist(dir.join(name)).unwrap();
        }
        let checksums =
            files.into_iter().map(|(name, text)| (name, sha256_hex(text.as_bytes()).into()));
        let mut attrs: BTreeMap<_, _> = config.entries().unwrap().clone();
        attrs.insert("sha256".into(), sha256.into());
        attrs.insert("checksums".into(), Value::object(checksums));
        attrs.insert("directory".into(), dir.to_str().unwrap().into());
        Ok(Value::object(attrs).convert(&self.schema().ty().plain()).unwrap())
    }
}
