//! Each command that these tests render must also pass the CLI's own parser.

use Quorate::{Adopt, Apply, Etcdctl, Plan, Restore, SnapshotSave, StateRm, Status};
use Scope::{AsWritten, Elsewhere, SameRun};

use super::*;
use crate::args::parse;
use crate::commands::Args;

fn invocation(line: &str) -> Invocation {
    let words = shlex::split(line).unwrap().into_iter().map(Into::into);
    let (args, matches) =
        parse::<Args>(words, &|_| None).unwrap_or_else(|error| panic!("{line}: {error}"));
    args.invocation(&matches)
}

#[track_caller]
fn assert_advises(run: &str, command: impl Into<AdvisedCommand>, expected: &str) {
    let line = invocation(&format!("quorate {run}")).command_line(&command.into());
    assert_eq!(line, format!("quorate {expected}"));
    invocation(&line);
}

#[test]
fn command_gets_the_options_that_it_accepts_but_no_consent() {
    let run = "-C 'a b' apply -var-file=v -lock-timeout=5m -auto-approve -lock=false";
    assert_advises(run, Restore.with("f"), "-C 'a b' restore -var-file=v -lock-timeout=5m f");
    assert_advises(run, StateRm.with("a.b"), "-C 'a b' state rm -lock-timeout=5m a.b");
    assert_advises(run, Status, "-C 'a b' status");
    let saved = Apply.with(Argument::SavedPlan("$p".into()));
    assert_advises(run, saved, "-C 'a b' apply -lock-timeout=5m '$p'");
    assert_advises(run, Adopt.with("h"), "adopt h");
    assert_advises(run, Restore.scope(Elsewhere), "restore");
}

#[test]
fn value_is_hidden_until_its_variable_is_known_to_be_public() {
    assert_advises("plan -var a=secret -var secret", Apply, "apply -var='a=...'");
}

#[test]
fn repeated_run_keeps_its_goal_and_extent() {
    for (run, expected) in [
        ("plan -target=a.b -replace=a.b", "apply -target=a.b -replace=a.b"),
        ("apply -renew-only -parallelism=1", "apply -renew-only -parallelism=1"),
        ("destroy -target=module.a", "destroy -target=module.a"),
        ("plan -destroy", "destroy"),
        ("apply saved.plan", "plan -out=FILE"),
    ] {
        assert_advises(run, Apply.scope(SameRun), expected);
    }
    assert_advises("destroy", Plan.scope(SameRun), "plan -destroy");
}

#[test]
fn repair_keeps_exclusions_and_clusters_but_no_narrower_target() {
    let renew = || Apply.with(Argument::RenewOnly);
    assert_advises("plan -exclude=a.b -replace=c.d", renew(), "apply -exclude=a.b -renew-only");
    assert_advises("plan -exclude=a.b", Restore, "restore");
    assert_advises("plan -exclude=a.b", Plan.scope(AsWritten), "plan");
    let targeted = Apply.with(Argument::Target("c.d".into()));
    assert_advises("plan -exclude=a.b", targeted, "apply -target='c.d'");
    assert_advises("plan -target=a.b", renew(), "apply -renew-only");
    assert_advises("reboot -target=module.a", Apply, "apply -target=module.a");
    assert_advises("reboot -target=module.a", Etcdctl.with("x"), "etcdctl -target=module.a x");
}

#[test]
fn only_a_command_that_loses_its_limit_gets_a_caution() {
    let run = invocation("quorate plan -target=a.b");
    let has_caution = |help: Help| run.help(&help).ends_with(WIDER);
    assert!(has_caution(Apply.into()));
    assert!(!has_caution(Apply.scope(SameRun).into()));
    assert!(!has_caution(Apply.with(Argument::Target("a.b".into())).into()));
    assert!(!has_caution(Status.into()));
}

#[test]
fn survivors_stay_excluded_only_in_the_same_restore() {
    let run = "restore -powered-off=a -exclude-survivor=c -etcd-only -confirm=x";
    let resumed = "restore -powered-off=a -exclude-survivor=c -etcd-only";
    assert_advises(run, Restore.scope(SameRun), resumed);
    assert_advises(run, Restore.with("f"), "restore -powered-off=a -etcd-only f");
    assert_advises("restore old.db", Restore.scope(SameRun), "restore");
}

#[test]
fn no_command_assumes_a_state_that_the_run_lacks() {
    assert_advises("status ops@h", SnapshotSave, "snapshot save -host=ops@h");
    assert_advises("snapshot save -host=ops@h", Status, "status ops@h");
    assert_advises("status ops@h", Status.with(Argument::Host("i".into())), "status i");
    assert_advises("snapshot verify latest -host=infra0", Status, "status");
    let run = invocation("quorate status ops@h");
    assert!(run.help(&Plan.into()).ends_with("first run: quorate adopt ops@h"));
    assert_eq!(run.help(&Status.into()), "quorate status ops@h");
}
