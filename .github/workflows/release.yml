# Builds and tries the files of a release on four platforms, and keeps them as artifacts. It publishes nothing.
name: release

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

jobs:
  release:
    strategy:
      fail-fast: false
      matrix:
        os: [ubuntu-latest, ubuntu-24.04-arm, macos-latest, windows-latest]
    runs-on: ${{ matrix.os }}
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
          fetch-depth: 0 # the pages of results may be of earlier releases
      - uses: actions/setup-python@v7
        with:
          python-version-file: .python-version # runs cibuildwheel, which brings the other Pythons
      - run: python .ci/release.py
      - run: sudo .ci/install-packages krb5-config krb5kdc kadmin.local && python .ci/install_check.py dist
        if: matrix.os == 'ubuntu-latest'
      - uses: actions/upload-artifact@v7
        with:
          name: dist-${{ matrix.os }}
          path: dist/
          if-no-files-found: error
