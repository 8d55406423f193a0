//! Cluster members change one at a time, in order, and a failure stops the rollout.

use quorate_engine::apply::Stop;
use quorate_engine::scope::{Extent, Goal, PlanOptions};

use crate::bench::Bench;

/// Returns a configuration with one member per host. The first is the leader.
fn members(hosts: &[&str], content: &str) -> String {
    let keys: Vec<String> = hosts.iter().map(|host| format!("{host:?}")).collect();
    format!(
        r#"
        resource "toy_file" "member" {{
          for_each = toset([{}])
          host     = {{ name = each.key }}
          path     = "/manifest"
          content  = "{content}"
          service  = "{}"
        }}
        "#,
        keys.join(", "),
        hosts.join(" ")
    )
}

const ALL: [&str; 3] = ["h1", "h2", "h3"];

#[tokio::test]
async fn the_leader_comes_last() {
    let bench = Bench::new();
    bench.apply(&members(&ALL, "one")).await;
    bench.world.log.lock().unwrap().clear();
    bench.apply(&members(&ALL, "two")).await;
    let log = bench.world.log.lock().unwrap().clone();
    let hosts: Vec<&str> = log.iter().map(|line| &line[..2]).collect();
    assert_eq!(hosts, ["h2", "h3", "h1"]);
}

#[tokio::test]
async fn a_member_that_cannot_be_found_is_not_forgotten() {
    let bench = Bench::new();
    bench.apply(&members(&["h1"], "x").replace("each.key }", "sensitive(each.key) }")).await;
    let refused = bench.run("", Goal::Destroy, false).await.unwrap_err();
    assert!(refused.contains("Cannot remove member: "), "{refused}");
}

/// A file that lists the members, and a file that depends on it.
const CLIENTS: &str = r#"
    resource "toy_file" "endpoints" {
      host    = { name = "c1" }
      path    = "/endpoints"
      content = join(" ", keys(toy_file.member))
    }
    resource "toy_file" "client" {
      host    = { name = "c2" }
      path    = "/client"
      content = toy_file.endpoints.content
    }
"#;

#[tokio::test]
async fn clients_are_updated_before_a_member_is_removed() {
    let bench = Bench::new();
    bench.apply(&(members(&ALL, "x") + CLIENTS)).await;
    bench.world.log.lock().unwrap().clear();
    bench.apply(&(members(&ALL[..2], "x") + CLIENTS)).await;
    let log = bench.world.log.lock().unwrap().clone();
    let hosts: Vec<&str> = log.iter().map(|line| &line[..2]).collect();
    assert_eq!(hosts, ["c1", "c2", "h3"]);
}

#[tokio::test]
async fn interrupted_run_lists_every_change_that_it_has_not_started() {
    let mut bench = Bench::new();
    bench.apply(&members(&ALL, "one")).await;
    bench.stop = Stop::Finish;
    let (_, outcome) = bench.run(&members(&ALL, "two"), Goal::Converge, true).await.unwrap();
    let skipped = outcome.unwrap().skipped;
    assert_eq!(skipped.len(), ALL.len(), "{skipped:?}");
}

#[tokio::test]
async fn a_failure_stops_the_rest() {
    let bench = Bench::new();
    bench.apply(&members(&ALL, "one")).await;
    bench.world.broken.lock().unwrap().insert("h3:/manifest".into());
    let (_, outcome) = bench.run(&members(&ALL, "two"), Goal::Converge, true).await.unwrap();
    let outcome = outcome.unwrap();
    assert_eq!(outcome.failed.len(), 1);
    let skipped: Vec<String> = outcome.skipped.iter().map(|(addr, _)| addr.to_string()).collect();
    assert_eq!(skipped, ["toy_file.member[\"h1\"]"]);
    assert_eq!(bench.world.files.lock().unwrap()["h1:/manifest"], "one");
}

#[tokio::test]
async fn dependency_that_contradicts_rollout_order_is_rejected() {
    let hcl = |content: &str| {
        format!(
            r#"
            resource "toy_file" "leader" {{
              host    = {{ name = "h1" }}
              path    = "/manifest"
              content = "{content}"
              service = "h1 h2"
            }}
            resource "toy_file" "follower" {{
              host       = {{ name = "h2" }}
              path       = "/manifest"
              content    = "{content}"
              service    = "h1 h2"
              depends_on = [toy_file.leader]
            }}
            "#
        )
    };
    let bench = Bench::new();
    bench.run(&hcl("one"), Goal::Converge, true).await.unwrap();
    let refused = bench.run(&hcl("two"), Goal::Converge, true).await.unwrap_err();
    let both = "Dependency cycle in the plan: toy_file.follower and toy_file.leader are members of the same cluster, \
                which change one at a time";
    assert!(refused.starts_with(both), "{refused}");
    let waits = "the configuration makes toy_file.follower depend on toy_file.leader.";
    assert!(refused.ends_with(waits), "{refused}");
}

fn only(hosts: &[&str]) -> PlanOptions {
    let target = |host: &&str| format!("toy_file.member[{host:?}]").parse().unwrap();
    PlanOptions { extent: Extent::Only(hosts.iter().map(target).collect()), ..Goal::Destroy.into() }
}

#[tokio::test]
async fn members_are_removed_only_while_quorum_holds() {
    let bench = Bench::new();
    let all = members(&ALL, "x");
    bench.apply(&all).await;
    let (plan, _) =
        bench.planned(&members(&["h1", "h2"], "x"), Goal::Converge, false).await.unwrap();
    let left: Vec<_> = plan.rollouts[0].stages.iter().map(|stage| &*stage.change.member).collect();
    assert_eq!(left, ["h3"]);
    assert!(bench.run(&all, only(&["h3"]), false).await.is_ok());
    let refused = bench.run(&all, only(&["h2", "h3"]), false).await;
    assert!(refused.is_ok(), "the last member keeps running: {refused:?}");
    bench.world.files.lock().unwrap().remove("h2:/manifest");
    let refused = bench.run(&all, only(&["h3"]), false).await.unwrap_err();
    assert!(refused.starts_with("The quorum would be lost"), "{refused}");
    assert!(bench.run(&all, Goal::Destroy, false).await.is_ok());
}

/// Members are queried before the plan knows the new content of the list.
#[tokio::test]
async fn unobserved_member_is_not_created() {
    let listed = |hosts: &str| {
        let list = format!("host = {{ name = \"c1\" }}\n path = \"/list\"\n content = {hosts:?}");
        let members =
            members(&["h1"], "x").replace("[\"h1\"]", "split(\" \", toy_file.list.content)");
        format!("resource \"toy_file\" \"list\" {{\n {list}\n}}\n{members}")
    };
    let bench = Bench::new();
    bench.apply(&listed("h1")).await;
    let refused = bench.plan(&listed("h1 h2")).await;
    assert!(refused.contains("Member not known until apply"), "{refused}");
}
