//! The README's example. The module's name keeps `tests/run-lab` from running it beside another
//! Kubernetes cluster.

mod slow {
    use crate::docs::everyday::THREE;
    use crate::docs::kubernetes::{install_kubectl, lab_inputs, wait_for_nodes};
    use crate::docs::reader::{Hosts, Reader};
    use crate::external_etcd::Balancer;
    use crate::{judge, lab};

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
        judge::deploy("h4");
        judge::assert_new_pod_works();
        reader.assert_converged(&THREE);
    }
}
