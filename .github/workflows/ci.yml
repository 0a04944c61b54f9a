# Runs the same scripts as a developer does. They need Debian and root, so each job runs in a
# Debian container, where the scripts install Rust and everything else. See docs/testing.md.
name: CI

on:
  push:
    branches: [main]
    tags: ["v*"]
  pull_request:
  schedule:
    - cron: "17 2 * * 1"
  workflow_dispatch:

permissions:
  contents: read

env:
  # Incremental compilation and debug information only slow down a build from a clean clone.
  CARGO_INCREMENTAL: "0"
  CARGO_PROFILE_DEV_DEBUG: "false"

concurrency:
  group: ${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  # Sets `parts` to the arguments of scripts/test.sh, one for each test job. The empty string
  # selects the default tier.
  plan:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      parts: ${{ steps.list.outputs.parts }}
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - id: list
        shell: bash
        run: |
          full=
          case $GITHUB_EVENT_NAME in
              schedule | workflow_dispatch) full=$(scripts/test.sh --list-full) ;;
          esac
          parts=$(jq -cn --arg full "$full" '[""] + ($full | split("\n"))')
          echo "parts=$parts" >>"$GITHUB_OUTPUT"

  test:
    name: test ${{ matrix.part || 'default' }}
    needs: plan
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ matrix.part && 240 || 60 }}
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(needs.plan.outputs.parts) }}
    container:
      image: debian:12
      # The tests start container engines. These need privileges, an init process that reaps their
      # children, the host's cgroups, and a /tmp that is not itself on overlayfs.
      options: --privileged --init --cgroupns=host --volume /tmp
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: scripts/test.sh ${{ matrix.part }}
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: test-logs-${{ matrix.part || 'default' }}
          path: target/test-logs

  audit:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    container: debian:12
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/cache@v4
        with:
          path: target/cargo-deny
          key: cargo-deny-${{ hashFiles('scripts/audit.sh') }}
      - run: scripts/audit.sh

  # Attaches the release files to the workflow run. Publishing them is a manual step.
  release:
    if: github.event_name == 'push' && github.ref_type == 'tag'
    needs: [test, audit]
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    container: debian:12
    steps:
      # Without Git, the checkout is an archive with no commit information.
      - run: |
          apt-get update
          apt-get install -y --no-install-recommends ca-certificates git
          git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: scripts/release.sh
      - uses: actions/upload-artifact@v4
        with:
          name: bargee-${{ github.ref_name }}
          path: target/packages
          if-no-files-found: error
      # Error reports from a release can be decoded only with the symbols of the same build.
      - uses: actions/upload-artifact@v4
        with:
          name: bargee-${{ github.ref_name }}-symbols
          path: target/dist/*.debug
          if-no-files-found: error
