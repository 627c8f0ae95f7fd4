//! Finds the memory of the machine or the container. Reads a few files of Linux, which is not worth a library.

use std::path::Path;

/// The text before the path in `/proc/self/cgroup`, the directory of the groups, and a file with a limit. Above `memory.high`, the
/// kernel throttles the process.
const CGROUP_LIMITS: [(&str, &str, &str); 3] = [
    ("0::/", "/sys/fs/cgroup", "memory.max"),
    ("0::/", "/sys/fs/cgroup", "memory.high"),
    (":memory:/", "/sys/fs/cgroup/memory", "memory.limit_in_bytes"),
];

/// Returns `None` on other systems.
pub(super) fn limit_bytes() -> Option<usize> {
    if cfg!(any(target_os = "android", target_os = "linux")) {
        smallest_limit(&|path| std::fs::read_to_string(path).unwrap_or_default())
    } else {
        None
    }
}

fn smallest_limit(read: &dyn Fn(&Path) -> String) -> Option<usize> {
    let machine = read("/proc/meminfo".as_ref());
    let machine_kib =
        machine.lines().find_map(|line| line.strip_prefix("MemTotal:")?.strip_suffix("kB")?.trim().parse().ok());
    let mut limits = Vec::from_iter(machine_kib.map(|kib: usize| kib.saturating_mul(1_024)));

    let groups = read("/proc/self/cgroup".as_ref());
    for (marker, root, file) in CGROUP_LIMITS {
        let group = groups.lines().find_map(|line| Some(line.split_once(marker)?.1)).unwrap_or_default();
        // The limits of all cgroups above that of this process apply, too.
        for group in Path::new(group).ancestors() {
            limits.extend(read(&Path::new(root).join(group).join(file)).trim().parse::<usize>().ok());
        }
    }
    limits.into_iter().min()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mib(files: &[(&str, &str)]) -> Option<usize> {
        let read = |path: &Path| files.iter().filter(|(name, _)| path.as_os_str() == *name).map(|it| it.1).collect();
        smallest_limit(&read).map(|bytes| bytes >> 20)
    }

    #[test]
    fn the_smallest_limit_decides() {
        let machine = ("/proc/meminfo", "MemTotal:   524288 kB\n");
        let service = ("/proc/self/cgroup", "0::/a/b\n");
        assert_eq!(mib(&[]), None);
        assert_eq!(mib(&[machine, ("/sys/fs/cgroup/memory/memory.limit_in_bytes", "134217728\n")]), Some(128));
        assert_eq!(mib(&[machine, service, ("/sys/fs/cgroup/a/b/memory.max", "max\n")]), Some(512));
        assert_eq!(mib(&[machine, service, ("/sys/fs/cgroup/a/memory.max", "268435456\n")]), Some(256));
        assert_eq!(mib(&[machine, service, ("/sys/fs/cgroup/a/b/memory.high", "67108864\n")]), Some(64));
    }
}
