import { randomUUID } from 'node:crypto';

import * as fc from 'fast-check';
import { afterEach, describe, expect, it, onTestFinished } from 'vitest';
import { WebSocket } from 'ws';

import { AgentHello, commandsOf, FromAgent, NOTHING_HELD, type ToAgent } from '#contract/agent/agent-link.ts';
import type { EnrolReply } from '#contract/agent/enrolment.ts';
import { UNKNOWN_VITALS } from '#contract/agent/vitals.ts';
import { LEVEL } from '#contract/level.ts';
import { realHost } from '#runtime/host.ts';
import { generateKeyPair } from '#runtime/identity/keys.ts';
import { createLinkClient } from '#runtime/link/client.ts';
import { wsSocket } from '#runtime/link/ws-socket.ts';
import { acceptedBy, type KnownValues, mutated } from '#tests/support/fuzz.ts';

import { enrolRequest } from './resources.ts';
import type { Scene } from './scene.ts';

const FAST_POLL = { interval: 5 };

/** An enrolled device that sends whatever it is given. It holds a job's attempts and a completion, so that its messages refer to real work. */
async function faultyAgent(scene: Scene, givenHello?: unknown) {
  const key = generateKeyPair();
  const { device, gridKey } = (await scene.admin.post('/api/enrol', await enrolRequest(scene, key))) as EnrolReply;
  const received: ToAgent[] = [];
  const name = `faulty-${device}`;
  const capabilities = {
    agentVersion: 'faulty', level: LEVEL, hostname: name, site: name, os: 'linux', arch: 'x64', cores: 4, memoryBytes: 2 ** 40, slots: 4, gpus: [], sandbox: 'limited',
    kinds: ['wasm', 'inference'],
    models: [{ name, sha256: 'cd'.repeat(32), size: 1, contextSize: 4_096 }],
  }; // prettier-ignore
  let opened = 0;
  const link = createLinkClient<ToAgent, unknown>({
    host: realHost(),
    connect: () => wsSocket(new WebSocket(`${scene.url.replace('http', 'ws')}/agent`)),
    peer: device,
    key,
    serverKey: gridKey,
    hello: () =>
      (opened === 0 ? givenHello : undefined) ?? {
        capabilities,
        vitals: { ...UNKNOWN_VITALS, power: 'mains' },
        held: [],
        epochs: {},
        ...NOTHING_HELD,
      },
    decode: (raw) => raw as ToAgent,
    onOpen: () => void (opened += 1),
    onRefused: () => void (opened += 1),
    // The link does not send a hello with a reserved key, such as `__proto__`, and would try it for ever.
    onUnreachable: () => void (opened += givenHello === undefined ? 0 : 1),
    onMessage(message) {
      received.push(message);
      if (message.type === 'loadModel') link.send({ type: 'modelState', model: name, state: 'ready', memoryBytes: 1 });
    },
  });
  await expect.poll(() => opened, FAST_POLL).toBeGreaterThan(0);
  let marker = 0;

  return {
    send: (message: unknown): unknown => link.send(message),
    close: () => link.close(),
    /** Resolves when the coordinator has handled all earlier messages, or has ended their session and accepted a new one. */
    async settle(): Promise<void> {
      const load = (marker += 1) + 0.25;
      const reported = async (): Promise<number | null> => {
        link.send({ type: 'beat', load, memoryFreeBytes: 2 ** 40, running: 0 });
        return (await scene.admin.device(device)).load;
      };
      await expect.poll(reported, FAST_POLL).toBe(load);
    },
    /** Gets work, and returns the values that name it. */
    async work(): Promise<{ known: KnownValues; end(): Promise<void> }> {
      const job = randomUUID();
      const { merge: _merge, ...spec } = scene.job.spec;
      const changes = { shards: { count: 4 }, trust: { quorum: 1 }, maxFailures: 100, checkpoint: {}, constraints: { sites: [name] } };
      await scene.owner.post('/api/jobs', { id: job, spec: { ...spec, ...changes } });
      const leave = new AbortController();
      const completion = fetch(`${scene.url}/v1/completions`, {
        method: 'POST',
        headers: { authorization: `Bearer ${scene.keys.owner}`, 'content-type': 'application/json' },
        body: JSON.stringify({ model: name, prompt: 'a' }),
        signal: leave.signal,
      }).then(
        ({ status }) => status,
        () => 200,
      );
      const runs = () =>
        received.flatMap((message) => (message.type === 'runs' ? commandsOf(message) : message.type === 'run' ? [message] : []));
      const generations = () => received.flatMap((message) => (message.type === 'generate' ? [message.generation] : []));
      await expect.poll(() => received.map(({ type }) => type).join(), FAST_POLL).toMatch(/(?=.*run)(?=.*generate)/);
      const [run] = runs();
      return {
        known: { job: [job], fence: [run?.fence], shard: [run?.shard], generation: generations(), model: [name], from: [0] },
        async end() {
          leave.abort();
          expect(await completion).not.toBe(500);
          await scene.owner.post(`/api/jobs/${job}/cancel`).catch(() => undefined);
        },
      };
    },
  };
}

/** @param rounds sessions per type of message; each gets a few messages */
export async function linkSuite(sceneOf: () => Scene, rounds: number): Promise<void> {
  const seeds = await fc.sample(fc.integer(), { numRuns: rounds });

  describe('a faulty agent', () => {
    afterEach(() => expect(sceneOf().errors.splice(0), 'errors in the coordinator’s log').toEqual([]));

    const cases = FromAgent.options.flatMap((schema) => seeds.map((seed) => [schema.shape.type.value, seed, schema] as const));
    it.each(cases)('cannot crash the coordinator with %s messages (seed %i)', async (_type, seed, schema) => {
      const agent = await faultyAgent(sceneOf());
      onTestFinished(agent.close);
      await agent.settle();
      const work = await agent.work();
      const messages = await fc.sample(acceptedBy(schema, work.known), { numRuns: 8, seed });
      for (const message of messages) agent.send(message);
      await agent.settle();
      // A malformed message ends the session, so it goes last.
      for (const message of await fc.sample(mutated(messages[0]), { numRuns: 1, seed })) agent.send({ ...(message as object) });
      await agent.settle();
      await work.end();
    });

    it.each(seeds)('cannot crash the coordinator with its hello (seed %i)', async (seed) => {
      const scene = sceneOf();
      for (const hello of await fc.sample(acceptedBy(AgentHello), { numRuns: 4, seed })) {
        const agent = await faultyAgent(scene, hello);
        onTestFinished(agent.close);
        for (const path of ['/api/devices', '/api/cluster', '/api/models', '/v1/models']) await scene.admin.get(path);
        await agent.close();
      }
    });
  });
}
