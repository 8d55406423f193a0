use std::ffi::OsString;

use super::state::StateCommand;
use super::*;
use crate::args::parse;
use quorate_engine::config::VarSource;

fn nothing(_: &str) -> Option<OsString> {
    None
}

fn typed(line: &str) -> Vec<OsString> {
    std::iter::once("quorate").chain(line.split_whitespace()).map(OsString::from).collect()
}

fn parsed(line: &str) -> Args {
    parse::<Args>(typed(line), &nothing).unwrap_or_else(|error| panic!("{line}: {error}")).0
}

fn refused(line: &str) -> String {
    parse::<Args>(typed(line), &nothing).unwrap_err().to_string()
}

fn var(text: &str) -> VarSource {
    VarSource::Assignment(text.to_owned())
}

fn file(text: &str) -> VarSource {
    VarSource::File(text.to_owned())
}

#[test]
fn all_plan_flags_are_parsed() {
    let args = parsed(
        "-chdir=d plan -var a=b -var-file=v -var=c=-1 -parallelism=3 -lock-timeout=1m30s \
         -lock=false -input=false -no-color -detailed-exitcode -destroy",
    );
    assert_eq!(args.chdir, Some("d".into()));
    assert!(args.no_color);
    let Command::Plan(plan) = args.command else { panic!("{args:?}") };
    let expected = [var("a=b"), file("v"), var("c=-1")];
    assert_eq!(plan.work.variables.given, expected, "variables keep their command-line order");
    assert_eq!(plan.work.parallelism, Some(3));
    assert_eq!(plan.work.locking.lock_timeout.as_secs(), 90);
    assert!(!plan.work.lock && !plan.work.input && plan.destroy && plan.detailed_exitcode);
}

#[test]
fn chdir_is_accepted_before_or_after_the_command() {
    for line in ["-C d version", "version -C d", "--chdir=d version", "version -chdir d"] {
        assert_eq!(parsed(line).chdir, Some("d".into()), "{line}");
    }
}

#[test]
fn arguments_for_etcdctl_are_passed_unchanged() {
    for own in ["etcdctl", "-C etcdctl etcdctl", "etcdctl -member a -C d -target=module.a"] {
        for line in [
            "get a -wjson --help -no-color -C d -member=b",
            "-w json --endpoints=a endpoint status --cluster",
            "-wjson get a",
            "put -- -key -- -value",
        ] {
            let Command::Etcdctl(args) = parsed(&format!("{own} {line}")).command else { panic!() };
            assert_eq!(args.args.join(" "), line, "{own}");
        }
    }
    parsed("cert issue etcdctl -out=d -valid-for 1h");
}

#[test]
fn usage_errors_include_a_suggestion() {
    for (line, part) in [
        ("plam", "'plan'"),
        ("apply -auto-aprove", "'--auto-approve'"),
        ("plan -ot=x", "'--out'"),
        ("plan -taget x.y", "'--target'"),
        ("state lst", "'list'"),
        ("plan -parallelism=0", "0 is not in 1.."),
        ("plan -lock-timeout=5x", "examples: 30s"),
        ("output -raw", "<NAME>"),
        ("plan -lock=no", "possible values: true, false"),
    ] {
        let text = refused(line);
        assert!(text.contains(part), "{line}: {text}");
    }
}

#[test]
fn each_command_has_help_with_an_example() {
    let command = Args::command();
    let states = command.find_subcommand("state").unwrap().get_subcommands();
    for sub in command.get_subcommands().chain(states) {
        let help = sub.clone().render_help().to_string();
        assert!(help.contains("Example:\n  quorate "), "{}", sub.get_name());
    }
    Args::command().debug_assert();
}

#[test]
fn every_help_example_parses() {
    let mut left = vec![Args::command()];
    while let Some(command) = left.pop() {
        let example = command.get_after_help().map(ToString::to_string).unwrap_or_default();
        let line = example.lines().find_map(|line| line.trim().strip_prefix("quorate "));
        let line =
            line.map(|line| line.split(['|', '>']).next().unwrap_or_default().replace('\'', ""));
        line.into_iter().for_each(|line| drop(parsed(&line)));
        left.extend(command.get_subcommands().cloned());
    }
}

#[test]
fn typed_arguments_override_environment_arguments() {
    let environment = |name: &str| match name {
        "QUORATE_CLI_ARGS" => Some("-no-color".into()),
        "QUORATE_CLI_ARGS_plan" => Some("-var 'a=b c' -parallelism=2".into()),
        "QUORATE_CLI_ARGS_state_list" => Some("module.a".into()),
        _ => None,
    };
    let (args, _) = parse::<Args>(typed("-C version plan -var d=e"), &environment).unwrap();
    assert!(args.no_color);
    assert_eq!(args.chdir, Some("version".into()));
    let Command::Plan(plan) = args.command else { panic!() };
    assert_eq!(plan.work.variables.given, [var("a=b c"), var("d=e")]);
    assert_eq!(plan.work.parallelism, Some(2));
    let (args, _) = parse::<Args>(typed("state list"), &environment).unwrap();
    let Command::State(StateCommand::List { addresses, id: None }) = args.command else { panic!() };
    assert_eq!(addresses, ["module.a"]);
    let broken = |name: &str| (name == "QUORATE_CLI_ARGS").then(|| "'".into());
    let error = parse::<Args>(typed("version"), &broken).unwrap_err().to_string();
    assert!(error.contains("QUORATE_CLI_ARGS has an unterminated quote"), "{error}");
}

#[test]
fn guessed_commands_point_to_a_command_and_an_existing_page() {
    for (line, command) in [
        ("backup", "snapshot save"),
        ("snapshot restore x.db", "restore FILE"),
        ("recover", "status"),
        ("upgrade 3.6", "apply"),
        ("rotate", "apply"),
        ("health", "status"),
        ("compact 7", "defrag"),
        ("member add x", "apply"),
        ("deploy", "init"),
        ("drift", "plan"),
        ("kubeconfig", "kubernetes kubeconfig FILE"),
        ("unlock", "force-unlock ID"),
        ("put a b", "etcdctl ARGS"),
        ("certs", "cert issue NAME"),
        ("cert renew", "apply"),
    ] {
        let text = refused(line);
        assert!(text.contains(&format!("\"quorate {command}\"")), "{line}: {text}");
        let page = text.split_whitespace().find(|word| word.starts_with("docs/")).unwrap();
        let page = page.split('#').next().unwrap();
        assert!(std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join(page).exists(), "{page}");
    }
    assert!(!refused("state remove x.y").contains("members"), "tips apply to one level only");
}

#[test]
fn unsupported_terraform_commands_suggest_an_alternative() {
    let none = |_: &str| None;
    let message = |line: &str| parse::<Args>(typed(line), &none).unwrap_err().to_string();
    let text = message("refresh");
    assert!(
        text.contains("tip: to see changes made outside of Quorate, run: quorate plan"),
        "{text}"
    );
    assert!(message("plam").contains("plan"));
    for near in ["test", "destry", "destroi"] {
        assert!(!message(near).contains("'destroy'"), "{near}");
    }
    let help = message("restore -help");
    for flag in ["-renew-only", "-refresh", "-replace", "-exclude "] {
        assert!(help.contains("-etcdutl") && !help.contains(flag), "{help}");
    }
    let help = message("destroy -help");
    assert!(help.contains("--auto-approve") && !help.contains("--renew-only"), "{help}");
}
