//! The future that most methods of the handle return.

use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::task::coop;

use crate::error::Result;

type Boxed<T> = Pin<Box<dyn Future<Output = Result<T>> + Send>>;

/// The result of a read or a write, as a future. It borrows nothing, so you can spawn it.
///
/// A read sees the records at some moment between the call and its result. A node or a copy usually reads during the call, while a
/// client asks its member when the future is first polled. So to see a write, await the write before you *call* the read.
///
/// # Cancel safety
///
/// Nothing is written before the future is first polled. Dropping it frees what it holds, also at the member of a client. A
/// dropped read has no effect. A dropped write may still happen, at most once.
///
/// # Examples
///
/// ```
/// # use netabase::prelude::*;
/// # use serde::{Deserialize, Serialize};
/// # #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
/// # struct Account { #[netabase(key)] id: u64 }
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> netabase::Result<()> {
/// # let directory = tempfile::tempdir().expect("a temporary directory");
/// # let db = Netabase::<Account>::start().data_dir(directory.path()).await?;
/// let write = tokio::spawn(db.put_record(Account { id: 7 }));
/// write.await.expect("the task does not panic")?;
///
/// // Two writes at the same time:
/// let (one, two) = tokio::join!(db.put_record(Account { id: 8 }), db.put_record(Account { id: 9 }));
/// one?;
/// two?;
/// # db.shutdown().await
/// # }
/// ```
#[must_use = "await this to get its result; a write does not start before that"]
pub struct Answer<T>(Inner<T>);

enum Inner<T> {
    Ready(Option<Result<T>>),
    Pending(Boxed<T>),
}

// Sound without `T: Unpin`, because the pending future is boxed.
impl<T> Unpin for Answer<T> {}

impl<T> Answer<T> {
    pub(crate) fn ready(result: Result<T>) -> Self {
        Answer(Inner::Ready(Some(result)))
    }

    pub(crate) fn pending(future: impl Future<Output = Result<T>> + Send + 'static) -> Self {
        Answer(Inner::Pending(Box::pin(future)))
    }

    pub(crate) fn map<U>(self, convert: impl FnOnce(T) -> U + Send + 'static) -> Answer<U>
    where
        T: 'static,
    {
        self.and_then(|value| Ok(convert(value)))
    }

    /// Continues with another answer. If this one is ready, that happens now.
    pub(crate) fn then<U: Send + 'static>(self, next: impl FnOnce(T) -> Answer<U> + Send + 'static) -> Answer<U>
    where
        T: Send + 'static,
    {
        match self.0 {
            Inner::Ready(Some(Ok(value))) => next(value),
            other => Answer::pending(async move { next(Answer(other).await?).await }),
        }
    }

    /// Converts the result. If it is ready, that happens now and allocates nothing.
    pub(crate) fn and_then<U>(self, convert: impl FnOnce(T) -> Result<U> + Send + 'static) -> Answer<U>
    where
        T: 'static,
    {
        match self.0 {
            Inner::Ready(Some(Ok(value))) => Answer::ready(convert(value)),
            Inner::Ready(Some(Err(error))) => Answer::ready(Err(error)),
            Inner::Ready(None) => Answer(Inner::Ready(None)),
            Inner::Pending(future) => Answer::pending(async move { convert(future.await?) }),
        }
    }
}

impl<T> Future for Answer<T> {
    type Output = Result<T>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<T>> {
        match &mut self.0 {
            Inner::Ready(result) => {
                // This call never waits. Without a budget, a loop of such calls would keep all other tasks from running.
                ready!(coop::poll_proceed(cx)).made_progress();
                let result = result.take().expect("an `Answer` must not be polled after it has returned");
                Poll::Ready(result)
            }
            Inner::Pending(future) => future.as_mut().poll(cx),
        }
    }
}

impl<T> std::fmt::Debug for Answer<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Answer").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_loop_of_reads_lets_other_tasks_run() {
        let reads = tokio::spawn(async {
            for read in 0..10_000 {
                assert_eq!(Answer::ready(Ok(read)).await.unwrap(), read);
            }
        });
        tokio::task::yield_now().await;
        assert!(!reads.is_finished());
        reads.await.unwrap();
    }
}
