# Builds the release files for a tag, including the images for amd64 and arm64, and keeps them as an artifact of the run, for a
# maintainer to publish. This workflow has not run on GitHub yet; `make lint` checks it with actionlint.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  release:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # The version comes from the tag.
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          check-latest: true
          cache: false # A release must not depend on what another run has cached.
      - run: make release
      # No other test has a Docker engine.
      - name: Load the images, and run the one for this machine
        run: |
          docker load -i dist/streamhouse-image_*_linux_arm64.tar.gz
          docker load -i dist/streamhouse-image_*_linux_amd64.tar.gz
          docker run --rm --pull never --read-only localhost/streamhouse version | grep -F "streamhouse $GITHUB_REF_NAME "
      - uses: actions/upload-artifact@v4
        with:
          name: streamhouse-${{ github.ref_name }}
          path: dist/
          if-no-files-found: error
