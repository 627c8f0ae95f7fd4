//! Equality and order for a type whose fields do not all have them.

/// Implements `Eq` and `Ord` by those of an expression.
macro_rules! compared_by {
    ($type:ty, |$value:ident| $key:expr) => {
        impl Ord for $type {
            fn cmp(&self, other: &Self) -> std::cmp::Ordering {
                let [ours, theirs] = [self, other].map(|$value| $key);
                ours.cmp(&theirs)
            }
        }

        impl PartialOrd for $type {
            fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
                Some(self.cmp(other))
            }
        }

        impl PartialEq for $type {
            fn eq(&self, other: &Self) -> bool {
                self.cmp(other).is_eq()
            }
        }

        impl Eq for $type {}
    };
}

pub(super) use compared_by;
