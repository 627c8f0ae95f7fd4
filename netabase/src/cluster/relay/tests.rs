use bytes::Bytes;
use futures::FutureExt as _;

use super::*;
use crate::command::{Applied, Write};
use crate::machine::WriteReply;
use crate::schema::RecordId;

const SESSION: SessionId = SessionId { round: 7, position: 0 };

fn command(number: u64) -> (CommandKey, EncodedCommand) {
    let write = Write::Put { record: RecordId(1), value: Bytes::from_static(b"value") };
    let command = Command::Execute { session: SESSION, number, floor: 0, action: write.into() };
    (CommandKey::of(&command).expect("a client may write"), command.encode())
}

fn relay() -> Arc<Relay> {
    Arc::new(Relay::new(Arc::default(), &Memory::default()))
}

fn submit(relay: &Arc<Relay>, number: u64) -> RelayedCommand {
    let (name, command) = command(number);
    relay.submit(name, command).expect("there is room")
}

fn take(relay: &Relay) -> Vec<RelayId> {
    let mut outgoing = Vec::new();
    relay.take(usize::MAX, usize::MAX, &mut outgoing);
    let ticket = |outgoing: OutgoingCommand| match outgoing.source {
        CommandSource::Client(ticket) => ticket,
        other => panic!("{other:?}"),
    };
    outgoing.into_iter().map(ticket).collect()
}

fn done(number: u64) -> CommandAnswer {
    CommandAnswer::Write { session: SESSION, number, reply: WriteReply::Done(Ok(Applied::new(9, false))) }
}

#[test]
fn a_repeated_command_waits_for_its_copy_in_transit() {
    let relay = relay();
    let first = submit(&relay, 1);
    let tickets = take(&relay);
    assert_eq!(first.cancel(), CommandStatus::Unknown);

    let second = submit(&relay, 1);
    assert!(take(&relay).is_empty());
    assert_eq!(second.cancel(), CommandStatus::Unknown, "the first copy may still be applied");

    relay.resend(tickets[0]);
    let _third = submit(&relay, 1);
    assert_eq!(take(&relay).len(), 1);
}

#[test]
fn all_copies_of_a_command_get_its_outcome() {
    let relay = relay();
    let mut copies = [submit(&relay, 1), submit(&relay, 1), submit(&relay, 2)];
    assert_eq!(take(&relay).len(), 3);
    assert!(take(&relay).is_empty(), "each command is sent once");
    relay.on_answers(&[done(3), done(1)]);
    let outcomes = copies.each_mut().map(|copy| copy.settled().now_or_never().flatten());
    assert_eq!(outcomes, [Some(done(1).into()), Some(done(1).into()), None]);
}

#[test]
fn only_unsent_commands_are_reported_as_not_taken() {
    let relay = relay();
    let [handed, refused, again, queued] = [1, 2, 3, 4].map(|number| submit(&relay, number));
    let mut outgoing = Vec::new();
    relay.take(3, usize::MAX, &mut outgoing);
    relay.requeue(refused.ticket);
    relay.requeue(again.ticket);
    assert_eq!(take(&relay), [queued.ticket, refused.ticket, again.ticket]);
    relay.requeue(refused.ticket);
    relay.requeue(queued.ticket);
    assert_eq!(
        [handed, refused, again, queued].map(RelayedCommand::cancel),
        [CommandStatus::Unknown, CommandStatus::NotTaken, CommandStatus::Unknown, CommandStatus::NotTaken]
    );
    assert!(take(&relay).is_empty(), "no one waits for them");
}

#[test]
fn a_new_leader_gets_all_commands_in_order() {
    let relay = relay();
    let waiting: Vec<RelayedCommand> = (0..40).map(|number| submit(&relay, number)).collect();
    assert_eq!(take(&relay).len(), 40);
    relay.resend_all();
    relay.resend_all();
    assert_eq!(take(&relay), waiting.iter().map(|relayed| relayed.ticket).collect::<Vec<_>>());
}

#[test]
fn unsent_commands_fail_without_a_quorum() {
    let relay = relay();
    let mut handed = submit(&relay, 1);
    take(&relay);
    let mut queued = submit(&relay, 2);
    relay.fail_unproposed();
    assert_eq!(queued.settled().now_or_never().flatten(), Some(CommandStatus::NoQuorum));
    assert!(handed.settled().now_or_never().is_none());
}

#[test]
fn the_relay_is_bounded_and_drops_canceled_commands() {
    let relay = relay();
    let waiting: Vec<RelayedCommand> = (0..COMMANDS_MAX as u64).map(|number| submit(&relay, number)).collect();
    let (name, bytes) = command(9);
    assert!(relay.submit(name, bytes).is_none());
    drop(waiting);
    let state = lock(&relay.state);
    assert_eq!((state.waiting.len(), state.named.len(), state.share.used_bytes()), (0, 0, 0));
    assert!(state.queue.len() <= 16, "{}", state.queue.len());
    drop(state);
    relay.close();
    let (name, bytes) = command(9);
    assert!(relay.submit(name, bytes).is_none());
}
