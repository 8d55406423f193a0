//! Finds and replaces the ASCII-armored age ciphertexts in serialized JSON.
//!
//! The armor is strict PEM with 64 columns (<https://age-encryption.org/v1>, "ASCII armor").

const BEGIN: &str = "-----BEGIN AGE ENCRYPTED FILE-----";
const END: &str = "-----END AGE ENCRYPTED FILE-----";
/// The Base64 of `age`, with which every age file starts.
const MAGIC: &str = "YWdl";
const COLUMNS: usize = 64;

/// Returns `json` with each ciphertext replaced by the result of `replacement`, which receives and
/// returns armor with plain line breaks. A ciphertext stays if the result is `None`.
///
/// A ciphertext may be part of a longer string, and its line breaks may be escaped or indented, as
/// by `jsonencode` and `yamlencode`. The replacement gets the same line breaks.
pub(super) fn replace_all(
    json: &str,
    mut replacement: impl FnMut(&str) -> Option<String>,
) -> String {
    let mut pieces = json.split(BEGIN);
    let mut result = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        if let Some(found) = Embedded::parse(piece)
            && let Some(new) = replacement(&found.armor)
        {
            result.push_str(&new.trim().replace('\n', found.line_break));
            result.push_str(found.rest);
        } else {
            result.push_str(BEGIN);
            result.push_str(piece);
        }
    }
    result
}

/// A ciphertext inside a JSON string.
struct Embedded<'j> {
    /// The ciphertext as age writes it.
    armor: String,
    /// What stands between its lines in the JSON.
    line_break: &'j str,
    /// The JSON that follows it.
    rest: &'j str,
}

impl<'j> Embedded<'j> {
    /// Parses the text that follows [`BEGIN`].
    fn parse(text: &'j str) -> Option<Embedded<'j>> {
        let (lines, rest) = text.split_once(END)?;
        // Replacing text that spans several strings would change the structure of the JSON.
        if lines.contains('"') {
            return None;
        }
        let (line_break, _) = lines.split_once(MAGIC)?;
        let base64 = lines.replace(line_break, "");
        let mut armor = format!("{BEGIN}\n");
        for line in base64.as_bytes().chunks(COLUMNS) {
            armor.push_str(str::from_utf8(line).ok()?);
            armor.push('\n');
        }
        armor.push_str(END);
        armor.push('\n');
        Some(Embedded { armor, line_break, rest })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn armor(filler: &str, lines: usize) -> String {
        let first = format!("{MAGIC}{}\n", filler.repeat(COLUMNS - MAGIC.len()));
        let others = format!("{}\n", filler.repeat(COLUMNS)).repeat(lines);
        format!("{BEGIN}\n{first}{others}{filler}w==\n{END}\n")
    }

    #[test]
    fn ciphertext_is_replaced_with_any_kind_of_line_break() {
        let old = armor("A", 1);
        let new = armor("B", 2);
        let embeddings: [fn(&str) -> String; 6] = [
            |armor| armor.to_owned(),
            |armor| format!("before {armor} between {armor} after"),
            |armor| json!({ "key": armor }).to_string(),
            |armor| armor.replace('\n', "\n    "),
            |armor| armor.replace('\n', "\r\n"),
            |armor| armor.replace('\n', ""),
        ];
        for embed in embeddings {
            let json = json!([embed(&old)]).to_string();
            let replaced = replace_all(&json, |found| (found == old).then(|| new.clone()));
            assert_eq!(replaced, json!([embed(&new)]).to_string());
            assert_eq!(replace_all(&json, |_| None), json);
        }
    }

    #[test]
    fn incomplete_armor_is_left_unchanged() {
        for json in [json!(BEGIN), json!([BEGIN, MAGIC, END]), json!(format!("{BEGIN}{END}"))] {
            let json = json.to_string();
            assert_eq!(replace_all(&json, |_| Some("replaced".to_owned())), json);
        }
    }
}
