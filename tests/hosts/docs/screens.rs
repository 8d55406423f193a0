//! Nine ordinary tasks in a terminal of 100 columns: how many rows they print, and that the pages
//! show their real output. `SNAPSHOTS=overwrite` updates the pages.

use std::fs;
use std::path::Path;

use regex::Regex;

use super::everyday::THREE;
use super::reader::{Hosts, MEMBERS, Reader, assert_contains};
use crate::lab;
use crate::s3_server::S3Server;

/// The start of every prompt.
const QUESTION: &str = "\nDo you want";

/// Text that differs between runs. A busy machine adds warnings.
const VOLATILE: &str = r"(?m)^Warnings .*\n( .*\n)*|\bage1\w+|\b[0-9a-f]{12,}\b|\d{4}-?\d\d-?\d\dT[\d:]+Z|(evision |-r)\d+|[\d.]+ MB|\d+ (second|minute|day)s?";

struct Session {
    reader: Reader,
    /// The rows that the tasks have left on the screen.
    rows: usize,
    problems: Vec<String>,
}

#[test]
#[ignore = "needs the lab"]
fn nine_tasks_fit_their_row_budgets_and_match_the_pages() {
    let mut reader = Reader::new(Hosts::Bare, &MEMBERS[..4]);
    reader.terminal.has_screen = true;
    let mut session = Session { reader, rows: 0, problems: Vec::new() };
    let server = S3Server::start("ACCESS_KEY", "SECRET_KEY");
    server.request(&["-X", "PUT"], "backups").unwrap();

    session.create_and_connect();
    session.upgrade();
    session.rotate_the_ca();
    session.lead_from_infra0();
    let reboot = session.follow("restart-and-reboot.md#patch-the-operating-system-and-reboot");
    session.shows("restart-and-reboot.md", "reboot", summary(&reboot));
    session.replace_a_host();
    let backups = session.follow("backup-and-restore.md#store-backups-in-s3");
    let recipient = "sed -n 's/^# public key: //p' ~/.config/quorate/identity.txt";
    assert_contains(&backups, &session.reader.run(recipient).trim()[..20]);
    session.shows("backup-and-restore.md", "s3", summary(&backups));
    session.recover_quorum();
    session.rebuild();

    let total = session.rows;
    println!("ROWS: {total} of 1000");
    assert!(total <= 1000 && session.problems.is_empty(), "{}", session.problems.join("\n\n"));
}

impl Session {
    fn create_and_connect(&mut self) {
        let [_, _, apply] = [(); 3].map(|()| self.step("etcd.md#create-a-cluster"));
        self.fits(&apply, 70, "Create an etcd 3.6.17 cluster");
        // Only the lab gets etcd from a mirror.
        let mirror = Regex::new(r#"\+ etcd's binaries come from[^"]*"[^"]*"\s+"#).unwrap();
        self.shows("etcd.md", "create", &mirror.replace(summary(&apply), ""));
        self.reader.run("quorate etcdctl put first written");
        self.lead_from_infra0();
        let status = self.step("etcd.md#create-a-cluster");
        self.shows("etcd.md", "status", status.split("\n\n").nth(1).unwrap());

        self.reader.terminal.install(&Path::new(&lab::env("LAB_ETCD")).join("3.6.17/etcdctl"));
        let [issued, _] =
            [(); 2].map(|()| self.step("connect-clients.md#issue-a-client-certificate"));
        self.shows("connect-clients.md", "issue", &issued);
    }

    fn upgrade(&mut self) {
        self.lead_from_infra0();
        self.step("etcd.md#upgrade-etcd");
        self.step("etcd.md#upgrade-etcd");
        self.review_pull_request();
        let apply = self.step("etcd.md#upgrade-etcd");
        self.fits(&apply, 50, "Upgrade etcd from 3.6.17 to 3.7.4");
        self.shows("etcd.md", "upgrade", summary(&apply));
        assert_contains(ending(&apply), "3 of 3 voting members healthy");
    }

    /// The page shows the summary of an offline plan without its assumptions, which come first.
    fn review_pull_request(&mut self) {
        let plans = self.reader.run("quorate init && quorate plan -offline");
        let fields = summary(&plans).split("\n\n").next().unwrap();
        let cluster = fields.find("\netcd  ").unwrap();
        self.shows("reference/plans.md", "review", &fields[cluster + 1..]);
    }

    fn rotate_the_ca(&mut self) {
        for step in 1..=3 {
            self.lead_from_infra0();
            self.step("certificates.md#rotate-the-ca");
            let apply = self.run("quorate apply");
            self.fits(&apply, 50, &format!("CA rotation, step {step} of 3"));
            for command in ["quorate status", "quorate plan"] {
                let output = self.reader.run(command);
                let is_shown = output.contains(&format!("step {step} of 3 is done"));
                assert_eq!(
                    (is_shown, output.contains("rotation")),
                    (step < 3, step < 3),
                    "{output}"
                );
            }
            if step == 1 {
                self.shows("certificates.md", "rotate", ending(&apply));
            }
        }
    }

    fn replace_a_host(&mut self) {
        self.lead_from_infra0();
        lab::lab(&["off", "h2"]);
        let status = self.reader.run_expecting("quorate status 2>/dev/null | tee ~/status", 3);
        assert_contains(ending(&status), "2 of 3 voting members healthy");
        assert_eq!(self.reader.run("awk 'length > 100' ~/status").trim(), "");
        self.follow("etcd.md#replace-a-failed-member");
        let apply = self.run("quorate apply");
        self.fits(&apply, 60, "Replace infra1");
        self.shows("etcd.md", "replace", summary(&apply));
        self.reader.run(r#"quorate state rm 'lost_host["10.77.0.12"]'"#);

        // The other kind of replacement: a new host at the same address.
        self.reader.reinstall(&["h3"]);
        let apply = self.run("quorate apply");
        self.fits(&apply, 60, "Replace infra2");
    }

    /// The page loses infra1 and infra2, so the output is shown with those names.
    fn recover_quorum(&mut self) {
        lab::lab(&["off", "h3"]);
        lab::lab(&["off", "h4"]);
        let restore =
            self.run("sed -i '/infra[23] /d' main.hcl; quorate restore -powered-off=infra2,infra3");
        self.fits(&restore, 40, "Writes that only the lost members had");
        let shown = summary(&restore).replace("infra2, infra3", "infra1, infra2");
        self.shows("disaster-recovery.md", "recover", &shown);
        self.shows("disaster-recovery.md", "recovered", ending(&restore));
    }

    fn rebuild(&mut self) {
        self.reader.reinstall(&["h1", "h2", "h3", "h4"]);
        let members = r#"{ infra0 = "10.77.0.11", infra1 = "10.77.0.12", infra2 = "10.77.0.13" }"#;
        self.reader.configure("etcd", &format!("members = {members}"));
        let restore = self.run("quorate restore latest");
        self.fits(&restore, 40, "every write that is not in the snapshot is lost");
        self.shows("disaster-recovery.md", "rebuild", summary(&restore));
        assert_contains(ending(&restore), "3 of 3 voting members healthy");
        self.reader.terminal.has_screen = false;
        self.reader.assert_converged(&THREE);
    }

    /// Makes the order of a rollout the same in every run.
    fn lead_from_infra0(&self) {
        self.reader.run("quorate etcdctl move-leader $(quorate etcdctl member list | grep infra0 | cut -d, -f1)");
    }

    fn count(&mut self, output: String) -> String {
        print!("{output}");
        self.rows += output.lines().count();
        output
    }

    fn run(&mut self, script: &str) -> String {
        self.count(self.reader.run(script))
    }

    fn step(&mut self, section: &str) -> String {
        let output = self.reader.step(section);
        self.count(output)
    }

    fn follow(&mut self, section: &str) -> String {
        let output = self.reader.follow(section);
        self.count(output)
    }

    /// Checks the rows before the last prompt, and that the last 25 have the whole summary.
    fn fits(&mut self, output: &str, budget: usize, what: &str) {
        let (rows, summary) =
            (output.rsplit_once(QUESTION).unwrap().0.lines().count(), summary(output));
        println!("ROWS: {rows} of {budget}, {} in the summary: {what}", summary.lines().count());
        let outlook = if what.starts_with("Create") { "\nBackups" } else { "\nDowntime" };
        let is_complete = [what, outlook, "\nData loss"].iter().all(|of| summary.contains(of));
        if rows > budget || summary.lines().count() > 25 || !is_complete {
            self.problems.push(format!("{what}: {rows} rows of {budget}, ending in:\n{summary}"));
        }
    }

    /// Compares output with the block `text output=NAME` of a page.
    fn shows(&mut self, page: &str, name: &str, output: &str) {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs").join(page);
        let (text, fence) =
            (fs::read_to_string(&path).unwrap(), format!("```text output={name}\n"));
        let (head, rest) =
            text.split_once(&fence).unwrap_or_else(|| panic!("{page} lacks {fence}"));
        let (shown, tail) = rest.split_once("```").unwrap();
        let mut output = format!("{}\n", output.trim_end());
        output = output.replace("http://10.77.0.1:8333", "https://s3.example.org");
        for (documented, host) in MEMBERS.iter().zip(11..) {
            // The documented addresses are shorter, and tables must stay aligned.
            output = output
                .replace(&format!("10.77.0.{host}:2379  "), &format!("{documented}:2379    "));
            output = output.replace(&format!("10.77.0.{host}"), documented);
        }
        let volatile = Regex::new(VOLATILE).unwrap();
        let stable = |text| String::from_iter(volatile.replace_all(text, "").split_whitespace());
        if stable(shown) == stable(&output) {
            return;
        }
        match std::env::var("SNAPSHOTS").is_ok_and(|action| action == "overwrite") {
            true => fs::write(path, format!("{head}{fence}{output}```{tail}")).unwrap(),
            false => self.problems.push(format!("{page} shows:\n{shown}instead of:\n{output}")),
        }
    }
}

/// Returns everything from the last summary to its prompt.
fn summary(output: &str) -> &str {
    let start = output.rfind("── Summary").unwrap_or_else(|| panic!("no summary in:\n{output}"));
    output[start..].split(QUESTION).next().unwrap()
}

/// Returns the last paragraph.
fn ending(output: &str) -> &str {
    output.trim_end().rsplit("\n\n").next().unwrap()
}
