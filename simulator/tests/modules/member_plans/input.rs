//! Parses the observations of a case.

use quorate_engine::quorum::{MemberView, ProbeResult, ViewedMember};
use quorate_engine::value::Value;
use serde_json::{Map, json};

use crate::NOW;

const VERSION: &str = "3.6.17";

/// The part of a case above its separator.
#[derive(Default)]
pub(super) struct Input<'t> {
    /// The name of the member to plan.
    pub subject: &'t str,
    pub is_systemd: bool,
    pub is_interrupted: bool,
    pub is_restoring: bool,
    pub members: Vec<Member<'t>>,
}

/// The line of one member.
#[derive(Default)]
pub(super) struct Member<'t> {
    pub name: &'t str,
    number: usize,
    probe: &'t str,
    listed: Option<&'t str>,
    is_unstarted: bool,
    change: Option<&'t str>,
}

impl<'t> Input<'t> {
    pub fn parse(text: &'t str) -> Input<'t> {
        let mut lines = text.lines().filter(|line| !line.starts_with('#'));
        let mut words = lines.next().unwrap().strip_prefix("plan ").unwrap().split_whitespace();
        let mut input = Input { subject: words.next().unwrap(), ..Input::default() };
        for word in words {
            match word {
                "systemd" => input.is_systemd = true,
                "interrupted" => input.is_interrupted = true,
                "restoring" => input.is_restoring = true,
                _ => panic!("unknown word {word}"),
            }
        }
        input.members = lines.zip(1..).map(|(line, number)| Member::parse(line, number)).collect();
        input
    }

    /// Returns the arguments with which a member was created.
    pub fn original_config(&self, member: &Member<'_>) -> Value {
        Value::from(&self.arguments(member))
    }

    /// Returns the arguments that a member has in the configuration.
    pub fn config(&self, member: &Member<'_>) -> Value {
        let mut arguments = self.arguments(member);
        match member.change {
            None | Some("create") => {}
            Some("flag") => arguments["extra_args"] = json!({ "log-level": "warn" }),
            Some("data-dir") => arguments["data_dir"] = json!("/data/etcd"),
            Some("address") => {
                let address = format!("10.1.0.{}", member.number);
                arguments["address"] = json!(address);
                arguments["cluster"][member.name] = json!(address);
            }
            Some(other) => panic!("unknown change {other}"),
        }
        Value::from(&arguments)
    }

    fn arguments(&self, member: &Member<'_>) -> serde_json::Value {
        let peers = self.members.iter().map(|peer| (peer.name.to_owned(), json!(peer.address())));
        let mut arguments = json!({
            "host": { "name": member.name, "transport": "ssh", "address": member.address() },
            "name": member.name,
            "address": member.address(),
            "cluster": peers.collect::<Map<_, _>>(),
        });
        if self.is_systemd {
            arguments["version"] = json!(VERSION);
            for name in ["ca_file", "cert_file", "key_file"] {
                arguments[name] = json!(format!("/etc/etcd/{name}.pem"));
            }
        } else {
            arguments["kubernetes_version"] = json!("1.34.1");
            arguments["image"] = json!(format!("registry.k8s.io/etcd:{VERSION}-0"));
        }
        arguments
    }

    /// Returns `None` if the member's host is unreachable.
    pub fn probe(&self, member: &Member<'_>) -> Option<ProbeResult> {
        let rejection = |trusted_until| ProbeResult::QueryFailed {
            kind: quorate_engine::world::FailureKind::HandshakeFailed,
            why: "rejects the handshake".into(),
            trusted_until,
            has_leader: false,
        };
        let leader = self.members.iter().find(|peer| peer.probe == "leader");
        Some(match member.probe {
            "leader" | "follower" => self.response(member, Some(leader.unwrap())),
            "leaderless" => self.response(member, None),
            "down" => ProbeResult::Down(None),
            "no-data" => ProbeResult::NoData,
            "waiting" => ProbeResult::WaitingForPeers,
            "rejects" => rejection(NOW + 1),
            "expired" => rejection(NOW - 1),
            "unreachable" => return None,
            other => panic!("unknown probe {other}"),
        })
    }

    fn response(&self, member: &Member<'_>, leader: Option<&Member<'_>>) -> ProbeResult {
        ProbeResult::Responding(MemberView {
            cluster_id: "c1".into(),
            member_id: member.number.to_string().into(),
            version: VERSION.into(),
            cluster_version: "3.6".into(),
            downgrade: None,
            leader: leader.map(|leader| leader.number.to_string().into()),
            is_healthy: leader.is_some(),
            members: self.members.iter().filter_map(Member::list_entry).collect(),
            revision: 0,
            db_size: 0,
        })
    }
}

impl<'t> Member<'t> {
    fn parse(line: &'t str, number: usize) -> Member<'t> {
        let mut words = line.split_whitespace();
        let mut member = Member { name: words.next().unwrap(), number, ..Member::default() };
        for word in words {
            match word.split_once('=') {
                Some(("probe", probe)) => member.probe = probe,
                Some(("listed", role @ ("voter" | "learner"))) => member.listed = Some(role),
                Some(("change", change)) => member.change = Some(change),
                None if word == "unstarted" => member.is_unstarted = true,
                _ => panic!("unknown word {word}"),
            }
        }
        member
    }

    pub fn is_new(&self) -> bool {
        self.change == Some("create")
    }

    fn address(&self) -> String {
        format!("10.0.0.{}", self.number)
    }

    fn list_entry(&self) -> Option<ViewedMember> {
        let mut entry = ViewedMember {
            id: self.number.to_string().into(),
            name: self.name.into(),
            peer_url: format!("https://{}:2380", self.address()).into(),
            client_url: format!("https://{}:2379", self.address()).into(),
            is_voter: self.listed? == "voter",
        };
        if self.is_unstarted {
            entry.name = "".into();
            entry.client_url = "".into();
        }
        Some(entry)
    }
}
