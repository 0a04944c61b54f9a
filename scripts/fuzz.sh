#!/usr/bin/env bash
# Runs the fuzz targets in tests/fuzz/targets.rs with libFuzzer, starting from the checked-in
# corpus.
#
#   scripts/fuzz.sh [SECONDS [SEED [TARGET...]]]     default: 60 s each, seed 1; seed 0 is random
#
# Failing inputs are written to target/fuzz/found. After fixing the bug, move the input to
# tests/fuzz/corpus/TARGET, where it becomes a regression test.
set -euo pipefail

# cargo calls this script as RUSTC_WORKSPACE_WRAPPER. That instruments only bargee, so its
# dependencies are not rebuilt.
if [ -n "${FUZZ_RUSTC_WRAPPER:-}" ]; then
    exec "$@" -Cdebuginfo=0 -Cpasses=sancov-module -Cllvm-args=-sanitizer-coverage-level=3 \
        -Cllvm-args=-sanitizer-coverage-inline-8bit-counters \
        -Cllvm-args=-sanitizer-coverage-pc-table \
        -Cllvm-args=-sanitizer-coverage-trace-compares
fi

# shellcheck source=scripts/lib.sh
. "$(dirname "$0")/lib.sh"
cd "$TOP"

DURATION_S=${1:-60}
SEED=${2:-1}
TARGETS=("${@:3}")
[ ${#TARGETS[@]} -gt 0 ] ||
    TARGETS=(manifest compose iofog iofog-sync config http docker cri-log node-message delta)
TARGET_DIR=${CARGO_TARGET_DIR:-$TOP/target}

need_cargo
need_commands c++=g++
FUZZ_RUSTC_WRAPPER=yes RUSTC_WORKSPACE_WRAPPER=$TOP/scripts/fuzz.sh CARGO_INCREMENTAL=0 \
    "$CARGO" build --locked --features fuzzing --example fuzz

# The config target rewrites this file for every input, so prefer tmpfs.
FUZZ_FILE=$(mktemp -p /dev/shm 2>/dev/null || mktemp)
export FUZZ_FILE
trap 'rm -f "$FUZZ_FILE"' EXIT

for target in "${TARGETS[@]}"; do
    corpus=$TARGET_DIR/fuzz/$target
    rm -rf "$corpus"
    mkdir -p "$corpus" "$TARGET_DIR/fuzz/found"
    seeds=("tests/fuzz/corpus/$target")
    [ "$target" != manifest ] || seeds+=(examples)
    FUZZ_TARGET=$target "$TARGET_DIR/debug/examples/fuzz" -max_total_time="$DURATION_S" \
        -seed="$SEED" -max_len=4096 -timeout=120 -rss_limit_mb=1024 \
        -artifact_prefix="$TARGET_DIR/fuzz/found/$target-" \
        "$corpus" "${seeds[@]}" >"$corpus.log" 2>&1 || {
        tail -n 40 "$corpus.log" >&2
        die "fuzz target $target failed"
    }
    say "$target: $(grep DONE "$corpus.log")"
done
