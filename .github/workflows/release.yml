---
# Tests, builds and publishes a release. packaging/README.md lists the settings that it needs.
name: Release

"on":
  workflow_dispatch:
    inputs:
      version:
        description: Version to publish, as in CHANGELOG.md
        required: true

concurrency: release
permissions:
  contents: read
defaults:
  run:
    shell: bash
env:
  VERSION: ${{ inputs.version }}
  GH_REPO: ${{ github.repository }}

jobs:
  build:
    runs-on: ubuntu-24.04
    # An engine that is linked on Debian 12 runs on every supported distribution.
    container:
      image: debian:12
      # buildah needs a mount namespace.
      options: --init --cap-add SYS_ADMIN --security-opt apparmor=unconfined
    env:
      LANG: C.UTF-8
      URL: ${{ vars.REPOSITORY_URL }}
      HEADRACE_SIGNING_KEY: ${{ vars.SIGNING_KEY_ID }}
      HEADRACE_MAINTAINER: ${{ vars.MAINTAINER }}
      HEADRACE_HOMEPAGE: ${{ github.server_url }}/${{ github.repository }}
    steps:
      - name: Install the prerequisites
        run: |
          apt-get update -qq
          apt-get install -y -qq ca-certificates gh git gnupg make python3-pip
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          # The runner overrides HOME, which Maven ignores.
          mkdir -p ~/.m2 && ln -s ~/.m2 ~root/.m2
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0
          persist-credentials: false
      - name: Pin the Rust version
        run: echo "RUSTUP_TOOLCHAIN=$(cat tools/rust-version.txt)" >>"$GITHUB_ENV"
      - name: Check the version and the settings
        env:
          OCI_REPOSITORY: ${{ vars.OCI_REPOSITORY }}
          HAS_SIGNING_KEY: ${{ secrets.SIGNING_KEY != '' || '' }}
        run: |
          : "${OCI_REPOSITORY:?set this variable}" "${HAS_SIGNING_KEY:?set the secret SIGNING_KEY}"
          packaging/release check "$VERSION"
      - run: .ci/run
      - run: make test-integration PART=rest
      - name: Repeat the Python tests on the engine that is released
        run: make build && make test-python --assume-old=build-dev
      - name: Download earlier packages, so that the repositories keep them
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          gh api --paginate "repos/$GH_REPO/releases" \
            --jq '.[] | select(any(.assets[]; .name | test("[.](deb|rpm)$"))) | .tag_name' |
            xargs -r -I TAG gh release download TAG --dir dist --pattern '*.deb' --pattern '*.rpm'
      - name: Import the signing key
        env:
          SIGNING_KEY: ${{ secrets.SIGNING_KEY }}
        run: gpg --batch --import <<<"$SIGNING_KEY"
      - run: make release
      - uses: actions/upload-artifact@v7
        with:
          name: dist
          path: dist

  # A separate job, because it runs unpinned dependencies, which must not see the signing key.
  smoke-test:
    needs: build
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v8
        with:
          name: dist
          path: dist
      - run: packaging/smoke-test dist/headrace-"$VERSION"-*_"$(uname -m)".whl

  publish:
    needs: smoke-test
    runs-on: ubuntu-24.04
    environment: github-pages
    permissions:
      contents: write
      id-token: write
      packages: write
      pages: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          name: dist
      - run: sha256sum --check SHA256SUMS
      - name: Push the images and the chart
        env:
          TARGET: ${{ vars.OCI_REPOSITORY }}
          USERNAME: ${{ vars.OCI_USERNAME || github.actor }}
          PASSWORD: ${{ secrets.OCI_PASSWORD || github.token }}
        run: |
          # Registries reject the capitals that GitHub allows in an owner's name.
          TARGET=${TARGET,,}
          skopeo login "${TARGET%%/*}" --username "$USERNAME" --password-stdin <<<"$PASSWORD"
          helm registry login "${TARGET%%/*}" --username "$USERNAME" --password-stdin <<<"$PASSWORD"
          skopeo copy --all "oci-archive:headrace-$VERSION-image.tar" "docker://$TARGET/headrace:$VERSION"
          podman manifest create dev
          for archive in headrace-dev-"$VERSION"-image*.tar; do
            podman manifest add dev "docker-archive:$archive"
          done
          podman manifest push --all --format v2s2 dev "docker://$TARGET/headrace-dev:$VERSION"
          helm push "headrace-$VERSION.tgz" "oci://$TARGET/charts"
      - uses: actions/upload-pages-artifact@v5
        with:
          path: repo
      - name: Publish the apt and yum repositories
        uses: actions/deploy-pages@v5
      - name: Tag the commit and publish the files
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          awk '{ print $2 }' SHA256SUMS | xargs gh release create "v$VERSION" \
            --target "$GITHUB_SHA" --notes-file "headrace-$VERSION-notes.md" SHA256SUMS SHA256SUMS.asc
