//! Keeps the way back open: checks before a member is taken down, and the steps by which it comes
//! back as it was.

use quorate_engine::diag::{Diagnostic, NextStep};
use quorate_engine::quorum::{Member, Service};
use quorate_engine::resource::Refusal;
use quorate_engine::value::Value;
use quorate_engine::world::{Content, Expect, Host, Op, Query, Step};

use super::{MemberPlan, Prior};
use crate::attrs;
use crate::etcd::data::{self, Data};
use crate::etcd::member::Life;
use crate::etcd::member_case::Case;
use crate::etcd::runner::{self, Part, Program, Runner};
use crate::etcd::wait::{self, Probe};
use crate::etcd::{join_and_leave, member, upgrade};
use crate::host::files::{self, WantedFile, is_moved};
use quorate_engine::digest::sha256_hex;

/// The texts by which a member ran, none for a file that was not there: others can have one where a
/// module has two. `None` where a text is not known.
fn former_texts(parts: &[Part], object: &Value) -> Option<Vec<Option<String>>> {
    let text = |part: &Part| match attrs::text(object, part.attr) {
        None if files::known_sha256(object, &part.path).is_some() => None,
        text => Some(text.map(str::to_owned)),
    };
    let texts: Option<Vec<_>> = parts.iter().map(text).collect();
    texts.filter(|texts| texts.iter().any(Option::is_some))
}

impl MemberPlan<'_> {
    /// Sets data aside that were left by a former member of the cluster that runs. All others are
    /// left alone.
    pub(super) fn clear_the_place(&self, case: Case) -> Result<Vec<Step>, Refusal> {
        let found = self.request.found.filter(|_| !self.joins_without_its_data());
        let Some(found) = found else { return Ok(Vec::new()) };
        let former = match self.request.service {
            _ if Life::read(found)?.data != Some(Data::Present) => Vec::new(),
            // Before the members were asked it is not known whose they are.
            None if !files::is_staging(self.wanted) => Vec::new(),
            Some(service) if case == Case::Join && !self.is_listed_or_heard(service) => {
                self.set_place_aside("data that were there")
            }
            // They may be its own: an earlier run began it.
            _ if self.request.in_flight => Vec::new(),
            _ => return Err(data::in_use(self.host, &self.member.data_dir)),
        };
        let obstacle = self.runner.obstacle(found, self.host).filter(|_| !self.request.in_flight);
        obstacle.map_or(Ok(former), Err)
    }

    /// True if `quorate restore` has the member join the cluster that it made.
    pub(super) fn joins_without_its_data(&self) -> bool {
        let name = &*self.member.name;
        self.request.service.is_some_and(|service| service.rejoin.contains(name))
    }

    /// Sets data aside that are in the next place of a member that was elsewhere before: nobody has
    /// looked there, and it would start with them, and found another cluster or be another member.
    pub(super) fn clear_the_next_place(&self) -> Vec<Step> {
        let own =
            self.request.service.and_then(|all| join_and_leave::to_be(&self.member.name, all));
        let is_elsewhere = |former: &Value| {
            let former_dir = member::data_dir(former).ok();
            is_moved(former, self.wanted) || former_dir.as_ref() != Some(&self.member.data_dir)
        };
        let former = own.and_then(|peer| peer.stored.as_ref());
        let moves = former.map_or_else(|| self.joins_without_its_data(), is_elsewhere);
        if moves { self.set_place_aside("data that were there") } else { Vec::new() }
    }

    /// Sets aside what lies where the member is to have its data and its log.
    pub(super) fn set_place_aside(&self, what: &str) -> Vec<Step> {
        let mut flags = self.member.flags().into_iter();
        let log = flags.find(|flag| flag.name == "wal-dir").map(|flag| flag.value);
        data::set_aside(self.host, &self.member.data_dir, log, what)
    }

    /// Refuses another data folder for a member whose data nobody else has.
    pub(super) fn may_leave_its_data(&self, prior: &Prior<'_>) -> Result<(), Refusal> {
        let Some(service) = self.request.service else { return Ok(()) };
        let wanted = service.peers.values().filter(|peer| peer.wanted.is_some());
        let is_alone =
            service.cluster().is_some_and(|cluster| cluster.voters() < 2) && wanted.count() < 2;
        let (name, old, new) = (&self.member.name, &prior.data_dir, &self.member.data_dir);
        if !is_alone || old == new {
            return Ok(());
        }
        let detail = format!(
            "{name} has its data in {old}, and the configuration has another `data_dir`: {new}. It is the only member, so nobody \
             else has them. Nothing has been touched."
        );
        let help = format!(
            "Set `data_dir` to {old}. To move the data, add another member first, and change `data_dir` when both are healthy."
        );
        Err(Refusal::of(
            "data_dir",
            Diagnostic::error("The only member would lose its data", detail)
                .help(help)
                .next(NextStep::AddMember),
        ))
    }

    /// True if the data in its place may be in use. A member that an earlier run began, and that is
    /// down, leaves the list before it joins again.
    fn is_listed_or_heard(&self, service: &Service) -> bool {
        let (name, url) = (&*self.member.name, self.member.peer_url());
        let is_it = |known: &Member| {
            (*known.name == *name || *known.peer_url == *url)
                && (known.healthy || !self.request.in_flight)
        };
        service.cluster().is_some_and(|cluster| cluster.members.iter().any(is_it))
            || join_and_leave::is_heard(name, service)
    }

    /// Fetches the image of the next process while the old ones still run, on all hosts that get
    /// it: one that finds out later that it has none would leave the cluster with two releases.
    pub(super) fn needs_image(&self, prior: &Value, service: &Service) -> Vec<Step> {
        let release = [self.runner.release()];
        let changes = |object: &Value| !attrs::same(object, self.wanted, &release);
        if !changes(prior) {
            return Vec::new();
        }
        let peers = service.peers.values();
        let others = peers.filter(|peer| peer.heard.is_some() && peer.wanted.is_some());
        let others = others.filter_map(|peer| peer.stored.as_ref()).filter(|other| changes(other));
        let mut hosts: Vec<Host> = others.filter_map(|other| attrs::host(other).ok()).collect();
        if hosts.iter().all(|host| host.name != self.host.name) {
            hosts.push(self.host.clone());
        }
        hosts.iter().flat_map(|host| self.runner.fetch(self.wanted, host)).collect()
    }

    /// Returns the steps by which a member that ran does so again as before; none where etcd could
    /// not start from its former files, or where nobody knows them.
    pub(super) fn way_back(
        &self,
        prior: &Prior<'_>,
        known: &Member,
        service: &Service,
    ) -> Result<Option<Vec<Step>>, Refusal> {
        let runs_as_before = known.healthy
            // Its old trust may not hold the issuer of the others any more.
            && prior.life.restarted_for == self.member.restarted_for
            && *known.peer_url == *self.member.peer_url();
        let Some(next) = self.left_minor(prior).filter(|_| runs_as_before) else { return Ok(None) };
        let others = join_and_leave::ask_for_version(&self.member.name, service);
        if next.is_some() && others.is_empty() {
            return Ok(None);
        }
        let former = prior.life.former.as_ref();
        let (runner, object) = former
            .map_or((self.runner, prior.object), |former| (runner::other(self.runner), former));
        let files = match former {
            Some(former) => self.give_back(runner, former),
            None => self.former_files(prior),
        }?;
        let Some(files) = files else { return Ok(None) };
        let stays = next.map(|minor| wait::until_seen_at(self.host, minor, others));
        let steps = stays.into_iter().chain(files).chain(runner.start(object, self.host)?);
        let back = self.until_it_runs_as_before(prior, runner, object)?;
        Ok(Some(steps.chain([back]).collect()))
    }

    /// Returns the minor of etcd that the member leaves behind, if it does; none where its former
    /// program is gone, or where that is not known.
    fn left_minor(&self, prior: &Prior<'_>) -> Option<Option<String>> {
        let [before, after] = self.releases(prior.object).unwrap_or_default();
        // If systemd runs it before and after, the program is a file of another object. A package
        // has the same release with another ending.
        let is_replaced =
            matches!(self.runner.program(), Program::Systemd) && prior.life.former.is_none();
        match upgrade::outgrown(before, after) {
            _ if before == after || is_replaced && upgrade::is_same(before, after) => Some(None),
            minor => minor.filter(|_| !is_replaced),
        }
    }

    /// Ends the member, and writes the files by which another program ran it.
    fn give_back(&self, runner: &dyn Runner, former: &Value) -> Result<Option<Vec<Step>>, Refusal> {
        let parts = runner.parts(former)?;
        let Some(texts) = former_texts(&parts, former) else { return Ok(None) };
        let mut steps = self.runner.stop(self.wanted, self.host)?;
        steps.extend(runner.hand_over_data(self.wanted, former, self.host)?);
        let write = |(part, text): (&Part, Option<String>)| {
            Some(Step::on(self.host, write_text(part, text?, Expect::AbsentOrSame)))
        };
        steps.extend(parts.iter().zip(texts).filter_map(write));
        Ok(Some(steps))
    }

    /// Writes the former files over those that this plan writes.
    fn former_files(&self, prior: &Prior<'_>) -> Result<Option<Vec<Step>>, Refusal> {
        let has_owner =
            self.runner.hand_over_data(prior.object, self.wanted, self.host)?.is_empty();
        let former = former_texts(self.parts, prior.object).filter(|_| has_owner);
        let Some(former) = former else { return Ok(None) };
        let texts = self.runner.render(&self.member, self.wanted)?;
        let changed = self.parts.iter().zip(former.into_iter().zip(texts));
        let changed = changed.filter(|(_, (former, text))| former.as_ref() != Some(text));
        let steps = changed.map(|(part, (former, text))| {
            let expect = Expect::Sha256(sha256_hex(text.as_bytes()));
            let path = part.path.clone();
            Step::on(
                self.host,
                match former {
                    None => Op::RemoveFile { path, expect },
                    Some(former) => write_text(part, former, expect),
                },
            )
        });
        Ok(Some(steps.collect()))
    }

    fn until_it_runs_as_before(
        &self,
        prior: &Prior<'_>,
        runner: &dyn Runner,
        object: &Value,
    ) -> Result<Step, Refusal> {
        let since = self.parts.first().filter(|_| prior.life.former.is_none());
        let since = since.map(|part| part.path.clone());
        let mut process = runner.process(&self.member, object, since)?;
        if let Query::Process { arguments, .. } = &mut process {
            *arguments = runner.arguments(object);
        }
        let probe = Probe { process, log: runner.log(object)?, ..self.probe(None)? };
        Ok(probe.until_back(None, self.identity(prior)))
    }
}

fn write_text(part: &Part, text: String, expect: Expect) -> Op {
    let content = Content::Plain(text.into_bytes().into());
    files::write(&WantedFile::new(&part.path, part.mode, content), expect)
}
