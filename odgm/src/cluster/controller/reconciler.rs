//! Carries out the decisions of [`super::placement_plan`] and [`super::membership_steps`] for the
//! groups that this host leads.
//!
//! Each group has one step in progress at a time. A failed step is repeated after a pause.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use oprc_types::catalog::{CATALOG_GROUP, CatalogView, PartitionInfo};
use oprc_types::id::{GroupId, NodeId};
use tokio::sync::{Notify, Semaphore, watch};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep, timeout};

use super::membership_steps::{
    DesiredState, MembershipStep, ObservedState, RecordedMembers, next_step, successors,
};
use super::node_liveness::NodeLiveness;
use super::placement_plan::{PlanConfig, plan};
use crate::catalog::records::{CatalogCommand, MembersReport};
use crate::catalog_client::Catalog;
use crate::cluster::leadership_drain::{finish_calls, wait_until_not_leading};
use crate::cluster::placement::catalog_members;
use crate::raft::{Group, RaftRpc};

/// Interval of the rounds while nothing happens.
const IDLE_ROUND: Duration = Duration::from_secs(1);
/// Interval of the rounds while a group must wait, for example until a replica has caught up. Such
/// progress sends no signal.
const WAITING_ROUND: Duration = Duration::from_millis(200);
/// Shortest interval of rounds, however many signals arrive.
const ROUND_MIN: Duration = Duration::from_millis(5);
/// Pause of a group after a failed step.
const PAUSE: Duration = Duration::from_millis(500);
/// Steps of all groups in progress.
const STEPS_MAX: usize = 32;
/// A preferred leader gets its leaderships back after it has been alive for this time,
const PREFERRED_ALIVE: Duration = Duration::from_secs(10);
/// if the current leader has led for this time.
const PREFERRED_LED: Duration = Duration::from_secs(30);
/// The same for [`PREFERRED_LED`] after a split. Then leaders change to spread the load, and not
/// because one has failed.
const LED_AFTER_SPLIT: Duration = Duration::from_secs(1);
/// How long another host must reach more hosts before it gets the catalog. Hosts notice a start or
/// a crash at different times.
const BETTER_CONNECTED: Duration = Duration::from_secs(1);
/// Time for another host to take over a leadership.
const TRANSFER: Duration = Duration::from_secs(2);
/// Stands for the plan among the numbers of busy groups.
const PLAN: GroupId = GroupId(u64::MAX);

/// The reconciler of one host.
pub(crate) struct Reconciler {
    me: u64,
    catalog: Arc<Catalog>,
    config: PlanConfig,
    liveness: NodeLiveness,
    led: BTreeMap<GroupId, LedSince>,
    /// Groups with a step in progress, or in the pause after a failed one.
    busy: BTreeMap<GroupId, AbortHandle>,
    step_permits: Arc<Semaphore>,
    /// One leadership is transferred at a time.
    transfer_permit: Arc<Semaphore>,
    /// Until this time, a split of a group counts as recent.
    split_recent_until: Instant,
    /// Since when this host has led the catalog although another voter reaches more hosts.
    worse_connected_since: Option<Instant>,
    steps: JoinSet<()>,
}

/// The end of a step. The error is only logged.
type StepResult = Result<(), Box<dyn Error + Send + Sync>>;

/// The term in which this host leads a group, and since when.
#[derive(Clone, Copy)]
struct LedSince {
    term: u64,
    since: Instant,
}

impl Reconciler {
    pub(crate) fn new(me: NodeId, catalog: Arc<Catalog>, config: PlanConfig) -> Self {
        Self {
            me: me.0,
            catalog,
            config,
            liveness: NodeLiveness::new(Instant::now()),
            led: BTreeMap::new(),
            busy: BTreeMap::new(),
            step_permits: Arc::new(Semaphore::new(STEPS_MAX)),
            transfer_permit: Arc::new(Semaphore::new(1)),
            split_recent_until: Instant::now(),
            worse_connected_since: None,
            steps: JoinSet::new(),
        }
    }

    /// Runs until it is dropped. Steps in progress are aborted then, like by a crash, which groups
    /// tolerate.
    ///
    /// `groups` lists the running groups of this host, including the catalog's. `nodes` are the
    /// hosts on the mesh. `leadership` is notified when this host begins or ceases to lead a group.
    pub(crate) async fn run(
        mut self,
        groups: impl Fn() -> Vec<Arc<Group>>,
        mut nodes: watch::Receiver<BTreeSet<NodeId>>,
        leadership: Arc<Notify>,
        rpc: Arc<RaftRpc>,
    ) {
        let mut views = self.catalog.watch();
        loop {
            // Before the catalog is read, so that the view shows what the finished steps have
            // changed.
            while self.steps.try_join_next().is_some() {}
            self.busy.retain(|_, step| !step.is_finished());
            let mut alive: BTreeSet<u64> =
                nodes.borrow_and_update().iter().map(|id| id.0).collect();
            alive.retain(|node| !rpc.health().has_fallen_silent(*node));
            self.liveness.update(&alive, Instant::now());
            let view = views.borrow_and_update().clone();
            let interval = if self.examine_groups(groups(), &view) {
                WAITING_ROUND
            } else {
                IDLE_ROUND
            };
            if self.led.contains_key(&CATALOG_GROUP) && !self.busy.contains_key(&PLAN) {
                self.start_plan(&view);
            }
            let earliest_next = sleep(ROUND_MIN);
            tokio::select! {
                changed = views.changed() => if changed.is_err() { return },
                changed = nodes.changed() => if changed.is_err() { return },
                () = leadership.notified() => {}
                // A step that has panicked has not paused.
                Some(ended) = self.steps.join_next() => if ended.is_err() { sleep(PAUSE).await },
                () = sleep(interval) => {}
            }
            earliest_next.await;
        }
    }

    /// Starts the steps that are due for all groups. Returns whether a group must wait for
    /// something.
    fn examine_groups(&mut self, groups: Vec<Arc<Group>>, view: &CatalogView) -> bool {
        let now = Instant::now();
        let led_before = std::mem::take(&mut self.led);
        let worse_connected_since = self.worse_connected_since.take().unwrap_or(now);
        if view.partitions().any(PartitionInfo::is_changing_group) {
            self.split_recent_until = now + PREFERRED_LED;
        }
        let infos = view.groups();
        let mut is_waiting = false;
        for group in groups {
            let id = group.id();
            let Some(term) = group.watch_leader().status().leading_term else {
                continue;
            };
            let unchanged = led_before.get(&id).filter(|led| led.term == term);
            let since = unchanged.map_or(now, |led| led.since);
            self.led.insert(id, LedSince { term, since });
            if self.busy.contains_key(&id) {
                continue;
            }
            let info = infos.get(&id).copied();
            let observed = self.observe(&group);
            let Some(desired) = desired_state(info, id, view, &observed) else {
                continue;
            };
            if id == CATALOG_GROUP
                && let Some(voter) = better_connected_voter(&group, &desired, &observed)
            {
                if now >= worse_connected_since + BETTER_CONNECTED {
                    self.start(group, MembershipStep::Transfer(voter), None);
                    continue;
                }
                self.worse_connected_since = Some(worse_connected_since);
            }
            match next_step(&desired, &observed) {
                // This host leaves the group, so it must transfer even if no successor is healthy.
                Some(MembershipStep::Transfer(first)) => {
                    let healthiest =
                        successors(&desired, &observed).min_by_key(|node| group.severity_of(*node));
                    self.start(
                        group,
                        MembershipStep::Transfer(healthiest.unwrap_or(first)),
                        info,
                    );
                }
                Some(step) => self.start(group, step, info),
                None if is_reached(&desired, &observed) => {
                    let preferred =
                        info.and_then(|info| self.preferred_leader(id, info, &observed, now));
                    if let Some(leader) = preferred
                        && group.may_lead(leader)
                        && !group.rpc().health().is_on_probation(leader)
                        && !group.running_calls.defer_move()
                    {
                        self.start(group, MembershipStep::Transfer(leader), info);
                    }
                }
                None => is_waiting = true,
            }
        }
        is_waiting || !self.busy.is_empty() || now < self.split_recent_until
    }

    fn observe(&self, group: &Group) -> ObservedState {
        ObservedState {
            me: self.me,
            members: group.members(),
            last_index: group.last_index(),
            progress: group.responsive_progress(),
            alive: self.liveness.alive().chain([self.me]).collect(),
        }
    }

    /// The preferred leader of a partition's group, if it should take over from this host now.
    fn preferred_leader(
        &self,
        group: GroupId,
        info: &PartitionInfo,
        observed: &ObservedState,
        now: Instant,
    ) -> Option<u64> {
        let preferred = *info.desired_nodes.first()?;
        let led = self.led.get(&group)?;
        let led_for = now.saturating_duration_since(led.since);
        let led_long = led_for >= PREFERRED_LED
            || (led_for >= LED_AFTER_SPLIT && now < self.split_recent_until);
        let alive_long = self.liveness.alive_for(preferred, now) >= PREFERRED_ALIVE;
        let is_able =
            observed.members.voters.contains(&preferred) && observed.is_caught_up(preferred);
        let is_due = preferred != self.me
            && led_long
            && alive_long
            && is_able
            && self.transfer_permit.available_permits() > 0;
        is_due.then_some(preferred)
    }

    /// Starts a step of a group, unless too many are in progress.
    fn start(&mut self, group: Arc<Group>, step: MembershipStep, info: Option<&PartitionInfo>) {
        let permits = match step {
            MembershipStep::Transfer(_) => &self.transfer_permit,
            _ => &self.step_permits,
        };
        let Ok(permit) = permits.clone().try_acquire_owned() else {
            return;
        };
        let id = group.id();
        let catalog = self.catalog.clone();
        let placed = info.map_or(0, |info| info.placement_version);
        tracing::debug!(group = id.0, ?step, "changing the members of a group");
        self.spawn(id, async move {
            let _permit = permit;
            match step {
                MembershipStep::AddLearner(node) => group.add_learner(node).await?,
                MembershipStep::DropLearners(nodes) => group.remove_learners(nodes).await?,
                MembershipStep::Transfer(to) => transfer_leadership(&group, to).await?,
                MembershipStep::ChangeVoters(voters) => {
                    if id == CATALOG_GROUP {
                        // Any majority of its voters must be able to provide the components of all
                        // classes.
                        for new in &voters - &group.members().voters {
                            catalog.replicate_components(NodeId(new)).await?;
                        }
                    }
                    group.change_voters(voters).await?;
                }
                MembershipStep::ReportMembers(members) => {
                    let report = MembersReport {
                        group: id,
                        members: members.into_iter().collect(),
                        placed,
                    };
                    catalog.run(CatalogCommand::ReportMembers(report)).await?;
                }
            }
            Ok(())
        });
    }

    /// Plans for the catalog. This happens in each round, because a plan may be due by the passing
    /// of time.
    fn start_plan(&mut self, view: &CatalogView) {
        let commands = plan(view, self.me, &self.liveness, self.config, Instant::now());
        if commands.is_empty() {
            return;
        }
        let catalog = self.catalog.clone();
        self.spawn(PLAN, async move {
            for command in commands {
                tracing::info!(?command, "changing the catalog");
                catalog.run(command).await?;
            }
            Ok(())
        });
    }

    /// Runs a step. If it fails, the group remains busy for a pause, during which others can have
    /// its permit.
    fn spawn(&mut self, group: GroupId, step: impl Future<Output = StepResult> + Send + 'static) {
        let task = self.steps.spawn(async move {
            let Err(error) = step.await else { return };
            tracing::debug!(group = group.0, %error, "a change of the members will be repeated");
            sleep(PAUSE).await;
        });
        self.busy.insert(group, task);
    }
}

/// The voter of the catalog that reaches the most hosts, if those are more than this leader
/// reaches, and it can take over.
///
/// A majority is enough for other groups. But every host needs the entries of the catalog, and gets
/// them only from its leader: without them, it can neither run a new version of a class nor start
/// the group that a split has created.
fn better_connected_voter(
    catalog: &Group,
    desired: &DesiredState,
    observed: &ObservedState,
) -> Option<u64> {
    let peers = catalog.rpc().health().reachable();
    let (reached, best) = successors(desired, observed)
        .filter(|node| catalog.may_lead(*node))
        .filter_map(|node| Some((peers.get(&node)?.reached_hosts, node)))
        .max()?;
    (reached as usize > peers.len()).then_some(best)
}

/// The desired members of a group; `None` if the catalog does not know the group, or has no hosts.
fn desired_state(
    info: Option<&PartitionInfo>,
    group: GroupId,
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
    // The first report of a new group ends the split.
    let founded = info.founded && info.next_group != Some(group);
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

/// Whether the members are the desired ones. A missing learner does not count: it joins when its
/// host returns.
fn is_reached(desired: &DesiredState, observed: &ObservedState) -> bool {
    let members = &observed.members;
    members.committed
        && !members.joint
        && members.voters == desired.voters
        && members.learners.is_subset(&desired.learners)
}

/// Lets the calls of a group finish, transfers its leadership, and waits until this host no longer
/// leads it.
async fn transfer_leadership(group: &Group, to: u64) -> StepResult {
    let waits = !group.running_calls.is_empty();
    let severity = group.severity_of(to);
    let _closed = finish_calls(group).await;
    let is_worse = group.severity_of(to) > severity;
    if waits && (is_worse || !group.responsive_progress().contains_key(&to)) {
        return Err(format!("host {} can no longer take over", NodeId(to)).into());
    }
    group.transfer_leadership(to).await?;
    let ended = timeout(TRANSFER, wait_until_not_leading(group)).await;
    ended.map_err(|_| format!("host {} did not take over the leadership", NodeId(to)).into())
}
