# Runs all tests, builds and tests the packages and the container image for both processors, and
# packs the Helm chart. For a tag, it attaches them to a draft release. It uploads nothing to a
# registry: see docs/internals/releasing.md.
name: release

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  tests:
    uses: ./.github/workflows/checks.yml
    with:
      all-tests: true

  build:
    strategy:
      matrix:
        include:
          - { processor: x86_64, runner: ubuntu-24.04 }
          - { processor: aarch64, runner: ubuntu-24.04-arm }
    runs-on: ${{ matrix.runner }}
    # The binary needs the C and C++ libraries of the system that builds it, or newer ones.
    container: rust:1.100-bookworm
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Check that the tag names the version
        if: github.ref_type == 'tag'
        run: grep -Fx "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      - name: Prepare the container
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          apt-get update
          apt-get install --yes --no-install-recommends python3-venv
      - run: make dist
      - run: scripts/binary-needs target/dist/oprc
      - run: scripts/check-install
      - uses: actions/upload-artifact@v6
        with:
          name: ${{ matrix.processor }}
          path: target/dist
          if-no-files-found: error

  # The job `build` runs in a container, which has no container engine.
  image:
    needs: build
    strategy:
      matrix:
        include:
          - { processor: x86_64, runner: ubuntu-24.04 }
          - { processor: aarch64, runner: ubuntu-24.04-arm }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 15
    env:
      PROCESSOR: ${{ matrix.processor }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v7
        with:
          name: ${{ matrix.processor }}
          path: target/dist
      - run: docker build --tag "oprc:$PROCESSOR" --file packaging/Containerfile target/dist
      - name: Check that the image serves requests and stops cleanly
        run: |
          docker run --detach --name oprc "oprc:$PROCESSOR"
          trap 'docker logs oprc' EXIT
          timeout 60 sh -c 'until docker exec oprc oprc ready; do sleep 1; done'
          docker exec oprc oprc status --key-file /var/lib/oprc/root-key
          docker stop oprc
          [[ $(docker wait oprc) == 0 ]]
      - name: Check the commands of the install page with podman
        env:
          OPRC_BINARY: target/dist/oprc
          RUSTUP_TOOLCHAIN: "1.100"
        run: |
          rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --target wasm32-wasip2
          chmod +x "$OPRC_BINARY"
          scripts/check-image
      - run: docker save "oprc:$PROCESSOR" | gzip >"oprc-$PROCESSOR-image.tar.gz"
      - uses: actions/upload-artifact@v6
        with:
          name: image-${{ matrix.processor }}
          path: oprc-*-image.tar.gz
          if-no-files-found: error

  chart:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      # Helm gives its archive the same name as npm gives the package `oprc`.
      - name: Pack the chart
        run: |
          helm package packaging/helm/oprc
          archive=$(echo oprc-*.tgz)
          helm lint --strict "$archive"
          mv "$archive" "oprc-chart-${archive#oprc-}"
      - uses: actions/upload-artifact@v6
        with:
          name: chart
          path: oprc-chart-*.tgz
          if-no-files-found: error

  draft:
    if: github.ref_type == 'tag'
    needs: [tests, build, image, chart]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v7
      # Both builds have the SDKs, the npm launcher and install.sh, which do not depend on the
      # processor.
      - name: Merge the files of both processors
        run: |
          mkdir release
          for processor in aarch64 x86_64; do
            (cd "$processor" && sha256sum --check SHA256SUMS && rm SHA256SUMS oprc oprc-image.tar)
            for suffix in .cdx.json .needs.txt; do
              mv "$processor/oprc$suffix" "release/oprc-$processor$suffix"
            done
            mv "$processor"/* "image-$processor"/* release
          done
          mv chart/* release
          (cd release && sha256sum -- *) >SHA256SUMS
      - name: Create a draft release
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --title "oprc ${GITHUB_REF_NAME#v}" --notes "See CHANGELOG.md." release/* SHA256SUMS
