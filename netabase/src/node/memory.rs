//! Fits the cache and the write buffer to the memory of the machine. Reads three kinds of files of Linux, which is not worth a library.

use std::path::Path;

use crate::storage::CACHE_BYTES;

const BUFFER_BYTES_MIN: usize = 4 << 20;

/// Returns a sixteenth of the memory, within bounds. A node then needs about a third of it, and the rest is for its program.
pub(super) fn default_buffer_bytes() -> usize {
    buffer_bytes(&|path| std::fs::read_to_string(path).unwrap_or_default())
}

fn buffer_bytes(read: &dyn Fn(&Path) -> String) -> usize {
    let (machine, groups) = (read("/proc/meminfo".as_ref()), read("/proc/self/cgroup".as_ref()));
    let machine_kib =
        machine.lines().find_map(|line| line.strip_prefix("MemTotal:")?.strip_suffix("kB")?.trim().parse().ok());
    // The limits of all cgroups above that of this process apply, too.
    let group = Path::new(groups.lines().find_map(|line| line.strip_prefix("0::/")).unwrap_or_default());
    let limit = |group| read(&Path::new("/sys/fs/cgroup").join(group).join("memory.max")).trim().parse().ok();
    let memory =
        group.ancestors().filter_map(limit).chain(machine_kib.map(|kib: usize| kib.saturating_mul(1_024))).min();
    memory.map_or(CACHE_BYTES, |bytes| (bytes / 16).clamp(BUFFER_BYTES_MIN, CACHE_BYTES))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mib(files: &[(&str, &str)]) -> usize {
        buffer_bytes(&|path| {
            files.iter().filter(|(name, _)| path.as_os_str() == *name).map(|(_, text)| *text).collect()
        }) >> 20
    }

    #[test]
    fn the_smallest_limit_decides() {
        let (machine, service) = (("/proc/meminfo", "MemTotal:   524288 kB\n"), ("/proc/self/cgroup", "0::/a/b\n"));
        assert_eq!(mib(&[]), 64);
        assert_eq!(mib(&[("/proc/meminfo", "MemTotal: 24000000 kB\n")]), 64);
        assert_eq!(mib(&[machine, service, ("/sys/fs/cgroup/a/b/memory.max", "max\n")]), 32);
        assert_eq!(mib(&[machine, service, ("/sys/fs/cgroup/a/memory.max", "268435456\n")]), 16);
        assert_eq!(mib(&[machine, ("/sys/fs/cgroup/memory.max", "1\n")]), 4);
    }
}
