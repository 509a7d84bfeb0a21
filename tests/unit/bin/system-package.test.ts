import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { mkdir, readFile, symlink, writeFile } from 'node:fs/promises';
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http';
import { type AddressInfo, connect, type Socket } from 'node:net';
import path from 'node:path';
import { PassThrough, Readable } from 'node:stream';
import { json } from 'node:stream/consumers';

import { describe, expect, it, onTestFinished } from 'vitest';

import { LimitsWatch } from '#agent/control/limits-watch.ts';
import { readMembership } from '#agent/state/enrol.ts';
import { adminLimitsOf } from '#bin/commands/agent/system-agent.ts';
import { type Enrolment, ensureIdentity } from '#bin/machine/system/enrol-machine.ts';
import { differingMarks, readMarks } from '#bin/machine/system/machine-marks.ts';
import { controlServer, MAX_WAITING, readRequest } from '#bin/machine/system/serve-control.ts';
import { limitLines } from '#bin/terminal/agent-status-lines.ts';
import { ceilingsOf, forbidsOwnerAny, LimitSets } from '#contract/agent/machine-limits.ts';
import type { Vitals } from '#contract/agent/vitals.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

/** The Debian package's logic. tests/integration/machines/debian.slow.test.ts runs it under systemd. */

describe('the control socket', () => {
  const read = (text: string): Promise<string[] | null> => readRequest(Readable.from([Buffer.from(text)]), new AbortController().signal);

  it.each([
    [{ command: 'status', json: true }, ['status', '--json']],
    [{ command: 'pause', for: '2h' }, ['pause', '--for=2h']],
    [{ command: 'set', cores: '--state=/etc', ownerAny: 'forbid' }, ['set', '--cores=--state=/etc', '--owner-any=forbid']],
  ])('runs %j with each value in one argument', async (request, args) => {
    expect(await read(JSON.stringify(request))).toEqual(['agent', ...args]);
  });

  it.each([
    '',
    'status',
    '[]',
    '{"command":"--new-key"}',
    '{"command":"uninstall"}',
    '{"command":"clean","state":"/var/lib"}',
    '{"command":"status","cores":"1"}',
    '{"command":"set","share":"all=/"}',
    '{"command":"set","cores":4}',
    String.raw`{"command":"pause","for":"1h\u0000"}`,
    JSON.stringify({ command: 'set', hours: 'x'.repeat(9_000) }),
  ])('refuses bad request %#', async (text) => {
    expect(await read(text)).toBeNull();
  });

  it('gives up on a client that does not finish its request', async () => {
    expect(await readRequest(new PassThrough(), AbortSignal.abort())).toBeNull();
  });

  describe.skipIf(process.platform === 'win32')('of a server', () => {
    async function serve(idleMs?: number) {
      const file = path.join(await temporaryFolder('control'), 'socket');
      const server = controlServer((args) => Promise.resolve({ code: 0, stdout: args.join(' '), stderr: '' }), idleMs).listen(file);
      onTestFinished(() => void server.close());
      return { file, server, ask: (text: string) => json(connect(file).end(text)) };
    }

    it('is not blocked by idle connections, and drops the oldest of too many', async () => {
      const { file, ask } = await serve();
      const idle: Socket[] = [];
      onTestFinished(() => idle.forEach((socket) => socket.destroy()));
      const oldestClosed = once(connect(file).resume(), 'close');
      while (idle.length < MAX_WAITING) {
        const socket = connect(file);
        idle.push(socket);
        await once(socket, 'connect');
      }
      await oldestClosed;
      expect(await ask('{"command":"status"}')).toEqual({ code: 0, stdout: 'agent status', stderr: '' });
      expect(await ask('x'.repeat(9_000))).toMatchObject({ code: 2 });
    });

    it('is closed when it is not used', async () => {
      const { server } = await serve(1);
      await once(server, 'close');
      expect(server.listening).toBe(false);
    });
  });
});

describe('the admin’s limits', () => {
  it('forbid owner: any unless the configuration allows it', () => {
    expect(adminLimitsOf({ CORPGRID_OWNER_ANY: '' })).toEqual({ ownerAny: 'forbid' });
    expect(adminLimitsOf({ CORPGRID_STAY_AWAKE: 'on' }).stayAwake).toBe('on');
    const kept = ['0', '0G', '2G', 'none'].map((size) => adminLimitsOf({ CORPGRID_LIMIT_SUSPENDED_MEMORY: size }).suspendedMemoryMiB);
    expect(kept).toEqual([0, 0, 2048, undefined]);
    expect(adminLimitsOf({ CORPGRID_OWNER_ANY: 'allow', CORPGRID_LIMIT_DISK: '1G' })).toEqual({ ownerAny: 'allow', diskMiB: 1024 });
    expect(() => adminLimitsOf({ CORPGRID_LIMIT_HOURS: '9-5' })).toThrow(expect.objectContaining({ path: 'CORPGRID_LIMIT_HOURS' }));
  });

  it('can only be tightened by the machine’s user', () => {
    const admin = adminLimitsOf({ CORPGRID_LIMIT_CORES: '4', CORPGRID_LIMIT_MEMORY: '8G' });
    const watch = new LimitsWatch(() => 0, { owner: 'away' } as Vitals, {}, admin);
    watch.setOwn({ cores: 64, memoryMiB: 1024, ownerAny: 'allow' });
    const sent = LimitSets.parse(watch.vitals.limits);
    expect([ceilingsOf(sent), forbidsOwnerAny(sent)]).toEqual([{ cores: 4, memoryMiB: 1024, diskMiB: Infinity }, true]);
    expect(limitLines(sent).map((line) => line.split(':')[0])).toEqual(['limits of its user', 'limits of its admin']);
  });
});

describe('the marks of a machine', () => {
  it('leave out empty values, and adapters that are virtual, on USB or have a random address', async () => {
    const root = await temporaryFolder('marks');
    const write = async (name: string, text: string): Promise<void> => {
      await mkdir(path.dirname(path.join(root, name)), { recursive: true });
      await writeFile(path.join(root, name), `${text}\n`);
    };
    await write('etc/machine-id', 'one');
    await write('sys/class/dmi/id/product_serial', ' ');
    for (const [name, device, type] of [
      ['eth0', 'pci/1', '0'],
      ['dock', 'pci/usb2/1', '0'],
      ['wlan0', 'pci/2', '3'],
      ['lo', '', '0'],
    ] as const) {
      await write(`sys/class/net/${name}/address`, `address of ${name}`);
      await write(`sys/class/net/${name}/addr_assign_type`, type);
      await write(`sys/devices/${device}/uevent`, '');
      if (device !== '') await symlink(path.join(root, 'sys/devices', device), path.join(root, 'sys/class/net', name, 'device'));
    }
    expect(await readMarks(root)).toEqual({ 'machine id': ['one'], 'network adapter': ['address of eth0'] });
  });

  it('differ when a mark has no value in common, but not when one is added or missing', () => {
    const known = { id: ['a'], adapter: ['x', 'y'] };
    expect(differingMarks(known, { adapter: ['y', 'z'], uuid: ['new'] })).toEqual([]);
    expect(differingMarks(known, { id: ['a'], adapter: ['z'] })).toEqual(['adapter']);
  });
});

describe('the identity of a machine', () => {
  const [ORIGINAL, CLONE] = [{ uuid: ['a'] }, { uuid: ['b'] }];

  /** A state folder, and a coordinator that accepts the token `good` and records the keys that it is offered. */
  async function machine() {
    const stateFolder = path.join(await temporaryFolder('identity'), 'state');
    const keys: string[] = [];
    async function enrol(request: IncomingMessage, response: ServerResponse) {
      const { token, publicKey } = (await json(request)) as { token: string; publicKey: string };
      keys.push(publicKey);
      response.writeHead(token === 'good' ? 200 : 401, { connection: 'close' });
      response.end(JSON.stringify({ device: `dev-${publicKey.slice(0, 10)}`, gridKey: 'ab'.repeat(32) }));
    }
    const server = createServer((request, response) => void enrol(request, response));
    await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
    onTestFinished(() => void server.close());
    const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
    const start = (marks: Enrolment['marks'], token?: string, args: string[] = []): Promise<string | null> =>
      ensureIdentity({ stateFolder, marks, environment: { CORPGRID_URL: url, CORPGRID_TOKEN: token }, args });
    return { stateFolder, keys, start, device: async () => (await readMembership(stateFolder))?.device };
  }

  it('is not created without a token, and is kept with or without one', async () => {
    const { stateFolder, keys, start } = await machine();
    expect(await start(ORIGINAL)).toContain('set CORPGRID_TOKEN');
    expect(existsSync(stateFolder)).toBe(false);
    expect([await start(ORIGINAL, 'good', ['--name', 'desk']), await start(ORIGINAL), await start(ORIGINAL, 'good')]).toEqual([
      null,
      null,
      null,
    ]);
    expect(keys).toHaveLength(1);
    expect(await readMembership(stateFolder)).toMatchObject({ name: 'desk' });
  });

  it('is not used by a clone, which gets its own with a token and keeps none of the files', async () => {
    const { stateFolder, start, device } = await machine();
    await start(ORIGINAL, 'good');
    await writeFile(path.join(stateFolder, 'votes'), 'of the original');
    const first = await device();
    expect(await start(CLONE)).toContain('another machine (different: uuid)');
    expect(await readFile(path.join(stateFolder, 'votes'), 'utf8')).toBe('of the original');
    expect([await start(CLONE, 'good'), await start(CLONE)]).toEqual([null, null]);
    expect(await device()).not.toBe(first);
    expect(existsSync(path.join(stateFolder, 'votes'))).toBe(false);
  });

  it('does not pass the key of a failed enrolment on to a clone', async () => {
    const { keys, start } = await machine();
    for (const token of ['bad', 'bad'])
      await expect(start(ORIGINAL, token)).rejects.toMatchObject({ code: 'BAD_TOKEN', path: 'CORPGRID_TOKEN' });
    await start(CLONE, 'good');
    expect(keys.map((key) => key === keys[0])).toEqual([true, true, false]);
  });

  it.each(['--token=cgt_1', '--owner-any=allow', '--state=/tmp', '--slot=1'])('spends no token with the option %s', async (option) => {
    const { keys, start } = await machine();
    await expect(start(ORIGINAL, 'good', [option])).rejects.toMatchObject({ code: 'BAD_CONFIGURATION' });
    expect(keys).toEqual([]);
  });
});
