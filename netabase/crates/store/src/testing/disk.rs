//! A disk in memory for redb, which loses unsynced writes in a power cut.
//!
//! ```text
//! redb ── write, set_len ──> pending ── sync ──> platter        power_cut: platter (+ some of pending)
//! ```
//! Invariants:
//! - A write is on the platter only after a sync that returned `Ok`, unless the disk ignores syncs.
//! - Until then, a power cut may keep any version that a sector had since the last sync, for each sector on its own.
//!   Real disks guarantee no more than that.
//! - The content depends only on the calls and the seeds.

mod image;
#[cfg(test)]
mod tests;

use std::{
    io,
    sync::atomic::{AtomicU64, Ordering},
    sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError},
};

use image::Image;

/// The fate of unsynced writes in a power cut.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unsynced {
    /// They are lost: the disk holds exactly what was synced.
    Lost,
    /// Each sector of 512 bytes, and the length of the file, keeps one of the versions that it had since the last sync.
    /// So writes are lost, reordered and torn, depending on the seed.
    Torn {
        /// The same seed after the same calls leaves the same bytes.
        seed: u64,
    },
    /// They all survive, as when only the process is killed and the operating system writes its cache to the disk.
    Kept,
}

/// A disk for one redb database, which loses unsynced writes when its power is cut.
///
/// Clones are handles to the same disk. After a power cut, all operations of all existing handles fail.
/// [`power_cut`](ForgetfulDisk::power_cut) returns a new handle.
///
/// ```
/// use netabase::testing::{ForgetfulDisk, Unsynced};
///
/// let disk = ForgetfulDisk::new();
/// let database = redb::Builder::new().create_with_backend(disk.clone())?;
/// let disk = disk.power_cut(Unsynced::Torn { seed: 7 });
/// drop(database); // the process of the database ended with the power
/// let database = redb::Builder::new().create_with_backend(disk)?;
/// # drop(database);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, Default)]
pub struct ForgetfulDisk {
    shared: Arc<Shared>,
    /// The number of power cuts before this handle was created.
    period: u64,
    /// The index of the file that this handle reads and writes.
    file: usize,
}

#[derive(Debug, Default)]
struct Shared {
    state: Mutex<State>,
    /// Notified when held syncs may continue, and at a power cut.
    released: Condvar,
}

#[derive(Debug, Default)]
struct State {
    /// The database, and the journal if it is a consensus log. They share the faults and the space.
    files: [Image; 2],
    period: u64,
    faults: Faults,
    syncs: u64,
    /// How many syncs failed since the last power cut.
    syncs_failed: u64,
    /// How many syncs are held now.
    held: u64,
}

/// The faults that a test has switched on. They survive a power cut, as a bad disk stays bad.
#[derive(Debug, Default)]
struct Faults {
    fail_writes: bool,
    fail_syncs: Option<io::ErrorKind>,
    hold_syncs: bool,
    ignore_syncs: bool,
    bytes_max: Option<u64>,
    fuse: Option<Fuse>,
}

/// Lets this many more changes succeed on the disks that share it. All later changes fail, as after a power cut at that
/// moment.
#[derive(Clone, Debug)]
pub struct Fuse(Arc<AtomicU64>);

impl Fuse {
    /// Creates a fuse that lets this many changes succeed.
    pub fn of(changes: u64) -> Self {
        Fuse(Arc::new(AtomicU64::new(changes)))
    }

    /// Returns how many more changes succeed.
    pub fn left(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    pub fn burn(&self) -> io::Result<()> {
        let burnt = self.0.fetch_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(1));
        burnt.map(drop).map_err(|_| io::Error::other("the power of this disk was cut by its fuse"))
    }
}

impl State {
    fn bytes_used(&self) -> u64 {
        self.files.iter().map(Image::bytes_used).sum()
    }

    fn burn(&self) -> io::Result<()> {
        self.faults.fuse.as_ref().map_or(Ok(()), Fuse::burn)
    }
}

impl ForgetfulDisk {
    /// Creates an empty disk without faults.
    #[must_use]
    pub fn new() -> Self {
        ForgetfulDisk::default()
    }

    /// Cuts the power and restores it. All existing handles fail from now on, also in calls that are waiting. The
    /// returned handle reads what survived.
    ///
    /// A handle from before an earlier cut works, too: it cuts the power of the same disk again.
    #[must_use = "the handles from before the cut no longer work"]
    pub fn power_cut(&self, unsynced: Unsynced) -> ForgetfulDisk {
        let mut state = self.lock();
        state.files.iter_mut().for_each(|file| file.lose_power(unsynced));
        state.period += 1;
        state.syncs_failed = 0;
        self.shared.released.notify_all();
        ForgetfulDisk { period: state.period, ..self.clone() }
    }

    /// Makes every write fail with an I/O error, without any effect; `false` ends this.
    pub fn fail_writes(&self, fail: bool) {
        self.lock().faults.fail_writes = fail;
    }

    /// Makes every sync fail with an I/O error; `false` ends this.
    ///
    /// As on Linux, a later sync does not retry the writes of a failed one. They can still be read, but a power cut
    /// loses them unless they are written again.
    pub fn fail_syncs(&self, fail: bool) {
        self.fail_syncs_with(fail.then_some(io::ErrorKind::Other));
    }

    /// Makes every sync wait; `false` lets them all continue.
    ///
    /// With this, a test can check what a node sends before its disk has answered.
    pub fn hold_syncs(&self, hold: bool) {
        self.lock().faults.hold_syncs = hold;
        self.shared.released.notify_all();
    }

    /// Makes every sync return `Ok` without any effect. Tests use this to show that they would detect a loss.
    pub fn ignore_syncs(&self, ignore: bool) {
        self.lock().faults.ignore_syncs = ignore;
    }

    /// Limits the disk to this many written bytes, counted in sectors; `None` removes the limit.
    ///
    /// As with a sparse file, extending the file needs no space, but writing to it does.
    pub fn limit_bytes(&self, bytes_max: Option<u64>) {
        self.lock().faults.bytes_max = bytes_max;
    }

    /// Returns how many syncs returned `Ok`, including the ignored ones.
    #[must_use]
    pub fn syncs(&self) -> u64 {
        self.lock().syncs
    }

    /// Returns how many syncs failed since the last power cut. A node with a failed sync stops by itself a moment
    /// later, even if the disk works again.
    #[must_use]
    pub fn syncs_failed(&self) -> u64 {
        self.lock().syncs_failed
    }

    /// Returns how many syncs [`hold_syncs`](ForgetfulDisk::hold_syncs) holds now. A test waits for one to be sure that
    /// the node has reached its sync.
    #[must_use]
    pub fn syncs_held(&self) -> u64 {
        self.lock().held
    }

    /// Returns how many bytes the written sectors take.
    #[must_use]
    pub fn bytes_used(&self) -> u64 {
        self.lock().bytes_used()
    }

    /// A poisoned lock is ignored: no operation leaves the state half changed.
    fn lock(&self) -> MutexGuard<'_, State> {
        self.shared.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn powered(&self) -> io::Result<MutexGuard<'_, State>> {
        let state = self.lock();
        self.check_power(&state)?;
        Ok(state)
    }

    fn check_power(&self, state: &State) -> io::Result<()> {
        if state.period == self.period {
            Ok(())
        } else {
            Err(io::Error::other("the power of this disk was cut after it was opened"))
        }
    }
}

/// The methods of [`ForgetfulDisk`] for the other crates of Netabase. Users cannot name this trait.
#[doc(hidden)]
pub trait ForgetfulDiskInternal: Sized {
    /// Returns another disk with the same content, like a copy of its files.
    fn copy(&self) -> ForgetfulDisk;

    /// Returns the content of its file.
    fn bytes(&self) -> Vec<u8>;

    /// Replaces the content of its file durably, whatever faults the disk has.
    fn set_bytes(&self, bytes: &[u8]);

    /// Returns the handle of the second file on this disk.
    fn journal(&self) -> ForgetfulDisk;

    /// The same with this kind of error. NFS and thinly provisioned volumes report a lack of space only at the sync.
    fn fail_syncs_with(&self, kind: Option<io::ErrorKind>);

    /// Shares this fuse from now on; `None` removes it.
    fn set_fuse(&self, fuse: Option<Fuse>);
}

impl ForgetfulDiskInternal for ForgetfulDisk {
    fn copy(&self) -> ForgetfulDisk {
        let copy = ForgetfulDisk::new();
        copy.lock().files = self.lock().files.clone();
        copy
    }

    fn bytes(&self) -> Vec<u8> {
        let image = &self.lock().files[self.file];
        let mut bytes = vec![0; image.len() as usize];
        image.read(0, &mut bytes).expect("the buffer has the length of the file");
        bytes
    }

    fn set_bytes(&self, bytes: &[u8]) {
        self.lock().files[self.file] = Image::of(bytes);
    }

    fn journal(&self) -> ForgetfulDisk {
        ForgetfulDisk { file: 1, ..self.clone() }
    }

    fn fail_syncs_with(&self, kind: Option<io::ErrorKind>) {
        self.lock().faults.fail_syncs = kind;
    }

    fn set_fuse(&self, fuse: Option<Fuse>) {
        self.lock().faults.fuse = fuse;
    }
}

impl redb::StorageBackend for ForgetfulDisk {
    fn len(&self) -> io::Result<u64> {
        Ok(self.powered()?.files[self.file].len())
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.powered()?.files[self.file].read(offset, out)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        let mut state = self.powered()?;
        state.burn()?;
        if state.faults.fail_writes {
            return Err(io::Error::other("fault injection: writes to this disk fail"));
        }
        state.files[self.file].set_len(len);
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        let mut state = self.powered()?;
        state.burn()?;
        if state.faults.fail_writes {
            return Err(io::Error::other("fault injection: writes to this disk fail"));
        }
        if let Some(bytes_max) = state.faults.bytes_max
            && state.bytes_used() + state.files[self.file].bytes_added_by(offset, data.len()) > bytes_max
        {
            return Err(io::Error::new(io::ErrorKind::StorageFull, format!("this disk is full at {bytes_max} bytes")));
        }
        state.files[self.file].write(offset, data);
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        let mut state = self.powered()?;
        state.burn()?;
        if state.faults.hold_syncs {
            assert!(
                crate::simulated::World::current().is_none(),
                "a simulation cannot hold syncs: use `Cluster::delay_disk`"
            );
            state.held += 1;
            while state.faults.hold_syncs && state.period == self.period {
                state = self.shared.released.wait(state).unwrap_or_else(PoisonError::into_inner);
            }
            state.held -= 1;
            self.check_power(&state)?;
        }
        if let Some(kind) = state.faults.fail_syncs {
            state.files[self.file].abandon();
            state.syncs_failed += 1;
            return Err(io::Error::new(kind, "fault injection: syncs of this disk fail"));
        }
        if !state.faults.ignore_syncs {
            state.files[self.file].sync();
        }
        state.syncs += 1;
        Ok(())
    }
}
