//! A [`Pool`] of the gateway, with its errors and its metric.

use oprc_pool::{Fraction, Holder, Limit, LimitReached, Pool, Reservation};
use oprc_telemetry::metrics::Counter;

use crate::auth::Consumer;
use crate::error::{ApiError, Result};

/// Units that all requests share.
pub(crate) struct Resource {
    pub(crate) pool: Pool,
    /// What the units are, for errors.
    pub(super) name: String,
    /// Requests that got no units.
    pub(crate) rejected: Counter,
}

impl Resource {
    pub(crate) fn new(units_max: usize, name: impl Into<String>) -> Self {
        Self {
            pool: Pool::new(units_max),
            name: name.into(),
            rejected: Counter::default(),
        }
    }

    /// Creates a reservation without units. Without a consumer, no quota applies to it.
    pub(crate) fn reservation(&self, consumer: Option<Consumer<'_>>) -> Reservation {
        self.pool
            .reservation(consumer.map_or(Holder::Trusted, Holder::from))
    }

    /// Takes `units` within the quota of `consumer`.
    ///
    /// # Errors
    /// `overloaded`.
    pub(crate) fn take(&self, consumer: Option<Consumer<'_>>, units: usize) -> Result<Reservation> {
        let mut reservation = self.reservation(consumer);
        let grown = reservation.grow(units);
        grown.map_err(|reached| self.reject(&reached))?;
        Ok(reservation)
    }

    /// Adds `units` to a reservation. The only reservation of a user can exceed the user's quota,
    /// because a small pool would otherwise never admit a large request.
    ///
    /// # Errors
    /// `overloaded`.
    pub(crate) fn grow(&self, reservation: &mut Reservation, units: usize) -> Result<()> {
        let grown = match reservation.grow(units) {
            Err(LimitReached {
                holder: Holder::User(_),
                held,
                ..
            }) if held == reservation.units() => reservation.grow_within(Fraction::ALL, units),
            grown => grown,
        };
        grown.map_err(|reached| self.reject(&reached))
    }

    /// Takes one unit. A consumer that has used up its own quota waits behind its other requests,
    /// whose number the concurrency limit of the caller bounds.
    ///
    /// # Errors
    /// `overloaded` if any other limit is reached.
    pub(crate) async fn wait(&self, consumer: Option<Consumer<'_>>) -> Result<Reservation> {
        let Some(holder) = consumer.map(Holder::from) else {
            return self.take(None, 1);
        };
        let attempt = || match self.pool.take(holder.clone()) {
            Err(reached) if reached.limit == Limit::Own => None,
            taken => Some(taken),
        };
        // boxed, so that the futures of other callers stay small
        let taken = Box::pin(self.pool.wait_for(holder.clone(), attempt)).await;
        taken.map_err(|reached| self.reject(&reached))
    }

    pub(crate) fn in_use(&self) -> usize {
        self.pool.usage().in_use
    }

    pub(crate) fn units_max(&self) -> usize {
        self.pool.usage().max
    }

    /// Counts a refusal, and returns its error.
    pub(super) fn reject(&self, reached: &LimitReached) -> ApiError {
        self.rejected.increment();
        let (holder, held) = (&reached.holder, reached.held);
        let units = format!("{} {}", reached.max, self.name);
        let detail = match reached.limit {
            Limit::Size => format!("the gateway has reached its limit of {units}"),
            Limit::Visitors => format!("callers without a token use their quota of the {units}"),
            Limit::EndUsers => format!("end users use their quota of the {units}"),
            Limit::Own => format!("{holder} uses {held} of the {units}, and has no quota left"),
        };
        match Consumer::of(holder).filter(|_| reached.limit == Limit::Own) {
            Some(consumer) => ApiError::overloaded(detail).hint(consumer.hint()),
            None => ApiError::overloaded(detail),
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    fn consumer(name: &str) -> Consumer<'_> {
        let is_visitor = !name.starts_with("jwt:");
        Consumer { name, is_visitor }
    }

    #[test]
    fn only_one_request_of_a_user_exceeds_her_quota() {
        let bodies = Resource::new(100, "units");
        let request = |name, steps: &[usize]| {
            let mut reservation = bodies.reservation(Some(consumer(name)));
            let mut grow = |units: &usize| bodies.grow(&mut reservation, *units);
            steps.iter().try_for_each(&mut grow).map(|()| reservation)
        };
        let large = request("jwt:eve", &[8, 8, 16]).unwrap();
        assert_eq!(bodies.in_use(), 32);
        assert!(request("jwt:eve", &[1]).is_err() && request("jwt:ann", &[1]).is_ok());

        drop(large);
        assert!(request("10.0.0.1", &[11]).is_err() && request("jwt:eve", &[76]).is_err());
        assert_eq!((bodies.in_use(), bodies.rejected.get()), (0, 3));
    }

    #[test]
    fn consumer_that_fills_a_small_pool_waits_behind_its_own_request() {
        for (size, name) in [(1, "jwt:eve"), (2, "10.0.0.1")] {
            let calls = Resource::new(size, "units");
            let wait = || Box::pin(calls.wait(Some(consumer(name))));
            let first = wait().now_or_never().unwrap().unwrap();
            let mut second = wait();
            assert!((&mut second).now_or_never().is_none());
            drop(first);
            assert!(second.now_or_never().unwrap().is_ok());
        }
    }

    #[test]
    fn consumer_waits_only_for_its_own_quota() {
        let calls = Resource::new(10, "units");
        let wait = |name| Box::pin(calls.wait(Some(consumer(name))));
        let first = wait("jwt:eve").now_or_never().unwrap().unwrap();
        let mut second = wait("jwt:eve");
        assert!((&mut second).now_or_never().is_none());
        assert!(wait("jwt:ann").now_or_never().unwrap().is_ok());

        drop(first);
        assert!(second.now_or_never().unwrap().is_ok());
        let _keys = calls.take(None, 10).unwrap();
        assert!(wait("jwt:ann").now_or_never().unwrap().is_err());
    }
}
