//! What a newcomer tries first: the package, and the README's example.

mod slow {
    use crate::docs::everyday::THREE;
    use crate::docs::kubernetes::{install_kubectl, lab_inputs, wait_for_nodes};
    use crate::docs::reader::{Hosts, MEMBERS, Reader, assert_contains};
    use crate::external_etcd::Balancer;
    use crate::lab;

    /// h4 is the operator's machine. Set `QUORATE_BINARY` to package a release build.
    #[test]
    #[ignore = "needs the lab"]
    fn package_is_installed_on_a_fresh_host_and_follows_the_quick_start() {
        let reader = Reader::new(Hosts::Bare, &MEMBERS[..4]);
        let binary = std::env::var("QUORATE_BINARY");
        let binary = binary.as_deref().unwrap_or(env!("CARGO_BIN_EXE_quorate"));
        let (repository, mirror) = (env!("CARGO_MANIFEST_DIR"), lab::mirror());
        let steps =
            reader.code_of("quick-start.md#create-a-cluster").replace(mirror, "$HOME/mirror");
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

    #[test]
    #[ignore = "needs the lab"]
    fn readme_example_creates_kubernetes() {
        let addresses = ["10.0.0.6", "10.0.0.7", "10.0.0.8", "10.0.0.10", "10.0.0.11"];
        let reader = Reader::new(Hosts::WithKubelet, &addresses);
        ["h4", "h5"].into_iter().for_each(|node| drop(lab::lab(&["kubernetes", node])));
        let _balancer = Balancer::before(&["h4", "h5"]);
        let example = include_str!("../../../README.md").split("```").nth(3).unwrap();
        // Hardened hosts refuse root.
        let example = reader.substitute(&example["hcl".len()..]).replace("\"root\"", "\"ops\"");
        reader.run("mkdir prod; cd prod");
        std::fs::write(reader.terminal.dir().join("main.hcl"), example).unwrap();
        reader.configure("etcd", &format!("etcd_mirror = {:?}", lab::mirror()));
        reader.configure("kubernetes", lab_inputs());
        install_kubectl(&reader);
        reader.run(
            "quorate init; quorate apply; quorate etcdctl put first written
             quorate kubernetes kubeconfig ~/.kube/config",
        );
        wait_for_nodes(&reader, 2);
        reader.assert_converged(&THREE);
    }
}
