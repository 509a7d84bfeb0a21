import { randomBytes, randomUUID } from 'node:crypto';

import { expect } from 'vitest';

import { answersActor } from '#actors/audit/answers.actor.ts';
import { generationActor } from '#actors/generation/generation.actor.ts';
import { auditCoin } from '#actors/quorum/audit-coin.ts';
import type { Services } from '#actors/services.ts';
import { spawnGrid } from '#coordinator/grid.ts';
import type { GatewayArgs } from '#gateway/context.ts';
import { createGateway } from '#gateway/gateway.ts';
import type { CrashReport } from '#runtime/actor/crash-report.ts';
import { createSystem } from '#runtime/actor/system.ts';
import { createCommitQueue } from '#runtime/database/commit-queue.ts';
import { generateKeyPair } from '#runtime/identity/keys.ts';
import type { Log } from '#runtime/observe/log.ts';
import { createInProcessPresence } from '#runtime/presence/in-process-presence.ts';
import type { Change, Outcome } from '#store/changes.ts';
import { createMemoryStore } from '#tests/support/memory-store/memory-store.ts';
import type { Store } from '#store/store.ts';
import { SCRATCH } from '#tests/support/scratch.ts';

import { expectBalance } from './actors.ts';
import { type HastyHost, hastyHost } from './hasty-host.ts';
import { logRecord } from './log-record.ts';
import { memoryObjects } from './memory-objects.ts';
import { testVault } from './test-vault.ts';

const ASK = { timeoutMs: 10_000 };

/**
 * A coordinator in this process, assembled as in `coordinator/start-actors.ts`. It has real actors and a real gateway on sockets, but an
 * in-memory store and a clock that the test advances.
 */
export interface GridInTime {
  readonly host: HastyHost;
  readonly url: string;
  /** An API key with the submitter role. */
  readonly key: string;
  readonly newAdminKey: () => Promise<string>;
  readonly store: Store;
  readonly log: readonly string[];
  /** The log for agents in the same process. */
  readonly agentLog: Log;
  newToken(): Promise<string>;
  /** Closes the gateway and stops the actors. Throws if an actor has crashed, a message is unaccounted for, or anything has leaked. */
  end(): Promise<void>;
}

export async function startGridInTime(): Promise<GridInTime> {
  let url = '';
  const host = hastyHost(async () => (await fetch(`${url}/healthz`)).text());
  const store = createMemoryStore();
  const record = logRecord();
  const log: Log = { ...record, child: () => log };
  const commitQueue = createCommitQueue<Change, Outcome>({ host, commit: (batch) => store.commit(batch), maxBatch: 500, maxDelayMs: 10 });
  const presence = createInProcessPresence(host);
  const services: Services = { secrets: testVault(store),
    store, commitQueue, presence, log, objects: memoryObjects(), key: generateKeyPair(), retrying: (work) => work(), epochs: new Map(),
  }; // prettier-ignore
  const crashes: CrashReport[] = [];
  const system = createSystem({ name: 'coordinator', host, onCrash: (report) => crashes.push(report) });
  const audience = { job() {}, jobChanged() {}, jobsGone() {}, device() {} };
  const grid = spawnGrid(system, { services, audience, randomBytes });
  const { usageLog, tenants } = grid;
  presence.onDue((due) => void grid.devices.due(due));
  const generate: GatewayArgs['generate'] = (args) =>
    system.spawn({
      actor: generationActor,
      restart: 'temporary',
      args: { ...args, services, usageLog, answers, attemptId: randomUUID },
    });
  const answers = system.spawn({
    id: 'answers',
    actor: answersActor,
    restart: 'permanent',
    args: { services, auditShare: 0, coin: auditCoin, randomId: randomUUID, generate },
  });
  const gateway = await createGateway({
    maintenance: async () => ({ at: 0, disk: { freeBytes: 1, totalBytes: 1, isShort: false }, backup: null, certificateEndsAt: null }),
    diskFull: async () => null,
    ...grid,
    services,
    host,
    answers,
    generate,
    actors: system,
    recentCrashes: () => [],
    serveObject: undefined,
    uiFolder: '',
    packagesFolder: '',
    scratchFolder: SCRATCH,
    allowedOrigins: [],
    keepAnswersMs: 0,
    version: 'in time',
    randomId: randomUUID,
    randomBytes,
    // Services of endpoints that these tests do not use.
    ...({} as Pick<GatewayArgs, 'jobs' | 'deviceService' | 'modelDownloads' | 'retention' | 'revive' | 'lives'>),
  });
  url = `http://127.0.0.1:${await gateway.listen('127.0.0.1', 0)}`;
  const { key } = await tenants.createKey({ tenant: 't', name: 'a client', role: 'submitter' }, ASK);
  return {
    host,
    url,
    key,
    newAdminKey: async () => (await tenants.createKey({ tenant: 't', name: 'an admin', role: 'admin' }, ASK)).key,
    store,
    log: record.lines,
    agentLog: log,
    newToken: async () => (await tenants.createToken({ name: 'a machine', uses: 1, ttlSeconds: 300, trusted: true }, ASK)).token,
    async end() {
      await gateway.close();
      await system.shutdown();
      presence.close();
      await commitQueue.close();
      expectBalance(system);
      expect(system.inspect(), 'actors left').toMatchObject({ state: 'stopped', children: [] });
      expect(host.pendingTimers, 'timers left').toBe(0);
      if (crashes.length > 0) throw new Error(`actors crashed: ${JSON.stringify(crashes)}`);
    },
  };
}
