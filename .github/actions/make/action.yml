name: make
description: Installs Go, Python, Node.js, Java and micromamba, and runs make as root.

inputs:
  arguments:
    description: The target and its variables.
    required: true

runs:
  using: composite
  steps:
    - uses: actions/setup-go@v6
      with:
        go-version: "1.27"
        check-latest: true
        cache: false # Root could not share the runner's cache directories.
    - uses: actions/setup-python@v6
      with:
        python-version: "3.15"
    - uses: actions/setup-node@v6
      with:
        node-version: "26"
    - uses: actions/setup-java@v5
      with:
        distribution: temurin
        java-version: "25"
    - uses: mamba-org/setup-micromamba@v2
    # The targets install Debian packages, and some tests need network namespaces and loop devices.
    # Ubuntu has no package with Chromium's headless shell, so the browser tests use the runner's Chrome.
    - shell: bash
      env:
        ARGUMENTS: ${{ inputs.arguments }}
      run: |
        read -ra arguments <<<"$ARGUMENTS"
        sudo env "PATH=$PATH" CI=true GITHUB_ACTIONS=true CHROMIUM=/usr/bin/google-chrome make "${arguments[@]}"
