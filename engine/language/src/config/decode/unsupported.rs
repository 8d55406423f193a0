//! Hints for Terraform language features that Quorate does not support.

use crate::suggest::did_you_mean;

/// Returns a hint for an unexpected name: the alternative to an unsupported Terraform feature, or
/// else the closest of the `known` names.
pub(super) fn advice(name: &str, known: &[&str]) -> Option<String> {
    for (keywords, alternative) in UNSUPPORTED {
        if keywords.split(' ').any(|keyword| keyword == name) {
            return Some((*alternative).to_owned());
        }
    }
    did_you_mean(name, known)
}

const UNSUPPORTED: &[(&str, &str)] = &[
    (
        "check assert precondition postcondition",
        "Use \"validation\" blocks to check the values of input variables. Use \"quorate status\" \
         to check the health of a running cluster.",
    ),
    ("dynamic", "Resources have no nested blocks. Set the argument to a for expression instead."),
    ("ephemeral", "Declare the variable as sensitive. Its value is never stored in plain text."),
    ("moved", "A plan detects most renames. For the others, run \"quorate state mv FROM TO\"."),
    ("passphrase passphrase_file", "Secrets are encrypted for age recipients. Set \"recipients\"."),
    (
        "provider providers",
        "Quorate has no provider configurations. Declare a \"host\" data source and pass it to \
         resources as an argument.",
    ),
    (
        "provisioner connection",
        "Quorate does not support provisioners, because a plan cannot show their changes. Use \
         resources such as host_file and systemd_service instead.",
    ),
    ("replace_triggered_by", "To replace a resource, run \"quorate apply -replace=ADDRESS\"."),
    ("terraform", "Put the backend and required_version in a \"quorate\" block."),
    ("version", "Modules are not versioned. They are local directories or built into Quorate."),
];
