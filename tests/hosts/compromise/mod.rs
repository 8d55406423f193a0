//! The procedures under "Respond to a compromise" in SECURITY.md.
//!
//! The attacker keeps everything that it has seen. Each attack is shown to work before the
//! procedure, and afterward only if the page admits it. The attacker even keeps its access to the
//! state backend, which the page tells you to withdraw.

mod attacker;
mod etcd;
mod kubernetes;
mod team;
