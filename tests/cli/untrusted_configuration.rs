//! A confined configuration cannot read secrets or run commands.

use std::fs;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::symlink;

use super::Workspace;
use super::saved::{path, refused, succeeds};
use super::unreachable_hosts::applied;

const IDENTITY: &str = "../home/.config/quorate/identity.txt";

fn write(workspace: &Workspace, file: &str, text: &str) {
    fs::write(path(workspace, file), text).unwrap();
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn functions_never_read_the_identity_or_proc() {
    let workspace = applied("");
    symlink("/proc/self/environ", path(&workspace, "link")).unwrap();
    fs::copy(path(&workspace, IDENTITY), path(&workspace, "copy")).unwrap();
    for (file, reason) in
        [(IDENTITY, "age identity"), ("copy", "age identity"), ("link", "/proc exposes")]
    {
        for call in ["file(F)", "filebase64(F)", "filesha256(F)"] {
            let call = call.replace('F', &format!("{file:?}"));
            write(&workspace, "main.hcl", &format!("output \"x\" {{ value = tonumber({call}) }}"));
            let why = refused(&workspace, "quorate validate", 1);
            assert!(why.contains(reason) && !why.contains("AGE-SECRET"), "{why}");
        }
    }
    // A syntax error would quote the line.
    symlink(IDENTITY, path(&workspace, "identity.hcl")).unwrap();
    assert!(!refused(&workspace, "quorate validate", 1).contains("AGE-SECRET"));
}

#[test]
fn confined_configuration_reads_only_its_repository() {
    let workspace = applied("");
    fs::create_dir(path(&workspace, ".git")).unwrap();
    for file in ["inside", "../outside", ".git/config"] {
        write(&workspace, file, "text");
    }
    symlink("../outside", path(&workspace, "link")).unwrap();
    let read =
        |call: &str| write(&workspace, "main.hcl", &format!("output \"x\" {{ value = {call} }}"));
    read("file(\"inside\")");
    succeeds(&workspace, "QUORATE_CONFINE=. quorate plan");
    for call in ["file(\"../outside\")", "file(\"link\")", "file(\".git/config\")"] {
        read(call);
        succeeds(&workspace, "quorate plan");
        for command in ["validate", "plan"] {
            let why = refused(&workspace, &format!("QUORATE_CONFINE=. quorate {command}"), 1);
            assert!(why.contains("outside QUORATE_CONFINE"), "{why}");
        }
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn confined_configuration_needs_consent_to_reach_this_machine() {
    let workspace = applied("");
    write(&workspace, "ssh_config", "Match exec \"touch marker\"\n");
    let confined = "PATH=/usr/bin:/bin QUORATE_CONFINE=.";
    for (settings, grant) in [
        (
            "address = \"127.0.0.1\"\nport = 1\nconfig_file = \"ssh_config\"",
            "config_file=ssh_config",
        ),
        ("transport = \"local\"\nsudo = false", "transport=local"),
        ("root = \"hosts/a\"", "root_dir=hosts"),
    ] {
        write(&workspace, "main.hcl", &format!("data \"host\" \"a\" {{\n{settings}\n}}"));
        let why = refused(&workspace, &format!("{confined} quorate plan"), 3);
        assert!(why.contains(&format!("{grant} requires your consent")), "{why}");
        let why = refused(&workspace, &format!("{confined} quorate plan -offline"), 1);
        assert!(why.contains(&format!("{grant} requires your consent")), "{why}");
    }
    assert!(!path(&workspace, "marker").exists());
    succeeds(&workspace, &format!("{confined} QUORATE_ALLOW=root_dir=hosts quorate plan"));
}

#[test]
fn confined_configuration_uploads_no_outside_file() {
    let workspace = applied("");
    write(&workspace, "../outside", "1234");
    // The source is unknown until apply.
    let hcl = r#"
        data "host" "a" { root = "hosts/a" }
        resource "terraform_data" "path" { input = "../outside" }
        resource "host_file" "copy" {
          host   = data.host.a
          path   = "/copy"
          source = terraform_data.path.output
          sha256 = sha256("1234")
        }"#;
    write(&workspace, "main.hcl", hcl);
    let apply = |grants| {
        format!(
            "QUORATE_CONFINE=. QUORATE_ALLOW=root_dir=hosts{grants} quorate apply -auto-approve"
        )
    };
    let why = refused(&workspace, &apply(""), 3);
    assert!(why.contains("path=../outside requires your consent"), "{why}");
    assert!(why.contains("QUORATE_ALLOW='root_dir=hosts,path=../outside'"), "{why}");
    assert!(!path(&workspace, "hosts/a/copy").exists());
    succeeds(&workspace, &apply(",path=../outside"));
}

#[test]
fn saved_plan_must_match_the_checkout() {
    let hcl = "variable \"v\" { default = 1 }\noutput \"x\" { value = [var.v, file(\"notes\")] }\n";
    let workspace = applied("");
    for (file, unreviewed) in
        [("main.hcl", hcl.replace('1', "2")), ("notes", "other".into()), ("more.hcl", "\n".into())]
    {
        let reviewed = || {
            let _ = fs::remove_file(path(&workspace, "more.hcl"));
            write(&workspace, "main.hcl", hcl);
            write(&workspace, "notes", "reviewed");
        };
        reviewed();
        write(&workspace, file, &unreviewed);
        succeeds(&workspace, "quorate plan -out=saved");
        reviewed();
        let why = refused(&workspace, "quorate apply saved", 1);
        assert!(why.contains(&format!("{file} differs")), "{why}");
    }
    succeeds(&workspace, "quorate plan -var=v=2 -out=saved");
    succeeds(&workspace, "quorate apply saved");
}

#[test]
fn links_in_the_checkout_redirect_no_write() {
    for (link, command) in [("quorate.state.json.lock", "plan"), (".quorate/.gitignore", "init")] {
        let workspace = applied("");
        let (victim, link) = (path(&workspace, "../victim"), path(&workspace, link));
        fs::write(&victim, "precious").unwrap();
        fs::remove_file(&link).ok();
        symlink(&victim, &link).unwrap();
        assert!(!workspace.run(&format!("quorate {command}")).status.success(), "{command}");
        assert_eq!(fs::read_to_string(&victim).unwrap(), "precious");
    }
}

#[test]
fn confined_configuration_cannot_redirect_the_backend_credentials() {
    let workspace = applied("");
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    listener.set_nonblocking(true).unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let init = |kind: &str, settings: &str, variables: &str, status| {
        let block = format!("quorate {{\nbackend \"{kind}\" {{\nretry_max = 0\n{settings}\n}}\n}}");
        write(&workspace, "main.hcl", &block);
        let command = format!("QUORATE_CONFINE=. {variables} quorate init -reconfigure");
        refused(&workspace, &command, status)
    };
    let s3 = "bucket = \"b\"\nkey = \"k\"\nregion = \"r\"\n";
    for (kind, others, name) in [
        ("http", "", "address"),
        ("http", "", "lock_address"),
        ("http", "", "unlock_address"),
        ("s3", s3, "endpoint"),
    ] {
        let variables = "QUORATE_HTTP_ADDRESS=http://127.0.0.1:1";
        let why = init(kind, &format!("{others}{name} = \"{url}\""), variables, 3);
        assert!(why.contains(&format!("backend={url} requires your consent")), "{why}");
    }
    assert!(listener.accept().is_err());
    for name in ["\"b\"", "\"r\""] {
        let why = init("s3", &s3.replace(name, "\"localhost/\""), "", 1);
        assert!(why.contains("must not contain '/'"), "{why}");
        let why = init("s3", &s3.replace(name, "\"a:b\""), "", 1);
        assert!(why.contains("must not contain ':'"), "{why}");
    }
    let url = &*super::without_aws::DENYING_SERVER;
    let why =
        init("http", &format!("address = \"{url}\""), &format!("QUORATE_ALLOW=backend={url}"), 3);
    assert!(why.contains("the server returned 403"), "{why}");
}

#[test]
fn confined_backend_and_seal_name_no_outside_file() {
    let workspace = applied("");
    write(&workspace, "../outside", "private text");
    symlink("../outside", path(&workspace, "link")).unwrap();
    symlink("../new", path(&workspace, "dangling")).unwrap();
    let configure =
        |block: &str| write(&workspace, "main.hcl", &format!("quorate {{\n{block}\n}}"));
    let local = "backend \"local\" { path = \"FILE\" }";
    let http = "backend \"http\" {\naddress = \"https://127.0.0.1:1\"\n\
                client_ca_certificate_pem = \"FILE\"\n}";
    for (block, command) in [
        ("seal { identity = \"FILE\" }", "plan"),
        (local, "init -reconfigure"),
        (http, "init -reconfigure"),
    ] {
        for file in ["../outside", "link", "dangling", "../new", "missing/../../new", ".git/new"] {
            configure(&block.replace("FILE", file));
            let why = refused(&workspace, &format!("QUORATE_CONFINE=. quorate {command}"), 3);
            assert!(why.contains(&format!("path={file} requires your consent")), "{why}");
        }
    }
    assert!(!path(&workspace, "../new.lock").exists());
    for file in ["states/inside", "../granted"] {
        configure(&local.replace("FILE", file));
        let variables = "QUORATE_CONFINE=. QUORATE_ALLOW=path=../granted";
        succeeds(&workspace, &format!("{variables} quorate init -reconfigure"));
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn link_through_a_deleted_directory_does_not_leave_the_confinement() {
    let workspace = applied("");
    let gone = path(&workspace, "../gone");
    fs::create_dir(&gone).unwrap();
    let open = fs::File::open(&gone).unwrap();
    fs::remove_dir(&gone).unwrap();
    write(&workspace, "../outside", "private text");
    let target = format!("/proc/{}/fd/{}/../outside", std::process::id(), open.as_raw_fd());
    symlink(target, path(&workspace, "link.hcl")).unwrap();
    assert!(refused(&workspace, "quorate validate", 1).contains("private text"));
    assert!(!refused(&workspace, "QUORATE_CONFINE=. quorate validate", 1).contains("private text"));
}
