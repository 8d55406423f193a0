//! Groups the commands by task in `quorate -help`, which clap cannot do.

use clap::Subcommand as _;

/// The headings and their commands. Those that are not listed come last.
const GROUPS: [(&str, &[&str]); 5] = [
    ("Daily work", &["status", "plan", "apply", "etcdctl", "history"]),
    ("Set up", &["init", "adopt", "cert", "kubernetes", "output"]),
    ("Maintain", &["restart", "reboot", "defrag", "destroy"]),
    ("Back up and recover", &["snapshot", "restore"]),
    ("Configuration and state", &["validate", "fmt", "explain", "show", "state", "force-unlock"]),
];

/// Returns clap's template for the top-level help.
pub fn template() -> String {
    let root = super::Command::augment_subcommands(clap::Command::new("quorate"));
    let is_listed = |name: &&str| GROUPS.iter().any(|(_, names)| names.contains(name));
    let names = root.get_subcommands().map(clap::Command::get_name);
    let others: Vec<&str> = names.filter(|name| !is_listed(name)).collect();
    let header = root.get_styles().get_header();
    let literal = root.get_styles().get_literal();
    let mut text = "{about-with-newline}\n{usage-heading} {usage}\n".to_owned();
    for (heading, names) in GROUPS.into_iter().chain([("Other", &others[..])]) {
        text += &format!("\n{header}{heading}:{header:#}\n");
        for command in names.iter().filter_map(|name| root.find_subcommand(name)) {
            let about = command.get_about().map(ToString::to_string).unwrap_or_default();
            text += &format!("  {literal}{:14}{literal:#}{about}\n", command.get_name());
        }
    }
    format!("{text}\n{header}Options:{header:#}\n{{options}}{{after-help}}")
}
