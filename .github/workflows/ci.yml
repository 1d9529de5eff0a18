name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  run:
    name: ${{ matrix.part }}
    strategy:
      fail-fast: false
      matrix:
        part: [newcomer, check, in-process, processes, installed]
    runs-on: ubuntu-latest
    timeout-minutes: 90
    # .ci/run installs Debian's packages as root. The tests kill nodes, whose children an init process must collect.
    container:
      image: python:3.14-bookworm
      options: --init --shm-size=1g
    env:
      DEBIAN_FRONTEND: noninteractive
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # tests install earlier releases from the history
          persist-credentials: false
      - name: Let root use the runner's clone
        run: git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - if: matrix.part == 'check'
        uses: actions/setup-node@v4
        with:
          node-version: 26
      - run: .ci/run ${{ matrix.part }}
