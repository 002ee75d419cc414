//! Reads many small files in several threads. One thread would wait for the disk most of the time.

use std::{panic::resume_unwind, thread};

use zot_ports::Result;

const THREADS_MAX: usize = 8;

/// Fewer items do not pay for a thread.
const PART_ITEMS_MIN: usize = 64;

/// Runs `work` on parts of `items` at the same time. Returns the results in the order of the items.
pub(crate) fn in_parts<I: Sync, T: Send>(
    items: &[I],
    work: impl Fn(&[I]) -> Result<Vec<T>> + Sync,
) -> Result<Vec<T>> {
    let mut parts = items.chunks(items.len().div_ceil(THREADS_MAX).max(PART_ITEMS_MIN));
    let Some(first) = parts.next() else { return Ok(Vec::new()) };
    thread::scope(|scope| {
        let work = &work;
        let spawn = |part| thread::Builder::new().spawn_scoped(scope, move || work(part));
        let others: Vec<_> = parts.map(|part| (part, spawn(part))).collect();
        let mut results = work(first)?;
        for (part, spawned) in others {
            results.extend(match spawned {
                Ok(thread) => thread.join().unwrap_or_else(|panic| resume_unwind(panic))?,
                // A container may have a limit on threads.
                Err(_) => work(part)?,
            });
        }
        Ok(results)
    })
}

#[cfg(test)]
mod tests {
    use std::io;

    use super::*;
    use zot_ports::Error;

    #[test]
    fn results_keep_their_order_and_any_part_can_fail() {
        for count in [0, 1, PART_ITEMS_MIN + 1, 1000] {
            let items: Vec<usize> = (0..count).collect();
            assert_eq!(in_parts(&items, |part| Ok(part.to_vec())).unwrap(), items);
            let failing_last = in_parts(&items, |part| match part.last() == items.last() {
                true => Err(Error::file("read", "last")(io::ErrorKind::Other.into())),
                false => Ok(part.to_vec()),
            });
            assert_eq!(failing_last.is_err(), count > 0);
        }
    }
}
