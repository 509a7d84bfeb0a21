# The portable tests and real jobs on the systems that .ci/run does not cover. docs/reference/platforms.md has the status of this workflow.
name: platforms

on:
  push:
    branches: [main]
  pull_request:
  workflow_dispatch:

permissions:
  contents: read

jobs:
  test:
    strategy:
      fail-fast: false
      matrix:
        include:
          - { runner: macos-15, os: darwin }
          - { runner: windows-2025, os: win32 }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 45
    defaults:
      run:
        shell: bash
    steps:
      - uses: actions/checkout@v5.0.0
        with:
          persist-credentials: false
      - uses: actions/setup-node@v5.0.0
        with:
          node-version: 26

      # The self-test runs a copy of it in an AppContainer.
      - uses: actions/setup-python@v6.0.0
        with:
          python-version-file: .python-version

      - name: Portable tests
        run: npm test -- tests/unit/runtime/actor/ tests/unit/contract/ tests/unit/actors/ tests/simulation/

      - name: Self-test of the sandbox and the drivers
        if: ${{ !cancelled() }}
        run: npm run corpgrid -- doctor --self-test

      - name: A WASM job and a command on a real grid
        if: ${{ !cancelled() }}
        timeout-minutes: 15
        env:
          JOB_OS: ${{ matrix.os }}
        run: bash .ci/real-jobs

  msi:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v5.0.0
        with:
          persist-credentials: false
      - uses: actions/setup-node@v5.0.0
        with:
          node-version: 26
      - run: sudo apt-get update && sudo apt-get install --yes wixl msitools
      - run: mkdir msi && npm run build:msi -- --out msi
      - uses: actions/upload-artifact@v4.6.2
        with: { name: msi, path: msi }

  service:
    needs: msi
    runs-on: windows-2025
    timeout-minutes: 20
    steps:
      - uses: actions/download-artifact@v5.0.0
        with: { name: msi }
      # Without a grid's address the service starts, and waits. It runs the self-test under its own account.
      - name: Self-test of the installed service
        shell: pwsh
        run: |
          $installer = Start-Process msiexec -ArgumentList '/i', (Get-Item *.msi).FullName, '/qn' -Wait -PassThru
          if ($installer.ExitCode -ne 0) { exit $installer.ExitCode }
          & "$env:ProgramFiles\CorpGrid\bin\corpgrid.cmd" doctor --self-test
          exit $LASTEXITCODE
