# Sourced by `run` and `long`, from the root of the repository.
export CARGO_TERM_COLOR=${CARGO_TERM_COLOR:-never}
# Nothing is built twice here, so the data for incremental builds would only take time and disk space.
export CARGO_INCREMENTAL=0

step() { printf '\n== %s (%s s)\n' "$1" "$SECONDS"; }

# Some tests run nodes on separate hosts, which are network namespaces, also behind NATs. They need root and the commands
# `ip` and `nft`. Without root these tests are skipped.
if [ "$(id -u)" = 0 ] && ! { command -v ip && command -v nft; } >/dev/null; then
    step "install iproute2 and nftables"
    apt-get update --quiet --quiet
    apt-get install --quiet --quiet --yes --no-install-recommends iproute2 nftables
fi

# Warnings are allowed here: code that only one feature uses is dead without it.
check_features() { # check_features FEATURES...
    for features in "$@"; do
        printf -- '-- features: %s\n' "$features"
        cargo check --quiet -p netabase --no-default-features --features "$features"
    done
}
