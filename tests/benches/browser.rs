//! Writes of the npm package next to those of Dexie, in one page. `tests/browser/bench` builds the page, and runs this.

#[expect(dead_code, reason = "the tests use the rest")]
#[path = "../tests/browser/chromium.rs"]
mod chromium;
#[expect(dead_code, reason = "the tests use the rest")]
#[path = "../tests/browser/page_server.rs"]
mod page_server;
#[path = "../browser/bench_records/src/lib.rs"]
#[expect(unreachable_pub, reason = "the library of the page")]
mod records;

use netabase::{Netabase, Role};

use self::chromium::Chromium;
use self::page_server::PageServer;
use self::records::Task;

const TURNS: usize = 5;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let page = std::env::var_os("NETABASE_BROWSER_PAGE").ok_or("run `tests/browser/bench`")?;
    for _ in 0..TURNS {
        let dir = tempfile::tempdir()?;
        let member = Netabase::<Task>::start().data_dir(dir.path().join("member"));
        let member = member.listen("/ip4/127.0.0.1/tcp/0/ws").await?;
        let invite = member.invite(Role::Client).await?.to_string();

        let server = PageServer::start(page.clone().into(), vec![invite])?;
        let mut chromium = Chromium::start(dir.path())?;
        chromium.open_tab(&format!("{}#bench", server.url()))?;
        println!("{}", server.wait_for("done")?);
        drop(chromium);
        member.shutdown().await?;
    }
    Ok(())
}
