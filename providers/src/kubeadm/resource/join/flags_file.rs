//! The file in which kubeadm writes the kubelet's flags.
//!
//! A kubelet that finds no Node object at its start creates one from these flags, as after a
//! restore and a reboot. So the flags with its taints and labels follow the configuration, although
//! the running kubelet has no use for them and is not restarted.

use std::collections::BTreeMap;

use quorate_engine::world::{
    Ask, Content, Expect, FileReply, Host, Op, Query, Reply, Step, Tracker, WantContent, WorldError,
};
use quorate_transport::services::Caller;
use serde::{Deserialize, Serialize};

use crate::host::steps;
use crate::kube_formats::fields;
use crate::kubeadm::api::request::{self, NodeRequest};
use crate::kubeadm::spec::registration::KubeletFlags;

/// The path of the file.
pub(super) const PATH: &str = "/var/lib/kubelet/kubeadm-flags.env";
const VARIABLE: &str = "KUBELET_KUBEADM_ARGS=";

fn query() -> Query {
    Query::File { path: PATH.to_owned(), content: WantContent::Always }
}

/// Queries the flags of a node, for [`flags_in`].
pub(crate) fn ask(host: &Host) -> Ask {
    steps::ask(host, query())
}

/// Parses the reply to [`ask`].
pub(crate) fn flags_in(reply: &Reply) -> Option<KubeletFlags> {
    let Reply::File(file) = reply else { return None };
    let text = String::from_utf8_lossy(file.content.as_ref()?);
    let flags = words_in(text.lines().rfind(|line| line.starts_with(VARIABLE))?).filter_map(flag);
    Some(flags.map(|(name, value)| (name.to_owned(), value.to_owned())).collect())
}

fn words_in(line: &str) -> impl Iterator<Item = &str> {
    line.trim_start_matches(VARIABLE).trim().trim_matches('"').split_whitespace()
}

fn flag(word: &str) -> Option<(&str, &str)> {
    word.strip_prefix("--")?.split_once('=')
}

/// New values for some flags, by name. `None` removes a flag.
#[derive(Debug, Serialize, Deserialize)]
pub struct FlagsEdit(BTreeMap<String, Option<String>>);

impl NodeRequest for FlagsEdit {
    const NAME: &str = "EditKubeletFlags";
}

impl FlagsEdit {
    /// Returns the step that changes the `old` flags on a host to the `new` ones, if they differ.
    pub(super) fn step(host: &Host, old: &KubeletFlags, new: &KubeletFlags) -> Option<Step> {
        let names = Vec::from_iter(fields::differing(old, new));
        if names.is_empty() {
            return None;
        }
        let what = format!("update --{} in {PATH}", names.join(" and --"));
        let values = names.into_iter().map(|name| (name.to_owned(), new.get(name).cloned()));
        Some(Step::on(host, request::call(&FlagsEdit(values.collect()), what)))
    }

    /// Returns the edited file.
    pub fn apply(&self, text: &str) -> String {
        let edited = |line: &str| {
            if line.starts_with(VARIABLE) { self.apply_to_line(line) } else { format!("{line}\n") }
        };
        text.lines().map(edited).collect()
    }

    fn apply_to_line(&self, line: &str) -> String {
        let is_kept = |word: &&str| flag(word).is_none_or(|(name, _)| !self.0.contains_key(name));
        let mut words: Vec<String> = words_in(line).filter(is_kept).map(str::to_owned).collect();
        for (name, value) in &self.0 {
            words.extend(value.as_ref().map(|value| format!("--{name}={value}")));
        }
        format!("{VARIABLE}\"{}\"\n", words.join(" "))
    }

    /// Makes the edit. A kubelet without the file has its flags from the operator, and keeps them.
    pub(crate) async fn run(&self, caller: &Caller) -> Result<Reply, WorldError> {
        let reply = caller.batcher.clone().ask(vec![query()]).await?.pop().transpose()?;
        let Some(Reply::File(FileReply { mode, owner, group, sha256, content: Some(bytes) })) =
            reply
        else {
            return Ok(Reply::Done);
        };
        let edited = self.apply(&String::from_utf8_lossy(&bytes));
        let write = Op::WriteFile {
            path: PATH.to_owned(),
            mode,
            owner: owner.name,
            group: group.name,
            content: Content::Plain(edited.as_bytes().into()),
            // An operator may write the file between the two round trips.
            expect: Expect::Sha256(sha256),
        };
        let results = caller.batcher.clone().act(vec![write], Tracker::default()).await;
        results.failed.map_or(Ok(Reply::Done), Err)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn edit_keeps_the_other_flags_and_can_be_repeated() {
        let edit = FlagsEdit([("a".into(), Some("x=2".into())), ("b".into(), None)].into());
        let edited = edit.apply("# mine\nKUBELET_KUBEADM_ARGS=\"--a=1 --ab=1 --bare --b=1\"\n");
        assert_eq!(edited, "# mine\nKUBELET_KUBEADM_ARGS=\"--ab=1 --bare --a=x=2\"\n");
        assert_eq!(edit.apply(&edited), edited);
    }
}
