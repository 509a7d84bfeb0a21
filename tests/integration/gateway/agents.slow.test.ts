import { once } from 'node:events';
import { connect } from 'node:net';

import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { WebSocket } from 'ws';

import { startAgent } from '#agent/agent.ts';
import { type AgentHello, type FromAgent, NOTHING_HELD, type ToAgent } from '#contract/agent/agent-link.ts';
import { enrolBytes, type EnrolReply } from '#contract/agent/enrolment.ts';
import { UNKNOWN_VITALS } from '#contract/agent/vitals.ts';
import { realHost } from '#runtime/host.ts';
import { generateKeyPair, type KeyPair } from '#runtime/identity/keys.ts';
import { createLinkClient } from '#runtime/link/client.ts';
import { wsSocket } from '#runtime/link/ws-socket.ts';
import { createLog } from '#runtime/observe/log.ts';
import { endWithoutLeak } from '#tests/faults/grid-under-test.ts';
import { startGrid, type Grid } from '#tests/support/grid.ts';
import { plainCapabilities } from '#tests/support/plain-capabilities.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

import { call, newToken, type Answered } from './visitors.ts';

describe('the agent endpoints', () => {
  let grid: Grid;

  beforeAll(async () => {
    grid = await startGrid();
  });
  afterAll(() => endWithoutLeak(grid));

  function enrolment(token: string, key: KeyPair, name = 'a machine'): { token: string; publicKey: string; name: string; proof: string } {
    const { publicKey } = key;
    return { token, publicKey, name, proof: Buffer.from(key.sign(enrolBytes({ token, publicKey, name }))).toString('hex') };
  }
  const enrol = (body: unknown): Promise<Answered> => call(grid.url, 'POST', '/api/enrol', { body });
  async function enrolled(key: KeyPair): Promise<string> {
    return ((await enrol(enrolment(await newToken(grid), key))).body as unknown as EnrolReply).device;
  }

  it('are left by an agent whose actors fail permanently, and it reports the failure', async () => {
    const { promise, resolve } = Promise.withResolvers<unknown>();
    const agent = await startAgent({
      systemRoot: process.env['CORPGRID_SYSTEM_ROOT'],
      stateFolder: await temporaryFolder('broken-agent'),
      url: grid.url,
      token: await newToken(grid),
      name: 'broken',
      slots: 1,
      models: [],
      gpu: 'off',
      modelsDiskBytes: 0,
      contextSize: 64,
      sequences: 1,
      version: 'test',
      whileInUse: true,
      log: createLog('agent', 'silent'),
      onRefused: () => undefined,
      onState() {
        throw new Error('a defect');
      },
      onFailed: resolve,
    });
    expect(String(await promise)).toContain('gave up');
    await agent.stop();
  });

  describe('enrolment', () => {
    it('refuses an unknown token, and explains how to get one', async () => {
      const answer = await enrol(enrolment(`cgt_${'x'.repeat(32)}`, generateKeyPair()));
      expect(answer).toMatchObject({
        status: 401,
        body: { code: 'BAD_TOKEN', path: 'token', fix: expect.stringContaining('corpgrid tokens create') },
      });
    });

    it('accepts a token only as often as it allows, also concurrently', async () => {
      const token = await newToken(grid, 2);
      const answers = await Promise.all([1, 2, 3, 4].map(() => enrol(enrolment(token, generateKeyPair()))));
      expect(answers.map((answer) => answer.status).sort((a, b) => a - b)).toEqual([200, 200, 401, 401]);
      expect(answers.find((answer) => answer.status === 200)?.body).toEqual({
        device: expect.stringMatching(/^dev-[0-9a-z]{10}$/),
        gridKey: grid.gridKey,
      });
    });

    it('refuses a client that does not hold the key, without spending the token', async () => {
      const token = await newToken(grid);
      const [key, other] = [generateKeyPair(), generateKeyPair()];
      const good = enrolment(token, key);
      const bad = [
        { ...good, publicKey: other.publicKey },
        { ...good, proof: enrolment(token, other).proof },
        { ...good, name: 'another machine' },
        { ...good, proof: '00'.repeat(64) },
      ];
      for (const body of bad) expect(await enrol(body)).toMatchObject({ status: 400, body: { code: 'BAD_REQUEST', path: 'proof' } });
      // The neutral element of the curve, for which anyone could forge a signature.
      const small = { ...good, publicKey: `01${'00'.repeat(31)}` };
      expect(await enrol(small)).toMatchObject({ status: 400, body: { code: 'BAD_REQUEST', path: 'publicKey' } });
      expect(await enrol({ ...good, proof: 'abc' })).toMatchObject({ status: 400, body: { path: 'proof' } });
      expect(await enrol({ token })).toMatchObject({ status: 400, body: { code: 'BAD_REQUEST', path: 'publicKey' } });
      expect((await enrol(good)).status).toBe(200);
    });
  });

  describe('the link', () => {
    const address = (): URL => Object.assign(new URL('/agent', grid.url), { protocol: 'ws:' });

    interface Caller {
      readonly events: string[];
      readonly sockets: WebSocket[];
    }
    /** Connects as `device` with this key until the test ends. */
    function dial(device: string, key: KeyPair, options: { serverKey?: string; hello?: unknown } = {}): Caller {
      const events: string[] = [];
      const sockets: WebSocket[] = [];
      const hello: AgentHello = {
        capabilities: plainCapabilities(),
        vitals: UNKNOWN_VITALS,
        held: [],
        epochs: {},
        ...NOTHING_HELD,
      };
      const client = createLinkClient<ToAgent, FromAgent>({
        host: realHost(),
        connect: () => {
          const socket = new WebSocket(address(), { perMessageDeflate: false });
          sockets.push(socket);
          return wsSocket(socket);
        },
        peer: device,
        key,
        serverKey: options.serverKey ?? grid.gridKey,
        hello: () => options.hello ?? hello,
        decode: (raw) => raw as ToAgent,
        onOpen: () => void events.push('open'),
        onMessage: () => undefined,
        onSuspended: (reason) => void events.push(`suspended: ${reason}`),
        onRefused: (reason, final) => void events.push(final ? `refused permanently: ${reason}` : 'refused'),
      });
      onTestFinished(() => client.close());
      return { events, sockets };
    }

    it('reports the location that the agent was configured with', async () => {
      const { device } = await grid.startAgent('in-ulm', { environment: { CORPGRID_SITE: 'Ulm' } });
      await waitUntil('the grid sees the device', async () => (await grid.client.device(device)).state === 'present');
      expect((await grid.client.device(device)).site).toBe('Ulm');
      expect((await grid.corpgrid('devices', device)).stdout).toMatch(/SITE[\s\S]* Ulm /);
    });

    it('accepts an enrolled device', async () => {
      const key = generateKeyPair();
      const device = await enrolled(key);
      const { events } = dial(device, key);
      await waitUntil('the link is open', () => events.includes('open'));
      await waitUntil('the grid sees the device', async () => (await grid.client.device(device)).state === 'present');
    });

    it('refuses a device that is not enrolled, and finally does so permanently', async () => {
      const { events } = dial('dev-0000000000', generateKeyPair());
      await waitUntil('the agent is refused permanently', () => events.at(-1) === 'refused permanently: unauthenticated');
      expect(events).not.toContain('open');
    });

    it('refuses a key other than the enrolled one', async () => {
      const device = await enrolled(generateKeyPair());
      const { events } = dial(device, generateKeyPair());
      await waitUntil('the agent is refused permanently', () => events.at(-1) === 'refused permanently: unauthenticated');
      expect(events).not.toContain('open');
      expect((await grid.client.device(device)).state).toBe('enrolled');
    });

    it('disconnects a revoked device and refuses it afterwards', async () => {
      const key = generateKeyPair();
      const device = await enrolled(key);
      const { events } = dial(device, key);
      await waitUntil('the link is open', () => events.includes('open'));
      await waitUntil('the grid sees the device', async () => (await grid.client.device(device)).state === 'present');
      expect(await grid.client.deviceAction(device, 'revoke')).toMatchObject({ id: device, state: 'revoked' });
      await waitUntil('the agent is refused permanently', () => events.at(-1) === 'refused permanently: unauthenticated');
      expect(events.filter((event) => event === 'open')).toHaveLength(1);
      expect((await grid.client.device(device)).state).toBe('revoked');
    });

    it('does not talk to an agent that pinned another grid', async () => {
      const key = generateKeyPair();
      const { events } = dial(await enrolled(key), key, { serverKey: generateKeyPair().publicKey });
      await waitUntil('the agent disconnects', () => events.length > 0);
      expect(events[0]).toBe('refused');
      expect(events).not.toContain('open');
    });

    it('ends the session at an invalid hello, and stays open for others', async () => {
      const key = generateKeyPair();
      const device = await enrolled(key);
      const { events } = dial(device, key, { hello: { capabilities: 'many' } });
      await waitUntil('the session is ended', () => events.some((event) => event.startsWith('suspended')));
      expect(events.find((event) => event.startsWith('suspended'))).toContain('handshake is incompatible');
      expect((await grid.client.device(device)).state).toBe('enrolled');
    });

    it('disconnects a client that sends garbage, before or after the handshake', async () => {
      const rubbish: (string | Uint8Array)[] = [
        'hello',
        new Uint8Array(0),
        new Uint8Array(100).fill(0xff),
        new Uint8Array(3 * 1024 * 1024),
      ];
      for (const bytes of rubbish) {
        const socket = new WebSocket(address());
        const closed = new Promise<number>((resolve) => socket.on('close', resolve));
        socket.on('error', () => undefined);
        await new Promise((resolve) => socket.once('open', resolve));
        socket.send(bytes);
        expect(await closed).toBeGreaterThan(0);
      }
      const key = generateKeyPair();
      const { events, sockets } = dial(await enrolled(key), key);
      await waitUntil('the link is open', () => events.includes('open'));
      sockets.at(-1)?.send(Uint8Array.of(1, 2, 3));
      await waitUntil('the broken session is replaced', () => events.filter((event) => event === 'open').length === 2);
    });

    it('closes the socket on an upgrade to any other path', async () => {
      const socket = new WebSocket(Object.assign(new URL('/elsewhere', grid.url), { protocol: 'ws:' }));
      const error = await new Promise<Error>((resolve) => socket.once('error', resolve));
      expect(error.message).toMatch(/socket hang up|ECONNRESET|Unexpected server response/);
      expect((await call(grid.url, 'GET', '/healthz')).status).toBe(200);
    });

    it('neither crashes nor leaks a socket on an upgrade to an invalid URL', async () => {
      for (const target of ['//', 'http://[', '/a/../socket.io/']) {
        const socket = connect(Number(new URL(grid.url).port), '127.0.0.1');
        socket.write(`GET ${target} HTTP/1.1\r\nHost: grid\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n`);
        socket.on('error', () => undefined).resume();
        await once(socket, 'close');
        expect((await call(grid.url, 'GET', '/healthz')).status, target).toBe(200);
      }
    });
  });
});
