//! Each test provokes an error, checks its advice, and follows it. The nodes start as in the README: their keys are in
//! their directories, and the start line of the first one names no other node.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use netabase::tools::examine;
use netabase::{Error, Limits, Netabase, Role, Start, Tuning};
use netabase_tests::{Host, Memo, Note, Records, wait_until};
use tempfile::TempDir;

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;
type Db = Netabase<Records>;

const REFETCH: &str = "only its `identity.key`, with the address of another node in `peers`";

/// The directory and the address of a node.
struct Site {
    dir: TempDir,
    address: String,
}

impl Site {
    fn new() -> Result<Self> {
        Ok(Site { dir: TempDir::new()?, address: Host::on_loopback(1)?.remove(0).listen().to_owned() })
    }

    fn without_listen(&self) -> Start<Records> {
        Db::start().data_dir(self.dir.path())
    }

    fn start(&self) -> Start<Records> {
        self.without_listen().listen(&self.address)
    }

    fn file(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Returns all files except the key.
    fn data_files(&self) -> Result<Vec<PathBuf>> {
        let paths = fs::read_dir(self.dir.path())?.map(|entry| Ok(entry?.path())).collect::<Result<Vec<_>>>()?;
        Ok(paths.into_iter().filter(|path| !path.ends_with("identity.key")).collect())
    }

    fn keep_only_key(&self) -> Result {
        Ok(self.data_files()?.into_iter().try_for_each(fs::remove_file)?)
    }

    fn truncate(&self, name: &str) -> Result {
        let bytes = fs::read(self.file(name))?;
        Ok(fs::write(self.file(name), &bytes[..bytes.len() / 2])?)
    }

    async fn doctor_advises(&self, advice: &str) -> Result {
        let findings = examine(None, Some(self.dir.path()), Duration::from_secs(10)).await?.findings;
        assert!(findings.iter().any(|finding| finding.advice.contains(advice)), "{findings:?}");
        Ok(())
    }
}

/// Starts three voters that hold note 1.
async fn cluster(limits: Limits) -> Result<([Site; 3], [Db; 3])> {
    let sites = [Site::new()?, Site::new()?, Site::new()?];
    let first = sites[0].start().limits(limits).await?;
    let second = sites[1].start().limits(limits).join(first.invite(Role::Voter).await?).await?;
    let third = sites[2].start().limits(limits).join(first.invite(Role::Voter).await?).await?;
    write(&first, 1).await;
    Ok((sites, [first, second, third]))
}

async fn write(db: &Db, id: u64) {
    wait_until(async || db.put_record(Note::of(id)).await.is_ok()).await;
}

async fn wait_for_note(db: &Db, id: u64) {
    wait_until(async || matches!(db.get_record::<Note>(id).await, Ok(Some(_)))).await;
}

async fn shut_down(nodes: impl IntoIterator<Item = Db>) -> Result {
    for db in nodes {
        db.shutdown().await?;
    }
    Ok(())
}

#[track_caller]
fn assert_advises<T>(result: netabase::Result<T>, advice: &str) {
    let message = result.err().map(|error| error.to_string());
    assert!(message.as_ref().is_some_and(|message| message.contains(advice)), "{advice}: {message:?}");
}

/// Regression test: these errors advised an empty or another directory. The first node then had a new key, founded a
/// second cluster, and accepted writes while the others ran.
#[tokio::test(flavor = "multi_thread")]
async fn the_first_node_returns_to_its_cluster_after_damage_to_any_file() -> Result {
    let ([site, second_site, third_site], [first, second, third]) = cluster(Limits::default()).await?;
    let cluster = first.status().await?.cluster;
    first.shutdown().await?;
    let intact = site.data_files()?.into_iter().map(|path| Ok((fs::read(&path)?, path))).collect::<Result<Vec<_>>>()?;
    let damages: [fn(&Site) -> Result; 6] = [
        |site| Ok(fs::remove_file(site.file("node")).and(fs::remove_file(site.file("node.copy")))?),
        |site| site.truncate("node").and(site.truncate("node.copy")),
        |site| Ok(fs::write(site.file("install"), "no marker")?),
        |site| Ok(fs::remove_file(site.file("store.redb")).and(fs::remove_file(site.file("log.redb")))?),
        |site| Ok(fs::write(site.file("store.redb"), [7; 8_192])?),
        |site| site.truncate("store.redb"),
    ];
    for damage in damages {
        site.keep_only_key()?;
        intact.iter().try_for_each(|(bytes, path)| fs::write(path, bytes))?;
        damage(&site)?;
        assert_advises(site.start().await, REFETCH);
    }
    site.doctor_advises(REFETCH).await?;

    // The worst moment to follow the advice: no other node runs that could recall this one.
    let peer = format!("{}/p2p/{}", second_site.address, second.peer_id());
    shut_down([second, third]).await?;
    site.keep_only_key()?;
    let mut starting = site.start().peers([peer]).into_future();
    let alone = tokio::time::timeout(Duration::from_secs(2), &mut starting).await;
    assert!(alone.is_err(), "the node did not wait for its cluster: {alone:?}");
    let others = [second_site.start().without_waiting().await?, third_site.start().without_waiting().await?];
    let first = starting.await?;
    assert_eq!(first.status().await?.cluster, cluster);
    assert_eq!(first.get_record::<Note>(1).await?, Some(Note::of(1)));
    write(&first, 2).await;
    wait_for_note(&others[0], 2).await;
    shut_down(others.into_iter().chain([first])).await
}

#[tokio::test(flavor = "multi_thread")]
async fn the_first_node_joins_as_a_new_member_after_it_has_lost_its_key() -> Result {
    let ([site, _second_site, _third_site], [first, second, third]) = cluster(Limits::default()).await?;
    let old_id = first.peer_id();
    first.shutdown().await?;
    site.truncate("identity.key")?;
    assert_advises(site.start().await, "an empty directory and a new invite");
    fs::remove_file(site.file("identity.key"))?;
    assert_advises(site.start().await, "an empty directory and a new invite");

    write(&second, 2).await;
    let site = Site { dir: TempDir::new()?, ..site };
    let first = site.start().join(second.invite(Role::Voter).await?).await?;
    second.remove_member(old_id).await?;
    assert_eq!(first.get_record::<Note>(1).await?, Some(Note::of(1)));
    assert_eq!(second.status().await?.voters().count(), 3);
    shut_down([first, second, third]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_single_node_continues_from_a_backup_after_it_has_lost_its_store() -> Result {
    let (site, backups) = (Site::new()?, TempDir::new()?);
    let backup = backups.path().join("backup");
    let db = site.start().await?;
    db.put_record(Note::of(1)).await?;
    db.backup(&backup).await?;
    db.shutdown().await?;
    assert_advises(Db::restore(&backup, site.dir.path()).await, "to a new directory");
    // The log of a restored directory begins after its records, like one that was pruned.
    let site = Site::new()?;
    Db::restore(&backup, site.dir.path()).await?;
    fs::remove_file(site.file("store.redb"))?;
    assert_advises(site.start().await, "If no other node has the records, restore a backup");

    let site = Site::new()?;
    Db::restore(&backup, site.dir.path()).await?;
    let db = site.start().await?;
    assert_eq!(db.get_record::<Note>(1).await?, Some(Note::of(1)));
    shut_down([db]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_recovers_without_the_files_that_the_doctor_advises_to_move_away() -> Result {
    let ([site, _second_site, _third_site], [first, second, third]) = cluster(Limits::default()).await?;
    first.put_record(Memo { id: 1, text: String::new() }).await?;
    wait_until(async || matches!(second.get_record::<Memo>(1).await, Ok(Some(_)))).await;
    first.shutdown().await?;
    site.truncate("log.redb")?;
    site.doctor_advises("start it: it votes again").await?;
    site.truncate("eventual.redb")?;
    site.doctor_advises("`eventual.redb` away").await?;
    assert_advises(site.start().await, "`eventual.redb` away");
    fs::remove_file(site.file("eventual.redb"))?;
    let first = site.start().await?;
    wait_until(async || matches!(first.get_record::<Memo>(1).await, Ok(Some(_)))).await;
    wait_until(async || first.status().await.is_ok_and(|status| status.role == Role::Voter)).await;
    third.shutdown().await?;
    write(&first, 2).await;
    shut_down([first, second]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn the_only_voter_leaves_after_another_one_has_joined_and_returns_with_a_new_invite() -> Result {
    let (site, other_site) = (Site::new()?, Site::new()?);
    let first = site.start().await?;
    assert_advises(first.remove_member(first.peer_id()).await, "invite another voter first");
    let second = other_site.start().join(first.invite(Role::Voter).await?).await?;
    second.remove_member(first.peer_id()).await?;
    wait_until(async || first.failure().is_some()).await;
    assert_advises(first.shutdown().await, "a new invite");
    site.doctor_advises("Start the node only with a new invite").await?;

    write(&second, 1).await;
    let first = site.start().join(second.invite(Role::Voter).await?).await?;
    assert_eq!(first.get_record::<Note>(1).await?, Some(Note::of(1)));
    shut_down([first, second]).await
}

/// Regression test: both voters joined, but they could not connect to each other. So writes stopped with the first node.
#[tokio::test(flavor = "multi_thread")]
async fn a_voter_must_listen_if_a_majority_could_not_connect_otherwise() -> Result {
    let sites = [Site::new()?, Site::new()?, Site::new()?];
    let first = sites[0].start().await?;
    let invites = [first.invite(Role::Voter).await?, first.invite(Role::Voter).await?];
    // The second node must not take over after a late heartbeat: the third one could not reach that leader.
    let patient = Tuning::default().heartbeat(Duration::from_millis(50), Duration::from_secs(5));
    let second = sites[1].without_listen().tuning(patient).join(invites[0].clone()).await?;
    assert_advises(sites[2].without_listen().join(invites[1].clone()).await, "start it again with `listen`");
    // A node that does not wait gets no error, but no vote either.
    let third = sites[2].without_listen().without_waiting().await?;
    write(&third, 1).await;
    let votes = wait_until(async || third.status().await.is_ok_and(|status| status.role == Role::Voter));
    tokio::time::timeout(Duration::from_secs(1), votes).await.expect_err("the node has got a vote");
    third.shutdown().await?;

    let third = sites[2].start().join(invites[1].clone()).await?;
    first.shutdown().await?;
    write(&second, 2).await;
    write(&third, 3).await;
    shut_down([second, third]).await
}

/// Regression test: the node started, and served its old records without an error.
#[tokio::test(flavor = "multi_thread")]
async fn a_member_without_the_raised_limit_does_not_start() -> Result {
    let raised = Limits::default().record_bytes_max(2 << 20);
    let (sites, [first, second, third]) = cluster(raised).await?;
    third.shutdown().await?;
    write(&first, 2).await;
    assert_advises(sites[2].start().await, "start this node with `record_bytes_max(2097152)`");
    let third = sites[2].start().without_waiting().await?;
    wait_until(async || matches!(third.failure(), Some(Error::Configuration { option: "limits", .. }))).await;
    assert!(third.shutdown().await.is_err());

    let third = sites[2].start().limits(raised).await?;
    wait_for_note(&third, 2).await;
    shut_down([first, second, third]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn the_limit_can_be_raised_one_node_at_a_time() -> Result {
    let (sites, nodes) = cluster(Limits::default().record_bytes_max(1_000)).await?;
    let large = Note::sized(2, 2_000);
    assert_advises(nodes[0].put_record(large.clone()).await, "raise `Limits::record_bytes_max` on every node");
    let mut raised = Vec::new();
    for (site, db) in sites.iter().zip(nodes) {
        // The last node stops by itself as soon as the other two have the new limit.
        let stopped = db.shutdown().await;
        assert!(stopped.is_ok() || raised.len() == 2, "{stopped:?}");
        raised.push(site.start().without_waiting().await?);
    }
    wait_until(async || raised[0].put_record(large.clone()).await.is_ok()).await;
    wait_for_note(&raised[2], 2).await;
    shut_down(raised).await
}
