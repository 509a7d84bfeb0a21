# .ci/run on each push. Each night, the nightly tests and the groups that the last day's commits call for; on Sundays, all tests.
# docs/reference/platforms.md has the status of this workflow.
name: test

on:
  push:
  pull_request:
  schedule:
    - cron: '17 1 * * 1-6'
    - cron: '17 1 * * 0'
  workflow_dispatch:

permissions:
  contents: read

jobs:
  test:
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON((github.event_name == 'schedule' || github.event_name == 'workflow_dispatch') && '[1,2,3,4,5,6,7,8,9,10,11,12]' || '["quick"]') }}
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ matrix.part == 'quick' && 30 || 180 }}
    steps:
      - uses: actions/checkout@v5.0.0
        with:
          # The tests of upgrades check out the earlier releases.
          fetch-depth: 0
          persist-credentials: false
      - name: Allow the user namespaces of the sandbox
        run: sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
      - name: Select the nightly tests
        if: github.event.schedule == '17 1 * * 1-6'
        run: echo "SELECTION=--nightly --changed-since $(git rev-list -1 --first-parent --before='36 hours ago' HEAD)" >> "$GITHUB_ENV"
      - name: Install GCC 16, because Debian 12 has no compiler for C23
        run: sudo "$CONDA/bin/conda" create --yes --prefix /opt/gcc --override-channels --channel conda-forge gcc=16 gxx=16
      # The tests create namespaces and mount overlays, so the container is privileged and /tmp is a volume.
      - name: Run .ci/run on Debian 12
        env:
          FLAGS: ${{ matrix.part != 'quick' && format('--full --part {0}/{1}', matrix.part, strategy.job-total) || '' }}
        run: >-
          docker run --rm --init --privileged --shm-size 2g --env CI --volume /tmp --volume /var/tmp --volume "$PWD:/checkout:ro"
          --volume /opt/gcc:/opt/gcc:ro node:26-bookworm
          sh -c "cp -r /checkout /corpgrid && PATH=/opt/gcc/bin:\$PATH /corpgrid/.ci/run $FLAGS ${SELECTION:-}"
