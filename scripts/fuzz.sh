#!/usr/bin/env bash
# Runs the targets of tests/fuzz/targets.rs with libFuzzer, each from the corpus that is kept.
#
#   scripts/fuzz.sh [SECONDS [SEED [TARGET...]]]     default: 60 s each, seed 1; seed 0 is a new one
#
# What makes one fail is written to target/fuzz/found. Mend the bug, and move the file into
# tests/fuzz/corpus/TARGET: it is run first from then on.
set -euo pipefail

# As cargo's wrapper: only bargee itself is instrumented, so that its packages need no second build.
if [ -n "${FUZZ_WRAPS:-}" ]; then
    exec "$@" -Cdebuginfo=0 -Cpasses=sancov-module -Cllvm-args=-sanitizer-coverage-level=3 \
        -Cllvm-args=-sanitizer-coverage-inline-8bit-counters -Cllvm-args=-sanitizer-coverage-pc-table \
        -Cllvm-args=-sanitizer-coverage-trace-compares
fi

# shellcheck source=scripts/lib.sh
. "$(dirname "$0")/lib.sh"
cd "$TOP"

TIME=${1:-60}
SEED=${2:-1}
TARGETS=("${@:3}")
[ ${#TARGETS[@]} -gt 0 ] || TARGETS=(manifest config guard docker cri-log)
WHERE=${CARGO_TARGET_DIR:-$TOP/target}

need_cargo
need_commands c++=g++
FUZZ_WRAPS=yes RUSTC_WORKSPACE_WRAPPER=$TOP/scripts/fuzz.sh CARGO_INCREMENTAL=0 \
    "$CARGO" build --locked --features fuzzing --example fuzz

# In memory, where there is such a place: the config is written anew for each try.
FUZZ_FILE=$(mktemp -p /dev/shm 2>/dev/null || mktemp)
export FUZZ_FILE
trap 'rm -f "$FUZZ_FILE"' EXIT

for target in "${TARGETS[@]}"; do
    grown=$WHERE/fuzz/$target
    rm -rf "$grown"
    mkdir -p "$grown" "$WHERE/fuzz/found"
    seeds=("tests/fuzz/corpus/$target")
    [ "$target" != manifest ] || seeds+=(examples)
    FUZZ_TARGET=$target "$WHERE/debug/examples/fuzz" -max_total_time="$TIME" -seed="$SEED" \
        -max_len=4096 -timeout=120 -rss_limit_mb=1024 -artifact_prefix="$WHERE/fuzz/found/$target-" \
        "$grown" "${seeds[@]}" >"$grown.log" 2>&1 || {
        tail -n 40 "$grown.log" >&2
        die "fuzz target $target failed"
    }
    say "$target: $(grep DONE "$grown.log")"
done
