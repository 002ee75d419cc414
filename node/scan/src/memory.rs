//! The memory limit of a scanner: a fraction of the available memory, so that only the scan fails
//! if it needs more. If a container runs out of memory, the kernel kills the registry too.

/// The most memory of a scanner, in bytes.
const BYTES_MAX: u64 = 8 << 30;

/// A scanner may use one part in this many.
const PARTS: u64 = 2;

/// Returns the bytes of memory that a scanner may use.
pub(crate) fn for_scanner() -> u64 {
    part_of(zot_os::current().memory_bytes())
}

fn part_of(available: Option<u64>) -> u64 {
    available.map_or(BYTES_MAX, |bytes| BYTES_MAX.min(bytes / PARTS))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scanner_may_use_half_of_the_memory_up_to_a_limit() {
        assert_eq!([Some(4 << 30), Some(64 << 30), None].map(part_of), [2 << 30, 8 << 30, 8 << 30]);
    }
}
