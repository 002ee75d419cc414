//! The retry budget, which all calls share.

use std::sync::atomic::{AtomicU32, Ordering};

/// The retry budget of all calls together, in tokens.
const TOKENS_MAX: u32 = 500;

/// The price of a retry. Each successful call returns one token, so in the long run there is one
/// retry for five successful calls.
const TOKENS_EACH: u32 = 5;

/// The retry budget of all calls together.
#[derive(Debug)]
pub(crate) struct DynamoRetryBudget(AtomicU32);

impl Default for DynamoRetryBudget {
    fn default() -> Self {
        Self(AtomicU32::new(TOKENS_MAX))
    }
}

impl DynamoRetryBudget {
    pub(crate) fn spend(&self) -> bool {
        self.0
            .fetch_update(Ordering::Relaxed, Ordering::Relaxed, |tokens| {
                tokens.checked_sub(TOKENS_EACH)
            })
            .is_ok()
    }

    pub(crate) fn refund(&self) {
        let refunded = |tokens: u32| (tokens < TOKENS_MAX).then_some(tokens + 1);
        // Fails only if the budget is full.
        self.0.fetch_update(Ordering::Relaxed, Ordering::Relaxed, refunded).ok();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_spent_on_trying_again_is_bounded_and_comes_back() {
        let budget = DynamoRetryBudget::default();
        let spent = (0..1000).filter(|_| budget.spend()).count();
        assert_eq!(spent, (TOKENS_MAX / TOKENS_EACH) as usize);
        (0..TOKENS_EACH).for_each(|_| budget.refund());
        assert_eq!((budget.spend(), budget.spend()), (true, false));
        (0..2 * TOKENS_MAX).for_each(|_| budget.refund());
        assert_eq!(budget.0.load(Ordering::Relaxed), TOKENS_MAX);
    }
}
