#!/usr/bin/env bash
# Checks the dependencies against the policy in .deny.toml: licenses, duplicate versions, sources,
# and the advisories of the RustSec database.
#
#   scripts/audit.sh                   all checks; fails if the database cannot be downloaded
#   scripts/audit.sh --no-advisories   only the checks that do not need the database
#
# Uses cargo-deny from the PATH. Debian 12 has no package for it, so it is otherwise compiled into
# target/cargo-deny, which takes several minutes.
set -euo pipefail
# shellcheck source=scripts/lib.sh
. "$(dirname "$0")/lib.sh"
cd "$TOP"

VERSION=0.19.0

case $* in
    '' | --no-advisories) ;;
    *) die "usage: scripts/audit.sh [--no-advisories]" ;;
esac

need_cargo
if ! have cargo-deny; then
    "$CARGO" install --locked --root target/cargo-deny "cargo-deny@$VERSION"
    PATH=$TOP/target/cargo-deny/bin:$PATH
fi

cargo-deny --locked check licenses bans sources

if [ $# -gt 0 ]; then
    say "advisories were NOT checked"
    exit
fi
# Download the database separately, so that a network failure is not mistaken for a finding.
need_commands git=git
cargo-deny fetch db || die "advisories were NOT checked: failed to download the RustSec database;" \
    "check the network connection, or pass --no-advisories"
cargo-deny --locked check advisories
