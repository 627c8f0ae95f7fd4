# Sourced by `run` and `long`, from the root of the repository.
export CARGO_TERM_COLOR=${CARGO_TERM_COLOR:-never}
# Nothing is built twice here, so the data for incremental builds would only take time and disk space.
export CARGO_INCREMENTAL=0

step() { printf '\n== %s (%s s)\n' "$1" "$SECONDS"; }

# Some tests mount file systems, or run nodes in network namespaces, also behind NATs. Others encrypt and upload backups.
require_root_and_tools() {
    if [ "$(id -u)" != 0 ]; then
        echo "the next tests mount file systems and create network namespaces: run $0 as root" >&2
        exit 1
    fi
    if ! hash ip nft age rclone mkfs.ext4 nginx 2>/dev/null; then
        apt-get update --quiet --quiet
        apt-get install --quiet --quiet --yes --no-install-recommends iproute2 nftables age rclone e2fsprogs nginx
    fi
}

# Warnings are allowed here: code that only one feature uses is dead without it.
check_features() { # check_features FEATURES...
    for features in "$@"; do
        printf -- '-- features: %s\n' "$features"
        cargo check --quiet -p netabase --no-default-features --features "$features"
    done
}
