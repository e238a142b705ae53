name: make
description: Installs Go and micromamba, and runs make as root.

inputs:
  arguments:
    description: The target and its variables.
    required: true

runs:
  using: composite
  steps:
    - uses: actions/setup-go@v6
      with:
        go-version: "1.26"
        check-latest: true
        cache: false # Root could not share the runner's cache directories.
    - uses: mamba-org/setup-micromamba@v2
    # The targets install Debian packages, and some tests need network namespaces and loop devices.
    # Ubuntu has no package with Chromium's headless shell, so the browser tests use the runner's Chrome.
    - shell: bash
      env:
        ARGUMENTS: ${{ inputs.arguments }}
      run: |
        read -ra arguments <<<"$ARGUMENTS"
        sudo env "PATH=$PATH" CI=true GITHUB_ACTIONS=true CHROMIUM=/usr/bin/google-chrome make "${arguments[@]}"
