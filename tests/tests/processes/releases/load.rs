//! Processes of `netabase-release-node` that write, and the checks of what they have acknowledged.

use std::cell::Cell;
use std::ops::Range;
use std::path::{Path, PathBuf};

use netabase_tests::{Processes, Program, TestError, failed};

/// How many writes a process must make in each step.
const WRITES: usize = 4;
const IDS_PER_WRITER: u64 = 1 << 32;

#[derive(Clone, Copy)]
pub(super) enum Records {
    /// The agreed records.
    Notes,
    /// The eventually consistent ones.
    Marks,
}

/// One run of writes in a process, with ids of its own.
struct Writer {
    process: usize,
    ids: Range<u64>,
}

pub(super) struct Load {
    pub(super) processes: Processes,
    /// The oldest one first.
    writers: Vec<Writer>,
    /// The processes that store a note with each mark.
    note_writers: Vec<usize>,
    /// Passes ids to a process.
    ids_file: PathBuf,
}

impl Load {
    /// Returns when all processes write.
    pub(super) fn start(processes: Processes, dir: &Path, note_writers: &[usize]) -> Result<Load, TestError> {
        let mut load =
            Load { processes, writers: Vec::new(), note_writers: note_writers.to_vec(), ids_file: dir.join("ids") };
        load.write(&load.all())?;
        Ok(load)
    }

    fn all(&self) -> Vec<usize> {
        (0..self.processes.len()).collect()
    }

    /// Ends the earlier writes of a process, and returns the ids of its next ones.
    pub(super) fn begin_writing(&mut self, process: usize) -> Result<Range<u64>, TestError> {
        let first = self.writers.len() as u64 * IDS_PER_WRITER;
        let ids = first..first + IDS_PER_WRITER;
        self.writers.push(Writer { process, ids: ids.clone() });

        self.pause(&[process])?;
        self.processes.send(process, &format!("write {first}"))?;
        Ok(ids)
    }

    /// Lets these processes write new ids, and returns some that each one has acknowledged. They continue to write.
    pub(super) fn write(&mut self, processes: &[usize]) -> Result<Vec<u64>, TestError> {
        let mut ranges = Vec::new();
        for &process in processes {
            ranges.push(self.begin_writing(process)?);
        }
        self.wait_for_writes(processes)?;

        let acknowledged = self.processes.acknowledged();
        Ok(ranges.into_iter().flat_map(|ids| acknowledged.range(ids).copied()).collect())
    }

    /// Waits until each of these processes has made further writes since this call.
    pub(super) fn wait_for_writes(&self, processes: &[usize]) -> Result<(), TestError> {
        let before = self.processes.acknowledged();
        for &process in processes {
            let writer = self.writers.iter().rfind(|writer| writer.process == process).expect("the process writes");
            let goal = before.range(writer.ids.clone()).count() + WRITES;
            let made = self.processes.acknowledged().range(writer.ids.clone()).count();
            self.processes.wait_for_writes_of(writer.ids.clone(), goal.saturating_sub(made))?;
        }
        Ok(())
    }

    pub(super) fn pause(&mut self, processes: &[usize]) -> Result<(), TestError> {
        for &process in processes {
            self.processes.ask(process, "pause")?;
        }
        Ok(())
    }

    /// Kills those of the processes that run, and then starts them all with this program.
    pub(super) fn upgrade(&mut self, processes: &[usize], program: &Program) -> Result<(), TestError> {
        for &process in processes {
            self.processes.kill(process)?;
            self.processes.set_program(process, program);
        }
        for &process in processes {
            self.processes.restart(process)?;
        }
        Ok(())
    }

    /// Returns all ids that these processes have acknowledged.
    pub(super) fn acknowledged(&self, processes: &[usize]) -> Vec<u64> {
        let acknowledged = self.processes.acknowledged();
        let writers = self.writers.iter().filter(|writer| processes.contains(&writer.process));
        writers.flat_map(|writer| acknowledged.range(writer.ids.clone()).copied()).collect()
    }

    pub(super) fn unsent_of(&mut self, device: usize) -> Result<u64, TestError> {
        self.processes.ask(device, "unsent")?.parse().map_err(failed)
    }

    /// Returns the line that makes a process count the missing records with these ids.
    fn check_line(&self, records: Records, ids: &[u64]) -> Result<String, TestError> {
        assert!(!ids.is_empty(), "there is nothing to check");
        let lines: Vec<String> = ids.iter().map(ToString::to_string).collect();
        std::fs::write(&self.ids_file, lines.join("\n")).map_err(failed)?;

        let name = match records {
            Records::Notes => "notes",
            Records::Marks => "marks",
        };
        Ok(format!("check {name} {}", self.ids_file.display()))
    }

    pub(super) fn missing(&mut self, process: usize, records: Records, ids: &[u64]) -> Result<usize, TestError> {
        let line = self.check_line(records, ids)?;
        self.processes.ask(process, &line)?.parse().map_err(failed)
    }

    /// Waits until a process has all these records. Each answer with fewer missing ones starts a new deadline.
    pub(super) fn wait_for(&mut self, process: usize, records: Records, ids: &[u64]) -> Result<(), TestError> {
        let line = self.check_line(records, ids)?;
        let fewest = Cell::new(usize::MAX);
        let has_progressed =
            |answer: &str| answer.parse().is_ok_and(|missing| missing < fewest.replace(fewest.get().min(missing)));

        while fewest.get() > 0 {
            self.processes.wait_for_answer(process, &line, has_progressed)?;
        }
        Ok(())
    }

    /// Waits until these nodes have the same records, and returns a summary of them. Nobody may write meanwhile.
    pub(super) fn wait_for_same_content(&mut self, nodes: &[usize]) -> Result<String, TestError> {
        let deadline = std::time::Instant::now() + netabase_tests::DEADLINE;
        loop {
            let contents = nodes.iter().map(|&node| self.processes.ask(node, "content"));
            let mut contents = contents.collect::<Result<Vec<_>, _>>()?;
            contents.dedup();
            if let [content] = &contents[..] {
                return Ok(content.clone());
            }
            if std::time::Instant::now() > deadline {
                return Err(failed(format!("the nodes still differ: {contents:?}")));
            }
        }
    }

    /// Stops the writers, and waits until every process has every acknowledged write.
    pub(super) fn check_all(mut self) -> Result<(), TestError> {
        let all = self.all();
        self.pause(&all)?;

        let marks = self.acknowledged(&all);
        let notes = self.acknowledged(&self.note_writers);
        for &process in &all {
            self.wait_for(process, Records::Marks, &marks)?;
        }
        for process in self.note_writers.clone() {
            self.wait_for(process, Records::Notes, &notes)?;
        }
        if !self.note_writers.is_empty() {
            self.processes.wait_for_same_hash()?;
        }

        assert_eq!(self.processes.panics(), [""; 0]);
        println!("{} processes have all {} acknowledged writes", all.len(), marks.len());
        Ok(())
    }
}
