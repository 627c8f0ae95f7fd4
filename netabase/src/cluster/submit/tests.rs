//! Tests commands from the caller's side. The time that decides what is sent is an argument. The time that callers wait
//! is tokio's paused clock.

use std::pin::Pin;
use std::task::Poll;

use bytes::Bytes;
use futures::poll;

use super::session::OPEN_AGAIN;
use super::*;
use crate::command::Write;
use crate::machine::WriteReply;
use crate::schema::RecordId;
use crate::testing::fixture::Item;

const TIMEOUT: Duration = Duration::from_secs(10);
const SESSION: SessionId = SessionId { round: 1, position: 0 };

type Submitted = Pin<Box<dyn Future<Output = Result<Applied>>>>;

struct TestSubmitter {
    submitter: Arc<Submitter>,
    now: Instant,
}

impl TestSubmitter {
    fn new() -> Self {
        let catalog = Catalog::of::<Item>().unwrap();
        TestSubmitter { submitter: Arc::new(Submitter::new(catalog, TIMEOUT, &Memory::default())), now: Instant::now() }
    }

    /// Returns a submitter with an open session.
    async fn open() -> Self {
        let fixture = TestSubmitter::new();
        let mut first = fixture.submit().await;
        fixture.open_session(SESSION);
        assert_eq!(fixture.take_numbers(), [(0, 0)]);
        fixture.done(SESSION, 0);
        assert!(ended(&mut first).await.is_ok());
        fixture
    }

    async fn submit(&self) -> Submitted {
        let mut submitted: Submitted = Box::pin(Arc::clone(&self.submitter).submit(write()));
        // tokio makes a task wait if it polls this often without yielding.
        tokio::task::yield_now().await;
        assert!(poll!(submitted.as_mut()).is_pending());
        submitted
    }

    fn take(&self) -> Vec<OutgoingCommand> {
        self.submitter.take(self.now, 10_000, 1 << 20)
    }

    /// Returns the number and floor of each command that is sent now.
    fn take_numbers(&self) -> Vec<(u64, u64)> {
        self.take().iter().map(number_and_floor).collect()
    }

    fn open_session(&self, session: SessionId) {
        let outgoing = self.take();
        let [OutgoingCommand { source: CommandSource::Opening, command }] = &outgoing[..] else {
            panic!("expected only the command that opens the session: {outgoing:?}")
        };
        let Ok(Command::Open { nonce }) = Command::decode(command.as_bytes().clone()) else { panic!("{command:?}") };
        self.submitter.on_answers(vec![CommandAnswer::Opened { nonce, session }]);
    }

    fn reply(&self, session: SessionId, number: u64, reply: WriteReply) {
        self.submitter.on_answers(vec![CommandAnswer::Write { session, number, reply }]);
    }

    fn done(&self, session: SessionId, number: u64) {
        self.reply(session, number, WriteReply::Done(Ok(Applied::new(number + 10, false))));
    }
}

fn write() -> Write {
    Write::Put { record: RecordId(1), value: Bytes::from_static(b"value") }
}

fn number_and_floor(outgoing: &OutgoingCommand) -> (u64, u64) {
    match Command::decode(outgoing.command.as_bytes().clone()) {
        Ok(Command::Execute { number, floor, .. }) => {
            assert_eq!(outgoing.source, CommandSource::ThisNode(number));
            (number, floor)
        }
        other => panic!("not a write: {other:?}"),
    }
}

/// Returns the outcome of a command that was just answered.
async fn ended(submitted: &mut Submitted) -> Result<Applied> {
    match poll!(submitted.as_mut()) {
        Poll::Ready(answer) => answer,
        Poll::Pending => panic!("the command was answered"),
    }
}

async fn waits(submitted: &mut Submitted) -> bool {
    poll!(submitted.as_mut()).is_pending()
}

#[tokio::test(start_paused = true)]
async fn the_session_is_opened_before_any_command() {
    crate::testing::follow_paused_clock();
    let mut fixture = TestSubmitter::new();
    assert!(fixture.take().is_empty(), "no command needs a session yet");
    let mut waiting = fixture.submit().await;
    let opening = fixture.take();
    let [OutgoingCommand { source: CommandSource::Opening, command }] = &opening[..] else { panic!("{opening:?}") };
    assert!(fixture.take().is_empty());
    fixture.submitter.on_answers(vec![CommandAnswer::Opened { nonce: [9; 16], session: SESSION }]);
    assert!(fixture.take().is_empty(), "the session of another node");
    fixture.now += OPEN_AGAIN;
    assert_eq!(fixture.take()[0].command, *command);
    fixture.submitter.requeue(&opening);
    assert!(waits(&mut waiting).await, "the command itself was not sent yet");
    fixture.open_session(SESSION);
    assert_eq!(fixture.take_numbers(), [(0, 0)]);
}

/// Writers that did not give up on a removed node once blocked their whole runtime.
#[tokio::test]
async fn a_loop_of_writes_to_a_stopped_node_lets_other_tasks_run() {
    let TestSubmitter { submitter, .. } = TestSubmitter::new();
    submitter.close(|| Error::Removed);
    let writes = tokio::spawn(async move {
        for _ in 0..10_000 {
            assert!(matches!(Arc::clone(&submitter).submit(write()).await, Err(Error::Removed)));
        }
    });
    tokio::task::yield_now().await;
    assert!(!writes.is_finished());
    writes.await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn the_floor_is_the_lowest_awaited_number() {
    crate::testing::follow_paused_clock();
    let fixture = TestSubmitter::open().await;
    let mut one = fixture.submit().await;
    let mut two = fixture.submit().await;
    let mut three = fixture.submit().await;
    assert_eq!(fixture.take_numbers(), [(1, 1), (2, 1), (3, 1)]);
    fixture.done(SESSION, 2);
    assert_eq!(ended(&mut two).await.unwrap(), Applied::new(12, false));
    fixture.done(SESSION, 2);
    let _four = fixture.submit().await;
    assert_eq!(fixture.take_numbers(), [(4, 1)], "1 is still awaited");
    fixture.done(SESSION, 1);
    assert!(ended(&mut one).await.is_ok());
    drop(three);
    let _five = fixture.submit().await;
    assert_eq!(fixture.take_numbers(), [(5, 4)], "a caller that stops waiting does not hold back the floor");
    three = fixture.submit().await;
    assert_eq!(fixture.take_numbers(), [(6, 4)]);
    assert!(waits(&mut three).await);
}

/// Regression: on a slow link, the copies filled the link, and a bulk write timed out.
#[tokio::test(start_paused = true)]
async fn a_command_is_not_sent_again_while_it_is_in_transit() {
    crate::testing::follow_paused_clock();
    let mut fixture = TestSubmitter::open().await;
    let _waiting = fixture.submit().await;
    let outgoing = fixture.submitter.take(fixture.now, 1, 1 << 20);
    fixture.now += TIMEOUT;
    assert!(fixture.take().is_empty());

    fixture.submitter.resend(&outgoing);
    assert_eq!(fixture.take_numbers(), [(1, 1)]);
}

#[tokio::test(start_paused = true)]
async fn a_command_keeps_its_number_when_it_is_sent_again() {
    crate::testing::follow_paused_clock();
    let fixture = TestSubmitter::open().await;
    let mut waiting = fixture.submit().await;
    let first = fixture.take();
    fixture.submitter.resend(&first);
    assert_eq!(fixture.take_numbers(), [(1, 1)]);
    fixture.submitter.resend_all();
    assert_eq!(
        fixture.take()[0].command,
        first[0].command,
        "the same bytes, so the state machine recognizes the command"
    );
    fixture.done(SESSION, 1);
    assert!(ended(&mut waiting).await.is_ok());
    fixture.submitter.resend_all();
    assert!(fixture.take().is_empty());
    fixture.done(SESSION, 1);
}

#[tokio::test(start_paused = true)]
async fn only_unsent_commands_fail_with_no_quorum() {
    crate::testing::follow_paused_clock();
    let fixture = TestSubmitter::open().await;
    let mut never = fixture.submit().await;
    let outgoing = fixture.take();
    fixture.submitter.requeue(&outgoing);
    fixture.submitter.fail_unproposed();
    assert!(matches!(ended(&mut never).await, Err(Error::NoQuorum)));

    let mut maybe = fixture.submit().await;
    fixture.submitter.resend(&fixture.take());
    let second = fixture.take();
    fixture.submitter.requeue(&second);
    fixture.submitter.fail_unproposed();
    assert!(waits(&mut maybe).await, "the leader may have taken the first copy");
    assert_eq!(fixture.take_numbers(), [(2, 2)]);
    assert!(matches!(maybe.await, Err(Error::Timeout)));
}

#[tokio::test(start_paused = true)]
async fn a_timeout_tells_whether_a_command_may_have_happened() {
    crate::testing::follow_paused_clock();
    let fixture = TestSubmitter::open().await;
    let refused = fixture.submit().await;
    let outgoing = fixture.take();
    fixture.submitter.requeue(&outgoing);
    let taken = fixture.submit().await;
    let outgoing = fixture.take();
    assert_eq!(outgoing.len(), 2, "the refused command is sent again immediately");
    fixture.submitter.requeue(&outgoing[..1]);
    let error = refused.await.unwrap_err();
    assert!(matches!(error, Error::NoQuorum) && !error.may_have_happened());
    let error = taken.await.unwrap_err();
    assert!(matches!(error, Error::Timeout) && error.may_have_happened());
    assert_eq!(fixture.submitter.waiting(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_known_reason_replaces_the_no_quorum_error() {
    crate::testing::follow_paused_clock();
    let fixture = TestSubmitter::open().await;
    let unavailable_error: ErrorFactory = Arc::new(|| Error::NotAuthorized { reason: "other founders".into() });
    fixture.submitter.set_unavailable_error(Some(unavailable_error));
    let waiting = fixture.submit().await;
    assert!(matches!(waiting.await, Err(Error::NotAuthorized { .. })));
    fixture.submitter.set_unavailable_error(None);
    let waiting = fixture.submit().await;
    assert!(matches!(waiting.await, Err(Error::NoQuorum)));
}

/// A command that was sent in a lost session may have been applied, so it must not be sent in a new session.
#[tokio::test(start_paused = true)]
async fn a_lost_session_fails_only_the_sent_commands() {
    crate::testing::follow_paused_clock();
    let fixture = TestSubmitter::open().await;
    let mut sent = fixture.submit().await;
    fixture.take();
    let mut unsent = fixture.submit().await;
    fixture.reply(SESSION, 1, WriteReply::SessionGone);
    assert!(matches!(ended(&mut sent).await, Err(Error::Timeout)));
    let next = SessionId { round: 50, position: 3 };
    fixture.open_session(next);
    assert_eq!(fixture.take_numbers(), [(2, 2)], "1 is never sent again");
    fixture.done(SESSION, 2);
    assert!(waits(&mut unsent).await, "an answer for the old session");
    fixture.done(next, 2);
    assert!(ended(&mut unsent).await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn only_a_number_too_far_ahead_is_sent_again() {
    crate::testing::follow_paused_clock();
    let fixture = TestSubmitter::open().await;
    let mut waiting = fixture.submit().await;
    fixture.take();
    fixture.reply(SESSION, 1, WriteReply::Stale);
    assert!(waits(&mut waiting).await && fixture.take().is_empty());
    fixture.reply(SESSION, 1, WriteReply::TooFarAhead);
    assert!(waits(&mut waiting).await);
    assert_eq!(fixture.take_numbers(), [(1, 1)]);
}

/// While the lowest number waited to be sent again, the state machine refused every number from 1,024 above it on.
/// Those commands were sent again immediately, and the log filled with refusals.
#[tokio::test(start_paused = true)]
async fn numbers_too_far_above_the_floor_are_not_sent() {
    crate::testing::follow_paused_clock();
    let fixture = TestSubmitter::open().await;
    let _lowest = fixture.submit().await;
    let mut second = fixture.submit().await;
    let last = OUTSTANDING_MAX as u64;
    let mut others = Vec::new();
    for _ in 3..=last {
        others.push(fixture.submit().await);
    }
    assert_eq!(fixture.take_numbers().len(), OUTSTANDING_MAX);
    fixture.done(SESSION, 2);
    assert!(ended(&mut second).await.is_ok());
    drop(second);
    let _beyond = fixture.submit().await;
    assert_eq!(fixture.take_numbers(), []);
    fixture.done(SESSION, 1);
    assert_eq!(fixture.take_numbers(), [(last + 1, 3)]);
}

#[tokio::test(start_paused = true)]
async fn commands_above_the_limit_wait_for_a_permit() {
    crate::testing::follow_paused_clock();
    let fixture = TestSubmitter::open().await;
    let mut waiting = Vec::new();
    for _ in 0..OUTSTANDING_MAX {
        waiting.push(fixture.submit().await);
    }
    let mut one_more = fixture.submit().await;
    assert_eq!(fixture.take_numbers().len(), OUTSTANDING_MAX);
    fixture.done(SESSION, 1);
    assert!(ended(&mut waiting[0]).await.is_ok());
    drop(waiting.remove(0));
    assert!(waits(&mut one_more).await);
    assert_eq!(fixture.take_numbers(), [(OUTSTANDING_MAX as u64 + 1, 2)]);
}

#[tokio::test(start_paused = true)]
async fn take_is_bounded_and_wakes_the_member_for_the_rest() {
    crate::testing::follow_paused_clock();
    let fixture = TestSubmitter::open().await;
    let mut waiting = Vec::new();
    for _ in 0..5 {
        waiting.push(fixture.submit().await);
    }
    fixture.submitter.woken().await;
    let page = |commands_max, bytes_max| fixture.submitter.take(fixture.now, commands_max, bytes_max).len();
    assert_eq!(page(2, 1 << 20), 2);
    fixture.submitter.woken().await;
    assert_eq!(page(10, 1), 1);
    fixture.submitter.woken().await;
    assert_eq!(page(10, 1 << 20), 2);
    assert_eq!(page(10, 1 << 20), 0);
}

#[tokio::test(start_paused = true)]
async fn close_tells_whether_a_command_may_have_happened() {
    crate::testing::follow_paused_clock();
    let fixture = TestSubmitter::open().await;
    let mut sent = fixture.submit().await;
    fixture.take();
    let mut unsent = fixture.submit().await;
    let broken = || Error::Storage { reason: "the disk".into(), source: None };
    fixture.submitter.close(broken);
    assert!(matches!(ended(&mut sent).await, Err(Error::ConnectionLost)));
    assert!(matches!(ended(&mut unsent).await, Err(Error::Storage { .. })));
    let write = Write::Remove { record: RecordId(1), key: Bytes::new() };
    assert!(
        matches!(Arc::clone(&fixture.submitter).submit(write).await, Err(Error::Storage { .. })),
        "the error says why it closed"
    );
}

#[tokio::test(start_paused = true)]
async fn new_commands_are_refused_until_the_reason_is_cleared() {
    crate::testing::follow_paused_clock();
    let fixture = TestSubmitter::open().await;
    let mut before = fixture.submit().await;
    fixture
        .submitter
        .refuse(Some(Arc::new(|| Error::Storage { reason: "the disk is nearly full".into(), source: None })));
    let write = || Write::Remove { record: RecordId(1), key: Bytes::new() };
    assert!(matches!(Arc::clone(&fixture.submitter).submit(write()).await, Err(Error::Storage { .. })));
    assert_eq!(fixture.take_numbers(), [(1, 1)], "commands in progress continue");
    fixture.done(SESSION, 1);
    assert!(ended(&mut before).await.is_ok());
    fixture.submitter.refuse(None);
    drop(fixture.submit().await);
}
