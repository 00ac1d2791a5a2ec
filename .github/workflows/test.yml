# Tests each change with the targets of .ci/run, side by side. `make test-tools` is left out: it needs programs
# that these runners lack.
name: test

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: test-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    strategy:
      fail-fast: false
      matrix:
        targets: [test docs, test-rest, test-full, test-simulations]
    runs-on: ubuntu-latest
    timeout-minutes: 60
    env:
      HYPOTHESIS_PROFILE: suite
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # the upgrade tests build earlier releases
          persist-credentials: false
      - uses: actions/setup-python@v7
        with:
          python-version-file: .python-version
          cache: pip
          cache-dependency-path: requirements.lock
      - run: sudo .ci/install-packages curl jq kcat
      # The tests of full disks mount them in a user namespace, and would skip themselves.
      - run: sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
      - run: unshare --user --map-root-user --mount mount -t tmpfs none /mnt
      - run: make ${{ matrix.targets }}
