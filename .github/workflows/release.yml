# Makes a draft of a release, which a person then publishes.
name: Release

on:
  push:
    tags: ["v[0-9]*"]

permissions:
  contents: read

defaults:
  run:
    # Adds pipefail.
    shell: bash

jobs:
  build:
    strategy:
      matrix:
        # Packaging runs the programs, so each architecture builds its own.
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    env:
      RUSTUP_TOOLCHAIN: "1.100"
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - name: Check that the tag names this version
        run: grep -Fx "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - run: cargo xtask package --portable
      - name: Start the programs of the archive and of the Debian package
        run: |
          mkdir "$RUNNER_TEMP/archive"
          tar -xf target/packages/holdfast-*-linux-*.tar.gz -C "$RUNNER_TEMP/archive" --strip-components=1
          tools/package/try-programs "$RUNNER_TEMP/archive/bin"
          dpkg-deb --extract target/packages/holdfast*.deb "$RUNNER_TEMP/deb"
          tools/package/try-programs "$RUNNER_TEMP/deb/usr/bin"
      - name: Build the image from the packaged programs, and start them in it
        run: |
          version=${GITHUB_REF_NAME#v}
          stage=$RUNNER_TEMP/stage
          mkdir -p "$stage/build/target/dist"
          tar -xf target/packages/holdfast-*-linux-*.tar.gz -C "$stage/build/target/dist" --strip-components=2 --wildcards '*/bin/holdfast*'
          docker build --build-context "build=$stage" -f tools/container/Containerfile -t "holdfast:$version" .
          docker run --rm -i --entrypoint bash "holdfast:$version" -s /usr/local/bin < tools/package/try-programs
          docker save "holdfast:$version" | gzip > "target/packages/holdfast-$version-image-$(uname -m).tar.gz"
      - uses: actions/upload-artifact@v7
        with:
          name: ${{ matrix.runner }}
          path: target/packages/holdfast*
          if-no-files-found: error

  draft:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          path: built
      - name: Attach the files and their checksums
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          # One at a time, because both architectures have the chart.
          for file in built/*/*; do mv "$file" .; done
          sha256sum holdfast* > SHA256SUMS
          gh release create "$GITHUB_REF_NAME" --draft --verify-tag --title "Holdfast ${GITHUB_REF_NAME#v}" --notes "" holdfast* SHA256SUMS
