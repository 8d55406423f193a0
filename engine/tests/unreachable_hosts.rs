//! An unreachable host does not block changes on the other hosts.

use quorate_engine::plan::Plan;
use quorate_engine::scope::{Extent, Goal, PlanOptions};

use crate::bench::{Bench, show};

/// Returns a configuration with a certificate and a member per host, and a cluster resource. Each
/// member depends on all certificates.
fn cluster(content: &str) -> String {
    format!(
        r#"
        locals {{
          hosts = {{ for name in ["h1", "h2", "h3"] : name => {{ name = name }} }}
          paths = {{ for name, file in toy_file.cert : name => file.path }}
        }}
        resource "terraform_data" "ca" {{
          input = "{content}"
        }}
        resource "toy_file" "cert" {{
          for_each = local.hosts
          host     = each.value
          path     = "/cert"
          content  = terraform_data.ca.output
        }}
        resource "toy_file" "member" {{
          for_each   = local.hosts
          host       = each.value
          path       = "/member"
          content    = "{content} ${{local.paths[each.key]}}"
          depends_on = [toy_file.cert]
        }}
        resource "terraform_data" "cluster" {{
          input = [for member in toy_file.member : member.content]
        }}
        resource "terraform_data" "other" {{
          input = "{content}"
        }}
        output "cluster" {{
          value = terraform_data.cluster.output
        }}
        "#
    )
}

fn unreached(plan: &Plan) -> Vec<String> {
    let one = |host: &quorate_engine::plan::UnreachableHost| {
        let objects: Vec<String> = host.objects.iter().map(ToString::to_string).collect();
        format!("{}: {}", host.host, objects.join(" "))
    };
    plan.unreached.iter().map(one).collect()
}

const LEFT: &str = "h2: terraform_data.cluster toy_file.cert[\"h2\"] toy_file.member[\"h2\"]";

#[tokio::test]
async fn unreachable_host_is_skipped_and_the_rest_applied() {
    let bench = Bench::new();
    let dead = |names: &[&str]| {
        *bench.world.dead.lock().unwrap() = names.iter().map(ToString::to_string).collect();
    };
    dead(&["h2"]);
    let first = "Create terraform_data.ca\nCreate terraform_data.other\n\
                 Create toy_file.cert[\"h1\"]\nCreate toy_file.cert[\"h3\"]\n\
                 Create toy_file.member[\"h1\"]\nCreate toy_file.member[\"h3\"]";
    let sorted = |plan: &Plan| {
        let shown = show(plan);
        let mut lines: Vec<&str> = shown.lines().collect();
        lines.sort_unstable();
        lines.join("\n")
    };
    let (plan, outcome) = bench.planned(&cluster("one"), Goal::Converge, true).await.unwrap();
    assert_eq!((sorted(&plan), unreached(&plan)), (first.to_owned(), vec![LEFT.to_owned()]));
    assert!(outcome.unwrap().is_complete());
    let (plan, _) = bench.planned(&cluster("one"), Goal::Converge, false).await.unwrap();
    assert_eq!((sorted(&plan), unreached(&plan)), (String::new(), vec![LEFT.to_owned()]));

    // The host comes back and catches up.
    dead(&[]);
    bench.apply(&cluster("one")).await;

    // The host fails again. Its objects stay in the state until the configuration drops them.
    dead(&["h2"]);
    let (plan, outcome) = bench.planned(&cluster("two"), Goal::Converge, true).await.unwrap();
    assert_eq!(sorted(&plan), first.replace("Create", "Update"));
    assert_eq!(unreached(&plan), [LEFT]);
    assert!(outcome.unwrap().is_complete());
    let fewer = cluster("two").replace("\"h2\", ", "");
    let (plan, _) = bench.planned(&fewer, Goal::Converge, true).await.unwrap();
    assert_eq!(unreached(&plan), [""; 0]);
    assert_eq!(
        plan.warnings.first().map(|warning| warning.summary),
        Some("Host treated as permanently lost")
    );
    let state = bench.lock().unwrap().state().clone();
    assert!(!state.objects.contains_key(&"toy_file.member[\"h2\"]".parse().unwrap()));
    assert_eq!(bench.apply(&fewer).await, "");
}

#[tokio::test]
async fn objects_on_an_unreachable_host_keep_their_dependencies() {
    let bench = Bench::new();
    bench.apply(&cluster("one")).await;
    bench.world.dead.lock().unwrap().insert("h2".into());
    let refusal = bench.run(&cluster("one"), Goal::Destroy, true).await.unwrap_err();
    assert!(refusal.contains("Cannot destroy the cluster"), "{refusal}");

    let on_dead_host = ["toy_file.cert[\"h2\"]", "toy_file.member[\"h2\"]"];
    let excluded = on_dead_host.iter().map(|addr| addr.parse().unwrap()).collect();
    let options = PlanOptions { extent: Extent::Except(excluded), ..Goal::Destroy.into() };
    let (_, outcome) = bench.planned(&cluster("one"), options, true).await.unwrap();
    assert!(outcome.unwrap().is_complete());
    let state = bench.lock().unwrap().state().clone();
    let left: Vec<String> = state.objects.keys().map(ToString::to_string).collect();
    assert_eq!(left, ["terraform_data.ca", "toy_file.cert[\"h2\"]", "toy_file.member[\"h2\"]"]);
}

/// Checks that only the hosts that the command line selects are asked.
#[tokio::test]
async fn only_targeted_hosts_are_queried() {
    let bench = Bench::new();
    bench.apply(&cluster("one")).await;
    let targets = |names: &[&str]| names.iter().map(|name| name.parse().unwrap()).collect();
    let only = |names: &[&str]| Extent::Only(targets(names));
    let but = |names: &[&str]| Extent::Except(targets(names));
    let member = |name: &str| format!("toy_file.member[{name:?}]");
    for (extent, dead, changes) in [
        (only(&[&member("h1")]), &["h2", "h3"][..], 3),
        (only(&["toy_file.member"]), &[], 7),
        (but(&["toy_file.cert[\"h2\"]", &member("h2")]), &["h2"], 6),
        (but(&["toy_file.cert[\"h2\"]"]), &["h2"], 6),
    ] {
        *bench.world.dead.lock().unwrap() = dead.iter().map(ToString::to_string).collect();
        let options = PlanOptions { extent: extent.clone(), ..PlanOptions::default() };
        let (plan, _) = bench.planned(&cluster("two"), options, false).await.unwrap();
        assert_eq!(unreached(&plan), Vec::<String>::new(), "{extent:?}");
        assert_eq!(show(&plan).lines().count(), changes, "{extent:?}: {}", show(&plan));
    }
}
