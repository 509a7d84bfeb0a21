import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { mkdir, open, readdir, readFile, writeFile } from 'node:fs/promises';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import path from 'node:path';

import { afterAll, beforeAll, expect, it } from 'vitest';

import { freePort } from '#agent/inference/llama-server/free-port.ts';
import { MIB } from '#contract/primitives.ts';
import { refOfParts } from '#runtime/files/file-set-parts.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { submitCommand, untilDone, uploadEnvironment } from '#tests/support/environment-jobs.ts';
import { packFiles } from '#tests/support/environments.ts';
import { fileSetOf } from '#tests/support/file-sets.ts';
import { encodeGguf } from '#tests/support/gguf/gguf-writer.ts';
import { tinyLlama } from '#tests/support/gguf/tiny-llama.ts';
import { type AgentProcess, type AgentStart, type Grid, startGrid } from '#tests/support/grid.ts';
import { laptop } from '#tests/support/laptop.ts';
import { runCorpgrid } from '#tests/support/run-corpgrid.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

import { endWithoutLeak } from './grid-under-test.ts';

/** Real agents behind relays that count bytes. The tests share one grid and run in order. */

const SIZE = 40 * MIB;

/** One direction of a relay. */
class Direction {
  bytes = 0;
  #hold: { readonly at: number; readonly reached: () => void } | null = null;

  /** Stalls the connection that takes the count past this share of an object. */
  holdAfter(share: number): Promise<void> {
    return new Promise((reached) => (this.#hold = { at: this.bytes + share * SIZE, reached }));
  }

  /** The objects that have passed since the last call. */
  take(): number {
    const copies = this.bytes / SIZE;
    this.bytes = 0;
    return copies;
  }

  forward(from: Socket, to: Socket): void {
    from.on('error', () => to.destroy()).pipe(to);
    from.on('data', ({ length }: Buffer) => {
      if ((this.bytes += length) < (this.#hold?.at ?? Infinity)) return;
      from.unpipe(to).pause();
      this.#hold?.reached();
      this.#hold = null;
    });
  }
}

const closers: (() => void)[] = [];

async function relayTo(port: number | string) {
  const [up, down, sockets] = [new Direction(), new Direction(), new Set<Socket>()];
  const server = createServer((near) => {
    const far = connect(Number(port), '127.0.0.1');
    sockets.add(near).add(far);
    up.forward(near, far);
    down.forward(far, near);
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const cut = (): void => sockets.forEach((socket) => socket.destroy());
  closers.push(cut, () => server.close());
  return { address: `127.0.0.1:${(server.address() as AddressInfo).port}`, up, down, cut };
}

let grid: Grid;
beforeAll(async () => void (grid = await startGrid()));
afterAll(async () => {
  await endWithoutLeak(grid);
  for (const close of closers) close();
});

async function cli(...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await grid.corpgrid(...args);
  expect(code, stdout + stderr).toBe(0);
  return stdout;
}

async function machine(name: string, pool: string | null, options: AgentStart = {}) {
  const link = await relayTo(new URL(grid.url).port);
  const start = (): Promise<AgentProcess> => grid.startAgent(name, { ...options, url: `http://${link.address}` });
  const agent = await start();
  if (pool !== null) await grid.client.post(`/api/pools/${pool}/add`, { devices: [agent.device] });
  return { ...link, agent, start };
}
type Machine = Awaited<ReturnType<typeof machine>>;

const addressesOf = async ({ agent }: Machine) => (await grid.client.devices()).find(({ id }) => id === agent.device)?.peerAddresses;

async function filesWith(name: string, canary: string): Promise<string[]> {
  const entries = await readdir(path.join(grid.folder, name), { recursive: true, withFileTypes: true });
  const files = entries.filter((entry) => entry.isFile()).map((entry) => path.join(entry.parentPath, entry.name));
  const contents = await Promise.all(files.map((file) => readFile(file).catch(() => '')));
  return files.filter((_, n) => contents[n]?.includes(canary));
}

/** A bundle with a canary, and a job that fails unless a machine has exactly its bytes. */
async function bundle() {
  const canary = `canary${randomBytes(8).toString('hex')}`;
  const data = Buffer.concat([Buffer.from(canary), randomBytes(SIZE)]);
  const bytes = fileSetOf({ data });
  const object = { sha256: sha256Hex(bytes), size: bytes.length };
  await grid.client.upload(object, { bytes });
  async function runOn({ agent }: Machine): Promise<string> {
    const excludeDevices = grid.agents.map(({ device }) => device).filter((device) => device !== agent.device);
    const fields = { bundles: [{ object, readOnly: true }], constraints: { excludeDevices: [...new Set(excludeDevices)] } };
    const run = ['sh', '-c', `echo '${sha256Hex(data)}  data' | sha256sum -c`];
    return (await untilDone(grid.client, await submitCommand(grid.client, run, fields))).id;
  }
  return { canary, runOn };
}

it('an agent that is killed during a download and during an upload sends little twice', { timeout: 200_000 }, async () => {
  const desk = await machine('killed', null);
  const cwd = path.join(grid.folder, 'work');
  const bytes = randomBytes(SIZE);
  await mkdir(cwd);
  await writeFile(path.join(cwd, 'large.bin'), bytes);
  const held = [desk.down.holdAfter(0.8), desk.up.holdAfter(0.8)];
  const args = ['run', '--no-workdir', '--each', 'large.bin', '--output', 'copy.bin', '--', 'cp', '{file}', 'copy.bin'];
  const running = runCorpgrid(args, { CORPGRID_URL: grid.url, CORPGRID_KEY: grid.adminKey }, cwd);
  let { agent } = desk;
  for (const reached of held) {
    expect(await Promise.race([reached, running]), 'the command still runs').toBeUndefined();
    await agent.kill();
    desk.cut();
    agent = await desk.start();
  }
  expect(await running).toMatchObject({ code: 0 });
  expect((await readFile(path.join(cwd, 'results', 'copy.bin'))).equals(bytes)).toBe(true);
  // A transfer that started again would have 1.8 times the size.
  expect(desk.down.take()).toBeLessThan(1.4);
  expect(desk.up.take()).toBeLessThan(1.4);
  await agent.stop();
});

let cache: Machine;
let desks: readonly [Machine, Machine];
let peerPort: number;
let peerLink: Awaited<ReturnType<typeof relayTo>>;
let power: Awaited<ReturnType<typeof laptop>>;

const isListening = (): Promise<boolean> =>
  new Promise((resolve) => {
    const socket = connect(peerPort, '127.0.0.1', () => (socket.destroy(), resolve(true))).on('error', () => resolve(false));
  });

it(
  'a device listens only while its owner and an admin allow it, and not on battery or while it is paused',
  { timeout: 120_000 },
  async () => {
    await cli('pools', 'create', 'office', '--tenants', 'default');
    [peerPort, power] = [await freePort(), await laptop(path.join(grid.folder, 'laptop'))];
    peerLink = await relayTo(peerPort);
    const more = ['--peers', `127.0.0.1:${peerPort}`, '--peers-address', peerLink.address, '--models-disk', '0'];
    cache = await machine('cache', 'office', { slots: 0, more, systemRoot: power.systemRoot });
    desks = [await machine('desk-1', 'office'), await machine('desk-2', 'office', { more: ['--models-disk', '0'] })];
    expect(await isListening()).toBe(false);

    async function until(serves: boolean): Promise<void> {
      await waitUntil(`it serves: ${serves}`, async () => ((await addressesOf(cache)) !== undefined) === serves);
      expect(await isListening()).toBe(serves);
    }
    const state = ['--state', path.join(grid.folder, 'cache')];
    const switches = [
      [() => cli('pools', 'set', 'office', '--peers', 'on'), () => power.plug(0)],
      [() => power.plug(1), () => cli('agent', 'pause', ...state)],
      [() => cli('agent', 'resume', ...state), () => cli('pools', 'set', 'office', '--peers', 'off')],
    ] as const;
    for (const [on, off] of switches) {
      await on();
      await until(true);
      await off();
      await waitUntil('it has stopped', async () => !(await isListening()));
      await until(false);
    }
    expect(await cli('pools', 'set', 'office', '--peers', 'on')).toContain('peers in pool office: on');
    await until(true);
    expect(await cli('devices', cache.agent.device)).toContain(`serves peers at ${peerLink.address}`);
    expect(await addressesOf(desks[0])).toBeUndefined();
  },
);

it('a site’s cache fetches each small part of a tree once, and after an edit only the changed one', { timeout: 120_000 }, async () => {
  async function partOf(n: number) {
    const bytes = fileSetOf({ [`data/${10 + n}`]: randomBytes(SIZE / 20) });
    const part = { sha256: sha256Hex(bytes), size: bytes.length };
    await grid.client.upload(part, { bytes });
    return part;
  }
  const first = await Array.fromAsync({ length: 20 }, (_, n) => partOf(n));
  for (const parts of [first, first.with(7, await partOf(7))]) {
    for (const { agent } of desks) {
      const fields = { bundles: [{ object: refOfParts(parts), parts }], constraints: { excludeDevices: [agent.device] } };
      await untilDone(grid.client, await submitCommand(grid.client, ['sh', '-c', `test $(cat data/* | wc -c) = ${SIZE}`], fields));
    }
    const share = parts === first ? 1 : 0.05;
    const copies = [cache, peerLink, ...desks].map(({ down }) => down.take());
    expect(copies).toEqual([share, 2 * share, 0, 0].map((n) => expect.closeTo(n, 1) as number));
  }
});

it(
  'a site’s cache fetches an object once, a wrong chunk of it changes no result, and no canary leaves the pool or outlives its job',
  { timeout: 120_000 },
  async () => {
    await cli('tenants', 'set', 'other', '--create');
    await cli('pools', 'create', 'lab', '--tenants', 'other');
    await grid.client.changePool('lab', { peers: true });
    const outsider = await machine('outsider', 'lab', { slots: 0, more: ['--peers', '127.0.0.1:0'] });
    await waitUntil('the outsider serves', async () => (await addressesOf(outsider)) !== undefined);
    const { canary, runOn } = await bundle();
    const jobs = [await runOn(desks[0])];
    expect([cache.down.take(), peerLink.down.take(), desks[0].down.take()]).toEqual([1, 1, 0].map((n) => expect.closeTo(n, 1) as number));

    const [kept = ''] = await filesWith('cache', canary);
    await using file = await open(kept, 'r+');
    await file.write('wrong', SIZE / 2);
    jobs.push(await runOn(desks[1]));
    expect(desks[1].agent.output()).toContain('does not match its hash');
    expect(desks[1].down.take()).toBeLessThan(0.65);
    expect(cache.down.take()).toBeCloseTo(0, 1);

    expect(await filesWith('outsider', canary)).toEqual([]);
    expect(outsider.down.take()).toBeCloseTo(0, 1);
    await outsider.agent.stop();
    await cli('delete', ...jobs);
    expect(await cli('erasures', jobs[0] ?? '', '--wait')).toContain('confirmed by 2 of 2 devices');
    await cli('erasures', jobs[1] ?? '', '--wait');
    for (const name of ['cache', 'desk-1', 'desk-2']) expect(await filesWith(name, canary), name).toEqual([]);
  },
);

it('an environment and a model come from the site’s cache too', { timeout: 120_000 }, async () => {
  for (const desk of desks) desk.down.take();
  const builtEnvironment = await uploadEnvironment(grid.client, await packFiles(grid.folder, { 'lib/data': randomBytes(SIZE / 2) }));
  await untilDone(grid.client, await submitCommand(grid.client, ['/bin/sh', '-c', ':'], { builtEnvironment }));
  const model = path.join(grid.folder, 'tiny.gguf');
  await writeFile(model, Buffer.concat([encodeGguf(tinyLlama()), randomBytes(SIZE / 2)]));
  await cli('models', 'pull', '--no-trial', model, '--name', 'tiny');
  await cli('models', 'load', 'tiny', '--wait');
  expect(desks.map(({ down }) => down.take())).toEqual([0, 0].map((n) => expect.closeTo(n, 1) as number));
  expect(cache.down.take()).toBeCloseTo(1, 1);
});

it('a download goes on from the store when its peer is killed, and little is sent twice', { timeout: 120_000 }, async () => {
  const { runOn } = await bundle();
  const reached = peerLink.down.holdAfter(0.8);
  const running = runOn(desks[0]);
  expect(await Promise.race([reached, running]), 'the job still runs').toBeUndefined();
  await cache.agent.kill();
  peerLink.cut();
  await running;
  const rest = desks[0].down.take();
  expect(rest).toBeGreaterThan(0.1);
  expect(rest).toBeLessThan(0.5);
});
