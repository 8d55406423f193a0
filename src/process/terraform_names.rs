//! Detects Terraform-only files, variables and settings, and suggests Quorate's equivalents.

use std::path::Path;

use quorate_engine::addr::ModulePath;
use quorate_engine::config::{Config, VarSource};
use quorate_engine::diag::Diagnostic;
use quorate_providers::backend::Kind;

use crate::process::environment::Environment;

/// Warns about Terraform files in the working directory, except those that `-var-file` names.
pub fn files(variables: &[VarSource]) -> Option<Diagnostic> {
    let files = std::fs::read_dir(".").ok()?;
    let names = files.filter_map(|entry| entry.ok()?.file_name().into_string().ok());
    let mut found: Vec<String> =
        names.filter(|name| name.ends_with(".tf") || name.ends_with(".tfvars")).collect();
    found.retain(|name| !is_var_file(name, variables));
    found.sort();
    let help = "Quorate reads the configuration from *.hcl, and variable values from \
                quorate.vars.hcl and *.auto.vars.hcl.";
    warning(&found, help)
}

fn is_var_file(name: &str, variables: &[VarSource]) -> bool {
    variables.iter().any(|source| match source {
        VarSource::File(path) => Path::new(path).ends_with(name),
        VarSource::Assignment(_) => false,
    })
}

/// Warns about `TF_VAR_` environment variables that match an input variable.
pub fn variables(environment: &Environment, config: &Config) -> Option<Diagnostic> {
    let root = config.modules.get(&ModulePath::default())?;
    let is_set = |name: &String| environment.get(name).is_some();
    let names = root.variables.keys().filter(|name| !is_set(&format!("QUORATE_VAR_{name}")));
    let found: Vec<String> = names.map(|name| format!("TF_VAR_{name}")).filter(is_set).collect();
    warning(&found, "Quorate reads QUORATE_VAR_name instead of TF_VAR_name.")
}

/// Returns the alternative to a backend setting that only Terraform supports.
pub fn instead_of(kind: Kind, setting: &str) -> Option<&'static str> {
    Some(match setting {
        "skip_cert_verification" if kind == Kind::Http => {
            "Set client_ca_certificate_pem to the server's CA certificate instead."
        }
        _ if kind != Kind::S3 => return None,
        "use_lockfile" | "dynamodb_table" | "dynamodb_endpoint" => {
            "Remove it: the state is always locked, with a lock object next to it."
        }
        "endpoints" | "use_dualstack_endpoint" | "use_fips_endpoint" => {
            "Set only the S3 endpoint: endpoint = \"https://...\"."
        }
        "force_path_style" => "Use use_path_style instead.",
        "max_retries" => "Use retry_max instead.",
        "encrypt" | "kms_key_id" | "sse_customer_key" | "acl" => {
            "Remove it and configure this on the bucket. Quorate encrypts the secrets in the state \
             itself."
        }
        "profile"
        | "shared_credentials_file"
        | "shared_credentials_files"
        | "shared_config_files"
        | "role_arn"
        | "assume_role"
        | "assume_role_with_web_identity" => {
            "Remove it, and select a profile with AWS_PROFILE. A profile can also assume a role."
        }
        "workspace_key_prefix" => {
            "Remove it: there are no workspaces. Use a separate directory and key per cluster."
        }
        "http_proxy" | "https_proxy" | "no_proxy" => {
            "Remove it and set HTTPS_PROXY and NO_PROXY in the environment."
        }
        "insecure" | "custom_ca_bundle" => {
            "Remove it and add the server's CA to this machine's trust store."
        }
        "allowed_account_ids" | "forbidden_account_ids" | "retry_mode" => "Remove it.",
        _ if setting.starts_with("skip_") => "Remove it: Quorate does not perform this check.",
        _ => return None,
    })
}

fn warning(found: &[String], help: &str) -> Option<Diagnostic> {
    if found.is_empty() {
        return None;
    }
    let detail = format!("Only Terraform reads {}.", found.join(", "));
    Some(Diagnostic::warning("Ignored by Quorate", detail).help(help))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_that_is_given_as_var_file_is_not_called_ignored() {
        let given = [VarSource::File("./prod.tfvars".into())];
        assert!(is_var_file("prod.tfvars", &given));
        assert!(!is_var_file("d.tfvars", &given));
    }
}
