# Sourced by the scripts in this folder, from the root of the repository.
export CARGO_TERM_COLOR=${CARGO_TERM_COLOR:-never}
# Nothing is built twice here, so the data for incremental builds would only take time and disk space.
export CARGO_INCREMENTAL=0

scratch=$(mktemp -d)
trap 'stop_jobs; print_times; rm -rf "$scratch"' EXIT

steps() { # steps FUNCTION…: runs each one in a subshell, and notes its times
    local step begun
    for step; do
        if ! declare -F "$step" >/dev/null; then
            echo "there is no step \`$step\`: name a function of $0" >&2
            exit 2
        fi
        printf '\n== %s (%s s)\n' "$step" "$SECONDS"
        begun=$SECONDS
        (
            trap 'note_times "$step" "$begun" $?' EXIT
            "$step"
        )
    done
}

# The second line of `times` has the user and system time of the ended children, such as `2m5.120s 0m7.004s`. It lacks processes
# that outlive their parent, as those of a killed browser do.
note_times() { # note_times NAME BEGUN EXIT_CODE
    local name=$1
    [ "$3" = 0 ] || name+=" (FAILED)"
    times >"$scratch/times-$BASHPID"
    awk -F '[ms ]+' -v name="$name" -v begun="$2" -v ended="$SECONDS" \
        'NR == 2 { printf "%s\t%d\t%d\t%d\n", name, begun, ended - begun, 60 * ($1 + $3) + $2 + $4 }' \
        "$scratch/times-$BASHPID" >>"$scratch/steps"
}

print_times() {
    [ -e "$scratch/steps" ] || return 0
    sort --stable --numeric-sort --field-separator $'\t' --key 2,2 "$scratch/steps" | awk -F '\t' -v wall="$SECONDS" '
        function row(name, begun, wall, cpu) { printf "%-28s %9s %8s %7s\n", name, begun, wall, cpu }
        BEGIN { print ""; row("step", "start (s)", "wall (s)", "CPU (s)") }
        { row($1, $2, $3, $4); cpu += $4 }
        END { row("total", "", wall, cpu) }'
}

# A large crate compiles on one core, and many tests wait. Steps that run meanwhile get the time that they leave.
declare -A job_of
meanwhile() { # meanwhile FUNCTION…
    set -m # gives the job a process group, so that its compilers end with it
    (
        renice --priority 19 --pid "$BASHPID" >/dev/null
        steps "$@"
    ) </dev/null >"$scratch/$1.log" 2>&1 &
    job_of[$1]=$!
    set +m
}

finish() { # finish FUNCTION: waits for the steps that began with it, prints their output, and fails if one has failed
    local status=0
    wait "${job_of[$1]}" || status=$?
    cat "$scratch/$1.log"
    return "$status"
}

stop_jobs() {
    for job in $(jobs -pr); do
        kill -- "-$job" || true
    done
}

# Some tests mount file systems, or run nodes in network namespaces, also behind NATs. Others encrypt and upload backups.
require_root_and_tools() {
    if [ "$(id -u)" != 0 ]; then
        echo "the next tests mount file systems and create network namespaces: run $0 as root" >&2
        exit 1
    fi
    if ! hash ip nft age mkfs.ext4 nginx 2>/dev/null; then
        apt-get update --quiet --quiet
        apt-get install --quiet --quiet --yes --no-install-recommends iproute2 nftables age e2fsprogs nginx
    fi
    require_s3_server
}

# `rclone serve s3` needs rclone 1.65, and Debian 12 has an earlier one.
require_s3_server() {
    local prefix=${XDG_CACHE_HOME:-$HOME/.cache}/netabase/rclone
    [[ $(rclone serve s3 --help 2>&1) != *--auth-key* ]] || return 0
    if ! [ -x "$prefix/bin/rclone" ]; then
        if ! command -v micromamba >/dev/null; then
            echo 'the tests of buckets need a server: install rclone 1.65 or later, or micromamba' >&2
            exit 1
        fi
        micromamba create --quiet --yes --root-prefix "$prefix-conda" --prefix "$prefix" --override-channels --channel conda-forge rclone
    fi
    PATH=$prefix/bin:$PATH
}

# Warnings are allowed here: code that only one feature uses is dead without it.
check_features() { # check_features FEATURES...
    for features in "$@"; do
        printf -- '-- features: %s\n' "$features"
        cargo check --quiet -p netabase --no-default-features --features "$features"
    done
}
