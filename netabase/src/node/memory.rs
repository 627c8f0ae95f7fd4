//! Fits the cache and the write buffer to the memory of the machine. Reads a few files of Linux, which is not worth a library.

use std::path::Path;

use crate::storage::CACHE_BYTES;

const SHARE_BYTES_MIN: usize = 4 << 20;
const SHARE_BYTES_MAX: usize = 256 << 20;
/// The text before the path in `/proc/self/cgroup`, the directory of the groups, and the file with the limit.
const CGROUP_VERSIONS: [(&str, &str, &str); 2] =
    [("0::/", "/sys/fs/cgroup", "memory.max"), (":memory:/", "/sys/fs/cgroup/memory", "memory.limit_in_bytes")];

/// Returns a sixteenth of the memory, within bounds. A node then needs at most about a third of it, and the rest is for its program.
pub(super) fn default_cache_bytes() -> usize {
    share_bytes(&|path| std::fs::read_to_string(path).unwrap_or_default())
}

fn share_bytes(read: &dyn Fn(&Path) -> String) -> usize {
    let (machine, groups) = (read("/proc/meminfo".as_ref()), read("/proc/self/cgroup".as_ref()));
    let machine_kib =
        machine.lines().find_map(|line| line.strip_prefix("MemTotal:")?.strip_suffix("kB")?.trim().parse().ok());
    let mut limits = Vec::from_iter(machine_kib.map(|kib: usize| kib.saturating_mul(1_024)));

    for (marker, root, file) in CGROUP_VERSIONS {
        let group = groups.lines().find_map(|line| Some(line.split_once(marker)?.1)).unwrap_or_default();
        // The limits of all cgroups above that of this process apply, too.
        for group in Path::new(group).ancestors() {
            limits.extend(read(&Path::new(root).join(group).join(file)).trim().parse::<usize>().ok());
        }
    }
    limits.into_iter().min().map_or(CACHE_BYTES, |bytes| (bytes / 16).clamp(SHARE_BYTES_MIN, SHARE_BYTES_MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mib(files: &[(&str, &str)]) -> usize {
        share_bytes(&|path| files.iter().filter(|(name, _)| path.as_os_str() == *name).map(|(_, text)| *text).collect())
            >> 20
    }

    #[test]
    fn the_smallest_limit_decides() {
        let (machine, service) = (("/proc/meminfo", "MemTotal:   524288 kB\n"), ("/proc/self/cgroup", "0::/a/b\n"));
        assert_eq!(mib(&[]), 64);
        assert_eq!(mib(&[("/proc/meminfo", "MemTotal: 24000000 kB\n")]), 256);
        assert_eq!(mib(&[machine, ("/sys/fs/cgroup/memory/memory.limit_in_bytes", "134217728\n")]), 8);
        assert_eq!(mib(&[machine, service, ("/sys/fs/cgroup/a/b/memory.max", "max\n")]), 32);
        assert_eq!(mib(&[machine, service, ("/sys/fs/cgroup/a/memory.max", "268435456\n")]), 16);
        assert_eq!(mib(&[machine, ("/sys/fs/cgroup/memory.max", "1\n")]), 4);
    }
}
