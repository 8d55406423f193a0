use quorate_engine::value::Type;

use super::*;
use crate::testing::{but, lines, make, plan, plan_at};

const DAY: i64 = 86_400;

fn config() -> Value {
    Value::object([("algorithm", "ECDSA-P256".into())])
}

#[test]
fn ca_is_generated_once() {
    let ca = PkiCa;
    let planned = plan(&ca, &config(), None).unwrap();
    assert_eq!(
        lines(&planned.steps),
        ["generate ECDSA-P256 key", "sign CA certificate of etcd-ca"]
    );
    assert!(planned.after.attr("sealed_key").unwrap().is_unknown());

    let made = make(&ca, &config(), None).after;
    assert!(made.is_wholly_known());
    let info = Certificate::from_pem(attrs::text(&made, "certificate_pem").unwrap()).unwrap();
    assert_eq!(info.info().unwrap().subject, "CN=etcd-ca");
    assert!(attrs::text(&made, "sealed_key").unwrap().starts_with("-----BEGIN AGE"));

    assert_eq!(ca.seen(&made, &[]), Seen::Present(made.clone()));
    let again = plan(&ca, &config(), Some(&made)).unwrap();
    assert_eq!((&again.after, again.steps.len()), (&made, 0));
    assert_eq!(again.warnings, []);
}

#[test]
fn lifetime_change_applies_to_next_ca() {
    let made = make(&PkiCa, &config(), None).after;
    let longer = attrs::with(&config(), [("validity_hours", 200_000.into())]);
    let planned = plan(&PkiCa, &longer, Some(&made)).unwrap();
    assert_eq!(planned.steps, []);
    assert!(planned.notes[0].starts_with("this CA still expires on "), "{:?}", planned.notes);
}

#[test]
fn expiring_ca_produces_warning() {
    let ca = PkiCa;
    let made = make(&ca, &config(), None).after;
    let later = crate::testing::NOW + 3000 * DAY;
    let planned = plan_at(&ca, &config(), Some(&made), later).unwrap();
    assert_eq!(planned.warnings[0].detail, "CN=etcd-ca: expires in 650 days.");
}

fn given() -> Value {
    let now = moment(crate::testing::NOW);
    let authority = generated(
        &Value::object([
            ("common_name", "ours".into()),
            ("algorithm", "ECDSA-P256".into()),
            ("validity_hours", 87_600.into()),
        ]),
        now,
    )
    .unwrap();
    Value::object([
        ("certificate_pem", authority.certificate().to_pem().into()),
        ("private_key_pem", Value::string(&*authority.key().to_pem()).sensitive()),
    ])
}

#[test]
fn a_ca_is_adopted_and_its_key_never_shown() {
    let ca = PkiCa;
    let config = given();
    let planned = plan(&ca, &config, None).unwrap();
    assert_eq!(lines(&planned.steps), ["adopt the given CA certificate and key"]);
    assert!(attrs::text(&planned.after, "fingerprint").is_some());
    let made = make(&ca, &config, None).after;
    let shown = format!("{planned:?} {made:?}");
    assert!(!shown.contains("EC PRIVATE KEY"), "{shown}");
    let again = plan(&ca, &config, Some(&made)).unwrap();
    assert_eq!((&again.after, again.steps.len()), (&made, 0));
    let pem = format!("\n{}\n", attrs::text(&config, "certificate_pem").unwrap());
    for written in [pem.into(), Value::unknown(Type::String)] {
        let config = but(&config, [("certificate_pem", written)]);
        let again = plan(&ca, &config, Some(&made)).unwrap();
        assert_eq!((&again.after, again.steps.len()), (&made, 0));
    }
}

#[test]
fn existing_ca_cannot_be_changed_in_place() {
    let ca = PkiCa;
    let made = make(&ca, &config(), None).after;
    let renamed = but(&config(), [("common_name", "other-ca".into())]);
    let rekeyed = but(&config(), [("algorithm", "RSA-2048".into())]);
    let other = given();
    let part = |name| (name, other.attr(name).cloned().unwrap());
    let given = but(&config(), ["certificate_pem", "private_key_pem"].map(part));
    for (attr, config) in
        [("common_name", renamed), ("algorithm", rekeyed), ("certificate_pem", given)]
    {
        let refusal = plan(&ca, &config, Some(&made)).unwrap_err();
        assert_eq!(refusal.attr, Some(attr));
        assert_eq!(refusal.diagnostic.summary, "Cannot change a CA in place");
        assert!(refusal.diagnostic.detail.contains("Nothing was changed"));
    }
    assert!(!ca.schema().attrs.iter().any(|attr| attr.replaces));
}

#[test]
fn key_can_be_added_to_imported_ca() {
    let ca = PkiCa;
    let whole = given();
    let alone = attrs::with(&whole, [("private_key_pem", Value::NULL.sensitive())]);
    let seen = ca.import("etcd-ca", &crate::testing::propose(ca.schema(), &alone, None)).unwrap();
    assert!(ca.import("other", &alone).is_err());
    for prior in [make(&ca, &alone, None).after, ca.complete_import(seen).unwrap()] {
        assert!(attrs::is_empty(&prior, "sealed_key") && !attrs::is_empty(&prior, "fingerprint"));
        let again = plan(&ca, &alone, Some(&prior)).unwrap();
        assert_eq!((&again.after, again.steps.len()), (&prior, 0));
        let made = make(&ca, &whole, Some(&prior)).after;
        assert!(attrs::text(&made, "sealed_key").is_some());
        assert_eq!(plan(&ca, &alone, Some(&made)).unwrap().after, made);
    }
}

#[test]
fn key_without_matching_certificate_is_rejected() {
    let ca = PkiCa;
    let whole = given();
    let key = attrs::with(&whole, [("certificate_pem", Value::NULL)]);
    let refusals = ca.check(&key);
    assert_eq!(refusals.iter().map(|r| r.attr).collect::<Vec<_>>(), [Some("private_key_pem")]);
    assert!(ca.check(&whole).is_empty());
    let mixed = attrs::with(
        &whole,
        [("certificate_pem", given().attr("certificate_pem").cloned().unwrap())],
    );
    let refusal = plan(&ca, &mixed, None).unwrap_err();
    let shown = format!("{refusal:?}");
    assert!(shown.contains("does not belong"), "{shown}");
    assert!(!shown.contains("EC PRIVATE KEY"));
}

#[test]
fn settings_are_checked() {
    let ca = PkiCa;
    for (name, value) in [("algorithm", "RSA".into()), ("validity_hours", 0.into())] {
        let refusals = ca.check(&Value::object([(name, value)]));
        assert_eq!(refusals.iter().map(|r| r.attr).collect::<Vec<_>>(), [Some(name)]);
    }
}
