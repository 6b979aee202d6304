//! Simulates accounts that pay each other, with faults in random order. Each transfer takes effect
//! as a whole and once, or not at all.

use proptest::prelude::*;

use super::events::Faults;
use super::transfers::Call::{Check, Deposit};
use super::transfers::Transfer;
use super::world::World;
use crate::state_machine::model_checker::{random_order, run_to_rest};

/// The faults of one simulation have no other limit than its length.
const FAULTS: Faults = Faults {
    lost_runs: u8::MAX,
    lost_branches: u8::MAX,
    new_leaders: u8::MAX,
};
const EVENTS_MAX: usize = 200;

/// See [`super::transfers`] for the partitions of the accounts.
const TRANSFERS: &[Transfer] = &[
    Transfer {
        payer: 0,
        calls: &[Deposit {
            account: 1,
            amount: 2,
        }],
    },
    Transfer {
        payer: 1,
        calls: &[Deposit {
            account: 2,
            amount: 1,
        }],
    },
    Transfer {
        payer: 2,
        calls: &[Deposit {
            account: 0,
            amount: 2,
        }],
    },
    Transfer {
        payer: 3,
        calls: &[
            Check {
                account: 4,
                least: 2,
            },
            Deposit {
                account: 1,
                amount: 2,
            },
        ],
    },
    Transfer {
        payer: 4,
        calls: &[
            Deposit {
                account: 2,
                amount: 1,
            },
            Deposit {
                account: 3,
                amount: 1,
            },
        ],
    },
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
        payer: 2,
        calls: &[
            Deposit {
                account: 4,
                amount: 1,
            },
            Deposit {
                account: 1,
                amount: 1,
            },
        ],
    },
    Transfer {
        payer: 4,
        calls: &[
            Check {
                account: 2,
                least: 3,
            },
            Deposit {
                account: 0,
                amount: 2,
            },
        ],
    },
    Transfer {
        payer: 1,
        calls: &[
            Check {
                account: 0,
                least: 1,
            },
            Check {
                account: 3,
                least: 2,
            },
            Deposit {
                account: 4,
                amount: 1,
            },
        ],
    },
];

proptest! {
    #![proptest_config(ProptestConfig { cases: 2_000, ..ProptestConfig::default() })]

    #[test]
    #[ignore = "merge: takes seconds of processor time"]
    fn transfers_take_effect_as_a_whole_and_once(
        balances in prop::array::uniform5(0..6),
        transfers in prop::collection::vec(prop::sample::select(TRANSFERS), 1..8),
        order in random_order(EVENTS_MAX),
        seed in any::<u64>(),
    ) {
        let world = World::new(balances, &transfers, FAULTS, None);
        run_to_rest(world, order, seed).map_err(TestCaseError::fail)?;
    }
}
