#!/usr/bin/env bash
# Runs the tests, after installing the Debian packages that they need. See docs/testing.md.
#
#   scripts/test.sh                    the default tier, which every change must pass
#   scripts/test.sh --full             the default tier, then the full tier
#   scripts/test.sh [--full] PART...   only these parts, of either tier
#   scripts/test.sh --list-full        print the names of the parts of the full tier
#
# Parts of the default tier:
#   lint          rustfmt, shellcheck, clippy, and `cargo check` for aarch64
#   unit          `cargo test`: unit tests, simulator, fuzz corpus, agent on the fake engine
#   system        tests that need root, promtool, a fake clock or a child process, or wait long
#   crash         the main cases of the crash matrix, power cuts, and a hanging disk
#   conformance   the engine contract on Docker, Podman and containerd
#   smoke         the main end-to-end tests on each of these engines
#   cluster       the cluster store contract on SQLite, etcd and Redis
#   cluster-e2e   coordinators and nodes on Docker, with SQLite, or etcd for several coordinators
#
# Parts of the full tier, which uses the real delays and checks upper bounds on wall time:
#   soak          an agent that is idle for ten minutes
#   docker, podman, containerd
#                 all end-to-end tests on that engine, including repeated kill -9 of the agent
#   real-time     the agent on the fake engine, and its API under connection floods
#   cluster-full  cluster-e2e on all three stores with the production lease TTLs, a coordinator
#                 killed at each store write, rollouts on ten nodes, and a partition
#   links         nodes on slow and lossy links, and their traffic
#   browser       the dashboard in a headless Chromium
#   crash-full    the rest of the crash matrix: more scenarios, and failed calls and commits
#   crash-pairs   the crash matrix with a second crash, request or fault in each run
#   scale         tests with very large inputs or many repetitions, such as bit flips in the store
#   seeds         the simulator and the property tests, from a new seed
#   fuzz          one minute of each fuzz target, from a new seed
#   schemathesis  generated requests against the OpenAPI description
#   arm           the smoke tests on the aarch64 and armv7 binaries under qemu
#   minimal       the release binary without optional features, and `cargo check` of each feature
#   scripts       the service files, the installer and scripts/engines.sh
#   init          the installed service under systemd, sysvinit, OpenRC and busybox init
#   systemd       Debian 13's systemd and engines in a container: conformance, restarts, a reboot
#   sid           the same with Debian sid's engines, and Docker's containerd image store
#   rootless      the user service with Debian 13's rootless Docker and Podman
#   package       the x86_64 release, and its Debian package from installation to purge
#   vm            Debian 13 under qemu: like `systemd`, plus cgroup v2 limits and power cuts
#
# A test that `cargo test` skips names its parts in its attribute, for example
# `#[ignore = "test.sh --full docker podman"]`. No test is ever retried.
set -euo pipefail
# shellcheck source=scripts/lib.sh
. "$(dirname "$0")/lib.sh"
cd "$TOP"

DEFAULT_PARTS=(lint unit system crash conformance smoke cluster cluster-e2e)
FULL_PARTS=(soak docker podman containerd real-time seeds fuzz schemathesis arm minimal scripts
    cluster-full links browser crash-full crash-pairs scale init systemd sid rootless package vm)
ENGINES=(docker podman containerd)
STORES=(sqlite etcd redis)

# The parts that select ignored tests by their attribute.
MARKED_PARTS=(system crash conformance smoke "${ENGINES[@]}" real-time soak schemathesis arm
    minimal cluster cluster-e2e cluster-full links browser crash-full crash-pairs scale systemd sid
    rootless vm)

# A step that hangs is killed after this time and reported in the summary.
STEP_TIMEOUT_S=${BARGEE_TEST_STEP_TIMEOUT_S:-1800}

usage() {
    sed -n '2,/^set /{/^set /d;s/^# \{0,1\}//;p}' scripts/test.sh
}

# contains WORD WORDS...
contains() {
    local word
    for word in "${@:2}"; do [ "$word" != "$1" ] || return 0; done
    return 1
}

# ---- steps and the summary -----------------------------------------------------------------------

PASSED=0
FAILED=0
SUMMARY=()

# record NAME RESULT START : adds a line to the summary. START is a value of SECONDS.
record() {
    SUMMARY+=("$(printf '%-24s %-7s %5d s' "$1" "$2" $((SECONDS - $3)))")
}

# count passed|failed LOG : sums the result lines of libtest and scripts/selftest.sh.
count() {
    sed -nE 's/^(test result: [a-zA-Z]+\. )?([0-9]+) passed[;,] ([0-9]+) failed.*/\2 \3/p' "$2" \
        | awk -v what="$1" '{ sum += what == "passed" ? $1 : $2 } END { print sum + 0 }'
}

# The process ID, start time and expected number of tests of each step that was started.
declare -A STEP_PID=() STEP_START=() STEP_TESTS=()

# start_step NAME COMMAND... : starts COMMAND in the background. If EXPECTED_TESTS is set, the step
# fails unless that many tests pass.
start_step() {
    say "$1"
    timeout --kill-after 10 "$STEP_TIMEOUT_S" "${@:2}" </dev/null >"$LOGS/${1// /-}.log" 2>&1 &
    STEP_PID[$1]=$! STEP_START[$1]=$SECONDS STEP_TESTS[$1]=${EXPECTED_TESTS:-}
}

# finish_step NAME : waits for the step and prints its output if it failed. A failure is counted and
# does not end the run.
finish_step() {
    local log=$LOGS/${1// /-}.log result=ok passed failed
    wait "${STEP_PID[$1]}" || if [ $? = 124 ]; then result=TIMEOUT; else result=FAILED; fi
    unset 'STEP_PID[$1]'
    passed=$(count passed "$log")
    failed=$(count failed "$log")
    if [ $result = ok ] && [ "$passed" != "${STEP_TESTS[$1]:-$passed}" ]; then
        echo "expected ${STEP_TESTS[$1]} tests, but $passed ran" >>"$log"
        result=FAILED
    fi
    if [ $result != ok ]; then
        grep -vE '^test .* \.\.\. (ok$|ignored)' "$log" >&2 || true
        say "$1: $result; its log is $log"
        # A compiler error or a timeout reports no failed test.
        [ "$failed" -gt 0 ] || failed=1
    fi
    PASSED=$((PASSED + passed))
    FAILED=$((FAILED + failed))
    record "$1" $result "${STEP_START[$1]}"
}

# step NAME COMMAND... : runs a step and waits for it, so that no compiler competes with a test.
step() {
    start_step "$@"
    finish_step "$1"
}

# Prints the duration of each step and the totals.
summarize() {
    record total '' 0
    printf '\n'
    printf '%s\n' "${SUMMARY[@]}"
    echo "$PASSED passed, $FAILED failed"
}

# Kills the running steps, removes this run's engines and guests, and kills whatever inherited its
# TMPDIR.
cleanup() {
    local dir file kind pid
    trap '' INT TERM HUP
    # `timeout` makes each step a process group.
    for pid in "${STEP_PID[@]}"; do kill -9 -- "-$pid" 2>/dev/null || true; done
    # Remove the engines first: a container outlives its shim if that is killed first.
    scripts/engines.sh status 2>/dev/null | sed -n "s,^\([a-z]*\) .* \($TMPDIR/.*\),\1 \2,p" \
        | while read -r kind dir; do scripts/engines.sh remove "$kind" "$dir" || true; done
    for dir in "$TMPDIR"/bargee-guest-*; do
        [ ! -e "$dir/kind" ] || scripts/testbed.sh remove "$dir" || true
    done
    for file in /proc/[0-9]*/environ; do
        pid=${file#/proc/}
        pid=${pid%/environ}
        [ "$pid" != $$ ] || continue
        if tr '\0' '\n' 2>/dev/null <"$file" | grep -qxF "TMPDIR=$TMPDIR"; then
            kill -9 "$pid" 2>/dev/null || true
        fi
    done
    rm -rf "$TMPDIR"
}

# ---- selecting tests -----------------------------------------------------------------------------

# The names of the ignored tests in each part, separated by spaces.
declare -A TESTS_IN

# Fills TESTS_IN from the `#[ignore]` attributes. Fails if a test names no known part, because that
# test would never run.
read_parts() {
    local names name reason parts part found=0
    mapfile -t names < <("${CARGO_TEST[@]}" -- --list --ignored 2>/dev/null | sed -n 's/: test$//p')
    [ ${#names[@]} -gt 0 ] || die "failed to list the ignored tests"
    # `--list` omits the reasons, but libtest prints them when it skips a test.
    while read -r name reason; do
        [[ $reason =~ ^test\.sh\ (--full\ )?(.+)$ ]] \
            || die "test $name is in no tier: mark it with #[ignore = \"test.sh PART\"]"
        read -ra parts <<<"${BASH_REMATCH[2]}"
        for part in "${parts[@]}"; do
            contains "$part" "${MARKED_PARTS[@]}" \
                || die "test $name names '$part', which runs no ignored tests"
            TESTS_IN[$part]+="$name "
        done
        found=$((found + 1))
    done < <("${CARGO_TEST[@]}" -- --exact "${names[@]}" 2>/dev/null \
        | sed -nE 's/^test (.*) \.\.\. ignored,?/\1/p')
    [ $found = ${#names[@]} ] || die "read the parts of only $found of ${#names[@]} ignored tests"
    for part in "${MARKED_PARTS[@]}"; do
        [ -n "${TESTS_IN[$part]:-}" ] || die "no test names '$part' in its #[ignore] attribute"
    done
}

# start_marked NAME THREADS PART... : starts a step that runs the ignored tests of these parts.
start_marked() {
    local name=$1 threads=$2 part names=() more
    for part in "${@:3}"; do
        read -ra more <<<"${TESTS_IN[$part]}"
        names+=("${more[@]}")
    done
    EXPECTED_TESTS=${#names[@]} start_step "$name" \
        "${CARGO_TEST[@]}" -- --ignored --test-threads "$threads" --exact "${names[@]}"
}

# run_marked NAME THREADS PART... : calls start_marked and waits for the step.
run_marked() {
    start_marked "$@"
    finish_step "$1"
}

# ---- parts ---------------------------------------------------------------------------------------

# need_engines KIND... : installs them up front, or parallel tests would all wait for apt.
need_engines() {
    local kind
    for kind in "$@"; do scripts/engines.sh packages "$kind"; done
    scripts/engines.sh busybox >/dev/null
    need_commands docker=docker.io curl=curl strace=strace openssl=openssl socat=socat \
        docker-registry=docker-registry
}

need_lint_tools() {
    need_commands shellcheck=shellcheck
    scripts/build.sh --packages aarch64
    "$CARGO" clippy --version >/dev/null 2>&1 && "$CARGO" fmt --version >/dev/null 2>&1 && return
    if have rustup && rustup component add clippy rustfmt >&2; then return; fi
    use_debian_rust
}

# set_up PART : installs what PART needs and the machine lacks.
set_up() {
    contains "$1" lint unit seeds fuzz crash-pairs scale || [ "$(id -u)" = 0 ] \
        || die "the part $1 needs root; without root, run: cargo test"
    case $1 in
        lint) need_lint_tools ;;
        system)
            need_commands promtool=prometheus faketime=faketime docker-registry=docker-registry
            need_packages python3-jsonschema
            ;;
        crash | crash-full | real-time) need_commands strace=strace ;;
        # Some tests on one engine migrate to another one.
        conformance | smoke) need_engines "${ENGINES[@]}" ;;
        docker | podman | containerd)
            need_engines "${ENGINES[@]}"
            need_commands strace=strace
            need_packages postgresql nginx
            ;;
        soak | minimal) need_engines docker ;;
        cluster | cluster-e2e | cluster-full | links)
            need_engines docker
            need_commands etcd=etcd-server etcdctl=etcd-client redis-server=redis-server \
                faketime=faketime ip=iproute2
            need_packages python3
            ;;
        browser)
            need_engines docker
            need_commands etcd=etcd-server etcdctl=etcd-client chromium=chromium \
                chromedriver=chromium-driver
            ;;
        fuzz) need_commands c++=g++ ;;
        schemathesis)
            need_engines docker
            scripts/schemathesis.sh
            ;;
        arm)
            need_engines docker
            need_commands qemu-aarch64-static=qemu-user-static
            scripts/build.sh --packages aarch64 armv7
            ;;
        init | systemd | package | vm) scripts/testbed.sh build ;;
        rootless)
            need_commands docker-registry=docker-registry
            scripts/testbed.sh build
            ;;
        sid) scripts/testbed.sh build sid ;;
    esac
}

# Runs the linters and waits for the aarch64 check, which was started before the build.
lint() {
    step format "$CARGO" fmt --check
    step shellcheck scripts/selftest.sh shell
    step clippy "$CARGO" clippy --locked --all-targets -- -D warnings
    finish_step "check aarch64"
}

# run_part PART
run_part() {
    local kind
    if contains "$1" "${FULL_PARTS[@]}"; then
        local -x BARGEE_TEST_REAL_TIME=1
        local STEP_TIMEOUT_S=$((2 * STEP_TIMEOUT_S))
    fi
    case $1 in
        unit) step unit "$CARGO" test --locked --no-fail-fast ;;
        system) run_marked system 8 system ;;
        crash) run_marked crash 3 crash ;;
        browser) run_marked browser 2 browser ;;
        crash-full)
            # With the real delays, the matrix would take half an hour.
            unset BARGEE_TEST_REAL_TIME
            run_marked crash-full 3 crash-full
            ;;
        crash-pairs) run_marked crash-pairs 2 crash-pairs ;;
        scale) run_marked scale 2 scale ;;
        conformance) run_marked conformance 6 conformance ;;
        smoke)
            for kind in "${ENGINES[@]}"; do
                BARGEE_TEST_ENGINE=$kind run_marked "smoke $kind" 6 smoke
            done
            ;;
        cluster) run_marked cluster 4 cluster ;;
        cluster-e2e) BARGEE_TEST_STORE=sqlite run_marked cluster-e2e 5 cluster-e2e ;;
        cluster-full)
            # Run the stores in parallel: each run mostly waits out ten-minute outages.
            for kind in "${STORES[@]}"; do
                BARGEE_TEST_STORE=$kind start_marked "cluster real-time $kind" 4 cluster-e2e
            done
            for kind in "${STORES[@]}"; do finish_step "cluster real-time $kind"; done
            BARGEE_TEST_STORE=sqlite run_marked cluster-full 3 cluster-full
            # Only the end-to-end tests depend on BARGEE_TEST_STORE.
            TESTS_IN[cluster-full]=$(tr ' ' '\n' <<<"${TESTS_IN[cluster-full]}" \
                | grep '^cluster::e2e::' | tr '\n' ' ')
            for kind in etcd redis; do
                BARGEE_TEST_STORE=$kind run_marked "cluster-full $kind" 3 cluster-full
            done
            ;;
        # Without capturing, the log has the measurements.
        links) RUST_TEST_NOCAPTURE=1 run_marked links 8 links ;;
        docker | podman | containerd)
            BARGEE_TEST_ENGINE=$1 BARGEE_STORM_SEED=$SEED run_marked "$1" 6 smoke "$1"
            ;;
        real-time)
            # The crash matrix would take half an hour. `soak::agent_crash` covers it in real time,
            # but belongs to the part `docker` and would otherwise match the filter `crash::`.
            step real-time "$CARGO" test --locked --test it -- --include-ignored \
                agent:: crash:: --skip crash::matrix --skip agent::overload --skip soak::
            run_marked floods 1 real-time
            ;;
        soak) BARGEE_IDLE_MINUTES=${BARGEE_IDLE_MINUTES:-10} start_marked soak 1 soak ;;
        seeds)
            BARGEE_SIM_SEED=$SEED BARGEE_SIM_STEPS=${BARGEE_SIM_STEPS:-1000000} \
                BARGEE_WALKS=${BARGEE_WALKS:-200} PROPTEST_RNG_SEED=$SEED \
                step seeds "${CARGO_TEST[@]}" -- --skip agent:: --skip crash::
            ;;
        fuzz)
            step "clippy fuzz" "$CARGO" clippy --locked --example fuzz --features fuzzing \
                -- -D warnings
            step fuzz scripts/fuzz.sh 60 "$SEED"
            ;;
        schemathesis) run_marked schemathesis 1 schemathesis ;;
        arm)
            for kind in aarch64 armv7; do
                step "build $kind" scripts/build.sh "$kind"
                BARGEE_BIN=$TOP/target/dist/bargee-$kind BARGEE_RUNNER=qemu-${kind%v7}-static \
                    BARGEE_TEST_ENGINE=docker run_marked "smoke $kind" 3 arm smoke
            done
            ;;
        minimal)
            for kind in tls iofog catalog cluster dashboard delta; do
                step "check $kind" "$CARGO" check --locked --no-default-features --features "$kind"
            done
            step "check minimal" scripts/build.sh --minimal --check x86_64
            step "build minimal" scripts/build.sh --minimal x86_64
            TESTS_IN[minimal]+=$(tr ' ' '\n' <<<"${TESTS_IN[smoke]}" \
                | grep -vE '^(iofog|e2e::catalog)::' | tr '\n' ' ')
            BARGEE_BIN=$TOP/target/dist/bargee-minimal-x86_64 BARGEE_TEST_ENGINE=docker \
                run_marked minimal 6 minimal
            ;;
        systemd)
            for kind in "${ENGINES[@]}"; do
                BARGEE_TEST_ENGINE=$kind run_marked "systemd $kind" 3 systemd
            done
            ;;
        rootless)
            for kind in docker podman; do
                BARGEE_TEST_ENGINE=$kind run_marked "rootless $kind" 3 rootless
            done
            ;;
        sid)
            for kind in "${ENGINES[@]}"; do
                BARGEE_TEST_BED=sid BARGEE_TEST_ENGINE=$kind run_marked "sid $kind" 3 sid
            done
            ;;
        package)
            step "release x86_64" scripts/release.sh x86_64
            step package scripts/release/test.sh target/dist
            ;;
        vm)
            # A debug build is too slow under emulation.
            step "build x86_64" scripts/build.sh x86_64
            STEP_TIMEOUT_S=$((3 * STEP_TIMEOUT_S))
            for kind in "${ENGINES[@]}"; do
                BARGEE_TEST_BED=vm BARGEE_BIN=$TOP/target/dist/bargee-x86_64 \
                    BARGEE_TEST_SEED=$SEED BARGEE_TEST_ENGINE=$kind run_marked "vm $kind" 2 vm
            done
            ;;
        scripts) step scripts scripts/selftest.sh service install engines ;;
        init)
            # The busybox guest has no C library, so it needs the static binary.
            step "build static" scripts/build.sh x86_64
            step init scripts/selftest.sh systemd sysvinit openrc busybox
            ;;
    esac
}

# Waits for the soak test if it is running. Its reported duration includes the concurrent parts.
finish_soak() {
    [ -z "${STEP_PID[soak]:-}" ] || finish_step soak
}

# ---- main ----------------------------------------------------------------------------------------

PARTS=()
TIER=("${DEFAULT_PARTS[@]}")
for argument in "$@"; do
    case $argument in
        -h | --help) usage && exit ;;
        --list-full) printf '%s\n' "${FULL_PARTS[@]}" && exit ;;
        --full) TIER=("${DEFAULT_PARTS[@]}" "${FULL_PARTS[@]}") ;;
        *)
            contains "$argument" "${DEFAULT_PARTS[@]}" "${FULL_PARTS[@]}" \
                || die "unknown part '$argument'; see scripts/test.sh --help"
            PARTS+=("$argument")
            ;;
    esac
done
[ ${#PARTS[@]} -gt 0 ] || PARTS=("${TIER[@]}")

say "set-up"
need_cargo
for part in "${PARTS[@]}"; do set_up "$part"; done
"$CARGO" fetch --locked --quiet
record set-up ok 0

CARGO_TEST=("$CARGO" test --locked --no-fail-fast --tests)
LOGS=${CARGO_TARGET_DIR:-$TOP/target}/test-logs
mkdir -p "$LOGS"

# Only the full tier uses this seed.
SEED=${BARGEE_TEST_SEED:-$EPOCHSECONDS}
for part in "${PARTS[@]}"; do
    if contains "$part" "${FULL_PARTS[@]}"; then
        say "to repeat this run, set BARGEE_TEST_SEED=$SEED"
        break
    fi
done

# Tests create everything under TMPDIR, which is how `cleanup` finds it. The path is short because
# it holds Unix sockets, and readable because some tests run the agent as another user.
TMPDIR=$(mktemp -d /tmp/bargee-test.XXXXXX)
chmod 755 "$TMPDIR"
export TMPDIR
trap cleanup EXIT
trap 'exit 130' INT
trap 'exit 143' TERM HUP

# The compiler uses one core for most of the crate, so the aarch64 check runs beside the build and
# clippy. Any test target turns `testkit` on, so only this check sees the shipped configuration.
if contains lint "${PARTS[@]}"; then
    start_step "check aarch64" nice scripts/build.sh --check aarch64
fi
step build "${CARGO_TEST[@]}" --no-run
if [ $FAILED = 0 ]; then
    # First, whatever the order of the parts, so that no compiler competes with a test.
    if contains lint "${PARTS[@]}"; then lint; fi
    read_parts
    for part in "${PARTS[@]}"; do
        # The soak test is mostly idle, so it continues while end-to-end tests run.
        contains "$part" "${ENGINES[@]}" || finish_soak
        run_part "$part"
    done
    finish_soak
fi
summarize
[ $FAILED = 0 ]
