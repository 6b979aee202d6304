use super::*;

/// A step is its flow and its cost.
type Tree = FlowTree<(NodeId, u64)>;

fn open(tree: &mut Tree, keys: &[u64]) -> NodeId {
    let level = |&key| Level {
        key,
        running_max: usize::MAX,
    };
    tree.open(&keys.iter().map(level).collect::<Vec<_>>())
}

fn add_steps(tree: &mut Tree, flow: NodeId, count: usize, cost: u64) {
    for _ in 0..count {
        tree.push(flow, (flow, cost));
    }
}

fn run_next(tree: &mut Tree) -> (NodeId, u64) {
    let ((flow, cost), _) = tree.pop().unwrap();
    tree.finish(flow, cost);
    (flow, cost)
}

/// Runs steps for this time, and returns the percentage of it that each of `flows` has got.
fn shares<const N: usize>(tree: &mut Tree, flows: [NodeId; N], time: u64) -> [u64; N] {
    let mut used = HashMap::<NodeId, u64>::new();
    while used.values().sum::<u64>() < time {
        let (flow, cost) = run_next(tree);
        *used.entry(flow).or_default() += cost;
    }
    flows.map(|flow| (used.get(&flow).unwrap_or(&0) * 100 + time / 2) / time)
}

#[test]
fn each_level_shares_time_equally_whatever_its_steps_cost() {
    let mut tree = Tree::new();
    let flows = [[1, 1], [2, 1], [2, 2]].map(|path| open(&mut tree, &path));
    for (flow, cost) in flows.into_iter().zip([100, 10, 1_000]) {
        add_steps(&mut tree, flow, 100_000, cost);
    }
    assert_eq!(shares(&mut tree, flows, 1_000_000), [50, 25, 25]);
}

#[test]
fn new_flow_passes_a_backlog_but_has_no_credit_for_its_idle_time() {
    let mut tree = Tree::new();
    let [busy, quiet] = [[1, 1], [1, 2]].map(|path| open(&mut tree, &path));
    add_steps(&mut tree, busy, 10_000, 100);
    shares(&mut tree, [busy], 500_000);

    add_steps(&mut tree, quiet, 10_000, 100);
    assert!((0..2).any(|_| run_next(&mut tree).0 == quiet));
    assert_eq!(shares(&mut tree, [busy, quiet], 100_000), [50, 50]);
}

#[test]
fn endless_new_flows_do_not_starve_a_busy_flow() {
    let mut tree = Tree::new();
    let busy = open(&mut tree, &[0]);
    add_steps(&mut tree, busy, 10_000, 100);
    let mut keys = 1..;
    let mut add_new = |tree: &mut Tree| {
        let flow = open(tree, &[keys.next().unwrap()]);
        add_steps(tree, flow, 1, 100);
    };
    (0..3).for_each(|_| add_new(&mut tree));

    let mut of_busy = 0;
    for _ in 0..1_000 {
        let (flow, _) = run_next(&mut tree);
        if flow == busy {
            of_busy += 1;
        } else {
            tree.close(flow);
            add_new(&mut tree);
        }
    }
    assert!((150..=300).contains(&of_busy), "{of_busy} of 1,000");
    assert_eq!(tree.nodes.len(), 5, "closed flows leave no node behind");
}

#[test]
fn node_at_its_limit_releases_no_step_and_delays_no_other_node() {
    let mut tree = Tree::new();
    let limited = tree.open(&[Level {
        key: 1,
        running_max: 2,
    }]);
    let other = open(&mut tree, &[2]);
    add_steps(&mut tree, limited, 3, 1);
    assert!(tree.pop().is_some() && tree.pop().is_some());
    assert!(!tree.has_ready());

    add_steps(&mut tree, other, 1, 1);
    assert_eq!(run_next(&mut tree).0, other);
    tree.finish(limited, 1);
    assert_eq!(run_next(&mut tree).0, limited);
    assert!(tree.pop().is_none());
}
