//! The last few measurements of something.

/// Keeps the last `N` values.
#[derive(Clone, Copy, Debug)]
pub struct Recent<T, const N: usize> {
    values: [Option<T>; N],
    next: usize,
}

impl<T: Copy, const N: usize> Default for Recent<T, N> {
    fn default() -> Self {
        Recent { values: [None; N], next: 0 }
    }
}

impl<T: Copy + Ord, const N: usize> Recent<T, N> {
    pub fn push(&mut self, value: T) {
        self.values[self.next] = Some(value);
        self.next = (self.next + 1) % N;
    }

    pub fn min(&self) -> Option<T> {
        self.values.into_iter().flatten().min()
    }

    pub fn max(&self) -> Option<T> {
        self.values.into_iter().flatten().max()
    }

    /// Returns the lower one of two middle values. Unlike a mean, a median ignores a single stall, however long it was.
    pub fn median(&self) -> Option<T> {
        let mut sorted = self.values;
        sorted.sort_unstable();

        let first = sorted.iter().position(Option::is_some)?;
        sorted[first.midpoint(N - 1)]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_median_ignores_an_outlier_and_follows_a_change() {
        let mut recent = Recent::<u32, 3>::default();
        assert_eq!(recent.median(), None);

        for (value, median, max) in [(1, 1, 1), (900, 1, 900), (2, 2, 900), (50, 50, 900), (60, 50, 60)] {
            recent.push(value);
            assert_eq!((recent.median(), recent.max()), (Some(median), Some(max)), "after {value}");
        }
    }
}
