---
name: Test

"on":
  pull_request:
  # Pull requests can restore the caches of the default branch, but not each other's.
  push:
    branches: [main]

concurrency:
  group: test-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}
permissions:
  contents: read
defaults:
  run:
    shell: bash

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 150
    # As in the release job. The full-disk test mounts a file system.
    container:
      image: debian:12
      options: --init --cap-add SYS_ADMIN --security-opt apparmor=unconfined
    env:
      LANG: C.UTF-8
    steps:
      - name: Install the prerequisites
        run: |
          apt-get update -qq
          apt-get install -y -qq ca-certificates git make python3-pip zstd
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          # The runner overrides HOME, which Maven ignores.
          mkdir -p ~/.m2 && ln -s ~/.m2 ~root/.m2
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0
          persist-credentials: false
      - name: Pin the Rust version
        run: echo "RUSTUP_TOOLCHAIN=$(cat tools/rust-version.txt)" >>"$GITHUB_ENV"
      - uses: actions/cache@v5
        with:
          path: |
            ~/.cache/go-build
            ~/.cache/headrace
            ~/.cargo/registry
            ~/.m2/repository
            ~/.npm
            ~/go/pkg/mod
          key: >-
            test-${{ env.RUSTUP_TOOLCHAIN }}-${{ hashFiles('**/Cargo.lock', 'broker/engine/Cargo.toml',
            '**/go.sum', '**/pom.xml', '**/package-lock.json', 'requirements/*.txt', 'tools/**') }}
          restore-keys: test-${{ env.RUSTUP_TOOLCHAIN }}-
      - run: .ci/run
      - run: make test-integration PART=rest
