//! Terraform and OpenTofu functions that Quorate does not support, with alternatives.

/// Returns a hint for an unsupported function, or `None` if the name is not a known one.
pub fn replacement(name: &str) -> Option<&'static str> {
    if name.starts_with("core::") {
        return Some("Remove the core:: prefix.");
    }
    let group = REMOVED.iter().find(|(names, _)| names.split(' ').any(|removed| removed == name));
    group.map(|(_, instead)| *instead)
}

const REMOVED: &[(&str, &str)] = &[
    ("abs", "Use max(x, -x)."),
    ("abspath", "Prefix the relative path with path.cwd."),
    (
        "assumeequal assumenotnull assumestringprefix assumelistlength assumelistlengthmin \
         assumelistlengthmax assumesetlength assumesetlengthmin assumesetlengthmax assumemaplength \
         assumemaplengthmin assumemaplengthmax",
        "Use the value itself. Unknown values are resolved during apply.",
    ),
    (
        "base64gzip base64gunzip textencodebase64 textdecodebase64",
        "Convert the file beforehand, and read it with filebase64.",
    ),
    ("base64sha256 filebase64sha256", "Use sha256 or filesha256, which return a hex digest."),
    ("bcrypt", "Hash the password beforehand, and pass the hash in a sensitive variable."),
    ("chunklist", "Use slice in a for expression."),
    ("cidrcontains cidrnetmask cidrsubnet cidrsubnets", "Write the network out, or use cidrhost."),
    ("coalescelist", "Use a conditional: length(a) > 0 ? a : b."),
    ("convert", "Use tostring, tonumber, tobool, tolist, toset or tomap."),
    ("csvdecode", "Write the data as YAML or JSON, and read it with yamldecode or jsondecode."),
    ("ephemeralasnull", "Use a sensitive variable. Its value is never stored in plain text."),
    ("fileset", "List the files by name."),
    ("list", "Use tuple syntax: [a, b]."),
    ("log pow signum", "Calculate the number beforehand."),
    ("map", "Use object syntax: { a = b }."),
    ("matchkeys", "Use a for expression with an if clause."),
    ("md5 sha1 sha512 base64sha512", "Use sha256."),
    ("filemd5 filesha1 filesha512 filebase64sha512", "Use filesha256."),
    ("parseint", "Use tonumber, which parses decimal numbers."),
    ("pathexpand", "Use the full path, because the home directory differs between users."),
    (
        "provider::terraform::decode_tfvars provider::terraform::encode_expr \
         provider::terraform::encode_tfvars",
        "Use jsonencode and jsondecode.",
    ),
    ("rsadecrypt", "Decrypt the text beforehand, and pass it in a sensitive variable."),
    ("strrev", "Use join(\"\", reverse(split(\"\", text)))."),
    ("templatefile templatestring", "Write the template as a heredoc or a quoted string."),
    ("timestamp plantimestamp formatdate timeadd timecmp", "Pass the time in a variable."),
    ("title", "Capitalize the string by hand, or use upper."),
    (
        "transpose",
        "Use a grouping for expression: { for pair in pairs : pair.value => pair.key... }.",
    ),
    ("type", "This function is available only in the console, as the outermost call."),
    ("urlencode urldecode", "Use replace to escape or unescape individual characters."),
    ("uuid uuidv5", "Use a literal identifier, or the sha256 of a unique string."),
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unsupported_functions_are_not_registered() {
        for name in REMOVED.iter().flat_map(|(names, _)| names.split_whitespace()) {
            assert!(replacement(name).is_some(), "{name}");
            assert!(!crate::eval::function_names().any(|known| known == name), "{name}");
        }
    }
}
