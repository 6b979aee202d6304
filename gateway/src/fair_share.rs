//! Max-min fairness: how much of a limited capacity each tenant may use. Pure.

/// Demand of a tenant that wants as much as possible; also the share if capacity is not scarce.
pub(crate) const UNLIMITED: usize = usize::MAX;

/// Returns whether more than half of the capacity is in use. Below that, shares do not matter.
pub(crate) const fn is_crowded(in_use: usize, total: usize) -> bool {
    in_use.saturating_mul(2) > total
}

/// Returns the largest share of `total` that one tenant may use. A tenant that demands less than an equal
/// part gets its demand, and the others divide the rest equally. No share is less than one.
pub(crate) fn max_share(total: usize, demands: &mut [usize]) -> usize {
    demands.sort_unstable();
    let mut rest = total;
    for (index, &demand) in demands.iter().enumerate() {
        let equal_part = rest / (demands.len() - index);
        if demand > equal_part {
            return equal_part.max(1);
        }
        rest -= demand;
    }
    UNLIMITED
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tenants_divide_what_small_demands_leave() {
        for (total, demands, expected) in [
            (100, &mut [UNLIMITED][..], 100),
            (100, &mut [UNLIMITED, UNLIMITED], 50),
            (100, &mut [10, UNLIMITED], 90),
            (100, &mut [UNLIMITED, 10, UNLIMITED], 45),
            (100, &mut [UNLIMITED, 40, 10], 50),
            (100, &mut [60, UNLIMITED], 50),
            (100, &mut [10, 20], UNLIMITED),
            (100, &mut [], UNLIMITED),
            (2, &mut [UNLIMITED, UNLIMITED, UNLIMITED], 1),
            (0, &mut [UNLIMITED], 1),
        ] {
            assert_eq!(
                max_share(total, demands),
                expected,
                "{total} among {demands:?}"
            );
        }
    }

    /// Checks many pseudo-random cases.
    #[test]
    fn shares_use_the_capacity_and_never_exceed_it() {
        let mut state = 1_u64;
        let mut random_below = |limit: u64| {
            state = state
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1_442_695_040_888_963_407);
            (state >> 33) % limit
        };
        for _ in 0..2_000 {
            let total = random_below(1_000) as usize + 20;
            let mut demands: Vec<usize> = (0..random_below(20))
                .map(|_| random_below(300) as usize)
                .collect();
            let demanded: usize = demands.iter().sum();
            let share = max_share(total, &mut demands);
            let granted: usize = demands.iter().map(|&demand| demand.min(share)).sum();
            assert!(granted <= total, "{granted} of {total}: {demands:?}");
            // a rest of less than one for each tenant cannot be divided
            assert!(
                granted == demanded || total - granted < demands.len(),
                "{granted} of {total}: {demands:?}"
            );
        }
    }

    #[test]
    fn capacity_is_crowded_above_half() {
        assert!(
            !is_crowded(50, 100) && is_crowded(51, 100) && is_crowded(1, 1) && !is_crowded(0, 0)
        );
    }
}
