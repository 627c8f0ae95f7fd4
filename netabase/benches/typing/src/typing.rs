//! One device types into a text of 5 KB and into one of 100 KB. Another device shows each keystroke before the next one.
//!
//! Both nodes of Netabase sync each keystroke to their disks, and are connected by loopback TCP. Its bytes are those of both
//! directions, with encryption and the regular comparisons. The documents of yrs are in memory, and its bytes are those of the
//! update alone.

use std::ops::Range;
use std::path::Path;
use std::time::Duration;

use netabase::prelude::*;
use netabase::testing::SlowLink;
use netabase::{NetworkKey, TextEditor};
use yrs::updates::decoder::Decode as _;
use yrs::{Doc, GetString as _, Text as _, TextRef, Transact as _, Update};

use crate::session::{self, Keystroke};
use crate::{Note, Result, cpu_time, micros};

const SIZES: [usize; 2] = [5_000, 100_000];
/// Both texts get their keystrokes in turns of this many, so that a busy machine slows both.
const TURN_KEYSTROKES: usize = 200;

/// How a text has reached its size. A typed one has many more pieces and deleted characters.
#[derive(Clone, Copy, Debug)]
enum Origin {
    Pasted,
    Typed,
}

/// Two devices with the same text.
trait Pair {
    /// Waits until the other device shows the edit. Returns the number of bytes that were sent.
    async fn replace(&mut self, range: Range<usize>, text: &str) -> Result<u64>;

    /// Stops the devices, and returns the text of the reader.
    async fn end(self) -> Result<String>;
}

#[derive(Default)]
struct Costs {
    cpu: Duration,
    written_bytes: u64,
    /// The bytes of each keystroke.
    sent: Vec<u64>,
}

pub(crate) async fn compare(directory: &Path, keystrokes: usize) -> Result {
    println!("per keystroke              CPU µs   written   sent: mean    p95    max");
    for origin in [Origin::Pasted, Origin::Typed] {
        let start = async |bytes| Nodes::start(&directory.join(format!("{origin:?} {bytes}"))).await;
        let ours = measure("Netabase", [start(SIZES[0]).await?, start(SIZES[1]).await?], origin, keystrokes).await?;
        let theirs = measure("yrs", [Documents::new(), Documents::new()], origin, keystrokes).await?;
        assert!(ours == theirs, "the texts differ");
    }
    Ok(())
}

/// Returns the final texts.
async fn measure(name: &str, mut pairs: [impl Pair; 2], origin: Origin, keystrokes: usize) -> Result<Vec<String>> {
    for (pair, bytes) in pairs.iter_mut().zip(SIZES) {
        fill(pair, origin, bytes).await?;
    }

    let mut sessions = SIZES.map(session::keystrokes);
    let mut costs = <[Costs; 2]>::default();
    for _ in 0..keystrokes.div_ceil(TURN_KEYSTROKES) {
        for ((pair, session), costs) in pairs.iter_mut().zip(&mut sessions).zip(&mut costs) {
            costs.add(pair, session.take(TURN_KEYSTROKES)).await?;
        }
    }

    let mut texts = Vec::new();
    for ((pair, costs), bytes) in pairs.into_iter().zip(costs).zip(SIZES) {
        costs.print(&format!("{name:<9}{origin:?} {} KB", bytes / 1_000))?;
        texts.push(pair.end().await?);
    }
    Ok(texts)
}

async fn fill(pair: &mut impl Pair, origin: Origin, bytes: usize) -> Result {
    let mut pasted = String::new();
    for (range, text) in session::filling(bytes).into_iter().map(Keystroke::edit) {
        match origin {
            Origin::Pasted => pasted.replace_range(range, &text),
            Origin::Typed => _ = pair.replace(range, &text).await?,
        }
    }
    if !pasted.is_empty() {
        pair.replace(0..0, &pasted).await?;
    }
    Ok(())
}

impl Costs {
    async fn add(&mut self, pair: &mut impl Pair, keystrokes: impl Iterator<Item = Keystroke>) -> Result {
        let (written, cpu) = (written_bytes()?, cpu_time());
        for (range, text) in keystrokes.map(Keystroke::edit) {
            self.sent.push(pair.replace(range, &text).await?);
        }
        self.cpu += cpu_time() - cpu;
        self.written_bytes += written_bytes()? - written;
        Ok(())
    }

    fn print(mut self, label: &str) -> Result {
        self.sent.sort_unstable();
        let count = self.sent.len();
        let max = *self.sent.last().ok_or("pass at least one keystroke")?;
        let mean = self.sent.iter().sum::<u64>() / count as u64;
        let p95 = self.sent[count * 95 / 100];

        let cpu = micros(self.cpu, count);
        let written = self.written_bytes / count as u64;
        println!("{label:<26}{cpu:>7.1} {written:>9} {mean:>12} {p95:>6} {max:>6}");
        Ok(())
    }
}

/// Returns how many bytes this process has passed to `write` and its kin.
fn written_bytes() -> Result<u64> {
    let counters = std::fs::read_to_string("/proc/self/io")?;
    Ok(counters.lines().find_map(|line| line.strip_prefix("wchar: ")).ok_or("no `wchar`")?.parse()?)
}

struct Nodes {
    writer: Netabase<Note>,
    reader: Netabase<Note>,
    link: SlowLink,
    typed: TextEditor,
    shown: TextEditor,
}

impl Nodes {
    async fn start(directory: &Path) -> Result<Self> {
        let key = NetworkKey::generate()?;
        let start = |name| Netabase::<Note>::start().data_dir(directory.join(name)).private_network(key.clone());
        let writer = start("writer").listen("/ip4/127.0.0.1/tcp/0").await?;
        let link = SlowLink::to(&writer.network()?.listen_addresses()[0]).await?;
        let reader = start("reader").peers([link.address().to_string()]).await?;
        let mut changes = reader.watch(Note::all()).await?;
        // The first push of a writer causes a fetch.
        for _ in 0..3 {
            writer.put_record(Note { opened: 1.into(), ..Note::default() }).await?;
            changes.next().await.ok_or("the reader has stopped")??;
        }

        let open = async |db: &Netabase<Note>| -> Result<TextEditor> {
            Ok(db.open_text::<Note>(0, |note| &note.body).await?.ok_or("the note is missing")?)
        };
        Ok(Nodes { typed: open(&writer).await?, shown: open(&reader).await?, writer, reader, link })
    }
}

impl Pair for Nodes {
    async fn replace(&mut self, range: Range<usize>, text: &str) -> Result<u64> {
        let sent = self.link.bytes();
        self.typed.replace(range, text)?;
        self.typed.saved().await?;
        self.shown.changed().await?;
        Ok(self.link.bytes() - sent)
    }

    async fn end(self) -> Result<String> {
        self.reader.shutdown().await?;
        self.writer.shutdown().await?;
        Ok(self.shown.text().to_owned())
    }
}

struct Documents {
    writer: (Doc, TextRef),
    reader: (Doc, TextRef),
    read: String,
}

impl Documents {
    fn new() -> Self {
        let [writer, reader] =
            [Doc::new(), Doc::new()].map(|document| (document.clone(), document.get_or_insert_text("body")));
        Documents { writer, reader, read: String::new() }
    }
}

impl Pair for Documents {
    async fn replace(&mut self, range: Range<usize>, inserted: &str) -> Result<u64> {
        let ((writer, typed), (reader, text)) = (&self.writer, &self.reader);
        let mut transaction = writer.transact_mut();
        if inserted.is_empty() {
            typed.remove_range(&mut transaction, range.start.try_into()?, range.len().try_into()?);
        } else {
            typed.insert(&mut transaction, range.start.try_into()?, inserted);
        }
        let update = transaction.encode_update_v1();
        drop(transaction);
        reader.transact_mut().apply_update(Update::decode_v1(&update)?)?;
        self.read = text.get_string(&reader.transact());
        Ok(update.len() as u64)
    }

    async fn end(self) -> Result<String> {
        Ok(self.read)
    }
}
