//! Hints for Terraform language features that Quorate does not support.

use crate::advice::{Help, Quorate, help};
use crate::suggest::did_you_mean;

/// Returns a hint for an unexpected name: the alternative to an unsupported Terraform feature, or
/// else the closest of the `known` names.
pub(super) fn advice(name: &str, known: &[&str]) -> Option<Help> {
    Some(match name {
        "check" | "assert" | "precondition" | "postcondition" => help!(
            "Use \"validation\" blocks to check the values of input variables. Use \"{}\" to check \
             the health of a running cluster.",
            Quorate::Status
        ),
        "dynamic" => {
            help!("Resources have no nested blocks. Set the argument to a for expression instead.")
        }
        "ephemeral" => {
            help!("Declare the variable as sensitive. Its value is never stored in plain text.")
        }
        "moved" => help!(
            "A plan detects most renames. For the others, run \"{}\".",
            Quorate::StateMv.with_all(["FROM", "TO"])
        ),
        "passphrase" | "passphrase_file" => {
            help!("Secrets are encrypted for age recipients. Set \"recipients\".")
        }
        "provider" | "providers" => help!(
            "Quorate has no provider configurations. Declare a \"host\" data source and pass it to \
             resources as an argument."
        ),
        "provisioner" | "connection" => help!(
            "Quorate does not support provisioners, because a plan cannot show their changes. Use \
             resources such as host_file and systemd_service instead."
        ),
        "replace_triggered_by" => {
            help!("To replace a resource, run \"{}\".", Quorate::Apply.with("-replace=ADDRESS"))
        }
        "terraform" => help!("Put the backend and required_version in a \"quorate\" block."),
        "version" => {
            help!("Modules are not versioned. They are local directories or built into Quorate.")
        }
        _ => did_you_mean(name, known)?.into(),
    })
}
