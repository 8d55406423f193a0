//! What a newcomer tries first: the package and `docs/etcd.md`.

use crate::docs::reader::{Hosts, MEMBERS, Reader, assert_contains};
use crate::lab;

/// h4 is the operator's machine. Set `QUORATE_BINARY` to package a release build.
#[test]
#[ignore = "needs the lab"]
fn package_is_installed_on_a_fresh_host_and_follows_the_quick_start() {
    let reader = Reader::new(Hosts::Bare, &MEMBERS[..4]);
    let binary = std::env::var("QUORATE_BINARY");
    let binary = binary.as_deref().unwrap_or(env!("CARGO_BIN_EXE_quorate"));
    let (repository, mirror) = (env!("CARGO_MANIFEST_DIR"), lab::mirror());
    let steps = reader.code_of("etcd.md#create-a-cluster").replace(mirror, "$HOME/mirror");
    std::fs::write(reader.terminal.home().join("steps"), steps).unwrap();
    let output = reader.run(&format!(
        "CARGO_TARGET_DIR=~ SOURCE_DATE_EPOCH=0 QUORATE_BINARY={binary} {repository}/package
         ssh-keygen -q -t ed25519 -N '' -f id_ed25519
         for host in h1 h2 h3; do ssh ops@$host 'cat >> .ssh/authorized_keys' < id_ed25519.pub; done
         tar -c steps id_ed25519 package/*.deb | ssh ops@h4 tar -x
         tar -chC {mirror} . | ssh ops@h4 'mkdir mirror && tar -xC mirror'
         ssh -t ops@h4 '! command -v cargo && sudo dpkg --install package/*.deb &&
           mv id_ed25519 .ssh && ssh-keyscan 10.77.0.1{{1,2,3}} > .ssh/known_hosts &&
           bash -e steps && quorate -C prod plan -detailed-exitcode'"
    ));
    assert_contains(&output, "3 of 3 voting members healthy");
}
