//! What is full if a call must be repeated later.

/// The cause of an [`Error::Overloaded`](super::Error::Overloaded).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Overload {
    /// Too many operations are waiting or open.
    Queue,
    /// The results of the last day's request ids fill their space on disk, or the share of this user. That can last for hours.
    RequestIds,
}

impl Overload {
    pub(super) fn message(self, limit: usize) -> String {
        match self {
            Overload::Queue => format!("the queue is full ({limit} operations): retry later"),
            Overload::RequestIds => format!(
                "the results of the last day's request ids fill their space ({limit} MiB) or this user's share of it, so the \
                 call did not happen: retry when older results have expired, use fewer ids, or return smaller values from \
                 transactions"
            ),
        }
    }
}
