import { execFile } from 'node:child_process';
import { copyFileSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { promisify } from 'node:util';

import { afterAll, afterEach, beforeAll, describe, expect, it, onTestFinished, vi } from 'vitest';

import { MAX_COPIED } from '#agent/drivers/process/working-directory.ts';
import type { Finding } from '#bin/doctor/finding.ts';
import { ROOT } from '#runtime/programs/locations.js';
import { type Guest, HOST_ADDRESS, startGuest } from '#tests/support/debian-guest.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import { type Ended, runCorpgrid } from '#tests/support/run-corpgrid.ts';
import { openShell } from '#tests/support/shell.ts';
import { mustRun } from '#tests/support/split-grid.ts';
import { createToken } from '#tests/support/test-machine.ts';
import { missingLines, stepsOf } from '#tests/support/transcript.ts';

/** Machines with another processor or distribution join with the Debian package. Each command uses other system calls of the sandbox. */

vi.setConfig({ testTimeout: 1_200_000, hookTimeout: 1_200_000 });
const SLOWLY = { timeout: 600_000, interval: 2_000 };
const execute = promisify(execFile);

const SYSTEMS = [
  { release: 12, architecture: 'arm64', arch: 'arm64', image: process.env['CORPGRID_TEST_ARM64'] ?? '' },
  { release: 13, architecture: 'amd64', arch: 'x64', image: process.env['CORPGRID_TEST_DEBIAN_13'] ?? '' },
] as const;

/** Python's handlers lack SA_RESTART. The timer is set again only after its signal, so that a slow machine still makes progress. */
const LOOK_UP_UNDER_SIGNALS = `
import os, signal
signal.signal(signal.SIGALRM, lambda *_: None)
failures = 0
for _ in range(200):
    signal.setitimer(signal.ITIMER_REAL, 0.005)
    while signal.getitimer(signal.ITIMER_REAL)[0]:
        failures += not os.access('/usr', os.F_OK)
print(failures)`;

/** Imitates Ubuntu, whose kernel has a switch for this: only /usr/bin/bwrap may create a user namespace. */
const RESTRICTED_PROFILE = `abi <abi/4.0>,
profile restricted flags=(attach_disconnected, mediate_deleted) {
  capability, network, unix, signal, ptrace, dbus, mqueue, io_uring, mount, umount,
  /{,**} rwlkm,
  /** ix,
  /usr/bin/bwrap px,
}`;

describe.each(SYSTEMS)('Debian $release on $arch', ({ release, architecture, arch, image }) => {
  let grid: Grid;
  let guest: Guest;
  /** The coordinator, as the guest reaches it. */
  let address: string;
  let login: Record<string, string>;

  function createFolder(name: string): string {
    const folder = path.join(grid.folder, name);
    mkdirSync(folder, { recursive: true });
    return folder;
  }

  const run = (...args: string[]): Promise<Ended> => runCorpgrid(['run', '--no-workdir', ...args], login, createFolder('project'));

  beforeAll(async () => {
    grid = await startGrid({ environment: { CORPGRID_TLS: 'auto' } });
    login = { CORPGRID_URL: grid.url, CORPGRID_KEY: grid.adminKey, CORPGRID_PIN: grid.pin ?? '' };
    const hostPort = Number(new URL(grid.url).port);
    address = `${HOST_ADDRESS}:${hostPort}`;
    const packages = createFolder('packages');
    await execute(process.execPath, [path.join(ROOT, 'scripts/build-deb.ts'), '--out', packages, '--arch', architecture]);
    guest = await startGuest({ image, architecture, memoryMiB: 4096, folder: createFolder('guest'), hostPort, shared: { packages } });
    const settings = [
      `CORPGRID_URL=https://${address}`,
      `CORPGRID_PIN=${grid.pin}`,
      `CORPGRID_TOKEN=${(await createToken(grid)).token}`,
      `CORPGRID_OPTIONS=--dedicated --allow-host ${address}`,
    ];
    await guest.must(`
      # The test's own commands must not starve the agent on the one core.
      systemctl set-property user.slice CPUWeight=5
      mkdir /etc/corpgrid
      echo '${settings.join('\n')}' >/etc/corpgrid/agent.conf
      mount -t 9p -o ro,trans=virtio,msize=512000 packages /mnt
      dpkg --install /mnt/*.deb`);
  });

  afterEach(async ({ task }) => {
    if (task.result?.state === 'fail') console.error((await guest.run('journalctl --lines 40 --unit corpgrid-agent')).stdout);
  });

  afterAll(async () => {
    await guest?.end();
    await grid.end();
  });

  it('joins, and passes the probes of the grade strong', async () => {
    expect(await guest.must('. /etc/os-release; echo $VERSION_ID')).toBe(String(release));
    await expect.poll(async () => (await grid.client.devices())[0]?.load ?? null, SLOWLY).not.toBeNull();
    expect(await grid.client.devices()).toMatchObject([{ arch, sandbox: 'strong' }]);
  });

  it("runs the README's job", async () => {
    const steps = stepsOf(readFileSync(path.join(ROOT, 'README.md'), 'utf8')).filter((step) => 'command' in step);
    const job = steps.filter(({ command }) => /numbers|gzip|gunzip/.test(command));
    expect(job).toHaveLength(3);
    const shell = openShell(createFolder('readme'), { ...process.env, ...login, PATH: `${ROOT}/bin:${process.env['PATH']}` });
    onTestFinished(() => shell.end());
    for (const { command, shown } of job) {
      const { code, output } = await shell.run(command);
      expect({ code, missing: missingLines(shown, output) }, output).toEqual({ code: 0, missing: [] });
      expect(output).not.toContain('warning');
    }
  });

  it('reports a missed file and a refused system call', async () => {
    const folder = createFolder('withheld');
    writeFileSync(path.join(folder, 'db.ini'), 'password = hunter22\n');
    const { code, stderr } = await runCorpgrid(['run', '--', 'sh', '-c', 'cat db.ini; unshare --user true'], login, folder);
    expect(code).toBe(1);
    expect(stderr).toContain('tried to read db.ini, which was withheld');
    expect(stderr).toMatch(/refused.*unshare/);
  });

  it('lets no signal fail a watched call', async () => {
    expect(await run('--', '/usr/bin/python3', '-c', LOOK_UP_UNDER_SIGNALS)).toMatchObject({ code: 0, stdout: '0\n' });
  });

  it('links and renames large inputs in an overlay', async () => {
    const inputs = createFolder('project/inputs');
    writeFileSync(path.join(inputs, 'large'), Buffer.alloc(MAX_COPIED.bytes + 1));
    writeFileSync(path.join(inputs, 'small'), 'text\n');
    const script = `stat -f -c %T .; ln inputs/small link; perl -e 'rename "inputs", "moved" or die $!'; test link -ef moved/small; cat link`;
    expect(await run('--input', 'inputs', '--', 'sh', '-ec', script)).toMatchObject({ code: 0, stdout: 'overlayfs\ntext\n' });
  });

  it('connects a command to an allowed host, and otherwise not', async () => {
    await mustRun(grid, 'tenants', 'set', 'default', '--allow-host', address);
    const curl = ['curl', '--fail', '--noproxy', '*', '--insecure', '--pinnedpubkey', grid.pin ?? '', `https://${address}/healthz`];
    expect(await run('--allow-host', address, '--', ...curl)).toMatchObject({ code: 0 });
    expect(await run('--', ...curl)).toMatchObject({ code: 1, stderr: expect.stringContaining('curl: (7)') });
  });

  it('ends a command at its memory limit', async () => {
    const ended = await run('--memory', '32M', '--', 'tail', '/dev/zero');
    expect(ended).toMatchObject({ code: 1, stderr: expect.stringContaining('memory limit') });
  });

  it.runIf(release >= 13)(
    'runs a brought program with an old bubblewrap, the only program to which AppArmor gives namespaces',
    async () => {
      copyFileSync(process.env['CORPGRID_OLD_BUBBLEWRAP'] ?? '', path.join(createFolder('packages'), 'bwrap'));
      await guest.must(`
      install /mnt/bwrap /usr/bin/bwrap
      apparmor_parser --replace /usr/share/apparmor/extra-profiles/bwrap-userns-restrict
      echo '${RESTRICTED_PROFILE}' | apparmor_parser --replace
      mkdir /run/systemd/system/corpgrid-agent.service.d
      printf '[Service]\\nAppArmorProfile=restricted\\n' >/run/systemd/system/corpgrid-agent.service.d/profile.conf
      systemctl daemon-reload
      systemctl restart corpgrid-agent`);
      const copy = await guest.run('aa-exec --profile restricted -- /mnt/bwrap --unshare-user --bind / / true');
      expect(copy).toMatchObject({ code: 1, stderr: expect.stringContaining('namespace') });
      const ended = await run('--bring', 'cat', '--', 'cat', '/proc/self/attr/current', '/usr/lib/os-release');
      expect(ended).toMatchObject({ code: 0, stdout: `bwrap//&unpriv_bwrap (enforce)\n${readFileSync('/usr/lib/os-release', 'utf8')}` });
    },
  );

  it('passes the self-test', async () => {
    const report = await guest.must('systemctl stop corpgrid-agent; corpgrid doctor --self-test --json');
    const { findings } = JSON.parse(report) as { findings: Finding[] };
    const passed = findings.filter(({ state }) => state === 'ok').map(({ check }) => check);
    expect(passed, report).toEqual(expect.arrayContaining(['koffi', 'sandbox', 'WASM job', 'command', 'suspension']));
  });
});
