//! Tests for renames and `lifecycle` blocks, and for planning options.

use quorate_engine::scope::{Extent, Goal, PlanOptions};
use quorate_engine::state::Status;

use crate::bench::Bench;

fn file(name: &str, path: &str, more: &str) -> String {
    format!(
        "resource \"toy_file\" \"{name}\" {{\nhost = {{ name = \"h1\" }}\npath = \"{path}\"\n\
         content = \"one\"\n{more}\n}}\n"
    )
}

#[tokio::test]
async fn rename_changes_only_the_address() {
    let bench = Bench::new();
    bench.apply(&file("a", "/a", "")).await;
    bench.world.log.lock().unwrap().clear();
    let after = file("b", "/a", "count = 1");
    assert_eq!(bench.apply(&after).await, "move toy_file.a toy_file.b[0]");
    assert_eq!(*bench.world.log.lock().unwrap(), Vec::<String>::new(), "no host is changed");
    let state = bench.store.peek().unwrap();
    let names: Vec<String> = state.objects.keys().map(ToString::to_string).collect();
    assert_eq!(names, ["toy_file.b[0]"]);
    // Without count it is the same object again.
    assert_eq!(bench.apply(&file("b", "/a", "")).await, "move toy_file.b[0] toy_file.b");
}

#[tokio::test]
async fn renames_and_a_change_are_one_plan() {
    let bench = Bench::new();
    bench.apply(&(file("a", "/a", "") + &file("b", "/b", ""))).await;
    let after = (file("c", "/b", "") + &file("d", "/a", "")).replace("one", "two");
    assert_eq!(
        bench.apply(&after).await,
        "move toy_file.b toy_file.c\nmove toy_file.a toy_file.d\nUpdate toy_file.c\nUpdate toy_file.d"
    );
}

fn data(name: &str, input: &str, lifecycle: &str) -> String {
    format!(
        "resource \"terraform_data\" \"{name}\" {{\ninput = {input}\nlifecycle {{\n{lifecycle}\n}}\n}}\n"
    )
}

#[tokio::test]
async fn create_before_destroy_rejects_the_same_path() {
    let bench = Bench::new();
    let cbd = "lifecycle {\ncreate_before_destroy = true\n}";
    bench.apply(&file("a", "/a", cbd)).await;
    let options =
        PlanOptions { replace: ["toy_file.a".parse().unwrap()].into(), ..PlanOptions::default() };
    let refused = bench.run(&file("a", "/a", cbd), options.clone(), false).await.unwrap_err();
    assert!(refused.starts_with("Cannot create before destroying"), "{refused}");
    let (shown, _) = bench.run(&file("a", "/a", ""), options, false).await.unwrap();
    assert_eq!(shown, "Replace toy_file.a");
}

#[tokio::test]
async fn prevent_destroy_blocks_destroy() {
    let bench = Bench::new();
    let guarded = file("a", "/a", "lifecycle {\nprevent_destroy = true\n}");
    bench.apply(&guarded).await;
    let refused = bench.run(&guarded, Goal::Destroy, false).await.unwrap_err();
    assert!(refused.starts_with("Instance cannot be destroyed"), "{refused}");
}

#[tokio::test]
async fn ignore_changes_keeps_prior_values() {
    for (ignore, shown) in [("[content]", ""), ("all", ""), ("[path]", "Update toy_file.a")] {
        let bench = Bench::new();
        let hcl = file("a", "/a", &format!("lifecycle {{\nignore_changes = {ignore}\n}}"));
        bench.apply(&hcl).await;
        assert_eq!(bench.plan(&hcl.replace("one", "two")).await, shown, "{ignore}");
    }
}

fn part(extent: Extent) -> PlanOptions {
    PlanOptions { extent, ..PlanOptions::default() }
}

#[tokio::test]
async fn target_includes_dependencies() {
    let bench = Bench::new();
    let hcl = data("a", "1", "")
        + &data("b", "terraform_data.a.id", "")
        + &data("c", "terraform_data.b.id", "")
        + &data("d", "1", "");
    let only = |name: &str| part(Extent::Only(vec![name.parse().unwrap()]));
    let but = |name: &str| part(Extent::Except(vec![name.parse().unwrap()]));
    for (options, shown) in [
        (only("terraform_data.b"), "Create terraform_data.a\nCreate terraform_data.b"),
        (but("terraform_data.b"), "Create terraform_data.a\nCreate terraform_data.d"),
    ] {
        assert_eq!(bench.run(&hcl, options, false).await.unwrap().0, shown);
    }
    let refused = bench.run(&hcl, only("terraform_data.z"), false).await.unwrap_err();
    assert!(refused.starts_with("Target matches nothing"), "{refused}");
    bench.apply(&hcl).await;
    let options = PlanOptions { goal: Goal::Destroy, ..only("terraform_data.b") };
    let (shown, _) = bench.run(&hcl, options, false).await.unwrap();
    assert_eq!(shown, "Delete terraform_data.b\nDelete terraform_data.c");
}

#[tokio::test]
async fn tainted_object_is_replaced() {
    use quorate_engine::state::{Entry, Stored};
    let bench = Bench::new();
    let hcl = file("a", "/a", "");
    bench.apply(&hcl).await;
    let mut locked = bench.lock().unwrap();
    let (addr, stored) = locked.state().objects.first_key_value().unwrap();
    let object = Box::new(Stored { status: Status::Tainted, ..stored.clone() });
    let entry = Entry::Became { addr: addr.clone(), object };
    locked.record(&[entry]).unwrap();
    locked.fold().unwrap();
    drop(locked);
    assert_eq!(bench.apply(&hcl).await, "Replace toy_file.a");
    assert!(bench.world.files.lock().unwrap().contains_key("h1:/a"));
}
