//! Tests the ordering of replacements and their dependents, and recovery from partial failures.

use quorate_engine::scope::Goal;

use crate::bench::Bench;

/// Returns a configuration with `a` at `path`, followed by its dependents.
fn hcl(path: &str, first: bool, dependents: &str) -> String {
    format!(
        r#"
        resource "toy_file" "a" {{
          host    = {{ name = "h" }}
          path    = "{path}"
          content = "x"
          lifecycle {{ create_before_destroy = {first} }}
        }}
        {dependents}
        "#
    )
}

const UPDATED: &str = r#"
    resource "toy_file" "b" {
      host    = { name = "h" }
      path    = "/b"
      content = toy_file.a.path
    }
"#;

const REPLACED: &str = r#"
    resource "toy_file" "b" {
      host    = { name = "h" }
      path    = "${toy_file.a.path}/b"
      content = "x"
    }
"#;

/// Returns the operations on hosts since the last call: `write /a`.
fn done(bench: &Bench) -> Vec<String> {
    let log = std::mem::take(&mut *bench.world.log.lock().unwrap());
    log.iter()
        .map(|line| line.split_whitespace().skip(1).take(2).collect::<Vec<_>>().join(" "))
        .collect()
}

fn paths(bench: &Bench) -> Vec<String> {
    bench.world.files.lock().unwrap().keys().map(|place| place.replace("h:", "")).collect()
}

/// Returns the addresses in the state, with deposed keys masked.
fn state_addresses(bench: &Bench) -> Vec<String> {
    bench.store.peek().unwrap().objects.keys().map(|addr| masked(&addr.to_string())).collect()
}

fn masked(text: &str) -> String {
    let mut parts = text.split("(deposed object ");
    let first = parts.next().unwrap().to_owned();
    parts.fold(first, |all, part| format!("{all}(former{}", &part[8..]))
}

async fn fails(bench: &Bench, hcl: &str, broken: &str) {
    bench.world.broken.lock().unwrap().insert(format!("h:{broken}"));
    let (_, outcome) = bench.run(hcl, Goal::Converge, true).await.unwrap();
    assert!(!outcome.unwrap().is_complete());
    bench.world.broken.lock().unwrap().clear();
    done(bench);
}

#[tokio::test]
async fn create_before_destroy_deletes_last() {
    let bench = Bench::new();
    bench.apply(&hcl("/1", true, UPDATED)).await;
    done(&bench);
    bench.apply(&hcl("/2", true, UPDATED)).await;
    assert_eq!(done(&bench), ["write /2", "write /b", "remove /1"]);
    assert_eq!(state_addresses(&bench), ["toy_file.a", "toy_file.b"]);
}

#[tokio::test]
async fn replacement_deletes_dependents_first() {
    let bench = Bench::new();
    bench.apply(&hcl("/1", false, REPLACED)).await;
    done(&bench);
    bench.apply(&hcl("/2", false, REPLACED)).await;
    assert_eq!(done(&bench), ["remove /1/b", "remove /1", "write /2", "write /2/b"]);
}

/// `b` is deleted too, but its dependent `c` waits for the new `a`. Strict ordering would be a
/// cycle.
#[tokio::test]
async fn deletion_order_avoids_cycles() {
    let c = |dependency: &str| {
        format!(
            r#"resource "toy_file" "c" {{
                 host    = {{ name = "h" }}
                 path    = "/c"
                 content = toy_file.{dependency}.path
               }}"#
        )
    };
    let bench = Bench::new();
    bench.apply(&hcl("/1", false, &(REPLACED.to_owned() + &c("b")))).await;
    done(&bench);
    bench.apply(&hcl("/2", false, &c("a"))).await;
    assert_eq!(done(&bench), ["remove /1", "write /2", "write /c", "remove /1/b"]);
}

#[tokio::test]
async fn deposed_object_is_deleted_by_the_next_run() {
    let bench = Bench::new();
    bench.apply(&hcl("/1", true, UPDATED)).await;
    fails(&bench, &hcl("/2", true, UPDATED), "/b").await;
    assert_eq!(state_addresses(&bench), ["toy_file.a", "toy_file.a (former)", "toy_file.b"]);
    assert_eq!(paths(&bench), ["/1", "/2", "/b"]);
    let plan = masked(&bench.apply(&hcl("/2", true, UPDATED)).await);
    assert_eq!(plan, "Update toy_file.b\nDelete toy_file.a (former)");
    assert_eq!(done(&bench), ["write /b", "remove /1"]);
    assert_eq!(state_addresses(&bench), ["toy_file.a", "toy_file.b"]);
}

#[tokio::test]
async fn all_deposed_objects_of_an_instance_are_deleted() {
    let bench = Bench::new();
    bench.apply(&hcl("/1", true, UPDATED)).await;
    for path in ["/2", "/3"] {
        fails(&bench, &hcl(path, true, UPDATED), "/b").await;
    }
    assert_eq!(state_addresses(&bench).len(), 4);
    bench.apply(&hcl("/3", true, UPDATED)).await;
    assert_eq!(paths(&bench), ["/3", "/b"]);
}

#[tokio::test]
async fn deposed_object_of_a_renamed_block_is_destroyed() {
    let moved = |to: &str| {
        let block = hcl("/2", true, &UPDATED.replace("toy_file.a", &format!("toy_file.{to}")));
        block.replace("\"toy_file\" \"a\"", &format!("\"toy_file\" \"{to}\""))
    };
    let bench = Bench::new();
    bench.apply(&hcl("/1", true, UPDATED)).await;
    fails(&bench, &hcl("/2", true, UPDATED), "/b").await;
    fails(&bench, &moved("z"), "/b").await;
    assert_eq!(state_addresses(&bench), ["toy_file.a (former)", "toy_file.b", "toy_file.z"]);
    let (_, outcome) = bench.run(&moved("z"), Goal::Destroy, true).await.unwrap();
    assert!(outcome.unwrap().is_complete());
    assert_eq!((state_addresses(&bench).len(), paths(&bench).len()), (0, 0));
}

/// Reverting to the deposed object's path deletes the deposed object first.
#[tokio::test]
async fn reverted_replacement_reuses_the_deposed_path() {
    for first in [true, false] {
        let bench = Bench::new();
        bench.apply(&hcl("/1", true, UPDATED)).await;
        fails(&bench, &hcl("/2", true, UPDATED), "/b").await;
        bench.apply(&hcl("/1", first, UPDATED)).await;
        assert_eq!(paths(&bench), ["/1", "/b"]);
        assert_eq!(state_addresses(&bench), ["toy_file.a", "toy_file.b"]);
    }
}

/// Checks that a file that another object now owns is not removed with the deposed object.
#[tokio::test]
async fn deposed_object_is_forgotten_when_its_path_is_reused() {
    let bench = Bench::new();
    bench.apply(&hcl("/1", true, UPDATED)).await;
    fails(&bench, &hcl("/2", true, UPDATED), "/b").await;
    let other = r#"resource "toy_file" "o" {
        host    = { name = "h" }
        path    = "/1"
        content = "x"
    }"#;
    let both = hcl("/2", true, &(UPDATED.to_owned() + other));
    bench.apply(&both).await;
    assert_eq!(paths(&bench), ["/1", "/2", "/b"]);
    assert_eq!(state_addresses(&bench), ["toy_file.a", "toy_file.b", "toy_file.o"]);
}

/// A partially created replacement is deleted when its path changes again.
#[tokio::test]
async fn partial_replacement_is_deleted() {
    for first in [true, false] {
        let bench = Bench::new();
        bench.apply(&hcl("/1", first, UPDATED)).await;
        fails(&bench, &hcl("/2", first, UPDATED), "/2").await;
        // The failed step may have left a partial file.
        bench.world.files.lock().unwrap().insert("h:/2".into(), "half".into());
        bench.apply(&hcl("/3", first, UPDATED)).await;
        assert_eq!(paths(&bench), ["/3", "/b"], "{first}");
    }
}

/// Two objects swap paths, so both are deleted before either is created.
#[tokio::test]
async fn two_objects_swap_paths() {
    let bench = Bench::new();
    let file = |name: &str, path: &str| {
        format!(
            "resource \"toy_file\" \"{name}\" {{\n host = {{ name = \"h\" }}\n path = \"{path}\"\n \
             content = \"{name}\"\n}}\n"
        )
    };
    bench.apply(&(file("a", "/1") + &file("b", "/2"))).await;
    bench.apply(&(file("a", "/2") + &file("b", "/1"))).await;
    assert_eq!(
        *bench.world.files.lock().unwrap(),
        [("h:/1".into(), "b".into()), ("h:/2".into(), "a".into())].into()
    );
}
