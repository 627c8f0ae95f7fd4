//! A node with one release of `netabase_tests::chain`, for the process test `chain`. Its upgrades wait for `finish`.
//!
//! | Line | Effect |
//! | --- | --- |
//! | `fill FIRST COUNT` | stores these users |
//! | `write FIRST FILLED SEED` | starts the load, which prints `ack` for each user that it adds, and `failed` for its first error |
//! | `pause` | ends the load |
//! | `finish` | ends the trial in the background |
//! | `oldest` | returns the oldest stored version of the users |
//! | `count USERS` | checks the number of users in each of several indexes |
//! | `hash`, `stop` | as in `words` |

use std::process::ExitCode;
use std::time::Duration;

use netabase::{Error, Netabase, Schema, Tuning};
use netabase_tests::chain::{App, By, Call, Reply, Table, User};
use netabase_tests::{Random, VERSION, with_release, words};
use tokio::sync::oneshot;

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// The pause after each round of calls, which bounds the load.
const PAUSE: Duration = Duration::from_millis(50);

#[tokio::main]
async fn main() -> ExitCode {
    tracing_subscriber::fmt().with_writer(std::io::stderr).init();
    let release = std::env::var(VERSION).ok().and_then(|release| release.parse().ok()).unwrap_or(1);
    report(with_release!(release, S => serve::<S>().await))
}

fn report(result: Result) -> ExitCode {
    let Err(error) = result else { return ExitCode::SUCCESS };
    println!("failed {error}");
    ExitCode::FAILURE
}

async fn serve<S: Schema>() -> Result
where
    Netabase<S>: App,
{
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [dir, listen, founders @ ..] = &arguments[..] else { return Err("pass a directory and an address".into()) };
    // A busy machine must not look like a lost majority while one node restarts.
    let tuning = Tuning::default().heartbeat(Duration::from_millis(100), Duration::from_secs(3)).upgrade_trial(true);
    let db = Netabase::<S>::start().data_dir(dir).listen(listen).founders(founders).tuning(tuning).await?;
    println!("started");

    let mut writer = None;
    // This blocks only the main thread. The load runs on the threads of the runtime.
    for line in std::io::stdin().lines() {
        let line = line?;
        let (word, rest) = words::split(&line);
        let numbers: Vec<u64> = rest.split(' ').filter_map(|number| number.parse().ok()).collect();
        let db = db.clone();
        match (word, &numbers[..]) {
            ("fill", &[first, count]) => {
                db.call(Call::PutKey(Table::Team, 0)).await?;
                db.call(Call::PutAll((first..first + count).map(User::of).collect())).await?;
                println!("fill ok");
            }
            ("write", &[first, filled, seed]) => {
                let (stop, stopped) = oneshot::channel();
                let task = tokio::spawn(async move { report(load(&db, first, filled, seed, stopped).await) });
                writer = Some((stop, task));
            }
            ("pause", []) => {
                let (stop, task) = writer.take().ok_or("no load runs")?;
                drop(stop);
                task.await?;
                println!("paused");
            }
            ("finish", []) => drop(tokio::spawn(async move { report(db.finish_upgrade().await.map_err(Into::into)) })),
            ("oldest", []) => {
                let users = db.status().await?.records.into_iter().find(|it| it.name == "user");
                println!("oldest {}", users.and_then(|it| it.oldest).unwrap_or(0));
            }
            ("count", &[users]) => {
                let all = || 0..u64::MAX / 1_000;
                for by in [By::ALL, By::Login(all()), By::Phone(all()), By::Seen(all()), By::Team(0), By::Room(all())] {
                    expect(&db, Call::Count(by), Reply::Count(users)).await?;
                }
                println!("count ok");
            }
            ("hash", []) => println!("hash {}", db.state_hash().await?),
            ("stop", []) => {
                db.shutdown().await?;
                println!("stopped ok");
                break;
            }
            _ => return Err(format!("unknown line `{line}`").into()),
        }
    }
    Ok(())
}

/// Makes calls that all releases have, until the sender is dropped. It retries none of them.
async fn load(app: &dyn App, first: u64, filled: u64, seed: u64, mut stopped: oneshot::Receiver<()>) -> Result {
    let mut random = Random::new(seed);
    for id in (first..).step_by(2) {
        let old = random.below(filled);
        let User { email, .. } = User::of(old);
        for by in [By::Login(old..old + 1), By::Email(email), By::Phone(old..old + 1), By::Seen(old..old + 1)] {
            expect(app, Call::Query(by), Reply::Users(vec![User::of(old)])).await?;
        }
        match app.call(Call::Put(User { login: old, ..User::of(id) })).await {
            Err(Error::UniqueViolation { .. }) => {}
            result => return Err(format!("a duplicate of user {old} returned {result:?}").into()),
        }
        expect(app, Call::SetSeen { id: old, seen: old }, Reply::Count(1)).await?;

        expect(app, Call::PutAll(vec![User::of(id), User::of(id + 1)]), Reply::Done).await?;
        expect(app, Call::RemoveAll(By::Seen(id + 1..id + 2)), Reply::Count(1)).await?;
        expect(app, Call::Put(User::of(id + 1)), Reply::Done).await?;
        expect(app, Call::RemoveInTransaction(By::Seen(id + 1..id + 2)), Reply::Count(1)).await?;
        expect(app, Call::QueryInTransaction(By::Login(id..id + 2)), Reply::Users(vec![User::of(id)])).await?;
        println!("ack {id}");

        if tokio::time::timeout(PAUSE, &mut stopped).await.is_ok() {
            break;
        }
    }
    Ok(())
}

async fn expect(app: &dyn App, call: Call, expected: Reply) -> Result {
    match app.call(call.clone()).await {
        Ok(reply) if reply == expected => Ok(()),
        result => Err(format!("release {}: {call:?} returned {result:?}, not {expected:?}", app.release()).into()),
    }
}
