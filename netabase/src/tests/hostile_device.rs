//! A device that sends anything. It must change nothing that the rules forbid, and learn nothing about other scopes.

#![expect(clippy::disallowed_methods, reason = "these tests set times relative to the clock")]

use std::time::Duration;

use bytes::Bytes;
use libp2p::PeerId;
use serde::{Deserialize, Serialize};

use crate::cluster::client_message::{Hello, Scopes, ServerError};
use crate::cluster::rpc::{Rpc, ask_once};
use crate::eventual::ScopeId;
use crate::eventual::device_protocol::{
    Answer, Content, Contribution, Decision, Generation, HybridTime, Known, ListChanges, Request, Row, Slot, Standing,
    Timestamp, Upload, Vector, Wanted, WriterId, WriterSecret,
};
use crate::network::{Network, NetworkEvent};
use crate::schema::merge::{self, JoinedFields, OwnWrite};
use crate::schema::{Catalog, Key as _, RecordId, codec};
use crate::testing::{Cluster, Random, Simulation};
use crate::{
    AgreedRecords, ClientRules, Counter, NetabaseSchema, Record, Result, Role, ScopeAccess, Set, Text, WriteRefusal,
    clock,
};

const OWN: u64 = 1;
const READ_ONLY: u64 = 2;
const OTHER: u64 = 3;
/// The rule refuses a greater count.
const COUNT_MAX: i64 = 100;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(crate = "crate", consistency = "eventual")]
struct Tally {
    #[netabase(key, scope)]
    team: u64,
    #[netabase(key)]
    id: u64,
    title: String,
    #[netabase(merge)]
    count: Counter,
    #[netabase(merge)]
    votes: Set<u64>,
    #[netabase(merge)]
    text: Text,
}

fn tally(team: u64, id: u64, title: &str) -> Tally {
    Tally { team, id, title: title.to_owned(), ..Tally::default() }
}

/// Starts members that have the tally 0 in each scope.
async fn start(members: usize) -> Result<Cluster<Tally>> {
    let access = |(): &(), team: &u64, _: &AgreedRecords<Tally>| {
        Ok([ScopeAccess::Write, ScopeAccess::Read]
            .get(team.wrapping_sub(1) as usize)
            .copied()
            .unwrap_or(ScopeAccess::None))
    };
    let rules = ClientRules::new(|_: &str| Some(())).allow_scopes(access).allow_writes(
        |(): &(), before: Option<&Tally>, after: Option<&Tally>| {
            before.is_none() && after.is_none()
                || after.is_some_and(|it| it.title != "bad" && it.count.value() <= COUNT_MAX)
        },
    );
    let cluster = Cluster::<Tally>::start(members).client_rules(rules).await?;
    cluster.node(0).put_records([OWN, READ_ONLY, OTHER].map(|team| tally(team, 0, &format!("of team {team}")))).await?;
    Ok(cluster)
}

struct Hostile {
    network: Network,
    _events: tokio::sync::mpsc::Receiver<NetworkEvent>,
    member: PeerId,
    secret: WriterSecret,
}

impl Hostile {
    async fn at(cluster: &Cluster<Tally>, member: usize, secret: WriterSecret) -> Result<Hostile> {
        let peer = PeerId::random();
        cluster.admit(peer, Role::Client).await?;
        cluster.converged().await?;
        let (network, events) = cluster.fabric().join(peer);
        let hostile = Hostile { network, _events: events, member: cluster.peer_id(member), secret };
        let (cluster, schema) = (cluster.running(0).cluster(), Catalog::of::<Tally>()?.summary());
        let hello = Hello { cluster, schema, token: String::new(), has_stored_key: false, earlier_user: None };
        hostile.send(hello).await.expect("every token is valid");
        Ok(hostile)
    }

    async fn send<R: Rpc>(&self, request: R) -> Result<R::Reply, ServerError> {
        ask_once(&self.network, self.member, request, Duration::from_secs(10)).await.expect("a client is answered")
    }

    async fn ask_bytes(&self, request: Vec<u8>) -> Result<Bytes, ServerError> {
        self.send(Scopes { waits: false, request: request.into() }).await
    }

    async fn ask(&self, request: &Request) -> Answer {
        let answer = self.ask_bytes(codec::encode(request).expect("it can be encoded")).await;
        let answer = answer.expect("the request is valid");
        if matches!(request, Request::Fetch { .. } | Request::Upload(_)) {
            codec::decode::<Vec<Answer>>(&answer).expect("the answer is valid").remove(0)
        } else {
            codec::decode(&answer).expect("the answer is valid")
        }
    }

    fn upload(&self, team: u64, rows: Vec<Row>) -> Request {
        self.upload_records(team, vec![rows])
    }

    fn upload_records(&self, team: u64, records: Vec<Vec<Row>>) -> Request {
        let scope = team.to_bytes().into();
        Request::Upload(vec![(
            Upload { scope, secrets: vec![self.secret], above: Vector::default(), records },
            Vec::new(),
        )])
    }

    async fn decision(&self, team: u64, rows: Vec<Row>) -> Option<Decision> {
        match self.ask(&self.upload(team, rows)).await {
            Answer::Decided(decided, _) => decided.decisions.into_iter().next().flatten(),
            _ => None,
        }
    }

    /// Returns a valid write of the plain fields.
    fn write(&self, tally: &Tally) -> Row {
        let value = merge::plain(&tally.__encode().expect("it can be encoded").into()).expect("it has plain fields");
        let (time, writer) = (HybridTime::of_clock(clock::now_ms() + 1_000), self.writer(tally.team));
        let content = Content::PlainFields { generation: Generation::default(), value };
        Row::new(RecordId::named(Tally::NAME), tally.key().to_bytes().into(), Timestamp { time, writer }, 1, content)
    }

    /// Returns a valid contribution.
    fn add(&self, team: u64, id: u64, amount: i64) -> Row {
        self.change(team, id, |_| {}, |tally| tally.count.add(amount))
    }

    /// Returns a contribution that follows one of another writer, which the member lacks.
    fn change(&self, team: u64, id: u64, other: impl FnOnce(&mut Tally), own: impl FnOnce(&mut Tally)) -> Row {
        let (mut changed, writer) = (tally(team, id, ""), self.writer(team));
        let mut fields = JoinedFields::new(Tally::__VTABLE.merged.expect("it has merged fields"));
        let encode = |tally: &Tally| Bytes::from(tally.__encode().expect("it can be encoded"));
        other(&mut changed);
        fields.contribute(&encode(&changed), OwnWrite { writer: 7, sequence: 1 }).expect("it is valid");
        let joined = fields.value(&merge::plain(&encode(&changed)).expect("it has plain fields")).expect("it is valid");
        changed = Tally::__decode(&joined).expect("it is valid");
        own(&mut changed);
        let changes = fields
            .contribute(&encode(&changed), OwnWrite { writer: writer.0, sequence: 1 })
            .ok()
            .flatten()
            .expect("a field has changed");
        let content = Content::Contribution(Contribution { generation: Generation::default(), changes });
        Row { timestamp: Timestamp { writer, ..Timestamp::default() }, content, ..self.write(&changed) }
    }

    fn writer(&self, team: u64) -> WriterId {
        self.secret.writer(ScopeId::of(&team.to_bytes()))
    }

    /// Returns the answers to all questions about the scopes, without the clock.
    async fn look_around(&self) -> String {
        let known =
            |team: u64| Known { scope: team.to_bytes().into(), is_denied: false, standing: Standing::Allowed([0; 8]) };
        let compared =
            self.ask(&Request::Compare { changes: ListChanges::whole([OWN, OTHER, 4].map(known)), wait_ms: 0 }).await;
        let Answer::Compared { changed, .. } = compared else { panic!("{compared:?}") };
        let mut answers = format!("{changed:?}");
        for scope in [OWN, OTHER, 4].map(|team| Bytes::from(team.to_bytes())) {
            let names = Request::Names { scope: scope.clone(), from: Default::default(), bytes_max: u32::MAX };
            let fetch = fetch(scope, u32::MAX);
            answers += &format!("{:?}", [self.ask(&fetch).await, self.ask(&names).await]);
        }
        answers
    }
}

fn fetch(scope: Bytes, bytes_max: u32) -> Request {
    Request::Fetch { scopes: vec![Wanted { scope, above: Vector::default() }], bytes_max, takes_patches: false }
}

fn with_value(row: Row, change: impl FnOnce(&mut Vec<u8>)) -> Row {
    let mut value = row.content.value().expect("it has a value").to_vec();
    change(&mut value);
    Row { content: Content::PlainFields { generation: Generation::default(), value: value.into() }, ..row }
}

#[test]
fn a_device_that_breaks_a_rule_changes_nothing() {
    Simulation::seeds(1).run(async |_| -> Result<()> {
        let cluster = start(1).await?;
        let (node, device) = (cluster.node(0), Hostile::at(&cluster, 0, WriterSecret::new()).await?);
        let rounds = || cluster.running(0).view_of(&Tally::__VTABLE).map(|view| view.applied());
        let (before, valid) = (rounds()?, device.write(&tally(OWN, 0, "good")));
        let Answer::Page { page, .. } = device.ask(&fetch(OWN.to_bytes().into(), 99)).await else {
            panic!("the scope is allowed")
        };
        let by = |writer, row: Row| Row { timestamp: Timestamp { writer, ..row.timestamp }, ..row };
        let (member_writer, _) = page.covered.iter().next().expect("the member has written");
        let other_writer = WriterSecret::new().writer(ScopeId::of(&OWN.to_bytes()));
        let future = Timestamp { time: HybridTime::of_clock(clock::now_ms() + 120_000), ..valid.timestamp };
        let unreadable =
            Content::Contribution(Contribution { generation: Generation::default(), changes: vec![9; 9].into() });
        let foreign = by(device.writer(OWN), device.write(&tally(OTHER, 0, "good")));

        // Each with a part of the reason, or without a decision.
        let cases = [
            (OWN, vec![by(member_writer, valid.clone())], Some("another writer")),
            (OWN, vec![by(other_writer, device.add(OWN, 0, 1))], Some("another writer")),
            (OWN, vec![Row { author: Some((other_writer, 1)), ..device.add(OWN, 0, 1) }], Some("another writer")),
            (OTHER, vec![device.write(&tally(OTHER, 0, "good"))], None),
            (OWN, vec![foreign.clone()], Some("not in this scope")),
            (
                OWN,
                vec![valid.clone(), Row { content: device.add(OWN, 0, 1).content, ..foreign.clone() }],
                Some("together"),
            ),
            (OWN, vec![Row { content: foreign.content, ..valid.clone() }], Some("with its key")),
            (
                OWN,
                vec![Row { record: RecordId::SCOPES, content: Content::Removal, ..valid.clone() }],
                Some("record type"),
            ),
            (READ_ONLY, vec![device.write(&tally(READ_ONLY, 0, "good"))], Some("only read")),
            (OWN, vec![with_value(valid.clone(), |value| value[0] = 0)], Some("this version")),
            // A later version waits for the upgrade of the member.
            (OWN, vec![with_value(valid.clone(), |value| value[0] = 2)], None),
            (OWN, vec![with_value(valid.clone(), |value| value.truncate(4))], Some("with its key")),
            (OWN, vec![device.write(&tally(OWN, 0, &"x".repeat(2 << 20)))], Some("are allowed")),
            (OWN, vec![Row { timestamp: future, ..valid.clone() }], None),
            (OWN, vec![device.write(&tally(OWN, 0, "bad"))], Some("do not allow")),
            (OWN, vec![Row { content: Content::Removal, ..valid.clone() }], Some("not removed")),
            (OWN, vec![valid.clone(), device.add(OWN, 0, COUNT_MAX + 1)], Some("do not allow")),
            // It would count when someone creates the record, and no rule would see that.
            (OWN, vec![device.add(OWN, 1, COUNT_MAX + 1)], Some("removed")),
            (OWN, vec![Row { content: unreadable, ..device.add(OWN, 0, 1) }], Some("cannot be read")),
            // These would take effect when the other writer makes its change.
            (
                OWN,
                vec![device.change(OWN, 0, |it| _ = it.votes.insert(5), |it| _ = it.votes.remove(&5))],
                Some("lacks"),
            ),
            (OWN, vec![device.change(OWN, 0, |it| it.text.push_str("ab"), |it| it.text.remove(0..1))], Some("lacks")),
            (OWN, vec![device.change(OWN, 0, |it| it.text.push_str("ab"), |it| it.text.insert(1, "x"))], Some("lacks")),
            // Its tombstone would remove a record that another user is creating.
            (OWN, vec![Row { content: Content::Removal, ..device.write(&tally(OWN, 1, "")) }], Some("")),
        ];
        for (case, (team, rows, cause)) in cases.into_iter().enumerate() {
            // The large case uses up the rate.
            tokio::time::sleep(Duration::from_millis(100)).await;
            let decision = device.decision(team, rows).await;
            assert!(!format!("{decision:?}").contains("of team 3"), "case {case}: {decision:?}");
            let reason =
                decision.map(|decision| decision.refusal.as_ref().map(WriteRefusal::to_string).unwrap_or_default());
            assert!(
                reason.as_ref().map(|reason| cause.is_some_and(|cause| reason.contains(cause))) == cause.map(|_| true),
                "case {case}: {reason:?}"
            );
            assert_eq!(rounds()?, before, "case {case}");
        }

        let accepted = device.decision(OWN, vec![valid, device.add(OWN, 0, COUNT_MAX)]).await;
        assert!(
            matches!(accepted.as_ref().map(|it| &it.slots[..]), Some([Slot::Sent(_), Slot::Sent(_)])),
            "{accepted:?}"
        );
        let stored = node.get_record::<Tally>((OWN, 0)).await?.expect("it exists");
        assert_eq!((&*stored.title, stored.count.value()), ("good", COUNT_MAX));
        cluster.shutdown().await
    });
}

#[test]
fn small_changes_to_a_large_record_get_a_limited_share_of_the_member() {
    Simulation::seeds(1).run(async |_| -> Result<()> {
        let cluster = start(1).await?;
        cluster.node(0).update_record::<Tally>((OWN, 0), |tally| tally.title = "x".repeat(300_000)).await?;
        let device = Hostile::at(&cluster, 0, WriterSecret::new()).await?;
        let records = (1..100).map(|sequence| vec![Row { sequence, ..device.add(OWN, 0, sequence as i64) }]).collect();
        let answer = device.ask(&device.upload_records(OWN, records)).await;
        assert!(matches!(&answer, Answer::Decided(decided, _) if decided.decisions.len() == 2), "{answer:?}");
        cluster.shutdown().await
    });
}

#[test]
fn no_answer_depends_on_another_scope() {
    Simulation::seeds(1).run(async |_| -> Result<()> {
        let cluster = start(1).await?;
        let (node, device) = (cluster.node(0), Hostile::at(&cluster, 0, WriterSecret::new()).await?);
        let before = device.look_around().await;
        assert!(before.contains("of team 1") && !before.contains("of team 3"), "{before}");
        node.put_records([tally(OTHER, 1, "new"), tally(4, 0, "the first one")]).await?;
        assert_eq!(device.look_around().await, before);

        node.put_record(tally(OWN, 1, "next")).await?;
        let fetch = fetch(OWN.to_bytes().into(), u32::MAX);
        let Answer::Page { page, .. } = device.ask(&fetch).await else { panic!("the scope is allowed") };
        assert_eq!(page.covered.count(), 3, "the declaration and two writes, without those to other scopes in between");
        cluster.shutdown().await
    });
}

#[test]
fn a_device_that_gives_each_member_other_rows_with_one_number_does_not_divide_them() {
    Simulation::seeds(3).run(async |_| -> Result<()> {
        let (mut cluster, secret) = (start(3).await?, WriterSecret::new());
        let devices = [Hostile::at(&cluster, 0, secret).await?, Hostile::at(&cluster, 1, secret).await?];
        tokio::time::sleep(Duration::from_secs(3)).await;
        [(0, 1), (1, 0), (2, 0), (2, 1), (0, 2), (1, 2)].into_iter().for_each(|(from, to)| cluster.cut(from, to));
        for (id, device) in (1..).zip(&devices) {
            for row in [device.add(OWN, 0, id as i64), device.write(&tally(OWN, id, "good"))] {
                assert_eq!(device.decision(OWN, vec![row]).await.map(|decision| decision.refusal), Some(None));
            }
        }
        cluster.heal();
        tokio::time::sleep(Duration::from_secs(10)).await;
        let tallies = cluster.node(0).query(Tally::prefix(OWN)).await?;
        assert!(tallies.len() == 3 && [1, 2].contains(&tallies[0].count.value()), "{tallies:?}");
        for node in 1..3 {
            assert_eq!(cluster.node(node).query(Tally::prefix(OWN)).await?, tallies);
        }
        let audit = cluster.node(0).audit().await?;
        assert!(audit.compared.len() == 2 && audit.repaired.values().all(|rows| *rows == 0), "{audit:?}");
        cluster.shutdown().await
    });
}

#[test]
fn damaged_uploads_change_no_other_scope_and_evade_no_rule() {
    Simulation::seeds(1).run(async |mut random: Random| -> Result<()> {
        let cluster = start(1).await?;
        let (node, device) = (cluster.node(0), Hostile::at(&cluster, 0, WriterSecret::new()).await?);
        let others = async || node.query(Tally::range((READ_ONLY, 0)..)).await;
        let before = others().await?;
        for sequence in 1..1_000 {
            let (id, title) = (random.below(2), format!("{sequence}"));
            let rows = [device.write(&tally(OWN, id, &title)), device.add(OWN, id, 1 + random.below(200) as i64)];
            let mut request =
                codec::encode(&device.upload(OWN, rows.map(|row| Row { sequence, ..row }).into())).expect("valid");
            let at = random.index(request.len());
            request[at] = [0, 1, 2, 3, 250, 251, 253, random.below(256) as u8][random.index(8)];
            let answer = device.ask_bytes(request).await;
            assert!(matches!(answer, Ok(_) | Err(ServerError::Malformed { .. })), "{answer:?}");
            assert!(node.query(Tally::all()).await?.iter().all(|tally| tally.count.value() <= COUNT_MAX));
        }
        assert_eq!(others().await?, before);
        assert!(node.count(Tally::prefix(OWN)).await? > 1, "some uploads are valid");
        cluster.shutdown().await
    });
}
