#!/usr/bin/env bash
# Holds a running agent against docs/openapi.yaml with requests that schemathesis makes up. They
# change and remove what they can: this is for an agent and an engine that nobody needs.
#
#   TOKEN=... scripts/schemathesis.sh URL
#   scripts/schemathesis.sh                  only installs it, from PyPI into target/schemathesis
set -euo pipefail
# shellcheck source=scripts/lib.sh
. "$(dirname "$0")/lib.sh"

VERSION=4.32.5
PLACE=$TOP/target/schemathesis

if [ ! -e "$PLACE/has-$VERSION" ]; then
    python3 -c 'import ensurepip' 2>/dev/null || need_packages python3-venv
    python3 -m venv --clear "$PLACE"
    "$PLACE/bin/pip" install --quiet --disable-pip-version-check "schemathesis==$VERSION" >&2
    touch "$PLACE/has-$VERSION"
fi
[ $# -gt 0 ] || exit 0

# It leaves files where it runs.
cd "$PLACE"
NO_PROXY='*' no_proxy='*' exec bin/schemathesis --config-file "$TOP/tests/schemathesis.toml" \
    run "$TOP/docs/openapi.yaml" --url "$1" --no-color --seed 1 --request-timeout 60 \
    --phases examples,coverage,fuzzing --max-examples "${BARGEE_EXAMPLES:-10}" \
    --generation-database none --suppress-health-check all \
    --checks not_a_server_error,status_code_conformance,content_type_conformance,response_schema_conformance
