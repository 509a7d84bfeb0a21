import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { WebSocket } from 'ws';

import { enrolBytes, type EnrolReply } from '#contract/agent/enrolment.ts';
import type { JobSummary } from '#contract/api/live.ts';
import { LEVEL } from '#contract/level.ts';
import { realHost } from '#runtime/host.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { generateKeyPair } from '#runtime/identity/keys.ts';
import { createLinkClient } from '#runtime/link/client.ts';
import { wsSocket } from '#runtime/link/ws-socket.ts';
import { endWithoutLeak } from '#tests/faults/grid-under-test.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

/** The agents here speak only the fixed part of the link. update-released.slow.test.ts updates those of real releases. */

const INSTALLATION = { release: 'a'.repeat(64), releaseKey: generateKeyPair().publicKey };
const FIXED = { agentVersion: '9.0.0', hostname: 'desk', os: 'linux', arch: 'x64', cores: 2, memoryBytes: 2 ** 33, slots: 2 };
const BEAT = { type: 'beat', load: 0, memoryFreeBytes: 1, running: 0 };

let grid: Grid;
beforeAll(async () => void (grid = await startGrid()));
afterAll(() => endWithoutLeak(grid));

async function enrol(name: string) {
  const { token } = await grid.client.post<{ token: string }>('/api/tokens', { name });
  const key = generateKeyPair();
  const request = { token, publicKey: key.publicKey, name };
  const proof = Buffer.from(key.sign(enrolBytes(request))).toString('hex');
  const { device, gridKey } = await grid.client.post<EnrolReply>('/api/enrol', { ...request, proof });
  onTestFinished(async () => void (await grid.client.post(`/api/devices/${device}/revoke`, {})));

  async function connect(capabilities: object) {
    const received: { type: string; id?: string }[] = [];
    const link = createLinkClient<(typeof received)[number], object>({
      host: realHost(),
      connect: () => wsSocket(new WebSocket(`${grid.url.replace('http', 'ws')}/agent`)),
      peer: device,
      key,
      serverKey: gridKey,
      hello: () => ({ capabilities: { ...FIXED, ...capabilities }, held: [], epochs: {} }),
      decode: (raw) => raw as (typeof received)[number],
      onOpen: () => void link.send(BEAT),
      onMessage: (message) => void received.push(message),
    });
    onTestFinished(() => link.close());
    await waitUntil('its heartbeat has arrived', async () => (await grid.client.device(device)).load !== null);
    return {
      send: (message: object) => link.send(message),
      types: () => received.map(({ type }) => type),
      async next(type: string) {
        await waitUntil(`it gets ${type}`, () => received.some((message) => message.type === type));
        return received.find((message) => message.type === type);
      },
      async close() {
        await link.close();
        await waitUntil('it is absent', async () => (await grid.client.device(device)).state === 'absent');
      },
    };
  }
  return { device, connect };
}

async function storeUpdate(device: string, text: string): Promise<void> {
  const bytes = Buffer.from(text);
  const ref = { sha256: sha256Hex(bytes), size: bytes.length };
  await grid.client.upload(ref, { bytes });
  expect(await grid.client.updateDevice(device, { package: ref, whenConnected: true })).toMatchObject({ pendingRelease: ref.sha256 });
}

it.each([
  ['an earlier level', { level: LEVEL - 1, kinds: ['process'], gpus: [], models: [], installation: INSTALLATION }, 'corpgrid update'],
  ['no level', { kinds: ['process'], gpus: [], models: [], installation: { release: INSTALLATION.release } }, 'corpgrid tokens create'],
  ['a later level with other fields', { level: LEVEL + 1, kinds: ['quantum'], gpus: 'many' }, 'sudo apt install'],
])('gives an agent of %s no work, and names the command that updates it', async (_level, capabilities, command) => {
  const agent = await (await enrol('desk')).connect(capabilities);
  agent.send({ type: 'unknown' });
  agent.send({ ...BEAT, vitals: 'unreadable', more: 1 });
  const job = JSON.parse((await grid.corpgrid('run', '--json', '--no-wait', '--no-workdir', '--', 'true')).stdout) as JobSummary;
  await expect.poll(async () => (await grid.corpgrid('jobs', job.id, '--why')).stdout).toMatch(new RegExp(`is outdated: .*${command}`));
  expect((await grid.corpgrid('devices')).stdout).toMatch(
    new RegExp(`desk +outdated [^]*desk is outdated, and gets no work: .*${command}`),
  );
  expect((await grid.corpgrid('doctor')).stdout).toMatch(new RegExp(`desk is outdated, and gets no work[^]*${command}`));
  expect(agent.types()).toEqual(['drain']);
  await grid.corpgrid('cancel', job.id);
});

it('starts a stored update when the machine connects, without waiting for a drain, and only once', async () => {
  const { device, connect } = await enrol('laptop');
  const capabilities = { installation: INSTALLATION };
  await (await connect(capabilities)).close();
  await storeUpdate(device, 'a package that is rolled back');
  await grid.coordinator.stop();
  await grid.restartCoordinator();

  const agent = await connect(capabilities);
  agent.send({ type: 'updateState', id: (await agent.next('update'))?.id, state: 'staged' });
  await agent.next('restart');
  await agent.close();
  await expect.poll(() => grid.client.device(device)).not.toHaveProperty('pendingRelease');
});

it('forgets a stored update that the machine refuses, or that another release has overtaken', async () => {
  const { device, connect } = await enrol('laptop');
  await (await connect({ installation: INSTALLATION })).close();
  await storeUpdate(device, 'a package that is refused');
  const refusing = await connect({ installation: INSTALLATION });
  refusing.send({ type: 'updateState', id: (await refusing.next('update'))?.id, state: 'failed', reason: 'no space' });
  await expect.poll(() => grid.client.device(device)).toMatchObject({ update: { state: 'failed', reason: 'no space' } });
  await refusing.close();
  await expect.poll(() => grid.client.device(device)).not.toHaveProperty('pendingRelease');

  await storeUpdate(device, 'a package that is overtaken');
  const joinedAgain = await connect({ installation: { ...INSTALLATION, release: 'b'.repeat(64) } });
  await joinedAgain.close();
  await expect.poll(() => grid.client.device(device)).not.toHaveProperty('pendingRelease');
  expect(joinedAgain.types()).toEqual(['drain']);
});
