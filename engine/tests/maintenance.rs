//! Maintenance steps are journaled and interrupted like the steps of a plan.

use quorate_engine::apply::{Halt, StepRunner, Stop};
use quorate_engine::provider::{Conditions, WaitStatus};
use quorate_engine::world::{Expect, Host, Op, Step};
use tokio::sync::watch;

use crate::bench::Bench;

fn steps() -> [Step; 3] {
    ["h1", "h2", "h3"].map(|name| {
        let host = Host { name: name.into(), connection: "{}".into() };
        Step::on(&host, Op::RemoveFile { path: "/a".to_owned(), expect: Expect::Anything })
    })
}

#[tokio::test]
async fn state_records_maintenance_progress() {
    let bench = Bench::new();
    let mut state = bench.lock().unwrap();
    let (stop, receiver) = watch::channel(Stop::Run);
    let mut maintenance = StepRunner {
        operation: "defrag".into(),
        world: &*bench.world,
        state: &mut state,
        now: 0,
        stop: receiver,
        conditions: Conditions { status: |_, _, _| WaitStatus::Met, activity: |_| None },
    };
    bench.world.broken.lock().unwrap().insert("h2:/a".to_owned());
    let mut begun = 0;
    let result = maintenance.in_order(&steps(), Stop::Finish, |_| begun += 1).await;
    assert!(matches!(result, Err(Halt::World(_))), "{result:?}");
    let work = &maintenance.state.state().maintenance["defrag"];
    assert_eq!((begun, work.begun, work.done, work.steps.len()), (2, 2, 1, 3));

    // Cleanup runs even after an interrupt, and clears the maintenance record.
    bench.world.broken.lock().unwrap().clear();
    stop.send(Stop::Finish).unwrap();
    let result = maintenance.in_order(&steps(), Stop::Finish, |_| panic!("a step began")).await;
    assert!(matches!(result, Err(Halt::Interrupted)), "{result:?}");
    maintenance.in_order(&steps(), Stop::Abort, |_| {}).await.unwrap();
    assert!(maintenance.state.state().maintenance.is_empty());
    drop(state);
    assert!(bench.lock().unwrap().resumed().is_none(), "no journal is left");
}
