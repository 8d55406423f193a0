//! `etcd_static_pod`: an etcd member run by the kubelet, from the same manifest kubeadm writes.
//!
//! ```hcl
//! resource "etcd_static_pod" "infra0" {
//!   host    = data.host.infra0
//!   name    = "infra0"
//!   address = "10.0.0.6"
//!   cluster = { infra0 = "10.0.0.6", infra1 = "10.0.0.7", infra2 = "10.0.0.8" }
//! }
//! ```
//!
//! Manifests are compared semantically: a difference that would not restart the pod is no change.

use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::Refusal;
use quorate_engine::provider::schema::Schema;
use quorate_engine::value::Value;
use quorate_engine::world::{Ask, Expect, Host, Op, Query, Reply, Step};
use quorate_transport::error::chain;

use super::interface::{self, Binaries, Flags, Runner, RunnerKind, StartupFile};
use super::test_pod;
use crate::attrs::typed::{Attribute as _, Names};
use crate::etcd::spec::data_dir::{self, Data};
use crate::etcd::spec::flags::EtcdMember;
use crate::etcd::spec::manifest::{self, MANIFEST_MODE};
use crate::etcd::spec::member::{self, Inputs, Lifecycle, Pod};
use crate::etcd::wait;
use crate::host::files;
use crate::kube_formats::pod::{ParsedPod, same_pod};
use crate::kubelet::failure_log;
use crate::{attrs, import_id};

/// Runs a member as a static pod, which the kubelet starts and stops to match its manifest.
#[derive(Debug, Default)]
pub struct Kubelet;

impl Runner for Kubelet {
    fn schema(&self) -> Schema {
        let doc = "An etcd member run by the kubelet as a static pod.";
        interface::schema("etcd_static_pod", 1, doc, &[], Pod::schema())
    }

    fn kind(&self) -> RunnerKind {
        RunnerKind::Kubelet
    }

    fn inputs(&self) -> Vec<&'static str> {
        Inputs::NAMES.to_vec()
    }

    fn location_attrs(&self) -> &'static [&'static str] {
        &[Names::<Pod>::manifests_dir, Names::<Inputs>::data_dir, Names::<Pod>::pod_name]
    }

    fn version_attr(&self) -> &'static str {
        Names::<Inputs>::image
    }

    fn resolve(&self, config: &Value, proposed: &Value) -> Result<Value, Refusal> {
        let repaired = [Pod::image_drifted(None), Pod::has_test_pod(None)];
        Ok(attrs::with(&member::resolve(config, proposed)?, repaired))
    }

    fn member(&self, object: &Value) -> Result<EtcdMember, Refusal> {
        member::member(object)
    }

    fn startup_files(&self, object: &Value) -> Result<Vec<StartupFile>, Refusal> {
        let dir = Pod::read(object)?.manifests_dir;
        let path = format!("{dir}/{}.yaml", member::pod_name(object));
        let (attr, mode, overwrites) =
            (Names::<Pod>::manifest, MANIFEST_MODE, Expect::AbsentOrSame);
        Ok(vec![StartupFile { attr, path, mode, owner: files::ROOT.to_owned(), overwrites }])
    }

    fn render(&self, member: &EtcdMember, _object: &Value) -> Result<Vec<String>, Refusal> {
        let manifest = manifest::render(member).map_err(|error| {
            let detail = format!("{}.", chain(&error));
            Diagnostic::error("Cannot render the manifest", detail)
        })?;
        Ok(vec![manifest])
    }

    fn is_same(&self, a: &str, b: &str) -> bool {
        a == b || same_pod(a, b).unwrap_or(false)
    }

    fn flags(&self, _object: &Value, text: &str) -> Result<Flags, Refusal> {
        let pod = ParsedPod::parse(text).map_err(|error| {
            let detail = format!("The manifest does not describe a pod: {}.", chain(&error));
            import_id::refused(detail, "Inspect the manifest on the host.")
        })?;
        Ok(pod.flags_on_host())
    }

    fn arguments(&self, object: &Value) -> Vec<String> {
        let pod = Pod::of(object).manifest().and_then(|text| ParsedPod::parse(&text).ok());
        let words = pod.as_ref().map_or_else(Vec::new, ParsedPod::command).into_iter();
        printable(object, words.filter(|word| word.starts_with('-')).map(str::to_owned))
    }

    /// Queries the data files, because etcd recreates `member/` when it restarts without its data.
    fn look(&self, object: &Value, host: &Host) -> Vec<Ask> {
        if files::is_on_directory_host(object) {
            return Vec::new();
        }
        let Ok(data_dir) = member::data_dir(object) else { return Vec::new() };
        let wal_dir = self.known_flags(object).and_then(|mut flags| flags.remove("wal-dir"));
        let wal_dir = wal_dir.filter(|path| path.starts_with('/'));
        let wal_dir = wal_dir.map(|path| path.trim_end_matches('/').to_owned());
        let wal_dir = wal_dir.unwrap_or_else(|| format!("{data_dir}/member/wal"));
        let queries = data_dir::ask_for_content(&data_dir, wal_dir).into_iter();
        let test_pod = test_pod::manifest(object).map(|path| files::ask_secret(host, &path));
        queries.map(|query| Ask { host: host.clone(), query }).chain(test_pod).collect()
    }

    fn seen(&self, object: &Value, replies: &[Reply]) -> Vec<(&'static str, Value)> {
        let pod = Pod::of(object).manifest().and_then(|text| ParsedPod::parse(&text).ok());
        let image = pod.as_ref().and_then(ParsedPod::image);
        let is_empty = pod.is_some()
            && matches!(replies, [log, snap, ..] if data_dir::is_empty(log, snap))
            && Lifecycle::of(object).data() == Some(Data::Present);
        let data = is_empty.then(|| Lifecycle::data(Data::Empty));
        let recorded = Inputs::of(object).image();
        let has_drifted = image.zip(recorded).is_some_and(|(found, known)| found != known);
        let image = image.map(|image| Inputs::image(image.to_owned()));
        let has_test_pod = matches!(replies, [_log, _snap, Reply::File(_)]);
        let mut seen = vec![Pod::has_test_pod(has_test_pod.then_some(true))];
        seen.extend(image);
        seen.extend(has_drifted.then(|| Pod::image_drifted(true)));
        seen.extend(data);
        seen
    }

    fn expected(&self, _stored: &Value) -> Vec<(&'static str, Value)> {
        vec![Pod::has_test_pod(None)]
    }

    fn directories(&self, object: &Value, host: &Host) -> Result<Vec<Step>, Refusal> {
        let dirs = [Pod::read(object)?.manifests_dir, member::data_dir(object)?];
        Ok(dirs.map(|path| files::private_dir(host, &path)).into())
    }

    fn fetch(&self, object: &Value, host: &Host) -> Vec<Step> {
        let image = Inputs::of(object).image();
        image.map(|image| Step::on(host, Op::PullImage { image })).into_iter().collect()
    }

    fn binaries(&self, object: &Value, host: &Host) -> Result<Binaries, Refusal> {
        let image = Inputs::of(object).image();
        let image = image.ok_or_else(|| String::refusal(Names::<Inputs>::image))?;
        Ok(Binaries::in_image(&image, host))
    }

    fn stop(&self, object: &Value, host: &Host) -> Result<Vec<Step>, Refusal> {
        let mut steps = interface::remove_files(self, object, host)?;
        steps.extend(test_pod::remove_leftover(object, host));
        let name = member::name(object)?;
        let data_dir = member::data_dir(object)?;
        let mut arguments = self.arguments(object);
        arguments.retain(|word| identifies_member(word));
        if arguments.is_empty() {
            arguments = vec![format!("--name={name}"), format!("--data-dir={data_dir}")];
        }
        // A pod outlives its kubelet and its runtime, and then ignores its manifest.
        let locked = format!("{data_dir}/member/snap/db");
        steps.push(Step::on(host, Op::StopOrphan { locked, older_than: None }));
        steps.push(wait::until_exited(host, &name, arguments));
        Ok(steps)
    }

    /// The old process responds until the kubelet stops it, so match the new one by its arguments.
    fn process(
        &self,
        member: &EtcdMember,
        object: &Value,
        since: Option<String>,
    ) -> Result<Query, Refusal> {
        let arguments = printable(object, member.flags().iter().map(ToString::to_string));
        Ok(Query::Process { arguments, since })
    }

    fn log(&self, object: &Value) -> Result<Query, Refusal> {
        Ok(failure_log::query(Some(&member::pod_name(object))))
    }
}

fn identifies_member(argument: &str) -> bool {
    argument.starts_with("--name=") || argument.starts_with("--data-dir=")
}

/// Omits arguments that may contain secrets, because queries are stored in saved plans.
fn printable(object: &Value, arguments: impl Iterator<Item = String>) -> Vec<String> {
    let has_secrets = object.has_sensitive();
    arguments.filter(|argument| !has_secrets || identifies_member(argument)).collect()
}

#[cfg(test)]
mod tests;
