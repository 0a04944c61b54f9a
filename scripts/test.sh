#!/usr/bin/env bash
# Every test, from a clean clone on a bare Debian 12.
#
#   scripts/test.sh [--fast|--long|--engine KIND]
#
#     --fast            without the ARM build and its tests
#     --long            larger, and from seeds of the moment: ten million steps of the simulation, ten
#                       minutes of each fuzz target, 1,000 runs, a log of 1 GB; and the x86_64 build
#     --engine podman   nothing but the tests of the agent on that engine; or docker, containerd
#
# Installs what is missing, starts the engines it needs and takes them away again, by process id.
# Ends at the first failing step with a code other than 0, but see `run_timed_tests`.
set -euo pipefail
# shellcheck source=scripts/lib.sh
. "$(dirname "$0")/lib.sh"
cd "$TOP"

FAST=
LONG=
ONLY=
case ${1:-} in
    '') ;;
    --engine)
        case ${2:-} in
            docker | podman | containerd) ONLY=$2 ;;
            *) die "usage: scripts/test.sh --engine docker|podman|containerd" ;;
        esac
        ;;
    --fast) FAST=yes ;;
    --long) LONG=yes ;;
    *) die "usage: scripts/test.sh [--fast|--long|--engine docker|podman|containerd]" ;;
esac

# Tests put everything into the temporary folder, so whatever one leaves behind is found by it.
# Short, because Unix sockets are made in it.
TMPDIR=$(mktemp -d /tmp/bargee-test.XXXXXX)
# Some tests act as another user in it.
chmod 755 "$TMPDIR"
export TMPDIR

# What runs side by side, by process id.
LANES=()

# What still runs of our own children has our TMPDIR in its environment; what they left of their
# engines is under it. The lanes go first, or they would tell of what is ended here.
cleanup() {
    local dir file kind pid
    trap '' INT TERM HUP
    [ ${#LANES[@]} = 0 ] || kill "${LANES[@]}" 2>/dev/null || true
    for file in /proc/[0-9]*/environ; do
        pid=${file#/proc/}
        pid=${pid%/environ}
        [ "$pid" != $$ ] || continue
        if tr '\0' '\n' 2>/dev/null <"$file" | grep -qxF "TMPDIR=$TMPDIR"; then
            kill -9 "$pid" 2>/dev/null || true
        fi
    done
    scripts/engines.sh status 2>/dev/null | sed -n "s,^\([a-z]*\) .* \($TMPDIR/.*\),\1 \2,p" \
        | while read -r kind dir; do scripts/engines.sh remove "$kind" "$dir" || true; done
    rm -rf "$TMPDIR"
}
trap cleanup EXIT
# A signal ends the script, and its end runs the above.
trap 'exit 130' INT
trap 'exit 143' TERM HUP

# step WHAT COMMAND... : its output is kept apart, and printed if it fails, without the tests that
# passed. In the background, because a shell sees no signal while it runs something in the
# foreground.
step() {
    local what=$1 begin=$SECONDS log=$TMPDIR/${1// /-}.log
    shift
    say "$what"
    "$@" >"$log" 2>&1 &
    wait $! || {
        grep -v '^test .* ok$' "$log" >&2 || true
        die "$what: failed after $((SECONDS - begin)) s"
    }
    say "$what: $((SECONDS - begin)) s"
    # Told although it may pass later, or nobody would mend it.
    if grep -q '^again: ' "$log"; then
        grep -A 3 ' panicked at ' "$log" | cut -c 1-300 | head -n 60 >&2 || true
        grep '^again: ' "$log" >&2
    fi
}

# side_by_side LANE... : functions of steps; ends with the first of them that fails.
side_by_side() {
    local lane
    for lane in "$@"; do
        "$lane" &
        LANES+=($!)
    done
    for lane in "$@"; do wait -n; done
}

# One that hangs is ended, so that it is told by its name.
run_tests() { timeout --foreground 3000 "$CARGO" test --locked "$@"; }

# later COMMAND... : has it run at the end, with the settings that hold now.
later() {
    local line settings
    mapfile -t settings < <(env | grep '^BARGEE_' || true)
    echo "again: $*"
    line=$(printf '%q ' env "${settings[@]}" "$@")
    echo "$line" >>"$TMPDIR/again"
}

# Runs those, one after the other on a machine that does nothing else.
once_more() {
    local line
    [ -e "$TMPDIR/again" ] || return 0
    while read -r line; do
        step "once more" bash -c "$line" </dev/null
        say "flaky, passed at the second try: $line"
    done <"$TMPDIR/again"
}

# run_timed_tests CARGO-ARGUMENTS... -- TEST-ARGUMENTS... : for tests with real engines and
# processes, whose times a loaded machine stretches at will. Up to six that fail are run once more
# at the end; those that fail again fail the whole, the others are told as flaky.
run_timed_tests() {
    local log failed=() targets=()
    log=$(mktemp "$TMPDIR/tests.XXXXXX")
    run_tests --no-fail-fast "$@" 2>&1 | tee "$log" && return
    # A program that hung or died has tests of which nothing is known.
    if [ "${PIPESTATUS[0]}" = 124 ] || grep -q "process didn't exit successfully.*(signal:" "$log"; then
        return 1
    fi
    # The names are in the last part of each program's output.
    mapfile -t failed < <(awk '/^failures:$/ { n = 0 } /^    [a-z0-9_:]+$/ { names[n++] = $1 }
        /^test result: FAILED/ { for (i = 0; i < n; i++) print names[i]; n = 0 }' "$log")
    if [ ${#failed[@]} = 0 ] || [ ${#failed[@]} -gt 6 ]; then return 1; fi
    while [ "$1" != -- ]; do
        targets+=("$1")
        shift
    done
    later timeout --foreground 1200 "$CARGO" test --locked "${targets[@]}" -- --exact --test-threads 1 "${failed[@]}"
}

need_lint_tools() {
    "$CARGO" clippy --version >/dev/null 2>&1 && "$CARGO" fmt --version >/dev/null 2>&1 && return
    if have rustup && rustup component add clippy rustfmt >&2; then return; fi
    use_debian_rust
}

set_up() {
    need_cargo
    need_lint_tools
    # Engines for the integration tests; the tests themselves start them by scripts/engines.sh.
    # Before they do, because many would wait for apt at the same time.
    scripts/engines.sh packages docker
    scripts/engines.sh packages podman
    scripts/engines.sh packages containerd
    need_commands docker=docker.io curl=curl shellcheck=shellcheck strace=strace
    # Registries with a certificate of their own.
    need_commands openssl=openssl socat=socat
    # Those who judge metrics and API.
    need_commands promtool=prometheus nm=binutils c++=g++
    scripts/schemathesis.sh
    scripts/engines.sh busybox >/dev/null
    [ -n "$FAST" ] || need_commands qemu-aarch64-static=qemu-user-static
}

# The ARM binary under user emulation against a real engine: the tests of tests/it/engines whose
# names begin with arm_ take the program from BARGEE_BIN and run it by BARGEE_RUNNER.
arm_tests() {
    qemu-aarch64-static target/dist/bargee-aarch64 version
    export BARGEE_BIN=$TOP/target/dist/bargee-aarch64 BARGEE_RUNNER=qemu-aarch64-static
    run_timed_tests --test engines -- arm_
}

# ---- what runs side by side ----------------------------------------------------------------------

# Most tests with an engine or a dead agent wait, as for the 30 s after which an update has proved
# itself. So many of them run at a time, and beside them what only computes, which yields to them.

on_docker() { step "tests on Docker" run_timed_tests --test engines -- --test-threads 6 --skip idle::; }

# What an agent does that an engine may do otherwise. The rest is the same whatever engine there is.
ON_EACH=(adopting:: alike:: booting:: commanding:: depending:: engine_down:: following:: gone::
    limiting:: making:: orphans:: pulling::an_image pulling::a_registry pulling::a_pull replaced::
    resources:: restarting:: returning:: running:: stopping:: storm:: typing:: updating::)
on_podman() {
    export BARGEE_TEST_ENGINE=podman
    step "tests on Podman" run_timed_tests --test engines -- --test-threads 6 "${ON_EACH[@]}"
}

# What means something else on containerd, and why.
NOT_ON_CONTAINERD=(
    # Names do not resolve on the network of pods.
    making::names_resolve_within_an_application
    # These read what only the API of Docker tells: settings, times, requests.
    making::b107 restarting::a_crash_is_tried_again restarting::b35
    stopping::b20_while_it_creates stopping::b20_while_it_starts
    # The CRI cannot pause.
    commanding::what_is_paused
    # What ends while it is away has crashed, and with it the update.
    returning::a_version_on_probation
)
on_containerd() {
    local name left_out=()
    for name in "${NOT_ON_CONTAINERD[@]}"; do left_out+=(--skip "$name"); done
    export BARGEE_TEST_ENGINE=containerd
    step "tests on containerd" run_timed_tests --test engines -- --test-threads 10 "${ON_EACH[@]}" \
        "${left_out[@]}"
}

# One after the other, or the engines take the time of two processors from each other.
on_engines() {
    if [ -n "$LONG" ]; then
        export BARGEE_RUNS=1000 BARGEE_LONG_LINES=10 BARGEE_EXAMPLES=100
    else
        export BARGEE_DEPENDENTS=50
    fi
    on_docker
    [ -n "$LONG" ] || export BARGEE_STORM_ROUNDS=10
    on_podman
    on_containerd
}

# An idle agent on an engine of its own, and what is done to it by hand: twelve minutes of hardly
# any work, and then the fuzz targets. Alone: BARGEE_IDLE_MINUTES=10 cargo test --test engines idle::
idling() {
    export BARGEE_IDLE_MINUTES=10
    step "ten idle minutes" run_timed_tests --test engines -- idle::
    fuzzing
}

# Crashes of the agent, and the tests of all folders that have no step of their own, as a new one.
waiting() {
    local file name others=()
    step "tests of crashes" run_timed_tests --test crash -- --test-threads 16
    for file in tests/*/main.rs; do
        name=$(basename "$(dirname "$file")")
        case $name in
            crash | engines | sim | tidy) ;;
            *) others+=(--test "$name") ;;
        esac
    done
    step "tests of the program" run_timed_tests "${others[@]}" -- --test-threads 4
    step "scripts" self_test
}

self_test() { scripts/selftest.sh || later scripts/selftest.sh; }

# The simulation has worlds that nobody has seen before for each change of what decides, and the same
# ones for the same code: a run that failed fails again.
unit_tests() {
    local tree
    if [ -n "$LONG" ]; then
        export BARGEE_SIM_STEPS=10000000
    elif tree=$(git rev-parse HEAD:src/domain 2>/dev/null); then
        export BARGEE_SIM_SEED=$((16#${tree:0:12})) BARGEE_SIM_STEPS=1000000
    fi
    nice "$CARGO" test --locked --test sim
    # Some have sockets and threads.
    renice -n 10 $BASHPID >/dev/null
    run_timed_tests --lib --
}

computing() {
    step "clippy" nice "$CARGO" clippy --locked --all-targets --all-features -- -D warnings
    if [ -z "$FAST" ]; then step "ARM build" nice scripts/build.sh aarch64; fi
    if [ -n "$LONG" ]; then step "x86_64 build" nice scripts/build.sh x86_64; fi
    step "unit tests" unit_tests
    step "tests in the docs" nice "$CARGO" test --locked --doc
    if [ -z "$FAST" ]; then step "ARM tests" arm_tests; fi
}

fuzzing() {
    local more=()
    [ -z "$LONG" ] || more=(600 0)
    step "fuzzing" nice scripts/fuzz.sh "${more[@]}"
}

# Not within `step`: what it exports is for all that follows.
say "set-up"
set_up
if [ -n "$ONLY" ]; then
    "on_$ONLY"
    once_more
    say "all passed in $SECONDS s"
    exit
fi
step "format" "$CARGO" fmt --check
step "build of the tests" run_tests --no-run
step "house rules" run_tests --test tidy
# Now, since cargo lets nobody run a test while it builds.
step "build of the fuzz targets" scripts/fuzz.sh 1 1 guard
side_by_side idling on_engines waiting computing
once_more
say "all passed in $SECONDS s"
