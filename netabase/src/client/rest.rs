//! Decides when a client greets its member again. One with a copy *rests*: it waits until the member has news, or a request is late.

use std::pin::pin;
use std::time::Duration;

use super::connection::CurrentMember;
use super::shared::Shared;
use crate::cluster::client_message::{Request, Rest, Welcome};
use crate::tasks::time::{self, Instant};

const HELLO_EVERY: Duration = Duration::from_millis(500);
/// A rest takes this part of the time since the last greeting, so a member that falls silent is noticed later and later.
const REST_PARTS: u32 = 4;
const REST_MAX: Duration = Duration::from_secs(25);
/// The same for a refused copy, which greets all members each time.
const REFUSED_REST_MAX: Duration = Duration::from_secs(30);

impl Shared {
    /// `patience` is how long an answer may take.
    pub(super) async fn next_greeting(&self, member: CurrentMember, last: &Welcome, patience: Duration) {
        if self.copy().is_none() || last.leader.is_none() {
            return time::sleep(HELLO_EVERY).await;
        }

        let (began, news) = (Instant::now(), last.news());
        loop {
            let wait = (began.elapsed() / REST_PARTS).clamp(HELLO_EVERY, REST_MAX);
            let request = Rest { news, wait_ms: wait.as_millis() as u32 };
            let has_news = tokio::select! {
                biased;
                () = self.connection().late_request() => return,
                has_news = self.ask_unchanged(member, request, wait + patience) => has_news,
            };
            if has_news != Ok(false) {
                return time::sleep_until(began + HELLO_EVERY).await;
            }
        }
    }

    /// Waits longer and longer while the members refuse a copy, unless a call needs one of them.
    pub(super) async fn rest_while_refused(&self, since: Instant) {
        if self.copy().is_some() {
            let wait = (since.elapsed() / REST_PARTS).min(REFUSED_REST_MAX);
            let _ = time::timeout(wait, self.connection().member_needed()).await;
        }
    }

    /// Ends the rest while this answer is late.
    pub(super) async fn expect<T>(&self, request: &Request, answer: impl Future<Output = T>) -> T {
        let is_prompt = !matches!(request, Request::Hello(_));
        let mut answer = pin!(answer);
        while is_prompt && self.copy().is_some() {
            match time::timeout(HELLO_EVERY, &mut answer).await {
                Ok(answer) => return answer,
                Err(_) => self.connection().on_late_request(),
            }
        }
        answer.await
    }
}
