//! Disks that can lose power.

mod disk;
mod folder;

pub use netabase_base::testing::Random;

pub use self::disk::{ForgetfulDisk, ForgetfulDiskInternal, Fuse, Unsynced};
pub use self::folder::{Folder, Names};
