//! The steps that check and save the data around a rollout. A check without a verdict succeeds, and
//! replies with a warning.

use std::collections::{BTreeMap, BTreeSet};

use quorate_engine::advice::{Help, Quorate, help};
use quorate_engine::world::{Reply, WorldError};
use quorate_transport::{error, sh};
use serde::{Deserialize, Serialize};

use super::client::Session;
use super::hashkv::Comparison;
use super::tool::{self, Tools};
use super::{Call, DataHash, requests};

const EMPTY_V2_STORE: &str = "Stay on etcd 3.5, with `enable-v2 = \"true\"` in `extra_args`. Copy the \
    keys that you need to the v3 API. List them with `ETCDCTL_API=2 etcdctl ls`, and delete each with \
    `ETCDCTL_API=2 etcdctl rm --recursive`. Then upgrade.";

fn no_snapshot_help() -> Help {
    help!(
        "Fix the cause, and run the command again. To do without, save your own with `{}`, and set \
         `snapshot_before_changes = false`. Before a destroy, apply that setting.",
        Quorate::SnapshotSave
    )
}

/// Fails if the voters' data differs. That includes a difference without a majority, although no
/// member is then proven wrong: each restarted member would fail etcd's startup check.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CompareData {
    /// The members whose data may differ, because the plan discards it.
    pub ignored: Vec<String>,
    /// The members that the plan has reported as down, so that their absence needs no warning.
    pub down: Vec<String>,
    /// The members' addresses in the state, by name.
    pub addrs: BTreeMap<String, String>,
    /// The snapshot to save afterward.
    pub snapshot: Option<SaveSnapshot>,
}

/// Saves a snapshot of a member in a directory on its host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SaveSnapshot {
    pub member: String,
    pub client_url: String,
    pub data_dir: String,
    pub directory: String,
    pub tools: Tools,
}

/// Fails if a member has v2 keys, with which etcd 3.6 does not start (etcd's upgrade guide).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckV2Store {
    pub member: String,
    pub user: String,
    pub data_dir: String,
    pub wal_dir: Option<String>,
    pub tools: Tools,
}

fn done(warning: Option<String>) -> Reply {
    warning.map_or(Reply::Done, |text| Reply::Value(text.into()))
}

impl Session<'_> {
    pub(super) async fn compare(
        &self,
        task: &CompareData,
        urls: &BTreeSet<String>,
    ) -> Result<Reply, WorldError> {
        let ask = |call, url: String| async move {
            self.ask(call, &url).await.unwrap_or_else(|error| Reply::failed(error.detail))
        };
        let mut voters = Vec::new();
        for url in urls {
            if let Ok(mut list) = requests::members(Some(&ask(Call::Members, url.clone()).await)) {
                list.members.retain(|member| !member.is_learner);
                for voter in &list.members {
                    voters.push((voter.name.clone(), voter.client_url().to_owned()));
                }
                break;
            }
        }
        let comparison = Comparison::of(&voters, None, ask).await;
        if comparison.differs(&task.ignored) {
            return Err(comparison.mismatch(&task.addrs));
        }
        let mut warning = if voters.is_empty() {
            Some("No member returned the member list.".to_owned())
        } else {
            comparison.gaps(&task.down)
        };
        if let Some(snapshot) = &task.snapshot {
            let confirmed_hash = comparison.confirmed(&snapshot.member);
            self.save(snapshot, confirmed_hash).await?;
            if confirmed_hash.is_none() {
                warning =
                    Some(format!("The snapshot is unconfirmed. {}", warning.unwrap_or_default()));
            }
        }
        Ok(done(warning))
    }

    async fn save(&self, task: &SaveSnapshot, hash: Option<DataHash>) -> Result<(), WorldError> {
        let [ca, cert, key] = self.credentials.files();
        let login = self.caller.login.as_deref();
        let variables = [
            format!("to={}", task.directory),
            format!("data={}", task.data_dir),
            format!(
                "hashkv={}",
                hash.map(|hash| serde_json::json!(hash).to_string()).unwrap_or_default()
            ),
            format!("ETCDCTL_ENDPOINTS={}", task.client_url),
            format!("ETCDCTL_CACERT={ca}"),
            format!("ETCDCTL_CERT={cert}"),
            format!("ETCDCTL_KEY={key}"),
            format!("ETCDCTL_USER={}", login.map_or("", |login| &login.user)),
        ];
        let run = format!("export {}\n{}", sh::join(variables), include_str!("snapshot.sh"));
        let password = login.map_or("", |login| &login.password);
        let failure = tool::run(self.caller, &task.tools.script("etcdctl", &run), password).await?;
        let Some(why) = failure else { return Ok(()) };
        let detail = format!("Saving a snapshot of {} failed:\n{why}", task.member);
        Err(error::world("Cannot save snapshot", detail, no_snapshot_help()))
    }

    pub(super) async fn check_v2_store(&self, task: &CheckV2Store) -> Result<Reply, WorldError> {
        let CheckV2Store { member, user, data_dir, wal_dir, tools } = task;
        let as_user = if user == "root" {
            String::new()
        } else {
            sh::join(["setpriv", "--reuid", user, "--regid", user, "--clear-groups"])
        };
        let wal_dir = wal_dir.iter().flat_map(|path| ["--wal-dir", path]);
        let flags = sh::join(["--data-dir", data_dir].into_iter().chain(wal_dir));
        let run = format!("run() {{ {as_user} \"$1\" check v2store {flags}; }}");
        match tool::run(self.caller, &tools.script("etcdutl", &run), "").await? {
            Some(why) if why.contains("detected custom") => {
                let detail = format!("{member} has v2 keys, so it would not start as etcd 3.6.");
                Err(error::world("The v2 store is not empty", detail, EMPTY_V2_STORE))
            }
            Some(why) => Ok(done(Some(format!("The v2 store of {member} was not checked: {why}")))),
            None => Ok(Reply::Done),
        }
    }
}
