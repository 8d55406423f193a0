use std::sync::Arc;

use quorate_engine::world::Expect;

use super::*;
use crate::pki::PkiCa;
use crate::testing::{
    NOW, PlanCase, but, file_reply, host_value, lines, make, plan, plan_at, propose,
};
use crate::tls::PrivateKey;

const DAY: i64 = 86_400;
const CRT: &str = "/etc/kubernetes/pki/etcd/server.crt";
const KEY: &str = "/etc/kubernetes/pki/etcd/server.key";

fn ca() -> Value {
    let settings = [("algorithm", Value::string("ECDSA-P256"))];
    make(&PkiCa, &Value::object(settings), None).after
}

fn config() -> Value {
    Value::object([
        ("host", host_value("infra0")),
        ("ca", ca()),
        ("profile", "server".into()),
        ("name", "infra0".into()),
        ("address", "10.0.0.6".into()),
        ("algorithm", "ECDSA-P256".into()),
    ])
}

struct Made {
    config: Value,
    object: Value,
    crt: Arc<[u8]>,
    key: Arc<[u8]>,
}

fn made() -> Made {
    let config = config();
    let realized = make(&PkiCertificate::default(), &config, None);
    let content = |wanted: &str| {
        let found = realized.steps.iter().find_map(|step| match &step.op {
            Op::WriteFile { path, content, .. } if path == wanted => content.bytes(),
            _ => None,
        });
        Arc::from(found.unwrap())
    };
    Made { config, crt: content(CRT), key: content(KEY), object: realized.after }
}

impl Made {
    fn seen(&self, crt: Option<(&[u8], u32)>, key: Option<(&[u8], u32)>) -> Seen {
        let reply = |file: Option<(&[u8], u32)>| match file {
            Some((content, mode)) => file_reply(content, mode),
            None => Reply::Absent,
        };
        PkiCertificate::default().seen(&self.object, &[reply(crt), reply(key)])
    }

    /// Returns the notes and the number of steps that are planned for the given files.
    fn plan_for(
        &self,
        crt: Option<(&[u8], u32)>,
        key: Option<(&[u8], u32)>,
    ) -> (Vec<String>, usize) {
        let Seen::Present(prior) = self.seen(crt, key) else { panic!("absent") };
        let planned = plan(&PkiCertificate::default(), &self.config, Some(&prior)).unwrap();
        let steps = planned.steps.len();
        (reasons(planned), steps)
    }
}

/// Returns the reasons for reissuing, without the final note about restarts.
fn reasons(planned: Planned) -> Vec<String> {
    let mut notes = planned.notes;
    if !notes.is_empty() {
        let consequence = notes.pop();
        assert_eq!(
            consequence.as_deref(),
            Some("no restart needed: etcd reloads the certificate for each new connection")
        );
    }
    notes
}

#[test]
fn certificate_is_issued_with_its_key() {
    let planned = plan(&PkiCertificate::default(), &config(), None).unwrap();
    assert_eq!(
        lines(&planned.steps),
        [
            "generate ECDSA-P256 key",
            "sign server certificate of infra0",
            "write /etc/kubernetes/pki/etcd/server.key (0600 root:root)",
            "write /etc/kubernetes/pki/etcd/server.crt (0644 root:root)",
        ]
    );
    let Made { config, object, crt, key } = made();
    assert!(object.is_wholly_known(), "{object:?}");
    let text = std::str::from_utf8(&crt).unwrap();
    let certificate = Certificate::from_pem(text).unwrap();
    let authority = config.attr("ca").and_then(|ca| attrs::text(ca, "certificate_pem")).unwrap();
    certificate.verify_chain(&[], &Certificate::from_pem(authority).unwrap()).unwrap();
    let info = certificate.info().unwrap();
    assert_eq!(info.subject, "CN=infra0");
    assert!(info.alt_names.contains(&"IP:10.0.0.6".to_owned()));
    assert!(PrivateKey::from_pem(std::str::from_utf8(&key).unwrap()).is_ok());
    assert_eq!(attrs::text(&object, "fingerprint"), Some(&*info.fingerprint));
}

#[test]
fn key_is_never_shown_or_stored() {
    let config = config();
    let realized = make(&PkiCertificate::default(), &config, None);
    let shown = format!("{realized:?}");
    assert!(!shown.contains("PRIVATE KEY"), "{shown}");
    assert!(shown.contains("secret"));
    assert!(realized.after.attr("ca").unwrap().attr("sealed_key").is_none());
}

#[test]
fn replaced_certificate_is_reported_with_its_wrong_address_or_expiry() {
    let made = made();
    let reason = |address: &str, now: i64| {
        let config = attrs::with(&made.config, [("address", address.into())]);
        let other = make(&PkiCertificate::default(), &config, None).after;
        let pem = attrs::text(&other, "certificate_pem").unwrap();
        let seen = made.seen(Some((pem.as_bytes(), 0o644)), Some((b"its key", 0o600)));
        let Seen::Present(prior) = seen else { panic!("absent") };
        renewal::reason(&prior, &made.object, now).unwrap()
    };
    assert!(reason("10.0.0.7", NOW).ends_with("one that is for 10.0.0.7, not for 10.0.0.6"));
    assert!(reason("10.0.0.6", NOW + 400 * DAY).contains("one that expired on 20"));
    assert_eq!(reason("10.0.0.6", NOW), format!("new key: {KEY} was modified"));
}

#[test]
fn drift_triggers_reissue_or_rewrite() {
    let made = made();
    let crt = Some((&*made.crt, 0o644));
    let key = Some((&*made.key, 0o600));
    assert_eq!(made.seen(crt, key), Seen::Present(made.object.clone()));
    assert_eq!(made.seen(None, None), Seen::Absent);
    let note = |text: &str| (vec![text.to_owned()], 4);
    assert_eq!(made.plan_for(crt, key), (vec![], 0));
    assert_eq!(made.plan_for(crt, None), note(&format!("new key: {KEY} is missing")));
    assert_eq!(
        made.plan_for(crt, Some((b"other", 0o600))),
        note(&format!("new key: {KEY} was modified"))
    );
    assert_eq!(
        made.plan_for(crt, Some((&made.key, 0o644))),
        note(&format!("new key: {KEY} had the wrong mode or owner"))
    );
    assert_eq!(made.plan_for(None, key), note("reissued: the certificate is missing"));
    assert_eq!(
        made.plan_for(Some((b"x", 0o644)), key),
        note("reissued: the certificate was modified")
    );
    // If only the mode or formatting differs, the file is rewritten without reissuing.
    assert_eq!(made.plan_for(Some((&made.crt, 0o600)), key), (vec![], 1));
    let commented = [b"# by hand\n", &*made.crt].concat();
    assert_eq!(made.plan_for(Some((&commented, 0o644)), key), (vec![], 1));
}

#[test]
fn configuration_changes_reissue_only_when_needed() {
    let Made { config, object, .. } = made();
    let resource = PkiCertificate::default();
    let notes = |change: [(&'static str, Value); 1]| {
        reasons(plan(&resource, &but(&config, change), Some(&object)).unwrap())
    };
    assert_eq!(notes([("address", "10.0.0.7".into())]), ["reissued: address changes"]);
    assert_eq!(notes([("sans", Value::tuple(["a".into()]))]), ["reissued: sans changes"]);
    assert_eq!(notes([("ca", ca())]), ["reissued: the CA changes"]);
    let resealed = but(config.attr("ca").unwrap(), [("sealed_key", "age text".into())]);
    let planned = plan(&resource, &but(&config, [("ca", resealed)]), Some(&object)).unwrap();
    assert_eq!((planned.after, planned.steps), (object.clone(), vec![]));

    let elsewhere = attrs::with(&host_value("infra0"), [("address", "10.0.0.9".into())]);
    let planned = plan(&resource, &but(&config, [("host", elsewhere)]), Some(&object)).unwrap();
    assert_eq!(planned.replace.as_deref(), Some("it moves to another host"));
    let other_user = attrs::with(&host_value("infra0"), [("user", "ops".into())]);
    let planned = plan(&resource, &but(&config, [("host", other_user)]), Some(&object)).unwrap();
    assert_eq!((planned.replace, planned.steps), (None, vec![]));
    let dir = but(&config, [("certificates_dir", "/srv".into())]);
    let planned = plan(&resource, &dir, Some(&object)).unwrap();
    assert_eq!(attrs::text(&planned.after, "key_path"), Some("/srv/etcd/server.key"));
    assert!(resource.schema().attr("key_path").unwrap().replaces);
}

#[test]
fn equivalent_names_cause_no_change() {
    let texts = |names: &[&str]| Value::tuple(names.iter().map(|name| (*name).into()));
    let resource = PkiCertificate::default();
    let config = but(&config(), [("sans", texts(&["b.example.org", "10.0.0.9", "fd00::9"]))]);
    let object = make(&resource, &config, None).after;
    for (name, value) in [
        ("sans", texts(&["fd00:0::9", "10.0.0.9", "b.example.org"])),
        ("sans", texts(&["b.example.org", "10.0.0.9", "fd00::9", "10.0.0.9"])),
        ("sans", texts(&["b.example.org", "10.0.0.9", "fd00::9", "localhost", "infra0"])),
        ("name", "Infra0".into()),
        ("uses", texts(&["client", "server", "client"])),
    ] {
        let planned = plan(&resource, &but(&config, [(name, value)]), Some(&object)).unwrap();
        assert_eq!((planned.after, planned.steps), (object.clone(), vec![]), "{name}");
    }
    let other = but(&config, [("sans", texts(&["10.0.0.9", "fd00::9"]))]);
    let planned = plan(&resource, &other, Some(&object)).unwrap();
    assert_eq!(reasons(planned), ["reissued: sans changes"]);
    // Swapping `name` and `sans` changes which member the certificate identifies.
    let swapped = but(&config, [("name", "b.example.org".into()), ("sans", texts(&["infra0"]))]);
    let planned = plan(&resource, &swapped, Some(&object)).unwrap();
    assert_eq!(reasons(planned), ["reissued: name changes"]);
}

#[test]
fn certificate_has_both_addresses_during_address_change() {
    let moved = but(&config(), [("address", "10.0.0.7".into())]);
    let names = |object: &Value| {
        let pem = attrs::text(object, "certificate_pem").unwrap();
        Certificate::from_pem(pem).unwrap().info().unwrap().alt_names
    };
    let [old, new] = ["IP:10.0.0.6", "IP:10.0.0.7"].map(str::to_owned);
    let both = make(&PkiCertificate::default(), &moved, Some(&made().object)).after;
    assert!([&old, &new].iter().all(|name| names(&both).contains(name)), "{:?}", names(&both));
    assert!(plan(&PkiCertificate::default(), &moved, Some(&both)).unwrap().steps.is_empty());
    let renamed = but(&moved, [("sans", crate::testing::list(["a"]))]);
    let next = make(&PkiCertificate::default(), &renamed, Some(&both)).after;
    assert!(!names(&next).contains(&old), "{:?}", names(&next));
}

#[test]
fn a_window_as_long_as_the_lifetime_is_refused() {
    let resource = PkiCertificate::default();
    for (window, lifetime, accepted) in
        [(8_759, None, true), (8_760, None, false), (24, Some(24), false), (0, Some(24), true)]
    {
        let lifetime = lifetime.map(|hours: i64| ("validity_hours", hours.into()));
        let config = but(&config(), [("renew_before_hours", window.into())]);
        let config = attrs::with(&config, lifetime);
        let refused = resource.check(&config).into_iter().map(|refusal| refusal.attr);
        let expected = if accepted { vec![] } else { vec![Some("renew_before_hours")] };
        assert_eq!(refused.collect::<Vec<_>>(), expected, "{window}");
        assert_eq!(plan(&resource, &config, None).is_ok(), accepted, "{window}");
    }
}

#[test]
fn not_yet_valid_certificate_is_reissued() {
    let Made { config, object, .. } = made();
    let early = |seconds: i64| {
        plan_at(&PkiCertificate::default(), &config, Some(&object), NOW - seconds).map(reasons)
    };
    // Certificates are backdated by five minutes, and as much clock skew is tolerated.
    assert_eq!(early(600).unwrap(), [""; 0]);
    // The CA is not yet valid either, so nothing can be signed.
    let refusal = early(86_400).unwrap_err();
    assert_eq!(refusal.diagnostic.summary, "The CA cannot sign");
    assert!(refusal.diagnostic.detail.contains("not valid before"), "{refusal:?}");

    // A CA that is created in this run is newer than the plan.
    assert!(plan_at(&PkiCertificate::default(), &config, None, NOW - 86_400).is_ok());

    let later = NOW + 30 * DAY;
    let begin = attrs::with(&object, [("not_before", "2030-01-01T00:00:00Z".into())]);
    let end = attrs::with(&begin, [("not_after", "2031-01-01T00:00:00Z".into())]);
    let planned = plan_at(&PkiCertificate::default(), &config, Some(&end), later).unwrap();
    assert_eq!(reasons(planned), ["reissued: not valid before 2030-01-01T00:00:00Z"]);
}

/// If the local clock or the host's clock is wrong, peers would reject the new certificate.
#[test]
fn issuing_is_refused_if_clock_skew_invalidates_certificate() {
    let Made { config, object, .. } = made();
    let with = |offset: i64| {
        let facts = [("clock_offset_ms", (offset * 1000).into())];
        let host = attrs::with(&host_value("infra0"), facts);
        let config = attrs::with(&config, [("host", host)]);
        plan_at(&PkiCertificate::default(), &config, Some(&object), NOW + 345 * DAY)
    };
    for offset in [-300, 0, 86_400] {
        assert!(with(offset).is_ok(), "{offset}");
    }
    for (offset, words) in [(-400 * DAY, "400 days behind"), (366 * DAY, "366 days ahead of")] {
        let refusal = with(offset).unwrap_err();
        assert!(refusal.diagnostic.detail.contains(words), "{refusal:?}");
    }
}

#[test]
fn a_certificate_is_renewed_in_time() {
    let Made { config, object, .. } = made();
    let resource = PkiCertificate::default();
    let at = |days: i64| plan_at(&resource, &config, Some(&object), NOW + days * DAY).unwrap();
    assert_eq!(reasons(at(250)), [""; 0]);
    assert_eq!(reasons(at(345)), ["renewed: expires in 20 days, less than 30% of its lifetime"]);
    assert_eq!(reasons(at(400)), ["renewed: expired 35 days ago"]);
    let expects: Vec<_> = at(345)
        .steps
        .into_iter()
        .filter_map(|step| match step.op {
            Op::WriteFile { expect, .. } => Some(matches!(expect, Expect::Sha256(_))),
            _ => None,
        })
        .collect();
    assert_eq!(expects, [true, true]);
}

#[test]
fn lifetime_change_applies_to_next_certificate() {
    let Made { config, object, .. } = made();
    let month = but(&config, [("validity_hours", 720.into())]);
    let planned = plan_at(&PkiCertificate::default(), &month, Some(&object), NOW + DAY).unwrap();
    assert_eq!((planned.steps.len(), planned.notes.len()), (0, 1));
    // Renewal starts when 30 % of the new lifetime is left.
    let expected = "the next certificate will be valid for 720 hours: this one is due for renewal \
                    on 2026-12-23";
    assert!(planned.notes[0].starts_with(expected), "{:?}", planned.notes);
    let again =
        plan_at(&PkiCertificate::default(), &month, Some(&planned.after), NOW + DAY).unwrap();
    assert_eq!(again.notes, [""; 0]);
}

#[test]
fn profiles_have_default_paths_and_required_attributes() {
    let resource = PkiCertificate::default();
    for (profile, crt) in [
        ("peer", "/etc/kubernetes/pki/etcd/peer.crt"),
        ("healthcheck-client", "/etc/kubernetes/pki/etcd/healthcheck-client.crt"),
        ("apiserver-etcd-client", "/etc/kubernetes/pki/apiserver-etcd-client.crt"),
    ] {
        let planned = plan(&resource, &but(&config(), [("profile", profile.into())]), None);
        assert_eq!(attrs::text(&planned.unwrap().after, "cert_path"), Some(crt));
    }
    let at = |change: [(&'static str, Value); 1]| {
        resource.check(&but(&config(), change)).into_iter().map(|r| r.attr).collect::<Vec<_>>()
    };
    assert_eq!(at([("profile", "x".into())]), [Some("profile"), Some("cert_path")]);
    assert_eq!(at([("profile", "custom".into())]), [Some("cert_path")]);
    assert_eq!(at([("address", Value::NULL)]), [Some("address")]);
    assert_eq!(at([("sans", Value::tuple(["10.0.0.300".into()]))]), [Some("sans")]);
    assert_eq!(at([("address", Value::unknown(Type::String))]), []);
}

#[test]
fn a_ca_without_its_key_cannot_sign() {
    let config = config();
    let planned = plan(&PkiCertificate::default(), &config, None).unwrap();
    let ca = but(config.attr("ca").unwrap(), [("sealed_key", Value::NULL)]);
    let config = but(&config, [("ca", ca)]);
    let request = RealizeRequest { config, prior: None, planned };
    let env = crate::testing::TestEnv::shared();
    let refusal = PkiCertificate::default().realize(request, env).unwrap_err();
    assert_eq!(refusal.diagnostic.summary, "The CA cannot sign");
}

#[test]
fn destroy_removes_both_files() {
    let Made { object, .. } = made();
    let steps = PkiCertificate::default().destroy(&DestroyRequest::of(&object));
    let [crt, key] = [CRT, KEY].map(|path| format!("remove {path}"));
    let dir = "remove directory /etc/kubernetes/pki/etcd if empty".to_owned();
    assert_eq!(lines(&steps), [crt, key, dir]);
}

/// kubeadm renewed the certificate, so the dates in the state are stale.
#[test]
fn externally_renewed_certificate_is_kept() {
    let Made { config, object, .. } = made();
    let config = but(&config, [("keep_existing_config", true.into())]);
    let dates = [("not_before", "2020-01-01T00:00:00Z"), ("not_after", "2021-01-01T00:00:00Z")];
    let prior = but(&object, dates.map(|(name, date)| (name, date.into())));
    let planned = plan(&PkiCertificate::default(), &config, Some(&prior)).unwrap();
    assert_eq!(lines(&planned.steps), [""; 0]);
}

#[test]
fn imported_certificate_keeps_its_subject_until_the_configured_one_changes() {
    let made = made();
    let subject_after = |config: &Value, prior: &Value| {
        let after = make(&PkiCertificate::default(), config, Some(prior)).after;
        let pem = attrs::text(&after, "certificate_pem").unwrap();
        Certificate::from_pem(pem).unwrap().info().unwrap().subject
    };
    let import = |config: &Value| {
        let unread = PkiCertificate::default()
            .import(CRT, &plan(&PkiCertificate::default(), config, None).unwrap().after);
        let replies = [file_reply(&made.crt, 0o644), file_reply(&made.key, 0o600)];
        let Seen::Present(seen) = PkiCertificate::default().seen(&unread.unwrap(), &replies) else {
            panic!()
        };
        PkiCertificate::default().complete_import(seen).unwrap()
    };
    let config = but(&made.config, [("name", "other".into())]);
    let imported = import(&config);
    assert_eq!(subject_after(&config, &imported), "CN=infra0");
    assert_eq!(subject_after(&but(&config, [("name", "third".into())]), &imported), "CN=third");

    let steps = lines(&plan(&PkiCertificate::default(), &config, Some(&imported)).unwrap().steps);
    assert!(steps[1].ends_with("with the subject CN=infra0 from the state"), "{steps:?}");

    // The configured CA did not sign that subject.
    let config = but(&config, [("ca", ca())]);
    assert_eq!(subject_after(&config, &import(&config)), "CN=other");
}

#[test]
fn certificate_that_kubeadm_renewed_is_accepted() {
    let made = made();
    let steps_after_renewal = |change: (&'static str, Value), has_key: bool| {
        let longer = ("validity_hours", Value::from(9000));
        let renewed =
            make(&PkiCertificate::default(), &but(&made.config, [longer, change]), None).steps;
        let files = renewed.iter().filter_map(|step| match &step.op {
            Op::WriteFile { content, .. } => content.bytes(),
            _ => None,
        });
        let [key, crt] = files.collect::<Vec<_>>()[..] else { panic!("expected two files") };
        let key = if has_key { key } else { b"another key" };
        made.plan_for(Some((crt, 0o644)), Some((key, 0o600))).1
    };
    let same = || ("name", Value::from("infra0"));
    assert_eq!(steps_after_renewal(same(), true), 0);
    assert_ne!(steps_after_renewal(same(), false), 0);
    for other in [("name", "infra1".into()), ("ca", ca()), ("validity_hours", 5000.into())] {
        assert_ne!(steps_after_renewal(other, true), 0);
    }
}

/// The certificates of an adopted cluster can share a subject.
#[test]
fn names_are_copied_only_from_a_certificate_whose_key_the_host_had() {
    let made = made();
    let other = but(&made.config, [("sans", crate::testing::list(["other.example"]))]);
    let steps = make(&PkiCertificate::default(), &other, None).steps;
    let files = steps.iter().filter_map(|step| match &step.op {
        Op::WriteFile { content, .. } => content.bytes(),
        _ => None,
    });
    let [key, crt] = files.collect::<Vec<_>>()[..] else { panic!("expected two files") };
    let subject = [("common_name", "infra0".into()), ("organizations", Value::tuple([]))];
    let imported = but(&made.object, [("imported_subject", Value::object(subject))]);
    let reissue = |recorded: &Value, key: Reply| {
        let seen = PkiCertificate::default().seen(recorded, &[file_reply(crt, 0o644), key]);
        let Seen::Present(prior) = seen else { panic!("absent") };
        let warnings =
            plan(&PkiCertificate::default(), &made.config, Some(&prior)).unwrap().warnings;
        let after = make(&PkiCertificate::default(), &made.config, Some(&prior)).after;
        let new = Certificate::from_pem(attrs::text(&after, "certificate_pem").unwrap()).unwrap();
        let is_reported =
            warnings.iter().any(|warning| warning.detail.ends_with("DNS:other.example."));
        (new.info().unwrap().alt_names.contains(&"DNS:other.example".to_owned()), is_reported)
    };
    assert_eq!(reissue(&imported, file_reply(&made.key, 0o600)), (false, true));
    assert_eq!(reissue(&imported, Reply::Absent), (false, true));
    assert_eq!(reissue(&imported, file_reply(key, 0o600)), (true, false));

    // The key was lost after the state recorded the certificate or its key.
    let info = Certificate::from_pem(std::str::from_utf8(crt).unwrap()).unwrap().info().unwrap();
    for recorded in
        [("fingerprint", info.fingerprint), ("public_key_fingerprint", info.key_fingerprint)]
    {
        let recorded = but(&imported, [(recorded.0, recorded.1.into())]);
        assert_eq!(reissue(&recorded, Reply::Absent), (true, false));
    }
}

/// Returns the configuration of [`made`], with a sign command in place of the CA's key.
fn with_sign_command(config: &Value) -> Value {
    let command = [("sealed_key", Value::NULL), ("sign_command", "vault".into())];
    but(config, [("ca", but(config.attr("ca").unwrap(), command))])
}

#[test]
fn restore_needs_a_sign_command_only_for_a_certificate_that_is_about_to_expire() {
    let Made { config, object, .. } = made();
    let config = with_sign_command(&config);
    let resource = PkiCertificate::default();
    let proposed = propose(resource.schema(), &config, Some(&object));
    for (is_part_of_restore, seconds_left, needs_command) in [
        (false, 20 * DAY, true),
        (true, 20 * DAY, false),
        (true, 600, true),
        (true, -DAY, true),
        // The restore has signed it an hour after it started.
        (true, 365 * DAY + 3600, false),
    ] {
        let now = NOW + 365 * DAY - seconds_left;
        let case = PlanCase::of(&config).proposed(&proposed).prior(&object).at(now);
        let planned = resource.plan(&PlanRequest { is_part_of_restore, ..case.request() }).unwrap();
        assert_eq!(planned.signed_by.is_some(), needs_command, "{seconds_left}");
        assert_eq!(planned.steps.is_empty(), !needs_command, "{seconds_left}");
    }
}

#[test]
fn shortened_certificate_is_renewed_by_its_real_lifetime() {
    let Made { config, object, .. } = made();
    let resource = PkiCertificate::default();
    for (window_days, age_days, is_due) in
        [(900, 1, true), (300, 60, false), (300, 70, true), (150, 210, false), (150, 220, true)]
    {
        let window = ("renew_before_hours", Value::from(window_days * 24_i64));
        let config = but(&with_sign_command(&config), [("validity_hours", 87_600.into()), window]);
        let planned = plan_at(&resource, &config, Some(&object), NOW + age_days * DAY).unwrap();
        assert_eq!(planned.signed_by.is_some(), is_due, "{window_days}, {age_days}");
    }
}

#[test]
fn short_certificate_is_due_unless_the_next_one_would_be_as_short() {
    let resource = PkiCertificate::default();
    let yearly = config();
    let short = but(&yearly, [("validity_hours", 48.into())]);
    let object = make(&resource, &short, None).after;
    let planned = |config: &Value| plan(&resource, config, Some(&object)).unwrap();
    assert_eq!(lines(&planned(&short).steps), [""; 0]);
    assert_eq!(lines(&planned(&with_sign_command(&yearly)).steps), [""; 0]);
    let expected = "renewed: expires in 2 days, less than 30% of validity_hours";
    assert_eq!(reasons(planned(&yearly)), [expected]);
}
