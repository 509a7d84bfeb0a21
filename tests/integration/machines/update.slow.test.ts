import { chmodSync, readdirSync, writeFileSync } from 'node:fs';
import path from 'node:path';

import OpenAI from 'openai';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';

import type { DeviceSummary } from '#contract/api/live.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { generateKeyPair, type KeyPair, loadOrCreateKey } from '#runtime/identity/keys.ts';
import { pinnedFetch } from '#runtime/net/pinned.ts';
import { packAgent } from '#runtime/release/pack-agent.ts';
import { endWithoutLeak } from '#tests/faults/grid-under-test.ts';
import { submitPicture, untilOver } from '#tests/support/fault-job.ts';
import { writeTinyLlama } from '#tests/support/gguf/tiny-llama.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import { waitUntil } from '#tests/support/wait-until.ts';
import { createMachine, createToken, type Running, type TestMachine, untilJoined } from '#tests/support/test-machine.ts';

const CONTEXT = 2_048;
const REQUEST = {
  model: 'tiny',
  messages: [{ role: 'user' as const, content: 'Tell me about a lighthouse.' }],
  max_tokens: 600,
  seed: 11,
  temperature: 0.9,
  deterministic: true,
  stream: true as const,
};

interface Joined {
  readonly machine: TestMachine;
  readonly agent: Running;
  readonly device: DeviceSummary;
}

describe('an update of joined machines', () => {
  let grid: Grid;
  let keyFolder: string;
  let releaseKey: KeyPair;
  const machines: TestMachine[] = [];
  const joined: Joined[] = [];

  async function join(name: string, line: string): Promise<Joined> {
    const machine = createMachine();
    machines.push(machine);
    const model = path.join(machine.home, 'tiny.gguf');
    writeTinyLlama(model, { contextLength: CONTEXT });
    chmodSync(model, 0o644);
    const agent = machine.start(`${line} --no-service --name ${name} --while-in-use --slots 1 --threads 1 --models tiny.gguf`);
    return { machine, agent, device: await untilJoined(grid, name, agent) };
  }

  beforeAll(async () => {
    grid = await startGrid({ environment: { CORPGRID_TLS: 'auto', CORPGRID_AUDIT_SHARE: '0' } });
    keyFolder = path.join(grid.folder, 'release-key');
    const publicKey = (await grid.corpgrid('release', 'key', '--key-dir', keyFolder)).stdout.trim();
    releaseKey = loadOrCreateKey(keyFolder, 'release');
    const { join: line } = await createToken(grid, '--uses', '3', '--updates', publicKey);
    joined.push(...(await Promise.all(['a', 'b', 'c'].map((name) => join(name, line)))));
  });
  afterAll(async () => {
    for (const machine of machines) await machine.end();
    await endWithoutLeak(grid);
  });

  /** A release whose CLI is this script. */
  async function releaseOf(script: string, { key = releaseKey, createdAt = Date.now() } = {}): Promise<{ file: string; bytes: Buffer }> {
    const files = new Map([['main.mjs', Buffer.from(`if (process.argv[2] === 'agent') { ${script} }`)]]);
    const bytes = await packAgent({ key, version: '9.9.9', createdAt, contents: { entry: 'main.mjs', files } });
    const file = path.join(grid.folder, `${sha256Hex(bytes)}.release`);
    writeFileSync(file, bytes);
    return { file, bytes };
  }

  /** Orders an update without the checks of the CLI, and returns why the device refused it. */
  async function refusalOf(device: string, bytes: Buffer): Promise<string | undefined> {
    const ref = { sha256: sha256Hex(bytes), size: bytes.length };
    await grid.client.upload(ref, { bytes });
    await grid.client.post(`/api/devices/${device}/update`, { package: ref });
    await waitUntil('the update has failed', async () => (await grid.client.device(device)).update?.state === 'failed');
    return (await grid.client.device(device)).update?.reason;
  }

  const releases = async (): Promise<unknown[]> =>
    Promise.all(joined.map(async ({ device }) => (await grid.client.device(device.id)).release));

  it('runs no finished shard again and cuts no stream, with an engine that came from the coordinator', async () => {
    const openai = new OpenAI({ baseURL: `${grid.url}/v1`, apiKey: grid.adminKey, maxRetries: 0, fetch: pinnedFetch as typeof fetch });
    async function complete(): Promise<string> {
      let text = '';
      for await (const { choices } of await openai.chat.completions.create(REQUEST)) text += choices[0]?.delta.content ?? '';
      return text;
    }
    // One machine installs its engine on request, and the others when they load the model.
    const installed = joined[0]?.machine.run('.local/bin/corpgrid engines install');
    for (const { device } of joined.slice(1)) await grid.client.post('/api/models/tiny/load', { device: device.id });
    expect(await installed).toMatchObject({ code: 0, output: expect.stringContaining('engine is installed') });
    await grid.client.post('/api/models/tiny/load', { device: joined[0]?.device.id });
    await waitUntil('all replicas are ready', async () => {
      const states = (await grid.client.devices()).map(({ models }) => models[0]?.state);
      if (states.includes('failed')) throw new Error(`the model failed:\n${joined.map(({ agent }) => agent.output()).join('\n')}`);
      return states.every((state) => state === 'ready');
    });
    const undisturbed = await complete();
    const file = path.join(grid.folder, 'agent.release');
    const { release } = JSON.parse((await grid.corpgrid('release', 'create', file, '--key-dir', keyFolder, '--json')).stdout) as {
      release: string;
    };

    let isUpdating = true;
    async function repeat<T>(work: () => Promise<T>): Promise<T[]> {
      const results: T[] = [];
      // oxlint-disable-next-line no-unmodified-loop-condition -- the update ends it
      while (isUpdating) results.push(await work());
      return results;
    }
    const paint = async () => untilOver(grid.client, await submitPicture(grid.client, { side: 128, tile: 32, samples: 32, quorum: 1 }));
    const update = grid.corpgrid('update', file, '--json').finally(() => (isUpdating = false));
    const [updated, jobs, ...streams] = await Promise.all([update, repeat(paint), repeat(complete), repeat(complete)]);

    expect(JSON.parse(updated.stdout)).toMatchObject({ release, devices: joined.map(() => ({ outcome: 'updated' })) });
    expect(updated.code).toBe(0);
    expect(await releases()).toEqual([release, release, release]);
    expect(new Set(streams.flat())).toEqual(new Set([undisturbed]));
    const voters = new Set<string>();
    for (const job of jobs) {
      expect(job.state).toBe('done');
      for (let index = 0; index < job.shards; index++) {
        const { attempts, votes } = await grid.client.shard(job.id, index);
        // A lease that crosses the order to drain is released before it starts.
        expect(attempts.map(({ state }) => state).filter((state) => state !== 'released')).toEqual(['voted']);
        for (const { device } of votes) voters.add(device);
      }
    }
    expect(voters.size).toBe(3);
    console.info(`during the update: ${jobs.reduce((sum, { shards }) => sum + shards, 0)} shards, ${streams.flat().length} streams`);
    for (const { machine } of joined)
      await expect.poll(() => readdirSync(path.join(machine.folder, 'releases'))).toEqual([release.slice(0, 16)]);
    expect((await grid.corpgrid('update', file)).stdout).toContain('3 current');
  });

  it.each([
    ['crashes', 'throw new Error("broken release")', /rolled back: Error: broken release/],
    ['exits without connecting', '', /rolled back: the agent exited \(0\) without connecting/],
    ['hangs', 'for (;;);', /rolled back: the agent did not connect within 3 s/],
  ])('rolls back a release that %s, and leaves the other machines alone', async (_how, script, reason) => {
    const before = await releases();
    const { code, stdout } = await grid.corpgrid('update', (await releaseOf(script)).file, '--timeout', '3', '--json');
    const outcomes = [{ outcome: 'failed', reason: expect.stringMatching(reason) }, { outcome: 'not started' }, { outcome: 'not started' }];
    expect([code, JSON.parse(stdout)]).toMatchObject([1, { devices: outcomes }]);
    expect(await releases()).toEqual(before);
    const { release } = JSON.parse(stdout) as { release: string };
    expect(await grid.client.get('/api/events')).toContainEqual(expect.objectContaining({ details: expect.objectContaining({ release }) }));
    const job = await submitPicture(grid.client, { side: 16, tile: 16, samples: 1, quorum: 3 });
    expect((await untilOver(grid.client, job)).state).toBe('done');
  });

  it('is refused by the machine if the package is changed, older, or signed by another key such as the grid’s', async () => {
    const device = joined[0]?.device.id ?? '';
    const gridKey = loadOrCreateKey(path.join(grid.folder, 'data', 'keys'), 'grid');
    const { bytes } = await releaseOf('');
    bytes.writeUInt8(bytes.readUInt8(bytes.length - 20) ^ 1, bytes.length - 20);
    expect(await refusalOf(device, bytes)).toMatch(/changed after it was signed/);
    expect(await refusalOf(device, (await releaseOf('', { key: gridKey })).bytes)).toMatch(/not signed by the key/);
    expect(await refusalOf(device, (await releaseOf('', { createdAt: -1 })).bytes)).toMatch(/signed before the release/);
    const foreign = await grid.corpgrid('update', (await releaseOf('', { key: generateKeyPair() })).file);
    expect(foreign).toMatchObject({ code: 1, stdout: expect.stringContaining('3 skipped') });
  });

  it('stores no package for a machine that is switched off if it has failed on another', async () => {
    const { agent, device } = await join('off', (await createToken(grid, '--updates', releaseKey.publicKey)).join);
    await agent.stop();
    await waitUntil('it is absent', async () => (await grid.client.device(device.id)).state === 'absent');
    const { stdout } = await grid.corpgrid('update', (await releaseOf('')).file);
    expect(stdout).toMatch(/^off \S+ not started$/m);
    expect(await grid.client.device(device.id)).not.toHaveProperty('pendingRelease');
  });

  it('leaves out a machine that did not opt in', async () => {
    const { device } = await join('private', (await createToken(grid)).join);
    const { file, bytes } = await releaseOf('');
    expect(await grid.corpgrid('update', file, 'private')).toMatchObject({ code: 1, stdout: expect.stringContaining('did not opt in') });
    await expect(refusalOf(device.id, bytes)).rejects.toThrow('does not accept updates');
  });
});
