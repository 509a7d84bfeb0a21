import { execFile } from 'node:child_process';
import { mkdirSync, realpathSync, symlinkSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { promisify } from 'node:util';

import { afterAll, afterEach, beforeAll, describe, expect, it, vi } from 'vitest';

import type { AgentStatus } from '#agent/control/agent-status.ts';
import type { DeviceSummary } from '#contract/api/live.ts';
import { CACHE_FOLDER, ROOT } from '#runtime/programs/locations.js';
import { endWithoutLeak } from '#tests/faults/grid-under-test.ts';
import { addCompiledModules } from '#tests/support/fixtures.ts';
import { type Guest, HOST_ADDRESS, startGuest } from '#tests/support/debian-guest.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import { mustRun } from '#tests/support/split-grid.ts';
import { createToken } from '#tests/support/test-machine.ts';

/** One Debian machine with real systemd and logind. The tests continue from each other's state. */

vi.setConfig({ testTimeout: 1_200_000, hookTimeout: 1_200_000 });
/** An emulated machine is slow, and each look at it costs it time. */
const SLOWLY = { timeout: 600_000, interval: 4_000 };
const IMAGE = process.env['CORPGRID_TEST_DEBIAN'] ?? '';
const CONFIGURATION = '/etc/corpgrid/agent.conf';
const CGROUP = '/sys/fs/cgroup/corpgrid.slice/corpgrid-agent.service';
const execute = promisify(execFile);

let grid: Grid;
let guest: Guest;
let url: string;
let firstPackage: string;
/** The guest mounts these at their own paths. */
let shared: Record<string, string>;

const at = (name: string): string => path.join(grid.folder, name);

async function buildPackage(version: string): Promise<string> {
  const args = [path.join(ROOT, 'scripts/build-deb.ts'), '--out', grid.folder, '--package-version', version];
  return (await execute(process.execPath, args)).stdout.trimEnd().split('\n').at(-1) ?? '';
}

async function boot(name: string, cloneOf?: string): Promise<void> {
  mkdirSync(at(name));
  guest = await startGuest({
    image: IMAGE,
    folder: at(name),
    hostPort: Number(new URL(url).port),
    shared,
    ...(cloneOf && { cloneOf: at(cloneOf) }),
  });
}

/** Returns the number of tasks that changed something. */
async function runPlaybook(file: string, name: string, token?: string): Promise<number> {
  const variables = {
    corpgrid_package: file,
    corpgrid_url: url,
    corpgrid_pin: grid.pin,
    corpgrid_token: token,
    corpgrid_settings: { CORPGRID_OPTIONS: `--name '${name}'`, CORPGRID_LIMIT_MEMORY: '1G' },
    corpgrid_wait: 600,
    ansible_become: false,
    ansible_python_interpreter: '/usr/bin/python3',
  };
  writeFileSync(at('inventory.json'), JSON.stringify({ corpgrid_agents: { hosts: { guest: variables } } }));
  const settings = {
    ANSIBLE_HOME: at('ansible'),
    ANSIBLE_SSH_ARGS: `-F ${guest.sshConfig}`,
    ANSIBLE_PIPELINING: '1',
    ANSIBLE_TIMEOUT: '120',
  };
  const args = ['--inventory', at('inventory.json'), path.join(ROOT, 'deploy/ansible/agents.yaml')];
  const { stdout } = await execute('ansible-playbook', args, { env: { ...process.env, ...settings, LC_ALL: 'C.UTF-8' } }).catch(
    (error: Error & { stdout: string }) => expect.unreachable(error.message + error.stdout),
  );
  return Number(/changed=(\d+)/.exec(stdout)?.[1]);
}

const findDevice = async (name: string): Promise<DeviceSummary | undefined> =>
  (await grid.client.devices()).find((device) => device.name === name);

/** Waits for the device, has it run a command, and returns its id. No other device is connected. */
async function expectWorking(name: string): Promise<string> {
  await expect.poll(async () => (await findDevice(name))?.load ?? null, SLOWLY).not.toBeNull();
  expect(await findDevice(name)).toMatchObject({ sandbox: 'strong' });
  expect(await mustRun(grid, 'run', '--no-workdir', '--memory', '256M', '--', 'echo', 'hello')).toBe('hello\n');
  return (await findDevice(name))?.id ?? '';
}

/** Starts a job that runs until the returned function is called. */
async function startLongJob(): Promise<() => Promise<unknown>> {
  const args = ['--no-workdir', '--no-wait', '--json', '--memory', '256M', '--', 'sleep', '3600'];
  const { id } = JSON.parse(await mustRun(grid, 'run', ...args)) as { id: string };
  return () => mustRun(grid, 'cancel', id);
}

const inhibitors = (): Promise<string> => guest.must('systemd-inhibit --list --no-legend | grep CorpGrid || true');
const frozenJobs = (): Promise<string> => guest.must(`cat ${CGROUP}/job-*/cgroup.events | grep -c 'frozen 1' || true`);
const statusForAnn = async (): Promise<AgentStatus> => JSON.parse(await guest.must('corpgrid agent status --json', 'ann')) as AgentStatus;

/** Everything that the package could have left. */
const leftovers = (): Promise<string> =>
  guest.must(`
    find / /run -xdev \\( -iname '*corpgrid*' -o -nouser -o -nogroup \\) -print 2>/dev/null || true
    grep corpgrid /etc/passwd /etc/group /etc/shadow /etc/gshadow || true
    systemctl list-units --all --no-legend 'corpgrid*'
    pgrep -a node || true`);

beforeAll(async () => {
  grid = await startGrid({ environment: { CORPGRID_TLS: 'auto' } });
  url = `https://${HOST_ADDRESS}:${new URL(grid.url).port}`;
  mkdirSync(at('installed'));
  const node = path.resolve(realpathSync(process.execPath), '../..');
  shared = { installed: at('installed'), packages: realpathSync(path.join(ROOT, 'node_modules')), cache: realpathSync(CACHE_FOLDER), node };
  [firstPackage] = await Promise.all([buildPackage('0.1.0+1'), boot('original')]);
  // The test's own commands must not starve the agent on the one core.
  await guest.must('systemctl set-property user.slice CPUWeight=5');
});

afterEach(async ({ task }) => {
  if (task.result?.state !== 'fail') return;
  console.error((await guest.run('journalctl --lines 80 --output cat _UID=1000 + _COMM=MainThread + _COMM=node + _PID=1')).stdout);
});

afterAll(async () => {
  await guest?.end();
  await endWithoutLeak(grid);
});

describe('the Debian package', () => {
  let device: string;
  let secondPackage: string;

  it('has no error in lintian', async () => {
    const { stdout } = await execute('lintian', ['--fail-on', 'error', firstPackage]);
    expect(stdout).not.toMatch(/^E:/m);
  });

  it('is installed by the playbook, enrols, gets the grade strong and runs a command', async () => {
    await runPlaybook(firstPackage, 'desk 1', (await createToken(grid, '--uses', '3')).token);
    expect(await statusForAnn()).toMatchObject({ connected: true });
    device = await expectWorking('desk 1');
    expect(await guest.must(`ps -o user:20= -p "$(systemctl show -P MainPID corpgrid-agent)"; cat ${CGROUP}/../cpu.weight`)).toBe(
      'corpgrid-agent\n10',
    );
  });

  it('keeps the token nowhere, and its configuration and key from other users', async () => {
    const places = '/etc/corpgrid /var/lib/corpgrid-agent /proc/[0-9]*/environ';
    // The prefix of temporary tokens is a constant in the agent's code, and therefore in its compile cache.
    const token = 'cgt[_](?!tmp_)';
    expect(
      await guest.must(`stat -c '%U %a' ${CONFIGURATION}; grep -rlsaP '${token}' ${places} || true; journalctl | grep 'cgt[_]' || true`),
    ).toBe('root 600');
    const denied = await guest.run(`cat ${CONFIGURATION} /var/lib/corpgrid-agent/state/keys/device.key`, 'ann');
    expect([denied.stdout, denied.stderr.match(/Permission denied/g)?.length]).toEqual(['', 2]);
  });

  it('keeps running when the kernel kills a job for its memory', async () => {
    const pid = await guest.must('systemctl show -P MainPID corpgrid-agent');
    const ended = await grid.corpgrid('run', '--no-workdir', '--memory', '32M', '--', 'tail', '/dev/zero');
    expect(ended).toMatchObject({ code: 1, stderr: expect.stringContaining('memory limit') });
    expect(await guest.must('systemctl show -P MainPID corpgrid-agent')).toBe(pid);
  });

  it('holds its sleep inhibitor only while it works, and suspends work for an active session', async () => {
    await expect.poll(inhibitors, SLOWLY).toBe('');
    const cancel = await startLongJob();
    await expect.poll(inhibitors, SLOWLY).toMatch(/corpgrid-agent .* idle .* block/);
    expect(await frozenJobs()).toBe('0');

    await guest.must('systemctl stop getty@tty1; systemd-run --unit desk -p TTYPath=/dev/tty1 /sbin/agetty --autologin ann tty1 linux');
    // A terminal is in use only while someone types. The request is TIOCSTI, which fails while the login hangs up the terminal.
    const pressKey = () => guest.run(`perl -e 'ioctl STDIN, 0x5412, my $key = " "' </dev/tty1`);
    await expect.poll(() => pressKey().then(frozenJobs), SLOWLY).toBe('1');
    await expect.poll(inhibitors, SLOWLY).toBe('');
    expect(await findDevice('desk 1')).toMatchObject({ inUse: true });

    await guest.must('loginctl terminate-session "$(loginctl show-seat seat0 -P ActiveSession)"');
    await expect.poll(inhibitors, SLOWLY).toContain('CorpGrid');
    await expect.poll(frozenJobs, SLOWLY).toBe('0');
    await cancel();
    await expect.poll(inhibitors, SLOWLY).toBe('');
  });

  it('lets a user without root see its status, pause, resume and clean', async () => {
    expect(await statusForAnn()).toMatchObject({ name: 'desk 1', state: 'available' });
    expect(await guest.must('corpgrid agent pause --for 1h', 'ann')).toContain('resume it with `corpgrid agent resume`');
    await expect.poll(() => findDevice('desk 1'), SLOWLY).toHaveProperty('paused');
    expect(await guest.must('corpgrid agent resume; corpgrid agent clean', 'ann')).toMatch(/^desk 1 is no longer paused\nfreed /);
    await expect.poll(() => findDevice('desk 1'), SLOWLY).not.toHaveProperty('paused');
  });

  it('lets that user tighten the admin’s limits, and nothing else', async () => {
    const lines = await guest.must('corpgrid agent set --cores 1 --memory 64G --owner-any allow', 'ann');
    expect(lines).toContain('limits of its admin: 1 GiB of memory; no jobs while in use');
    const limits = [{ cores: 1 }, { admin: true, memoryMiB: 1024, ownerAny: 'forbid' }];
    await expect.poll(() => findDevice('desk 1'), SLOWLY).toMatchObject({ limits });

    expect(await guest.run('corpgrid agent --new-key', 'ann')).toMatchObject({
      code: 2,
      stderr: expect.stringContaining('runs the agent'),
    });
    const send = `
import socket
client = socket.socket(socket.AF_UNIX)
client.connect("/run/corpgrid-agent.socket")
client.sendall(b"""{"command":"clean","state":"/var/lib/corpgrid-agent/cache"}""")
client.shutdown(socket.SHUT_WR)
print(client.makefile().read())`;
    expect(JSON.parse(await guest.must(`python3 -c '${send}'`, 'ann'))).toMatchObject({
      code: 2,
      stderr: expect.stringContaining('accepts only'),
    });
  });

  it('survives a reboot, and takes over a state folder that belongs to root, as on a new disk', async () => {
    await guest.must('systemctl stop corpgrid-agent; chown -R root:root /var/lib/corpgrid-agent; chmod 755 /var/lib/corpgrid-agent');
    await guest.reboot();
    expect(await expectWorking('desk 1')).toBe(device);
    expect(await guest.must("stat -c '%U %a' /var/lib/corpgrid-agent")).toBe('corpgrid-agent 700');
  });

  it('keeps the device and the user’s limits in an upgrade, which needs no token', async () => {
    secondPackage = await buildPackage('0.1.0+2');
    await runPlaybook(secondPackage, 'desk 1');
    expect(await guest.must("dpkg-query --show --showformat '${Version}' corpgrid-agent")).toBe('0.1.0+2');
    expect(await expectWorking('desk 1')).toBe(device);
    expect((await statusForAnn()).limits[0]).toMatchObject({ cores: 1 });
    expect(await runPlaybook(secondPackage, 'desk 1', 'cgt_unused')).toBe(0);
  });

  it('does not connect a clone of its disk as the same device, and gives it its own with a token', async () => {
    await guest.powerOff();
    await boot('clone', 'original');
    await expect
      .poll(() => guest.must('journalctl --boot --unit corpgrid-agent'), SLOWLY)
      .toContain('another machine (different: firmware UUID)');
    expect(await findDevice('desk 1')).toMatchObject({ load: null });
    await runPlaybook(secondPackage, 'desk 2', (await createToken(grid, '--uses', '3')).token);
    expect(await expectWorking('desk 2')).not.toBe(device);
    expect(new Set((await grid.client.devices()).map(({ fingerprint }) => fingerprint)).size).toBe(2);
  });

  it('leaves nothing when it is purged', async () => {
    await guest.must('dpkg --purge corpgrid-agent');
    expect(await leftovers()).toBe('');
  });

  it('installs unattended with a configuration that was written before', async () => {
    const settings = {
      URL: url,
      PIN: grid.pin,
      TOKEN: (await createToken(grid, '--uses', '3')).token,
      OPTIONS: '--name server',
      OWNER_ANY: 'allow',
    };
    const text = Object.entries(settings).map(([name, value]) => `CORPGRID_${name}=${value}\n`);
    await execute('scp', ['-F', guest.sshConfig, secondPackage, 'guest:/root/agent.deb']);
    await guest.must(`mkdir /etc/corpgrid; printf '${text.join('')}' >${CONFIGURATION}; dpkg --install /root/agent.deb`);
    await expectWorking('server');
    expect(await findDevice('server')).not.toHaveProperty('limits');
    expect(await guest.must(`stat -c %a ${CONFIGURATION}; grep -c TOKEN ${CONFIGURATION} || true`)).toBe('600\n0');
    expect((await guest.run('corpgrid doctor')).stdout).toContain('strong');
    await guest.must('dpkg --purge corpgrid-agent');
  });
});

describe('the user service of the join line', () => {
  const files = (): Promise<string> => guest.must("find /home/ann /var/lib/systemd/linger -iname '*corpgrid*' -o -path '*/linger/ann'");

  it('gets the grade strong, runs after a reboot without a login, holds the inhibitor, and is uninstalled', async () => {
    const { join } = await createToken(grid, '--uses', '3');
    await guest.must(`${join.replaceAll(/https:\/\/[\w.-]+:\d+/g, url)} --name laptop`, 'ann');
    const device = await expectWorking('laptop');
    await guest.reboot();
    expect(await expectWorking('laptop')).toBe(device);

    const cancel = await startLongJob();
    await expect.poll(inhibitors, SLOWLY).toMatch(/ann .* idle .* block/);
    await cancel();
    await expect.poll(inhibitors, SLOWLY).toBe('');

    await guest.must('.local/bin/corpgrid uninstall', 'ann');
    expect(await files()).toBe('');
  });
});

describe('the system service of the coordinator', () => {
  it('gives its local agent the grade strong and the GPU settings, survives a job that runs out of memory, and restarts', async () => {
    await addCompiledModules(at('installed/dist'));
    symlinkSync(shared['packages'] ?? '', at('installed/node_modules'));
    for (const [tag, folder] of Object.entries(shared)) {
      await guest.must(`mkdir -p '${folder}'; mount -t 9p -o ro,trans=virtio,cache=loose,msize=512000 ${tag} '${folder}'`);
    }
    const corpgrid = `CORPGRID_CACHE_DIR='${shared['cache']}' '${realpathSync(process.execPath)}' '${at('installed/dist/bin/corpgrid.js')}'`;
    const untilStrong = (): Promise<void> =>
      expect
        .poll(async () => (await guest.run(`${corpgrid} devices --json`)).stdout, { ...SLOWLY, interval: 20_000 })
        .toContain('"sandbox": "strong"');

    await guest.must(`CUDA_VISIBLE_DEVICES=3 LD_LIBRARY_PATH=/opt/cuda ${corpgrid} service install coordinator --with-agent --no-ui`);
    await untilStrong();
    const environment = await guest.must(`tr '\\0' '\\n' </proc/"$(pgrep -f -o 'agent [-]-tied')"/environ`);
    expect(environment.split('\n')).toEqual(expect.arrayContaining(['CUDA_VISIBLE_DEVICES=3', 'LD_LIBRARY_PATH=/opt/cuda']));

    const pid = await guest.must('systemctl show -P MainPID corpgrid-coordinator');
    const ended = await guest.run(`${corpgrid} run --no-workdir --memory 32M -- tail /dev/zero`);
    expect(ended).toMatchObject({ code: 1, stderr: expect.stringContaining('memory limit') });
    expect(await guest.must('systemctl show -P MainPID corpgrid-coordinator')).toBe(pid);

    expect(await guest.must('systemctl stop corpgrid-coordinator; systemctl show -P Result corpgrid-coordinator')).toBe('success');
    await guest.must('systemctl start corpgrid-coordinator');
    await untilStrong();
    expect(await guest.must(`${corpgrid} run --no-workdir --memory 256M -- echo hello`)).toBe('hello');
    await guest.must(`${corpgrid} service uninstall coordinator`);
    expect(await guest.must("pgrep -a 'node|postgres|MainThread' || true; find /etc/systemd -name 'corpgrid*'")).toBe('');
  });
});
