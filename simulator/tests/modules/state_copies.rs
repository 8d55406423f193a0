//! Copies of the state on hosts that fail, lag behind or lie.

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_engine::provider::Env as _;
use quorate_engine::scope::Goal;
use quorate_engine::state::{Recipients, Signing, State};
use quorate_engine::world::Host;
use quorate_operations::state_copies::choice::{Choice, Doubt, choose, rank};
use quorate_operations::state_copies::put::{Kept, NewCopy};
use quorate_operations::state_copies::search::Search;
use quorate_operations::state_copies::{CopyName, DIRECTORY, StateCopy, Storage, member_hosts};
use quorate_transport::fake::{Fake, HostFault};

use crate::members::{ALL, hcl, running};
use crate::{Bench, IDENTITY, NOW, registry_with_builtins};

const OURS: u8 = 1;
const FORGERS: u8 = 2;

fn key(seed: u8) -> Signing {
    Signing::from_seed(&[seed; 32]).unwrap()
}

struct Cluster {
    bench: Bench,
    fakes: Vec<Arc<Fake>>,
    hosts: BTreeSet<Host>,
    state: State,
}

/// What a recovery would do.
#[derive(Debug, PartialEq)]
enum Outcome {
    Uses(u64, Vec<Doubt>),
    Destroyed,
    Nothing,
}

impl Cluster {
    async fn new() -> Cluster {
        let (bench, fakes, _) = running(3).await;
        let state = State { serial: 10, ..bench.lock().state().clone() };
        let registry = registry_with_builtins();
        let objects = state.cluster_objects(&registry).into_iter();
        let hosts = member_hosts(objects.map(|object| (object.addr, object.attrs)), &registry);
        Cluster { bench, fakes, hosts, state }
    }

    fn at(&self, serial: u64) -> State {
        State { serial, ..self.state.clone() }
    }

    fn places(&self) -> Vec<Storage<'_>> {
        self.hosts.iter().map(|host| Storage::Host(&*self.bench.hosts, host.clone())).collect()
    }

    /// Copies a state to the first `hosts` hosts. Its serial also says when.
    async fn put(&self, state: &State, signer: u8, hosts: usize) -> Vec<Option<Kept>> {
        self.put_at(state, signer, hosts, NOW + i64::try_from(state.serial).unwrap()).await
    }

    async fn put_at(&self, state: &State, signer: u8, hosts: usize, now: i64) -> Vec<Option<Kept>> {
        let recipients = Recipients::from([IDENTITY.recipient.clone()]);
        let public_key = key(signer).public_key();
        let name =
            CopyName::of(state, &registry_with_builtins(), &recipients, public_key.as_deref());
        let copy = NewCopy::new(name.clone(), false, || {
            StateCopy::seal(state, name, recipients, BTreeSet::new(), &key(signer), now)
        });
        let results = copy.put_on_all(&self.places()[..hosts]).await;
        results.into_iter().map(|result| result?.ok()).collect()
    }

    fn files(&self, host: usize) -> Vec<String> {
        let world = self.fakes[host].world();
        world.files.keys().filter(|path| path.starts_with(DIRECTORY)).cloned().collect()
    }

    async fn search(&self) -> Search {
        let verifier = Signing::Verify(key(OURS).public_key().unwrap());
        let mut search = Search::of(&self.places(), &verifier, &BTreeSet::new()).await;
        rank(&mut search.found);
        search
    }

    async fn outcome(&self) -> Outcome {
        let search = self.search().await;
        match choose(&search.found, None, |copy| copy.open(|text| self.bench.env.unseal(text))) {
            Choice::Recover(chosen) => Outcome::Uses(chosen.state.serial, chosen.doubts),
            Choice::Emptied(_) => Outcome::Destroyed,
            Choice::Nothing => Outcome::Nothing,
            other => panic!("{other:?}"),
        }
    }
}

#[tokio::test(start_paused = true)]
async fn copy_is_the_whole_state_encrypted_and_is_written_once() {
    let cluster = Cluster::new().await;
    let written = |is_written| vec![Some(Kept { is_written, later_serial: None }); 3];
    assert_eq!(cluster.put(&cluster.state, OURS, 3).await, written(true));
    assert_eq!(cluster.put(&cluster.state, OURS, 3).await, written(false));

    let search = cluster.search().await;
    let [found] = &search.found[..] else { panic!("{search:?}") };
    assert_eq!(found.sources, ["infra0", "infra1", "infra2"]);
    assert_eq!(found.copy.open(|text| cluster.bench.env.unseal(text)).unwrap(), cluster.state);
    assert!(!String::from_utf8_lossy(found.copy.text()).contains("pki_ca"));
}

#[tokio::test(start_paused = true)]
async fn old_copy_on_one_host_is_outvoted_and_a_silent_host_is_named() {
    let cluster = Cluster::new().await;
    cluster.put(&cluster.at(10), OURS, 3).await;
    cluster.put(&cluster.at(11), OURS, 2).await;
    assert_eq!([0, 1, 2].map(|host| cluster.files(host).len()), [1; 3]);
    cluster.fakes[0].fault(0, HostFault::Unreachable);
    assert_eq!(cluster.outcome().await, Outcome::Uses(11, vec![]));
    let unread = cluster.search().await.unread;
    assert_eq!(unread.iter().map(|(place, _)| &**place).collect::<Vec<_>>(), ["infra0"]);
}

#[tokio::test(start_paused = true)]
async fn forged_copy_is_outvoted_and_alone_needs_a_confirmation() {
    let cluster = Cluster::new().await;
    cluster.put(&cluster.at(99), FORGERS, 3).await;
    assert_eq!(cluster.outcome().await, Outcome::Uses(99, vec![Doubt::Unverified]));
    cluster.put(&cluster.at(10), OURS, 1).await;
    assert_eq!(cluster.outcome().await, Outcome::Uses(10, vec![]));

    // Another lineage causes a question, but about the verified copy.
    cluster.put(&State { lineage: "forged".into(), ..cluster.at(99) }, FORGERS, 3).await;
    assert_eq!(cluster.outcome().await, Outcome::Uses(10, vec![Doubt::SeveralLineages]));
}

#[tokio::test(start_paused = true)]
async fn renamed_or_edited_copy_is_not_verified() {
    let cluster = Cluster::new().await;
    cluster.put(&cluster.at(10), OURS, 1).await;
    let path = cluster.files(0).remove(0);
    let text = cluster.fakes[0].world().text(&path).unwrap().to_owned();
    cluster.fakes[0].world().files.remove(&path);

    cluster.fakes[1].put(&path.replace("-10-", "-99-"), 0o600, text.as_bytes());
    assert_eq!(cluster.outcome().await, Outcome::Nothing);
    assert!(cluster.search().await.rejected[0].ends_with("in infra1 was renamed."));

    let edited = text.replace(&(NOW + 10).to_string(), &(NOW + 99).to_string());
    cluster.fakes[2].put(&path, 0o600, edited.as_bytes());
    assert_eq!(cluster.outcome().await, Outcome::Uses(10, vec![Doubt::Unverified]));
}

#[tokio::test(start_paused = true)]
async fn destroyed_cluster_is_not_recovered_but_its_keys_stay() {
    let cluster = Cluster::new().await;
    cluster.put(&cluster.at(10), OURS, 3).await;
    let configuration = hcl(&ALL[..3], "");
    cluster.bench.run(&configuration, Goal::Destroy, true).await;
    let current = |serial| State { serial, ..cluster.bench.lock().state().clone() };
    cluster.put(&current(11), OURS, 2).await;
    assert_eq!(cluster.outcome().await, Outcome::Destroyed);

    cluster.bench.apply(&configuration).await;
    cluster.put(&current(12), OURS, 3).await;
    assert_eq!(cluster.outcome().await, Outcome::Uses(12, vec![]));
    assert_eq!(cluster.files(0).len(), 3);

    // The user can still name it, and it then outranks the others.
    let search = cluster.search().await;
    let first = search.found.last().unwrap().copy.id();
    let open = |copy: &StateCopy| copy.open(|text| cluster.bench.env.unseal(text));
    let Choice::Recover(chosen) = choose(&search.found, Some(&first), open) else { panic!() };
    assert_eq!(chosen.state, cluster.at(13));
}

#[tokio::test(start_paused = true)]
async fn other_lineage_replaces_nothing_and_the_later_one_is_offered() {
    let cluster = Cluster::new().await;
    cluster.put(&cluster.at(10), OURS, 3).await;
    let imported = State { lineage: "imported".into(), ..cluster.at(1) };
    cluster.put_at(&imported, OURS, 3, NOW + 100).await;
    assert_eq!(cluster.files(0).len(), 2);
    assert_eq!(cluster.outcome().await, Outcome::Uses(1, vec![Doubt::SeveralLineages]));
}

#[tokio::test(start_paused = true)]
async fn earlier_state_that_is_used_again_is_noticed() {
    let cluster = Cluster::new().await;
    cluster.put(&cluster.at(10), OURS, 3).await;
    let kept = cluster.put_at(&cluster.at(8), OURS, 1, NOW + 100).await;
    assert_eq!(kept, [Some(Kept { is_written: true, later_serial: Some(10) })]);
    assert_eq!(cluster.outcome().await, Outcome::Uses(10, vec![Doubt::Forked]));
}

#[tokio::test(start_paused = true)]
async fn no_copy_is_lost_by_a_fault_at_any_of_its_steps() {
    // The steps make the directory, write the new copy, and delete the old one.
    for step in 0..3 {
        for fault in [HostFault::Fail, HostFault::Drop, HostFault::DropEarly, HostFault::DiskFull] {
            let cluster = Cluster::new().await;
            cluster.put(&cluster.at(10), OURS, 1).await;
            cluster.fakes[0].fault(step, fault);
            cluster.put(&cluster.at(11), OURS, 1).await;
            cluster.fakes[0].world().fault = None;
            let outcome = cluster.outcome().await;
            let intact = [10, 11].map(|serial| Outcome::Uses(serial, vec![]));
            assert!(intact.contains(&outcome), "{step} {fault:?}: {outcome:?}");

            cluster.put(&cluster.at(11), OURS, 1).await;
            assert_eq!(cluster.outcome().await, Outcome::Uses(11, vec![]));
            assert_eq!(cluster.files(0).len(), 1, "{step} {fault:?}");
        }
    }
}
