//! Finds the chains that can block a connection in the rules of iptables and nftables.

use std::collections::BTreeSet;

use quorate_engine::world::Firewall;

use super::unit_file::words;

/// Reads the output of `iptables -S` or `ip6tables -S`.
pub fn of_iptables(tool: &str, rules: &[String]) -> Vec<Firewall> {
    let chains: BTreeSet<String> = rules.iter().filter_map(|rule| blocked_chain(rule)).collect();
    chains.into_iter().map(|chain| Firewall::Iptables { tool: tool.to_owned(), chain }).collect()
}

fn blocked_chain(rule: &str) -> Option<String> {
    let words = words(rule);
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    let blocks = words.windows(2).any(|pair| matches!(pair, ["-j", "DROP" | "REJECT"]));
    match words[..] {
        ["-P", chain, "DROP"] => Some(chain.to_owned()),
        ["-A", chain, ..] if blocks => Some(chain.to_owned()),
        _ => None,
    }
}

/// Reads the output of `nft list ruleset`.
pub fn of_nftables(lines: &[String]) -> Vec<Firewall> {
    let mut found = Vec::new();
    let (mut family, mut table, mut chain) = ("", "", "");
    let mut is_filter = false;
    for line in lines {
        // Comments and log prefixes are in quotes.
        let unquoted = line.split('"').step_by(2).flat_map(str::split_whitespace);
        let words: Vec<&str> = unquoted.map(|word| word.trim_end_matches([';', ','])).collect();
        match words[..] {
            ["table", kind, name, ..] => (family, table, is_filter) = (kind, name, false),
            ["chain", name, ..] => (chain, is_filter) = (name, false),
            // The chains that iptables keeps in nftables are reported for iptables.
            ["type", "filter", "hook", "input" | "output", ..] => {
                is_filter = !matches!(chain, "INPUT" | "OUTPUT")
            }
            _ => {}
        }
        if is_filter && words.iter().any(|word| matches!(*word, "drop" | "reject")) {
            let [family, table, chain] = [family, table, chain].map(str::to_owned);
            found.push(Firewall::Nftables { family, table, chain });
        }
    }
    found.dedup();
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn iptables_blocks_by_a_policy_or_a_target() {
        for (rule, expected) in [
            ("-P INPUT DROP", Some("INPUT")),
            ("-A OUTPUT -p tcp -j REJECT --reject-with tcp-reset", Some("OUTPUT")),
            ("-A INPUT -m comment --comment \"was -j DROP\" -j ACCEPT", None),
            ("-A INPUT -j DROPBOX", None),
        ] {
            assert_eq!(blocked_chain(rule).as_deref(), expected, "{rule}");
        }
    }

    #[test]
    fn nftables_blocks_in_a_filter_of_local_traffic() {
        for (chain, hook, rule, blocks) in [
            ("in", "input priority 0; policy drop;", "tcp dport 1 reject", true),
            ("in", "output", "tcp dport 1 drop", true),
            ("in", "input", "accept comment \"never drop this\"", false),
            ("in", "forward", "drop", false),
            ("INPUT", "input", "drop", false),
        ] {
            let text = format!("table ip t {{\nchain {chain} {{\ntype filter hook {hook}\n{rule}");
            let lines: Vec<String> = text.lines().map(str::to_owned).collect();
            let found =
                Firewall::Nftables { family: "ip".into(), table: "t".into(), chain: chain.into() };
            assert_eq!(of_nftables(&lines), Vec::from_iter(blocks.then_some(found)), "{text}");
        }
    }
}
