//! Invites that are intact, damaged, expired or for another purpose.

use std::sync::LazyLock;

use proptest::prelude::*;

use super::*;

static INVITER: LazyLock<Identity> = LazyLock::new(Identity::generate);

const CLUSTER: ClusterId = ClusterId([7; 16]);

fn now() -> SystemTime {
    UNIX_EPOCH + Duration::from_secs(1_800_000_000)
}

fn members(count: usize, addresses: usize) -> Vec<(PeerId, Vec<Multiaddr>)> {
    let address = |port| format!("/ip4/10.0.0.1/tcp/{port}").parse().unwrap();
    (0..count).map(|_| (PeerId::random(), (1..=addresses).map(address).collect())).collect()
}

fn invite(role: Role) -> Invite {
    Invite::issue(&INVITER, CLUSTER, role, members(2, 2), now(), Invite::LASTS).unwrap()
}

fn reason<T: fmt::Debug>(result: Result<T>) -> String {
    match result {
        Err(Error::InvalidInvite { reason }) => reason,
        other => panic!("{other:?}"),
    }
}

fn parsed(text: &str) -> Result<Invite> {
    text.parse()
}

fn roles() -> impl Strategy<Value = Role> {
    prop_oneof![Just(Role::Voter), Just(Role::Learner), Just(Role::Client), Just(Role::Reader)]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn an_invite_survives_formatting_and_parsing(
        role in roles(), count in 0_usize..20, addresses in 0_usize..12, lasts in 0_u64..1 << 40,
    ) {
        let made = Invite::issue(
            &INVITER, CLUSTER, role, members(count, addresses), now(), Duration::from_millis(lasts),
        ).unwrap();
        let text = made.to_string();
        prop_assert!(text.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'_'));
        let read: Invite = format!(" {text}\n").parse().unwrap();
        prop_assert_eq!(&read, &made);
        prop_assert_eq!(read.to_string(), text);
        prop_assert_eq!(read.members().len(), count.min(MEMBERS_MAX));
        prop_assert!(read.members().iter().all(|(_, known)| known.len() == addresses.min(ADDRESSES_MAX)));
        prop_assert_eq!(read.expires_at(), now() + Duration::from_millis(lasts));
    }

    #[test]
    fn a_replaced_character_is_detected(at in any::<prop::sample::Index>(), by in any::<char>()) {
        let text: Vec<char> = invite(Role::Voter).to_string().chars().collect();
        let at = at.index(text.len());
        prop_assume!(text[at] != by);
        let changed: String = text[..at].iter().chain([&by]).chain(&text[at + 1..]).collect();
        reason(parsed(&changed));
    }
}

/// Replaces each character by its neighbour in the alphabet, which is the smallest possible change.
#[test]
fn a_change_at_any_position_is_detected() {
    let text = invite(Role::Client).to_string().into_bytes();
    for at in 0..text.len() {
        let mut changed = text.clone();
        changed[at] = if changed[at] == b'A' { b'B' } else { b'A' };
        reason(parsed(std::str::from_utf8(&changed).unwrap()));
    }
}

#[test]
fn a_truncated_invite_is_reported_as_cut_short() {
    let text = invite(Role::Voter).to_string();
    for end in PREFIX.len()..text.len() {
        assert_eq!(reason(parsed(&text[..end])), CUT_SHORT, "{end}");
    }
    assert_eq!(reason(parsed(&format!("{text}AAAA"))), CHANGED);
    for other in ["", "netabase-invit", "12D3KooW", "netabase-wish-AAAA"] {
        assert!(reason(parsed(other)).contains("is not an invite"), "{other}");
    }
    let long = format!("{PREFIX}{}", "A".repeat(TEXT_BYTES_MAX));
    assert!(reason(parsed(&long)).contains("is not an invite"));
}

#[test]
fn a_newer_format_is_reported() {
    let mut newer = invite(Role::Voter);
    newer.bytes[0] = VERSION + 1;
    assert!(reason(parsed(&newer.to_string())).contains("it has format 2, but this program reads format 1"));
}

#[test]
fn only_the_signature_of_the_inviter_is_accepted() {
    let whole = invite(Role::Reader);
    // The holder makes itself a voter, and signs with its own key but in the inviter's name.
    let body = Body { role: Role::Voter, ..whole.body.clone() };
    let forged = Invite::signed(&Identity::generate(), body).unwrap();
    assert_eq!(reason(parsed(&forged.to_string())), CHANGED);
    // The same body and length, without a valid signature.
    let mut unsigned = whole;
    let end = unsigned.bytes.len();
    unsigned.bytes[end - SIGNATURE_BYTES..].fill(0);
    assert_eq!(reason(parsed(&unsigned.to_string())), CHANGED);
}

/// The limits apply even if the signature is valid.
#[test]
fn too_many_members_or_addresses_are_refused() {
    let whole = invite(Role::Voter);
    let more = [members(MEMBERS_MAX + 1, 1), members(1, ADDRESSES_MAX + 1)]
        .map(|members| Body { members, ..whole.body.clone() });
    let later = Body { expires_at_ms: EXPIRES_AT_MS_MAX + 1, ..whole.body.clone() };
    for body in more.into_iter().chain([later]) {
        let large = Invite::signed(&INVITER, body).unwrap();
        assert!(
            reason(parsed(&large.to_string())).contains("too many members, too many addresses or too late an expiry")
        );
    }
    let lasting = Invite::issue(&INVITER, CLUSTER, Role::Voter, [], now(), Duration::MAX).unwrap();
    assert_eq!(parsed(&lasting.to_string()).unwrap(), lasting);
}

#[test]
fn an_expired_invite_reports_since_when() {
    let invite = invite(Role::Voter);
    let end = now() + Invite::LASTS;
    assert_eq!(invite.expires_at(), end);
    invite.check_expiry(end - Duration::from_millis(1)).unwrap();
    for (late, said) in [(0, "0 s"), (90, "90 s"), (1_200, "20 min"), (10_000, "2 h"), (400_000, "4 days")] {
        let reason = reason(invite.check_expiry(end + Duration::from_secs(late)));
        assert!(reason.starts_with(&format!("it expired {said} ago")), "{reason}");
    }
    // An expired invite can still be parsed, so that its holder learns that it has expired.
    parsed(&invite.to_string()).unwrap();
}

#[test]
fn a_web_page_needs_a_websocket_address() {
    let only_tcp = reason(invite(Role::Client).check_websocket());
    assert!(only_tcp.contains("/tcp/8080/ws"), "{only_tcp}");
    for address in
        ["/ip4/10.0.0.1/tcp/8080/ws", "/dns4/db.example.com/tcp/443/tls/ws", "/dns4/db.example.com/tcp/443/wss"]
    {
        let mut members = members(2, 1);
        members[1].1.push(address.parse().unwrap());
        let invite = Invite::issue(&INVITER, CLUSTER, Role::Client, members, now(), Invite::LASTS).unwrap();
        invite.check_websocket().unwrap();
    }
}

#[test]
fn an_invite_is_for_one_cluster_and_one_role() {
    let invite = invite(Role::Client);
    invite.check_cluster(CLUSTER).unwrap();
    let wrong = reason(invite.check_cluster(ClusterId([8; 16])));
    assert!(wrong.contains(&CLUSTER.to_string()) && wrong.contains("0808"), "{wrong}");
    invite.check_role("connect", &[Role::Client, Role::Reader]).unwrap();
    let wrong = reason(invite.check_role("join", &[Role::Voter, Role::Learner]));
    assert_eq!(wrong, "it is for a client, but `join` needs one for a voter or a learner: ask for another invite");
}

#[test]
fn debug_output_hides_the_secret() {
    let invite = invite(Role::Voter);
    let shown = format!("{invite:?}");
    let bytes = format!("{:?}", invite.body.secret);
    assert!(!shown.contains(&bytes[1..bytes.len() - 1]));
    assert!(!shown.contains(&invite.to_string()));
    assert!(shown.contains("Voter"));
    // The log contains the public half of the key that is derived from the secret.
    let invite_holder = invite.invite_holder().unwrap();
    assert_eq!(crate::consensus::invite_holder(&invite.hash().unwrap()), Some(invite_holder.peer_id()));
    assert_ne!(invite.hash().unwrap(), invite.body.secret);
    assert_ne!(invite.body.secret, super::tests::invite(Role::Voter).body.secret);
}

#[test]
fn serde_uses_the_text() {
    let invite = invite(Role::Learner);
    let json = serde_json::to_string(&invite).unwrap();
    assert_eq!(json, format!("\"{invite}\""));
    assert_eq!(serde_json::from_str::<Invite>(&json).unwrap(), invite);
    let error = serde_json::from_str::<Invite>("\"netabase-invite-A\"").unwrap_err();
    assert!(error.to_string().contains("cut short"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn an_unanswered_invite_names_all_addresses_and_the_remedy() {
    crate::testing::follow_paused_clock();
    // The ports are reserved, but refuse connections.
    let sockets = [(); 2].map(|()| tokio::net::TcpSocket::new_v4().unwrap());
    let [named, added] = sockets.each_ref().map(|socket| {
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        format!("/ip4/127.0.0.1/tcp/{}", socket.local_addr().unwrap().port())
    });
    let members = [(PeerId::random(), vec![named.parse().unwrap()])];
    let invite = Invite::issue_now(&INVITER, CLUSTER, Role::Client, members, Invite::LASTS).unwrap();
    let extended = invite.clone().with_peers([format!("{added}/p2p/{}", PeerId::random())]).unwrap();
    assert_eq!(extended.to_string(), invite.to_string());
    let reason = reason(crate::Netabase::<crate::testing::fixture::Item>::connect(extended).await);
    assert!([&named, &added, "with_peers"].iter().all(|part| reason.contains(part)), "{reason}");
}
