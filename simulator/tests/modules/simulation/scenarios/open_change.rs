//! What a plan may do while a member's change is unfinished, with and without quorum.

use quorate_engine::state::Status;

use super::super::outages::Outage;
use super::*;

/// Returns a cluster in which an apply was killed while m1 changed its version and its user.
async fn interrupted(is_systemd: bool, has_quorum: bool) -> Run {
    let mut run = Run::bootstrapped(Desired::new(3, is_systemd, 1), SharedTrace::default()).await;
    (run.desired.release, run.desired.user) = (2, Some("kv"));
    let (host, only) = (run.hosts[1].clone(), target(&run.desired.addr_of("m1")));
    let file = if is_systemd {
        "/etc/systemd/system/etcd.service"
    } else {
        super::super::outages::MANIFEST
    };
    let has_begun = async {
        while !host.world().text(file).unwrap().contains("3.7.4") {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::select! {
        biased;
        () = has_begun => {}
        _ = run.apply(only, FOREVER) => panic!("not interrupted"),
    }
    run.finish_sent_steps().await;
    run.wait();
    assert_eq!(status(&run, "m1"), Some(Status::Updating));
    if !has_quorum {
        [0, 2].into_iter().for_each(|host| run.begin_outage(host, Outage::Stopped));
    }
    run
}

fn status(run: &Run, member: &str) -> Option<Status> {
    let addr = run.desired.addr_of(member).parse().unwrap();
    run.bench.lock().state().objects.get(&addr).map(|stored| stored.status)
}

fn replace(run: &Run, member: &str) -> PlanOptions {
    PlanOptions { replace: [run.desired.addr_of(member).parse().unwrap()].into(), ..<_>::default() }
}

#[tokio::test(start_paused = true)]
async fn third_value_is_refused_and_the_advice_works() {
    for has_quorum in [true, false] {
        for (setting, value, expected) in [
            ("user", "root", "user: kv"),
            ("address", "10.1.0.11", "address: 10.0.0.11"),
            ("directories", "/data/etcd", "directories: /var/lib/etcd"),
            ("CAs", "etcd-ca, ca-2027", "CAs: etcd-ca"),
            ("version", "3.5.36", "version: 3.7.4"),
            ("version", "3.7 from a package", "version: 3.7.4 without a package"),
        ] {
            let mut run = interrupted(true, has_quorum).await;
            run.desired.set("m1", setting, value);
            assert_refused(&mut run, PlanOptions::default(), expected).await.unwrap();
            run.converge().await.unwrap();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn each_exit_works() {
    for (is_systemd, has_quorum) in [(true, true), (true, false), (false, true), (false, false)] {
        for exit in ["finish", "revert", "flag", "replace", "remove", "renew", "restore"] {
            let mut run = interrupted(is_systemd, has_quorum).await;
            run.log(format!("{exit}, quorum: {has_quorum}"));
            let mut options = PlanOptions::default();
            if exit == "replace" && !has_quorum {
                let options = replace(&run, "m1");
                assert_refused(&mut run, options, "`quorate apply` without").await.unwrap();
                run.apply(PlanOptions::default(), FOREVER).await.unwrap();
            }
            match exit {
                "revert" | "restore" => (run.desired.release, run.desired.user) = (1, None),
                "flag" => drop(run.desired.change_flag()),
                "replace" => options = replace(&run, "m1"),
                "remove" => drop(run.desired.members.remove("m1")),
                "renew" => {
                    run.advance_days(360).await;
                    options = Goal::RenewOnly.into();
                }
                _ => {}
            }
            let result = match exit {
                "restore" => run.restore().await.unwrap(),
                _ => run.apply(options, FOREVER).await.unwrap(),
            };
            if exit == "renew" {
                run.advance_days(10).await;
                assert!(!run.has_expired_certificates());
            } else {
                assert_eq!(result.status, ApplyStatus::Complete);
                assert_ne!(status(&run, "m1"), Some(Status::Updating));
            }
            run.converge().await.unwrap();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn voter_whose_creation_is_unfinished_can_be_replaced() {
    scenario(3, |run| {
        Box::pin(async move {
            run.desired.members.insert("m3".to_owned(), placement(3));
            for seconds in 1.. {
                run.apply(PlanOptions::default(), Duration::from_secs(seconds)).await?;
                if run.simulation.voters().len() == 4 {
                    break;
                }
            }
            assert_eq!(status(run, "m3"), Some(Status::Creating));
            let id = run.simulation.running()["h3"].1.clone();
            assert_eq!(run.apply(replace(run, "m3"), FOREVER).await?.status, ApplyStatus::Complete);
            assert_ne!(run.simulation.running()["h3"].1, id);
            Ok(())
        })
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn quorum_is_regained_as_advised_while_a_host_is_dead() {
    let mut run = interrupted(true, true).await;
    run.begin_outage(1, Outage::Stopped);
    run.kill_host(2);
    let member = run.desired.addr_of("m1");
    assert_refused(&mut run, <_>::default(), &format!("apply -target='{member}'")).await.unwrap();
    run.apply(target(&member), FOREVER).await.unwrap();
    assert_eq!(run.simulation.fault_tolerance(), Some(0));
}
