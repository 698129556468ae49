name: Prepare
description: Installs Rust and micromamba, and the command `as-root`, which runs a command as root with the runner's tools.

runs:
  using: composite
  steps:
    - uses: mamba-org/setup-micromamba@v2
      with:
        init-shell: none
    - shell: bash
      run: |
        rustup toolchain install
        sudo git config --system --add safe.directory '*'
        sudo tee /usr/local/bin/as-root <<'END'
        #!/bin/sh
        exec sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" "$@"
        END
        sudo chmod 755 /usr/local/bin/as-root
