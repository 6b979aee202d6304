//! Carries out the decisions of [`super::placement_plan`] and [`super::membership_steps`] for the groups that this host
//! leads.
//!
//! Each group has one step in progress at a time. A failed step is repeated after a pause.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use oprc_types::catalog::{CatalogView, PartitionInfo};
use oprc_types::id::NodeId;
use tokio::sync::{Notify, watch};
use tokio::task::{JoinError, JoinSet};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::managed_group::{CatalogAccess, ManagedGroup};
use super::membership_steps::{
    DesiredState, MembershipStep, ObservedState, RecordedMembers, next_step,
};
use super::node_liveness::NodeLiveness;
use super::placement_plan::{PlanConfig, plan};
use crate::catalog::CATALOG_GROUP;
use crate::catalog::records::{CatalogCommand, MembersReport};
use crate::cluster::placement::catalog_members;
use crate::raft::RunningTasks;

/// Interval of the rounds while nothing happens.
const IDLE_ROUND_MS: u64 = 1_000;
/// While nothing happens, one of this number of rounds examines the groups. Most changes of a group wake the
/// reconciler anyway.
const IDLE_ROUNDS_PER_EXAMINATION: u32 = 5;
/// Interval of the rounds while a group must wait, for example until a replica has caught up. Such progress
/// sends no signal.
const WAITING_ROUND_MS: u64 = 200;
/// Shortest interval of rounds, however many signals arrive.
const ROUND_MIN_MS: u64 = 5;
/// Pause of a group after a failed step.
const PAUSE_MS: u64 = 500;
/// Steps of all groups in progress.
const STEPS_MAX: usize = 32;
/// A preferred leader gets its leaderships back after it has been alive for this time,
const PREFERRED_ALIVE_MS: u64 = 10_000;
/// if the current leader has led for this time.
const PREFERRED_LED_MS: u64 = 30_000;
/// Time for another host to take over a leadership.
const TRANSFER_MS: u64 = 2_000;
/// Stands for the plan among the numbers of busy groups.
const PLAN: u64 = u64::MAX;

/// The signals that begin a round.
pub(crate) struct ReconcilerSignals {
    pub(crate) catalog: watch::Receiver<Arc<CatalogView>>,
    /// The hosts that are alive.
    pub(crate) nodes: watch::Receiver<BTreeSet<NodeId>>,
    /// Notified when this host begins or ceases to lead a group.
    pub(crate) leadership: Arc<Notify>,
}

/// The reconciler of one host.
pub(crate) struct Reconciler<C, G> {
    me: u64,
    catalog: Arc<C>,
    /// Returns the groups that run on this host, including the catalog's.
    groups: G,
    config: PlanConfig,
    liveness: NodeLiveness,
    led: BTreeMap<u64, LedSince>,
    /// Groups with a step in progress.
    busy: BTreeSet<u64>,
    /// Groups that pause, with the end of the pause.
    paused: BTreeMap<u64, Instant>,
    /// Whether a leadership is being transferred. There is one transfer at a time.
    is_transferring: bool,
    steps: JoinSet<FinishedStep>,
}

/// The term in which this host leads a group, and since when.
#[derive(Clone, Copy)]
struct LedSince {
    term: u64,
    since: Instant,
}

struct FinishedStep {
    group: u64,
    was_transfer: bool,
    error: Option<String>,
}

impl<C, G> Reconciler<C, G>
where
    C: CatalogAccess,
    G: Fn() -> Vec<Arc<dyn ManagedGroup>> + Send,
{
    pub(crate) fn new(me: NodeId, catalog: Arc<C>, groups: G, config: PlanConfig) -> Self {
        Self {
            me: me.0,
            catalog,
            groups,
            config,
            liveness: NodeLiveness::new(Instant::now()),
            led: BTreeMap::new(),
            busy: BTreeSet::new(),
            paused: BTreeMap::new(),
            is_transferring: false,
            steps: JoinSet::new(),
        }
    }

    /// Runs until `stop`. Steps in progress are aborted then, like by a crash, which groups tolerate.
    pub(crate) async fn run(mut self, mut signals: ReconcilerSignals, stop: CancellationToken) {
        let mut idle_rounds = 0;
        loop {
            let alive = signals
                .nodes
                .borrow_and_update()
                .iter()
                .map(|node| node.0)
                .collect();
            self.liveness.update(&alive, Instant::now());
            let view = signals.catalog.borrow_and_update().clone();
            let is_waiting = idle_rounds == 0 && self.examine_groups(&view);
            self.examine_catalog(&view);
            let interval = if is_waiting {
                WAITING_ROUND_MS
            } else {
                IDLE_ROUND_MS
            };
            let earliest_next = tokio::time::sleep(Duration::from_millis(ROUND_MIN_MS));
            let mut is_idle = false;
            tokio::select! {
                changed = signals.catalog.changed() => if changed.is_err() { return },
                changed = signals.nodes.changed() => if changed.is_err() { return },
                () = signals.leadership.notified() => {}
                Some(finished) = self.steps.join_next() => self.finish(finished),
                () = tokio::time::sleep(Duration::from_millis(interval)) => is_idle = !is_waiting,
                () = stop.cancelled() => return,
            }
            idle_rounds = if is_idle {
                (idle_rounds + 1) % IDLE_ROUNDS_PER_EXAMINATION
            } else {
                0
            };
            earliest_next.await;
            while let Some(finished) = self.steps.try_join_next() {
                self.finish(finished);
                idle_rounds = 0;
            }
        }
    }

    fn finish(&mut self, finished: Result<FinishedStep, JoinError>) {
        let Ok(step) = finished else {
            return self.abort_all();
        };
        self.busy.remove(&step.group);
        self.is_transferring &= !step.was_transfer;
        if let Some(error) = step.error {
            tracing::debug!(group = step.group, %error, "a change of the members has failed and will be repeated");
            self.paused
                .insert(step.group, Instant::now() + Duration::from_millis(PAUSE_MS));
        }
    }

    /// Aborts all steps and pauses their groups. A step has panicked, and its group is unknown.
    fn abort_all(&mut self) {
        let until = Instant::now() + Duration::from_millis(PAUSE_MS);
        self.paused.extend(
            std::mem::take(&mut self.busy)
                .into_iter()
                .map(|group| (group, until)),
        );
        self.steps.abort_all();
        self.is_transferring = false;
    }

    /// Starts the steps that are due for all groups. Returns whether a group must wait for something.
    fn examine_groups(&mut self, view: &Arc<CatalogView>) -> bool {
        let now = Instant::now();
        self.paused.retain(|_, until| *until > now);
        let groups: BTreeMap<u64, Arc<dyn ManagedGroup>> = (self.groups)()
            .into_iter()
            .map(|group| (group.group(), group))
            .collect();
        self.update_led(&groups, now);
        let infos = view.logs();
        let mut is_waiting = !self.paused.is_empty() || !self.busy.is_empty();
        for (id, group) in groups {
            if !self.led.contains_key(&id) || self.is_occupied(id) {
                continue;
            }
            let info = infos.get(&id).copied();
            let observed = self.observe(&*group);
            let Some(desired) = desired_state(info, id, view, &observed) else {
                continue;
            };
            match next_step(&desired, &observed) {
                Some(step) => self.start(group, step, info),
                None if is_reached(&desired, &observed) => {
                    let preferred =
                        info.and_then(|info| self.preferred_leader(id, info, &observed, now));
                    if let Some(leader) = preferred.filter(|node| group.may_lead(*node))
                        && !group.running_tasks().is_some_and(RunningTasks::defer_move)
                    {
                        self.start(group, MembershipStep::Transfer(leader), info);
                    }
                }
                None => is_waiting = true,
            }
        }
        is_waiting || !self.busy.is_empty()
    }

    /// Plans, if this host leads the catalog. This happens in each round, because a plan may be due by the
    /// passing of time.
    fn examine_catalog(&mut self, view: &Arc<CatalogView>) {
        if self.led.contains_key(&CATALOG_GROUP) && !self.is_occupied(PLAN) {
            self.start_plan(view, Instant::now());
        }
    }

    fn is_occupied(&self, id: u64) -> bool {
        self.busy.contains(&id) || self.paused.contains_key(&id) || self.busy.len() >= STEPS_MAX
    }

    fn update_led(&mut self, groups: &BTreeMap<u64, Arc<dyn ManagedGroup>>, now: Instant) {
        let before = std::mem::take(&mut self.led);
        for (id, group) in groups {
            let Some(term) = group.leader_term() else {
                continue;
            };
            let unchanged = before.get(id).copied().filter(|led| led.term == term);
            self.led
                .insert(*id, unchanged.unwrap_or(LedSince { term, since: now }));
        }
    }

    fn observe(&self, group: &dyn ManagedGroup) -> ObservedState {
        ObservedState {
            me: self.me,
            members: group.members(),
            last_index: group.last_index(),
            progress: group.progress(),
            alive: self.liveness.alive().chain([self.me]).collect(),
        }
    }

    /// The preferred leader of a partition's log, if it should take over from this host now.
    fn preferred_leader(
        &self,
        log: u64,
        info: &PartitionInfo,
        observed: &ObservedState,
        now: Instant,
    ) -> Option<u64> {
        let preferred = *info.desired_nodes.first()?;
        let led = self.led.get(&log)?;
        let led_long =
            now.saturating_duration_since(led.since) >= Duration::from_millis(PREFERRED_LED_MS);
        let alive_long =
            self.liveness.alive_for(preferred, now) >= Duration::from_millis(PREFERRED_ALIVE_MS);
        let is_able =
            observed.members.voters.contains(&preferred) && observed.is_caught_up(preferred);
        let is_due =
            preferred != self.me && led_long && alive_long && is_able && !self.is_transferring;
        is_due.then_some(preferred)
    }

    fn start(
        &mut self,
        group: Arc<dyn ManagedGroup>,
        step: MembershipStep,
        info: Option<&PartitionInfo>,
    ) {
        let is_transfer = matches!(step, MembershipStep::Transfer(_));
        if is_transfer && self.is_transferring {
            return;
        }
        self.is_transferring |= is_transfer;
        let id = group.group();
        self.busy.insert(id);
        let catalog = self.catalog.clone();
        let placed = info.map_or(0, |info| info.placement_version);
        tracing::debug!(group = id, ?step, "changing the members of a group");
        self.steps.spawn(async move {
            let error = match step {
                MembershipStep::ReportMembers(members) => {
                    let members = members.into_iter().collect();
                    let settle = MembersReport {
                        group: id,
                        members,
                        placed,
                    };
                    catalog
                        .run(CatalogCommand::ReportMembers(settle))
                        .await
                        .err()
                }
                MembershipStep::Transfer(to) => transfer_leadership(&*group, to).await.err(),
                MembershipStep::ChangeVoters(voters) if id == CATALOG_GROUP => {
                    change_catalog_voters(&*catalog, &*group, voters)
                        .await
                        .err()
                }
                other => group.run(other).await.err().map(|error| error.to_string()),
            };
            FinishedStep {
                group: id,
                was_transfer: is_transfer,
                error,
            }
        });
    }

    fn start_plan(&mut self, view: &Arc<CatalogView>, now: Instant) {
        let commands = plan(view, self.me, &self.liveness, self.config, now);
        if commands.is_empty() {
            return;
        }
        self.busy.insert(PLAN);
        let catalog = self.catalog.clone();
        self.steps.spawn(async move {
            let mut error = None;
            for command in commands {
                tracing::info!(?command, "changing the catalog");
                error = catalog.run(command).await.err();
                if error.is_some() {
                    break;
                }
            }
            FinishedStep {
                group: PLAN,
                was_transfer: false,
                error,
            }
        });
    }
}

/// The desired members of a group; `None` if the catalog does not know the group, or has no hosts.
fn desired_state(
    info: Option<&PartitionInfo>,
    group: u64,
    view: &CatalogView,
    observed: &ObservedState,
) -> Option<DesiredState> {
    if group == CATALOG_GROUP {
        let members = catalog_members(&view.nodes, &observed.members.voters);
        let desired = DesiredState {
            voters: members.voters,
            learners: members.learners,
            record: None,
        };
        return (!desired.voters.is_empty()).then_some(desired);
    }
    let info = info?;
    // The first report of a new log ends the split.
    let founded = info.founded && info.next_log != group;
    let record = RecordedMembers {
        held: info.current_nodes.iter().copied().collect(),
        founded,
    };
    let voters = info.desired_nodes.iter().copied().collect();
    Some(DesiredState {
        voters,
        learners: BTreeSet::new(),
        record: Some(record),
    })
}

/// Whether the members are the desired ones. A missing learner does not count: it joins when its host returns.
fn is_reached(desired: &DesiredState, observed: &ObservedState) -> bool {
    let members = &observed.members;
    members.committed
        && !members.joint
        && members.voters == desired.voters
        && members.learners.is_subset(&desired.learners)
}

/// Changes the voters of the catalog. New voters first get the components of all classes.
async fn change_catalog_voters<C: CatalogAccess>(
    catalog: &C,
    group: &dyn ManagedGroup,
    voters: BTreeSet<u64>,
) -> Result<(), String> {
    let before = group.members().voters;
    for new in voters.difference(&before) {
        catalog.replicate_components(*new).await?;
    }
    group
        .run(MembershipStep::ChangeVoters(voters))
        .await
        .map_err(|error| error.to_string())
}

/// Lets the tasks of a group finish, transfers its leadership, and waits until this host no longer leads it.
async fn transfer_leadership(group: &dyn ManagedGroup, to: u64) -> Result<(), String> {
    let tasks = group.running_tasks();
    let _pause = tasks.map(RunningTasks::pause);
    if let Some(tasks) = tasks.filter(|tasks| tasks.count() > 0) {
        tasks.finish().await;
        if !group.progress().contains_key(&to) {
            return Err(format!("host {} no longer replies", NodeId(to)));
        }
    }
    group
        .run(MembershipStep::Transfer(to))
        .await
        .map_err(|error| error.to_string())?;
    let deadline = Instant::now() + Duration::from_millis(TRANSFER_MS);
    while group.leader_term().is_some() {
        if Instant::now() >= deadline {
            return Err(format!(
                "host {} did not take over the leadership",
                NodeId(to)
            ));
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    Ok(())
}
