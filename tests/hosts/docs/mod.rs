//! Executes the task pages of the documentation on lab hosts, as rustdoc executes examples.
//!
//! Each test is a procedure. It names the sections to follow, causes the failures that they recover
//! from, and checks the result. The commands and the HCL come only from the Markdown.
//! CONTRIBUTING.md lists the attributes that a code block can have.
//!
//! Where a page names a file or a password, the test creates it, so that only addresses are
//! substituted. Hidden test code would make the pages hard to edit, and readers could not correct
//! pages that are generated from tests.

mod access_kubernetes;
mod add_ons_kubernetes;
mod adopted_kubernetes;
mod adoption;
mod apps_kubernetes;
mod backups;
mod closed_network_kubernetes;
mod compromised_worker;
mod configuration;
mod coverage;
mod deleted_kubernetes;
mod encrypted_kubernetes;
mod everyday;
mod external_ca;
mod first_contact;
mod hosts;
mod inherited;
mod kubernetes;
mod layout_kubernetes;
mod lost_kubernetes;
mod page;
mod proxied_kubernetes;
mod reader;
mod readme_kubernetes;
mod reconfigured_kubernetes;
mod recovery;
mod released_kubernetes;
mod rotated_kubernetes;
mod running_apply;
mod screens;
mod shared_cluster;
mod single_loss_kubernetes;
mod soaking_kubernetes;
mod terminal;
mod unusual_kubernetes;
mod upgraded_kubernetes;
mod virtual_ip_kubernetes;
