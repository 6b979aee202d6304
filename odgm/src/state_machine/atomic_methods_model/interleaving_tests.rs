//! Runs a few transfers in every possible order of events. No order has a wrong result, and from
//! every state all calls can still be finished.

use std::collections::HashSet;

use super::events::{Event, Faults, Rule};
use super::transfers::Call::{Check, Deposit};
use super::transfers::{ACCOUNTS, Transfer};
use super::world::World;
use crate::state_machine::model_checker::States;

/// Accounts 0 and 1 are in the first partition, 2 and 3 in the second one, and 4 is in the third
/// one.
const BALANCES: [i32; ACCOUNTS] = [3, 1, 3, 1, 3];

/// Clients' calls, with the faults that may happen meanwhile.
#[derive(Clone, Copy)]
struct Case {
    transfers: &'static [Transfer],
    faults: Faults,
}

impl Case {
    /// Runs the case in every order. See [`States::explore`].
    fn explore(&self, removed_rule: Option<Rule>) -> Result<States<Event>, String> {
        States::explore(World::new(
            BALANCES,
            self.transfers,
            self.faults,
            removed_rule,
        ))
    }
}

/// One transfer between two partitions, with all faults.
const REMOTE: Case = Case {
    transfers: &[Transfer {
        payer: 0,
        calls: &[Deposit {
            account: 2,
            amount: 2,
        }],
    }],
    faults: Faults {
        lost_runs: 1,
        lost_branches: 1,
        new_leaders: 2,
    },
};
/// One transfer to several accounts of a partition, of which a host can lose one.
const BRANCH: Case = Case {
    transfers: &[Transfer {
        payer: 0,
        calls: &[
            Deposit {
                account: 1,
                amount: 1,
            },
            Deposit {
                account: 2,
                amount: 1,
            },
            Deposit {
                account: 3,
                amount: 1,
            },
        ],
    }],
    faults: Faults {
        lost_runs: 0,
        lost_branches: 1,
        new_leaders: 2,
    },
};
/// Only one of two payments is possible.
const OVERDRAFT: Case = Case {
    transfers: &[
        Transfer {
            payer: 0,
            calls: &[Deposit {
                account: 2,
                amount: 2,
            }],
        },
        Transfer {
            payer: 0,
            calls: &[Deposit {
                account: 4,
                amount: 2,
            }],
        },
    ],
    faults: Faults {
        lost_runs: 1,
        lost_branches: 0,
        new_leaders: 1,
    },
};
/// Two accounts pay each other. One of them also pays its neighbour.
const DEADLOCK: Case = Case {
    transfers: &[
        Transfer {
            payer: 0,
            calls: &[
                Deposit {
                    account: 1,
                    amount: 1,
                },
                Deposit {
                    account: 2,
                    amount: 1,
                },
            ],
        },
        Transfer {
            payer: 2,
            calls: &[Deposit {
                account: 0,
                amount: 1,
            }],
        },
    ],
    faults: Faults {
        lost_runs: 1,
        lost_branches: 0,
        new_leaders: 1,
    },
};
/// Each of three accounts pays the next one.
const CIRCLE: Case = Case {
    transfers: &[
        Transfer {
            payer: 0,
            calls: &[Deposit {
                account: 2,
                amount: 1,
            }],
        },
        Transfer {
            payer: 2,
            calls: &[Deposit {
                account: 4,
                amount: 1,
            }],
        },
        Transfer {
            payer: 4,
            calls: &[Deposit {
                account: 0,
                amount: 1,
            }],
        },
    ],
    faults: Faults {
        lost_runs: 1,
        lost_branches: 0,
        new_leaders: 0,
    },
};
/// A transfer reaches all partitions. The last account pays back to the first partition.
const CHAIN: Case = Case {
    transfers: &[
        Transfer {
            payer: 0,
            calls: &[
                Deposit {
                    account: 2,
                    amount: 1,
                },
                Deposit {
                    account: 4,
                    amount: 1,
                },
            ],
        },
        Transfer {
            payer: 4,
            calls: &[Deposit {
                account: 1,
                amount: 2,
            }],
        },
    ],
    faults: Faults {
        lost_runs: 1,
        lost_branches: 0,
        new_leaders: 1,
    },
};
/// A method decides by the balance of an account that pays meanwhile.
const CHOICE: Case = Case {
    transfers: &[
        Transfer {
            payer: 0,
            calls: &[
                Check {
                    account: 2,
                    least: 3,
                },
                Deposit {
                    account: 4,
                    amount: 1,
                },
            ],
        },
        Transfer {
            payer: 2,
            calls: &[Deposit {
                account: 1,
                amount: 1,
            }],
        },
    ],
    faults: Faults {
        lost_runs: 1,
        lost_branches: 0,
        new_leaders: 1,
    },
};
/// A method only reads two accounts, while one of them pays the other.
const AUDIT: Case = Case {
    transfers: &[
        Transfer {
            payer: 0,
            calls: &[
                Check {
                    account: 2,
                    least: 2,
                },
                Check {
                    account: 4,
                    least: 4,
                },
            ],
        },
        Transfer {
            payer: 2,
            calls: &[Deposit {
                account: 4,
                amount: 2,
            }],
        },
    ],
    faults: Faults {
        lost_runs: 1,
        lost_branches: 0,
        new_leaders: 1,
    },
};

#[test]
#[ignore = "slow"]
fn no_order_of_events_is_wrong_or_stuck() {
    let mut count = 0;
    let mut kinds = HashSet::new();
    for case in [
        REMOTE, BRANCH, OVERDRAFT, DEADLOCK, CIRCLE, CHAIN, CHOICE, AUDIT,
    ] {
        let states = case
            .explore(None)
            .unwrap_or_else(|problem| panic!("{problem}"));
        count += states.count();
        kinds.extend(states.kinds);
    }
    assert!(count > 100_000, "{count} states");
    assert_eq!(kinds.len(), 14, "each kind of event happens");
}

/// The cases find a wrong result as soon as the hosts or `apply` break a rule.
#[test]
#[ignore = "slow"]
fn each_rule_is_needed() {
    for (rule, case) in [
        (Rule::YoungerYields, DEADLOCK),
        (Rule::SameBranch, BRANCH),
        (Rule::PreparedBeforeDecision, REMOTE),
        (Rule::PreparedIsLocked, REMOTE),
        (Rule::ReadIsLocked, CHOICE),
        (Rule::ReadIsCurrent, AUDIT),
        (Rule::SameTerm, REMOTE),
        (Rule::RecordWithDecision, REMOTE),
        (Rule::NoRollbackOfProposed, REMOTE),
        (Rule::ReadsWait, REMOTE),
        (Rule::RunningIsOpen, REMOTE),
        (Rule::RunningUntilDecided, REMOTE),
        (Rule::LeaderDecides, REMOTE),
        (Rule::LeaderFinishes, REMOTE),
        (Rule::WholeBranchFinishes, BRANCH),
    ] {
        assert!(case.explore(Some(rule)).is_err(), "{rule:?} can be removed");
    }
}
