//! Limits how many long calls run at a time. A user has only that many in the common queue, so a flood hardly delays the others.

use std::sync::{Arc, Mutex, Weak};

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::access::Access;
use crate::collections::HashMap;
use crate::command::OwnerId;
use crate::sync::lock;

#[derive(Debug)]
pub(crate) struct Turns {
    calls_max: usize,
    of_all: Arc<Semaphore>,
    of_user: Mutex<HashMap<OwnerId, Weak<Semaphore>>>,
}

pub(crate) struct Turn {
    _of_all: OwnedSemaphorePermit,
    _of_user: Option<OwnedSemaphorePermit>,
}

impl Turns {
    pub(crate) fn new(calls_max: usize) -> Arc<Turns> {
        Arc::new(Turns { calls_max, of_all: Arc::new(Semaphore::new(calls_max)), of_user: Mutex::default() })
    }

    pub(crate) async fn take(&self, access: &Access) -> Turn {
        let _of_user = match access.user() {
            Some(user) => Some(acquire(self.queue_of(user)).await),
            None => None,
        };
        Turn { _of_all: acquire(Arc::clone(&self.of_all)).await, _of_user }
    }

    fn queue_of(&self, user: OwnerId) -> Arc<Semaphore> {
        let mut queues = lock(&self.of_user);
        queues.get(&user).and_then(Weak::upgrade).unwrap_or_else(|| {
            queues.retain(|_, queue| queue.strong_count() > 0);
            let queue = Arc::new(Semaphore::new(self.calls_max));
            queues.insert(user, Arc::downgrade(&queue));
            queue
        })
    }
}

async fn acquire(queue: Arc<Semaphore>) -> OwnedSemaphorePermit {
    queue.acquire_owned().await.expect("nothing closes these semaphores")
}
