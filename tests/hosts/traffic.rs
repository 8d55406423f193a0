//! A load generator that writes continuously and probes each member. `QUORATE_LAB_WATCH=1` adds a
//! watcher for all writes.

use std::collections::BTreeSet;
use std::fs::File;
use std::os::fd::AsFd;
use std::process::Child;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use base64::prelude::{BASE64_STANDARD, Engine};
use quorate_engine::world::Reply;
use quorate_transport::Hosts;
use quorate_transport::connection::{self, Transport};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use tokio::runtime::{Builder, Runtime};

use crate::cluster::{Client, url};
use crate::lab;

/// The interval between one client's writes, and between probes of one member.
const INTERVAL: Duration = Duration::from_millis(100);
/// The write timeout, after which a client fails over to the next member.
const WRITE_TIMEOUT: Duration = Duration::from_secs(1);
/// The prefix of all keys that are written.
const PREFIX: &str = "traffic/";
/// The number of the next key. No key is written again, because its old value would hide a loss.
static NEXT_KEY: AtomicUsize = AtomicUsize::new(0);

/// Two clients per member: a writer that fails over to the next member, and an availability probe.
pub struct Traffic {
    stop: Stop,
    thread: JoinHandle<()>,
    seen: Arc<Mutex<Seen>>,
    watcher: Option<Watcher>,
}

/// An `etcdctl watch` on all writes, like a Kubernetes controller. It fails over on its own.
struct Watcher(Child, tempfile::NamedTempFile);

impl Watcher {
    fn begin(client: &Client, urls: &[String]) -> Watcher {
        let events = tempfile::NamedTempFile::new().unwrap();
        // Watch from revision 1, so that the start time does not matter.
        let mut command = client.command(urls);
        command.args(["watch", "--prefix", "--rev=1", PREFIX]).stdout(events.reopen().unwrap());
        Watcher(command.spawn().unwrap(), events)
    }

    /// Returns the keys that the watch has not delivered within a minute. A restarted member
    /// delivers events late.
    fn missed(&self, keys: &[String]) -> Vec<String> {
        let until = Instant::now() + Duration::from_secs(60);
        loop {
            let events = std::fs::read_to_string(self.1.path()).unwrap();
            let events: BTreeSet<&str> = events.lines().collect();
            let missed: Vec<_> =
                keys.iter().filter(|key| !events.contains(&***key)).cloned().collect();
            if missed.is_empty() || Instant::now() > until {
                return missed;
            }
            std::thread::sleep(Duration::from_millis(200));
        }
    }
}

impl Drop for Watcher {
    fn drop(&mut self) {
        let _ = (self.0.kill(), self.0.wait());
    }
}

/// Stops the clients on drop, even if the test fails.
struct Stop(Arc<AtomicBool>);

impl Drop for Stop {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// The acknowledged writes with their times, and the unreachable members.
#[derive(Default)]
struct Seen {
    acknowledged: Vec<(Instant, String)>,
    down: BTreeSet<usize>,
    most_down: usize,
}

/// A summary of the clients' observations.
#[derive(Debug)]
pub struct Report {
    /// The number of acknowledged writes.
    pub acknowledged: usize,
    /// Acknowledged keys that are missing from the cluster.
    pub lost: Vec<String>,
    /// Acknowledged keys that the watcher did not receive.
    pub unseen: Vec<String>,
    /// The longest time in which no write of any client was acknowledged.
    pub longest_gap: Duration,
    /// The maximum number of members that were unreachable at once.
    pub most_down: usize,
}

impl Traffic {
    /// Starts the clients and waits for the first acknowledged write.
    pub fn begin(client: &Client, addresses: &[&str]) -> Traffic {
        Traffic::start(client, addresses, None)
    }

    /// Like `begin`, but writes over gRPC. The JSON gateway cannot authenticate by certificate.
    pub fn begin_with_grpc(client: &Client, addresses: &[&str]) -> Traffic {
        Traffic::start(client, addresses, Some(client.files()))
    }

    fn start(client: &Client, addresses: &[&str], grpc: Option<[String; 3]>) -> Traffic {
        let urls: Vec<String> = addresses.iter().map(|address| url(address)).collect();
        let watches = std::env::var("QUORATE_LAB_WATCH").is_ok_and(|watch| watch == "1");
        let watcher = watches.then(|| Watcher::begin(client, &urls));
        let (stop, seen) = (Arc::<AtomicBool>::default(), Arc::<Mutex<Seen>>::default());
        let connections: Vec<_> = (0..2 * urls.len()).map(|_| client.https()).collect();
        let thread = std::thread::spawn({
            let (stop, seen) = (Arc::clone(&stop), Arc::clone(&seen));
            move || {
                enter_network();
                std::thread::scope(|scope| {
                    for (index, https) in connections.into_iter().enumerate() {
                        let connection = Connection::new(https);
                        let (member, urls, stop, seen) = (index / 2, &urls, &stop, &seen);
                        let grpc = grpc.as_ref();
                        scope.spawn(move || match (index % 2, grpc) {
                            (0, Some(files)) => {
                                write(member, urls, stop, seen, connection.grpc(files))
                            }
                            (0, None) => {
                                write(member, urls, stop, seen, |url, key| connection.put(url, key))
                            }
                            _ => connection.probe(member, &urls[member], stop, seen),
                        });
                    }
                });
            }
        });
        let traffic = Traffic { stop: Stop(stop), thread, seen, watcher };
        let until = Instant::now() + Duration::from_secs(30);
        while traffic.seen.lock().unwrap().acknowledged.is_empty() {
            assert!(Instant::now() < until, "no write was acknowledged");
            std::thread::sleep(INTERVAL);
        }
        traffic
    }

    /// Stops the clients and reads all keys back with `etcdctl`.
    pub fn end(self, client: &Client) -> Report {
        let ended = Instant::now();
        drop(self.stop);
        self.thread.join().unwrap();
        let mut seen = std::mem::take(&mut *self.seen.lock().unwrap());
        seen.acknowledged.sort();
        let there = client.keys(PREFIX);
        let times = seen.acknowledged.iter().map(|(time, _)| *time).chain([ended]);
        let gaps =
            times.clone().zip(times.skip(1)).map(|(one, next)| next.saturating_duration_since(one));
        let keys: Vec<String> = seen.acknowledged.iter().map(|(_, key)| key.clone()).collect();
        let report = Report {
            longest_gap: gaps.max().unwrap_or_default(),
            most_down: seen.most_down,
            acknowledged: keys.len(),
            unseen: self.watcher.map_or(Vec::new(), |watcher| watcher.missed(&keys)),
            lost: keys.into_iter().filter(|key| !there.contains(key)).collect(),
        };
        println!(
            "{} writes acknowledged, {} lost; longest gap {:.2} s; at most {} members down",
            report.acknowledged,
            report.lost.len(),
            report.longest_gap.as_secs_f64(),
            report.most_down,
        );
        report
    }
}

impl Report {
    /// Asserts that no write was lost or missed by the watcher, and that at most one member was
    /// down at a time.
    pub fn assert_no_disruption(&self) {
        assert!(self.lost.is_empty() && self.unseen.is_empty() && self.most_down <= 1, "{self:?}");
    }
}

/// Moves this thread and its future children into the lab's network namespace.
fn enter_network() {
    let network = File::open(lab::env("LAB_NETNS")).unwrap();
    move_into_link_name_space(network.as_fd(), Some(LinkNameSpaceType::Network)).unwrap();
}

/// A client of etcd's JSON gateway, which keeps its connections open.
struct Connection {
    https: reqwest::Client,
    runtime: Runtime,
}

impl Connection {
    fn new(https: reqwest::Client) -> Connection {
        Connection { https, runtime: Builder::new_current_thread().enable_all().build().unwrap() }
    }

    fn succeeds(&self, request: reqwest::RequestBuilder) -> bool {
        let answer = self
            .runtime
            .block_on(async { request.send().await?.error_for_status()?.bytes().await });
        answer.is_ok()
    }

    fn put(&self, url: &str, key: &str) -> bool {
        let body = format!(r#"{{"key":"{}"}}"#, BASE64_STANDARD.encode(key));
        self.succeeds(self.https.post(format!("{url}/v3/kv/put")).body(body).timeout(WRITE_TIMEOUT))
    }

    /// Returns a function like `put` that uses gRPC. It keeps its connection until a write fails.
    fn grpc(&self, files: &[String; 3]) -> impl FnMut(&str, &str) -> bool {
        let local = connection::Connection { transport: Transport::Local, ..<_>::default() };
        let caller = self.runtime.block_on(async { Hosts::default().connect(&local.host()) });
        let (caller, mut open) = (caller.unwrap(), None);
        move |url, key| {
            // A `PutRequest` with only its first field.
            let request = [&[0x0a, key.len().try_into().unwrap()], key.as_bytes()].concat();
            let previous = open.take();
            let put = async {
                let channel = match previous {
                    Some(channel) => channel,
                    None => caller.channel(url, files).await.ok()?.ok()?,
                };
                let reply = channel.unary("/etcdserverpb.KV/Put", request, WRITE_TIMEOUT).await;
                matches!(reply, Reply::Message(_)).then_some(channel)
            };
            open = self
                .runtime
                .block_on(async { tokio::time::timeout(WRITE_TIMEOUT, put).await.ok()? });
            open.is_some()
        }
    }

    /// Polls a member's version endpoint, which responds as long as the member serves clients.
    fn probe(&self, member: usize, url: &str, stop: &AtomicBool, seen: &Mutex<Seen>) {
        while !stop.load(Ordering::Relaxed) {
            let version = self.https.get(format!("{url}/version")).timeout(4 * WRITE_TIMEOUT);
            let answers = self.succeeds(version);
            let mut seen = seen.lock().unwrap();
            if answers {
                seen.down.remove(&member);
            } else {
                seen.down.insert(member);
            }
            seen.most_down = seen.most_down.max(seen.down.len());
            drop(seen);
            std::thread::sleep(INTERVAL);
        }
    }
}

/// Writes one key after the other, each until it is acknowledged. `put` takes a URL and a key.
fn write(
    own: usize,
    urls: &[String],
    stop: &AtomicBool,
    seen: &Mutex<Seen>,
    mut put: impl FnMut(&str, &str) -> bool,
) {
    let next_key = || NEXT_KEY.fetch_add(1, Ordering::Relaxed);
    let (mut key, mut at) = (next_key(), own);
    while !stop.load(Ordering::Relaxed) {
        let name = format!("{PREFIX}{own}/{key}");
        if put(&urls[at], &name) {
            seen.lock().unwrap().acknowledged.push((Instant::now(), name));
            key = next_key();
        } else {
            at = (at + 1) % urls.len();
        }
        std::thread::sleep(INTERVAL);
    }
}
