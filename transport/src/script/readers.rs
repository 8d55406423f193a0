//! Decides which processes refer to a path, from the output of `readers` in `ask.sh`.

use serde_json::Value as Json;

use super::fields::Fields;

/// Returns the IDs of the processes whose arguments, environment or configuration file name `path`.
pub(super) fn of(output: &str, path: &str) -> Vec<u32> {
    let fields = Fields(output);
    let is_reader = |pid: &u32| {
        let words = fields.all(&format!("word {pid}"));
        words.iter().any(|word| names(word, path))
            || is_in_config(&fields.text(&format!("config {pid}")), path)
    };
    fields.all("process").iter().filter_map(|pid| pid.parse().ok()).filter(is_reader).collect()
}

/// A path can be one of several options, as in `--auth-token=jwt,pub-key=PATH,ttl=5m`.
fn names(setting: &str, path: &str) -> bool {
    let delimited = |text: &str| format!(",{},", text.replace('=', ","));
    delimited(setting).contains(&delimited(path))
}

fn is_in_config(yaml: &str, path: &str) -> bool {
    match quorate_engine::yaml::read(yaml) {
        Ok(document) => is_in_document(&document, path),
        // The process has read an earlier version of the file. In doubt, the path is in use.
        Err(_) => yaml.contains(path),
    }
}

fn is_in_document(document: &Json, path: &str) -> bool {
    match document {
        Json::String(setting) => names(setting, path),
        Json::Array(items) => items.iter().any(|item| is_in_document(item, path)),
        Json::Object(fields) => fields.values().any(|value| is_in_document(value, path)),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_is_found_in_every_spelling() {
        for (lines, is_reader) in [
            ("word 7 --key-file=/a b#c", true),
            ("word 7 ETCD_AUTH_TOKEN=jwt,priv-key=/a b#c,ttl=5m", true),
            ("word 7 --key-file=/a b#c.old", false),
            ("word 77 /a b#c", false),
            ("config 7 tls: {key-file: /a b#c, auto-tls: false}", true),
            ("config 7 key-file:\nconfig 7   \"\\/a b#c\"", true),
            ("config 7 key-file: /new # /a b#c", false),
            ("config 7 broken: [/a b#c", true),
        ] {
            assert_eq!(of(&format!("process 7\n{lines}"), "/a b#c") == [7], is_reader, "{lines}");
        }
    }
}
