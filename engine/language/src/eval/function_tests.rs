//! Tests of behavior common to all functions: unknown and sensitive values, files and limits.

use std::sync::Arc;

use super::check_calls::{function, function_names};
use crate::context::{Ambient, FileError, Files};
use crate::value::{Type, Unknown, UnknownCause, Value};

#[derive(Debug)]
struct Directory;

impl Files for Directory {
    fn read(&self, path: &str) -> Result<Arc<[u8]>, FileError> {
        match path {
            "a.txt" => Ok(b"hello".as_slice().into()),
            "b.bin" => Ok([0xFF].as_slice().into()),
            "locked" => Err(FileError::Unreadable(path.into(), "permission denied".into())),
            _ => Err(FileError::Absent(path.into())),
        }
    }
}

fn run(name: &str, args: &[Value]) -> Result<Value, String> {
    let ambient = Ambient { files: Arc::new(Directory), ..Ambient::default() };
    let function = function(name).ok_or("there is no such function")?;
    function.call(args, &ambient).map_err(|error| error.message.into_owned())
}

fn pending_unknown(ty: Type) -> Value {
    let cause = Some(UnknownCause::Attribute("pki_ca.etcd".into()));
    Unknown { cause, ..Unknown::of(ty).never_null() }.value()
}

#[test]
fn files_are_read_through_the_snapshot() {
    assert_eq!(run("file", &["a.txt".into()]), Ok("hello".into()));
    assert_eq!(run("filebase64", &["b.bin".into()]), Ok("/w==".into()));
    assert_eq!(run("filesha256", &["a.txt".into()]), run("sha256", &["hello".into()]));
    assert_eq!(run("fileexists", &["a.txt".into()]), Ok(true.into()));
    assert_eq!(run("fileexists", &["z".into()]), Ok(false.into()));
    assert!(run("file", &["b.bin".into()]).unwrap_err().contains("not valid UTF-8"));
    assert!(run("file", &["z".into()]).unwrap_err().contains("no file exists at \"z\""));
    assert!(run("fileexists", &["locked".into()]).unwrap_err().contains("permission denied"));
}

#[test]
fn unknown_arguments_give_unknown_results_with_a_cause() {
    let result = run("upper", &[pending_unknown(Type::String).sensitive()]).expect("a value");
    assert_eq!(result, pending_unknown(Type::String).sensitive());
    let list = Value::tuple([pending_unknown(Type::String), "b".into()]);
    assert!(run("join", &[",".into(), list.clone()]).expect("a value").is_unknown());
    assert_eq!(run("length", std::slice::from_ref(&list)), Ok(2.into()));
    assert_eq!(run("element", &[list.clone(), 1.into()]), Ok("b".into()));
    assert_eq!(run("contains", &[list.clone(), "b".into()]), Ok(true.into()));
    assert!(run("contains", &[list.clone(), "c".into()]).expect("a value").is_unknown());
    assert!(run("jsonencode", &[list]).expect("a value").is_unknown());
    let bools = Value::tuple([pending_unknown(Type::Bool), true.into()]);
    assert_eq!(run("anytrue", std::slice::from_ref(&bools)), Ok(true.into()));
    assert!(run("alltrue", &[bools]).expect("a value").is_unknown());
}

#[test]
fn secrets_stay_out_of_messages() {
    let secret = Value::from("tell no-one").sensitive();
    for (name, args) in [
        ("base64decode", vec![secret.clone()]),
        ("cidrhost", vec![secret.clone(), 1.into()]),
        ("jsondecode", vec![secret.clone()]),
        ("lookup", vec![Value::object::<&str>([]), secret.clone()]),
        ("tonumber", vec![secret.clone()]),
        ("file", vec![secret.clone()]),
        ("yamldecode", vec![Value::from("[tell no-one").sensitive()]),
        ("regex", vec![Value::from("(tell no-one").sensitive(), "a".into()]),
    ] {
        let message = run(name, &args).expect_err(name);
        assert!(!message.contains("tell"), "{name}: {message}");
    }
}

#[test]
fn oversized_results_are_rejected() {
    let long = Value::from("\n".repeat(1 << 10));
    let many = Value::tuple((0..1 << 11).map(Value::from));
    for (name, args) in [
        ("indent", vec![i64::MAX.into(), long.clone()]),
        ("indent", vec![(1_i64 << 20).into(), long]),
        ("format", vec!["%9999999999s".into(), "a".into()]),
        ("range", vec![i64::MAX.into()]),
        ("setproduct", vec![many.clone(), many]),
        ("yamldecode", vec![aliases().into()]),
        ("jsondecode", vec!["[".repeat(100_000).into()]),
        ("yamldecode", vec!["[".repeat(100_000).into()]),
        ("yamldecode", vec![long_text_with_aliases().into()]),
        ("split", vec!["".into(), "x".repeat((1 << 20) + 1).into()]),
        ("regexall", vec!["".into(), "x".repeat((1 << 20) + 1).into()]),
        ("regex", vec!["((a{100}){100}){100}".into(), "a".into()]),
    ] {
        assert!(run(name, &args).is_err(), "{name}");
    }
}

/// Returns YAML whose aliases expand a 1 MiB string a hundred times.
fn long_text_with_aliases() -> String {
    format!("a: &a {}\nb: [{}]", "x".repeat(1 << 20), "*a, ".repeat(100))
}

/// Nine levels of nine aliases each.
fn aliases() -> String {
    let mut text = "a0: &a0 [x]\n".to_owned();
    for level in 1..9 {
        let items = vec![format!("*a{}", level - 1); 9].join(", ");
        text.push_str(&format!("a{level}: &a{level} [{items}]\n"));
    }
    text
}

#[test]
fn type_errors_are_reported_for_unknown_arguments() {
    let wanted = "a map or object is required, not string";
    assert_eq!(run("keys", &[pending_unknown(Type::String)]), Err(wanted.to_owned()));
    assert!(run("upper", &[pending_unknown(Type::list(Type::String))]).is_err());
}

/// Calls every function with every kind of value in every position. Errors are acceptable.
#[test]
fn no_argument_makes_a_function_panic() {
    let values = [
        Value::NULL,
        true.into(),
        i64::MIN.into(),
        i64::MAX.into(),
        (-1).into(),
        Value::Number("0.5".parse().expect("a number")),
        "".into(),
        "é%[1]s\u{1F600}'\\".into(),
        "::/0".into(),
        "2017-11-22T00:00:00Z".into(),
        "[({%*+?\\".into(),
        Value::tuple([]),
        Value::tuple(["a".into(), Value::NULL, 1.into()]),
        Value::set(Type::String, ["b".into()]),
        Value::object([("a", Value::tuple([1.into()]))]),
        Value::unknown(Type::Any),
        Value::tuple([Value::unknown(Type::String)]).sensitive(),
    ];
    for name in function_names().filter(|name| function(name).is_some()) {
        for first in &values {
            let _ = run(name, std::slice::from_ref(first));
            for second in &values {
                let _ = run(name, &[first.clone(), second.clone()]);
                for third in &values {
                    let _ = run(name, &[first.clone(), second.clone(), third.clone()]);
                }
            }
        }
    }
}

#[test]
fn names_are_unique() {
    let mut all: Vec<&str> = function_names().collect();
    let count = all.len();
    all.sort_unstable();
    all.dedup();
    assert_eq!(all.len(), count);
    assert!(run("nope", &[]).is_err());
}
