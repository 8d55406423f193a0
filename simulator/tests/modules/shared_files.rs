//! Tests the deletion of a file that is also managed under another path.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use quorate_engine::scope::{Extent, PlanOptions};

use crate::Bench;

/// Shell commands after which `/b/file` depends on `/a/file`.
const LINKS: [&str; 3] = [
    "ln -s a b",
    "mkdir b && ln -s ../a/file b/file",
    "mkdir b && ln -s ../a/file b/hop && ln -s hop b/file",
];
const TRANSPORTS: [&str; 2] = ["directory", "local"];

/// A host in a temporary directory.
struct LinkedHost {
    bench: Bench,
    transport: &'static str,
}

impl LinkedHost {
    /// Returns a host on which `host_file.first` manages `/a/file`.
    async fn new(transport: &'static str) -> LinkedHost {
        let host = LinkedHost { bench: Bench::new(), transport };
        std::fs::create_dir_all(host.root()).unwrap();
        host.bench.apply(&host.hcl(&[("first", "/a/file")])).await;
        host
    }

    fn root(&self) -> PathBuf {
        self.bench.dir.path().join("hosts")
    }

    /// Returns the arguments for the user of this process, so that the tests do not need root.
    fn ownership(&self) -> String {
        let root = std::fs::metadata(self.root()).unwrap();
        format!("owner = \"{}\"\ngroup = \"{}\"", root.uid(), root.gid())
    }

    /// Returns a configuration with a file for each name and path.
    fn hcl(&self, files: &[(&str, &str)]) -> String {
        let root = self.root();
        let mut hcl = format!(
            r#"data "host" "linked" {{
              name      = "linked"
              transport = "{}"
              root      = "{}"
            }}
            "#,
            self.transport,
            root.display()
        );
        for (name, path) in files {
            hcl += &format!(
                r#"resource "host_file" "{name}" {{
                  host    = data.host.linked
                  path    = "{path}"
                  content = "kept"
                  {}
                  lifecycle {{ create_before_destroy = true }}
                }}
                "#,
                self.ownership()
            );
        }
        hcl
    }

    async fn assert_refused(&self, files: &[(&str, &str)], options: PlanOptions) {
        let error = self.bench.attempt(&self.hcl(files), options, true).await.err().unwrap();
        assert!(error.contains("linked: /b/file of host_file."), "{error}");
        assert_eq!(self.bench.read("b/file"), "kept");
    }
}

fn run_in(directory: &Path, script: &str) {
    let status = Command::new("sh").args(["-c", script]).current_dir(directory).status();
    assert!(status.unwrap().success());
}

#[tokio::test]
async fn link_that_appears_after_the_plan_stops_a_move() {
    for transport in TRANSPORTS {
        for link in LINKS {
            let host = LinkedHost::new(transport).await;
            let root = host.root();
            *host.bench.before_apply.lock().unwrap() = Some(Box::new(move || run_in(&root, link)));
            host.assert_refused(&[("first", "/b/file")], PlanOptions::default()).await;
        }
    }
}

#[tokio::test]
async fn deleted_object_does_not_take_the_file_of_another() {
    for transport in TRANSPORTS {
        let host = LinkedHost::new(transport).await;
        run_in(&host.root(), "ln -s a b");
        let second = ("second", "/b/file");
        host.assert_refused(&[second], PlanOptions::default()).await;

        host.bench.apply(&host.hcl(&[("first", "/a/file"), second])).await;
        host.assert_refused(&[second], PlanOptions::default()).await;
        let extent = Extent::Only(vec!["host_file.first".parse().unwrap()]);
        host.assert_refused(&[second], PlanOptions { extent, ..PlanOptions::default() }).await;

        host.bench.apply(&host.hcl(&[("second", "/third")])).await;
        host.bench.apply(&host.hcl(&[("second", "/a/file")])).await;
        assert_eq!(host.bench.read("b/file"), "kept");
    }
}

#[tokio::test]
async fn deleted_directory_does_not_take_a_file_that_is_linked_into_it() {
    for transport in TRANSPORTS {
        let host = LinkedHost::new(transport).await;
        let directory = format!(
            r#"resource "host_directory" "tree" {{
              host  = data.host.linked
              path  = "/srv/tree"
              force = true
              {}
            }}"#,
            host.ownership()
        );
        host.bench.apply(&(host.hcl(&[]) + &directory)).await;
        run_in(&host.root(), "mkdir srv/tree/below && ln -s srv/tree/below b");
        let files = [("second", "/b/file")];
        host.bench.apply(&(host.hcl(&files) + &directory)).await;
        host.assert_refused(&files, PlanOptions::default()).await;
    }
}

#[tokio::test]
async fn link_to_a_managed_file_can_be_deleted() {
    let hard_link = "mkdir b && ln a/file b/file";
    let symbolic_link = "mkdir b && mv a/file b && ln -s ../b/file a/file";
    for transport in TRANSPORTS {
        for link in [hard_link, symbolic_link] {
            let host = LinkedHost::new(transport).await;
            run_in(&host.root(), link);
            host.bench.apply(&host.hcl(&[("second", "/b/file")])).await;
            assert_eq!(host.bench.read("b/file"), "kept");
            assert!(!host.root().join("a/file").exists());
        }
    }
}
