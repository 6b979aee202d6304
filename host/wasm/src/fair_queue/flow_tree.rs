//! Decides which step runs next. Pure.
//!
//! The nodes of the tree are flows, and each step waits in a leaf. Each inner node shares its time
//! equally among those children that have steps, by start-time fair queueing (Goyal, Vin and Cheng,
//! SIGCOMM 1996). The cost of a step is known only at its end, and is charged then.
//!
//! A child has a virtual time, which grows by the cost of its steps, and the child with the lowest
//! virtual time goes first. A child that becomes active starts at the clock of its parent. So the
//! child is ahead of the busy children, but gets no credit for the time in which it was idle.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, HashMap, VecDeque};

/// The place of a node in [`FlowTree::nodes`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct NodeId(usize);

const ROOT: NodeId = NodeId(0);
/// Each step replaces one part in this many of [`Node::usual_cost`].
const DECAY_DIVISOR: u64 = 4;

/// One level of the path to a flow.
#[derive(Debug, Clone, Copy)]
pub(super) struct Level {
    /// Tells the node from its siblings.
    pub(super) key: u64,
    /// How many steps below the node may run at a time.
    pub(super) running_max: usize,
}

/// Flows with their waiting steps. Times are in nanoseconds.
pub(super) struct FlowTree<T> {
    nodes: Vec<Node<T>>,
    /// The places in `nodes` that are free.
    unused: Vec<NodeId>,
    /// By the parent and the key.
    children: HashMap<(NodeId, u64), NodeId>,
    /// Counts the entries of all [`Node::ready`] heaps, so that equal times keep their order.
    arrivals: u64,
}

struct Node<T> {
    parent: NodeId,
    level: Level,
    /// The open flows at or below this node. [`FlowTree::close`] frees a node without any.
    flows: usize,
    running: usize,
    virtual_time: u64,
    /// The virtual time at which a child starts.
    clock: u64,
    /// The moving average of the cost of a step.
    usual_cost: Option<u64>,
    /// The children that can release a step, each with its virtual time when it was added.
    ready: BinaryHeap<Reverse<(u64, u64, NodeId)>>,
    /// Whether `ready` of the parent has this node.
    is_listed: bool,
    steps: VecDeque<T>,
}

impl<T> Node<T> {
    fn new(parent: NodeId, level: Level) -> Self {
        Self {
            parent,
            level,
            flows: 0,
            running: 0,
            virtual_time: 0,
            clock: 0,
            usual_cost: None,
            ready: BinaryHeap::new(),
            is_listed: false,
            steps: VecDeque::new(),
        }
    }

    /// Whether a step waits here, or in a child that can release it.
    fn has_steps(&self) -> bool {
        !self.steps.is_empty() || !self.ready.is_empty()
    }
}

impl<T> FlowTree<T> {
    pub(super) fn new() -> Self {
        let level = Level {
            key: 0,
            running_max: usize::MAX,
        };
        Self {
            nodes: vec![Node::new(ROOT, level)],
            unused: Vec::new(),
            children: HashMap::new(),
            arrivals: 0,
        }
    }

    /// Opens the flow at the end of `path`. The caller must [close](Self::close) the flow, after
    /// its last step has finished.
    pub(super) fn open(&mut self, path: &[Level]) -> NodeId {
        let mut parent = ROOT;
        for &level in path {
            let child = *self.children.entry((parent, level.key)).or_insert_with(|| {
                let node = Node::new(parent, level);
                let Some(id) = self.unused.pop() else {
                    self.nodes.push(node);
                    return NodeId(self.nodes.len() - 1);
                };
                self.nodes[id.0] = node;
                id
            });
            self.nodes[child.0].flows += 1;
            parent = child;
        }
        parent
    }

    pub(super) fn close(&mut self, flow: NodeId) {
        self.walk_up(flow, |tree, id| {
            let node = &mut tree.nodes[id.0];
            node.flows -= 1;
            if node.flows == 0 {
                tree.children.remove(&(node.parent, node.level.key));
                tree.unused.push(id);
            }
        });
    }

    /// Whether no step waits, and no other flow is open in the top-level node of `flow`.
    pub(super) fn is_uncontended(&self, flow: NodeId) -> bool {
        !self.has_ready() && self.nodes[self.top_of(flow).0].flows == 1
    }

    /// Whether [`Self::pop`] would return a step.
    pub(super) fn has_ready(&self) -> bool {
        !self.nodes[ROOT.0].ready.is_empty()
    }

    /// Adds a step behind the other steps of its flow.
    pub(super) fn push(&mut self, flow: NodeId, step: T) {
        self.walk_up(flow, |tree, id| {
            let clock = tree.nodes[tree.nodes[id.0].parent.0].clock;
            let node = &mut tree.nodes[id.0];
            if !node.has_steps() {
                node.virtual_time = node.virtual_time.max(clock);
            }
        });
        self.nodes[flow.0].steps.push_back(step);
        self.walk_up(flow, Self::list_if_ready);
    }

    /// Returns the next step, with its probable cost if that is known. The step runs until
    /// [`Self::finish`].
    pub(super) fn pop(&mut self) -> Option<(T, Option<u64>)> {
        let mut id = ROOT;
        loop {
            if let Some(step) = self.nodes[id.0].steps.pop_front() {
                self.start(id);
                return Some((step, self.nodes[self.top_of(id).0].usual_cost));
            }
            // Each listed node can release a step, so only the heap of the root can be empty.
            let Reverse((listed_at, _, child)) = self.nodes[id.0].ready.pop()?;
            self.nodes[child.0].is_listed = false;
            if self.nodes[child.0].virtual_time > listed_at {
                self.list_if_ready(child);
                continue;
            }
            let parent = &mut self.nodes[id.0];
            parent.clock = parent.clock.max(listed_at);
            id = child;
        }
    }

    /// Counts a step of `flow` as running. Outside [`Self::pop`], the flow must be
    /// [uncontended](Self::is_uncontended), or its path must have no [`Level::running_max`].
    pub(super) fn start(&mut self, flow: NodeId) {
        self.walk_up(flow, |tree, id| {
            tree.nodes[id.0].running += 1;
            tree.list_if_ready(id);
        });
    }

    /// Ends a running step of `flow`, and charges its cost.
    pub(super) fn finish(&mut self, flow: NodeId, cost: u64) {
        self.walk_up(flow, |tree, id| {
            let node = &mut tree.nodes[id.0];
            let (parent, is_listed) = (node.parent, node.is_listed);
            node.running -= 1;
            node.virtual_time += cost;
            let usual = node.usual_cost.unwrap_or(cost);
            node.usual_cost = Some((usual * (DECAY_DIVISOR - 1) + cost) / DECAY_DIVISOR);

            // The clock follows the equal share of a child. Otherwise an endless series of new
            // children, which all start at the clock, would starve the busy ones.
            let parent = &mut tree.nodes[parent.0];
            parent.clock += cost / (parent.ready.len() + usize::from(!is_listed)) as u64;
            tree.list_if_ready(id);
        });
    }

    fn list_if_ready(&mut self, id: NodeId) {
        let parent = self.nodes[id.0].parent;
        let node = &mut self.nodes[id.0];
        if node.is_listed || !node.has_steps() || node.running >= node.level.running_max {
            return;
        }
        node.is_listed = true;
        self.arrivals += 1;
        let entry = Reverse((node.virtual_time, self.arrivals, id));
        self.nodes[parent.0].ready.push(entry);
    }

    /// Visits a node and its ancestors, without the root.
    fn walk_up(&mut self, mut id: NodeId, mut visit: impl FnMut(&mut Self, NodeId)) {
        while id != ROOT {
            visit(self, id);
            id = self.nodes[id.0].parent;
        }
    }

    fn top_of(&self, mut id: NodeId) -> NodeId {
        while self.nodes[id.0].parent != ROOT {
            id = self.nodes[id.0].parent;
        }
        id
    }
}

#[cfg(test)]
#[path = "flow_tree_tests.rs"]
mod tests;
