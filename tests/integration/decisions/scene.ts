import { randomUUID } from 'node:crypto';
import path from 'node:path';

import { expect, onTestFinished } from 'vitest';

import { enrolBytes } from '#contract/agent/enrolment.ts';
import { toHex } from '#contract/hex.ts';
import { openDatabase } from '#runtime/database/open-database.ts';
import { connectSql } from '#runtime/database/sql-client.ts';
import { generateKeyPair, type KeyPair } from '#runtime/identity/keys.ts';
import { createLog } from '#runtime/observe/log.ts';
import { seededRandom } from '#runtime/simulation/random.ts';
import { startTestGrid } from '#tests/faults/grid-under-test.ts';
import { upload } from '#tests/integration/gateway/visitors.ts';
import { serveFile } from '#tests/support/file-server.ts';
import { addMigratedDatabase } from '#tests/support/fixtures.ts';
import { encodeGguf } from '#tests/support/gguf/gguf-writer.ts';
import { tinyLlama, writeTinyLlama } from '#tests/support/gguf/tiny-llama.ts';
import type { AgentProcess } from '#tests/support/grid.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

/** `worker` takes work, and its owner offers the model `OWN_MODEL`. `desk` is the machine that gets drained. */
const AGENTS = ['worker', 'desk'] as const;
type AgentName = (typeof AGENTS)[number];
export const OWN_MODEL = 'owned';

export interface Restart {
  readonly of: 'agents' | 'coordinator' | 'everything';
  readonly by: 'stop' | 'kill';
}

export type Scene = Awaited<ReturnType<typeof startScene>>;

/** A real coordinator with PostgreSQL and two real agents, which end with the test. */
export async function startScene(seed: number) {
  const random = seededRandom(seed);
  const folder = await temporaryFolder('decisions');
  await addMigratedDatabase(folder);
  const database = await openDatabase({ dataFolder: folder, log: createLog('test', 'error') });
  const sql = await connectSql(database.url, 30_000);
  onTestFinished(() => sql.close().then(() => database.close()));
  const hub = await serveFile(encodeGguf(tinyLlama({ seed: 1 })));
  onTestFinished(() => hub.close());
  const grid = await startTestGrid({ environment: { DATABASE_URL: database.url, HF_ENDPOINT: hub.url } });
  const admin = grid.client;
  const ownFile = path.join(folder, `${OWN_MODEL}.gguf`);
  writeTinyLlama(ownFile, { seed: 2 });

  const agents = new Map<AgentName, AgentProcess>();
  const agent = (name: AgentName): AgentProcess => agents.get(name) ?? expect.fail(`${name} has not started`);
  const startAgent = async (name: AgentName): Promise<void> =>
    void agents.set(name, await grid.startAgent(name, { slots: 2, ...(name === 'worker' && { models: [ownFile] }) }));

  async function sessionEpochs(): Promise<Map<string, number>> {
    const rows = await sql.query<{ id: string; epoch: number }>('select id, session_epoch::int as epoch from devices');
    return new Map(rows.map(({ id, epoch }) => [id, epoch]));
  }

  /** Runs `restart`, and waits until these agents have new sessions whose offers the grid has processed. */
  async function reconnecting(names: readonly AgentName[], restart: () => Promise<unknown>): Promise<void> {
    const before = await sessionEpochs();
    await restart();
    await waitUntil('the agents are connected', async () => {
      const [epochs, { ledgers }, models] = await Promise.all([sessionEpochs(), admin.cluster(), admin.models()]);
      const isBack = ({ device }: AgentProcess): boolean =>
        (epochs.get(device) ?? 0) > (before.get(device) ?? 0) && ledgers.some((ledger) => ledger.device === device);
      return names.map(agent).every(isBack) && models.some(({ name, replicas }) => name === OWN_MODEL && replicas.length > 0);
    });
  }
  await reconnecting(AGENTS, () => Promise.all(AGENTS.map(startAgent)));

  let names = 0;
  const int = (min: number, max: number): number => min + Math.floor(random() * (max - min + 1));
  const enrolRequest = (token: string, key: KeyPair = generateKeyPair()) => {
    const request = { token, publicKey: key.publicKey, name: 'spare' };
    return { ...request, proof: toHex(key.sign(enrolBytes(request))) };
  };
  const newToken = async (): Promise<string> => (await admin.post<{ token: string }>('/api/tokens', {})).token;

  return {
    grid,
    admin,
    /** For what only a long history produces, such as a quarantine. */
    sql,
    hub,
    random,
    int,
    flag: (): boolean => random() < 0.5,
    /** A name that nothing else in the grid has. */
    name: (): string => `n${(names += 1)}-${int(0, 999)}`,
    device: (name: AgentName): string => agent(name).device,
    newToken,
    enrolRequest,
    /** Enrolled, and never connected. */
    spareDevice: async (key?: KeyPair): Promise<string> =>
      (await admin.post<{ device: string }>('/api/enrol', enrolRequest(await newToken(), key))).device,
    modelFile: (modelSeed = 3) => upload(admin, encodeGguf(tinyLlama({ seed: modelSeed }))),
    /** A job that no machine can run, so it stays open. */
    submission: (fields: object = {}) => ({
      id: randomUUID(),
      spec: { version: 1, name: 'waits', run: ['true'], shards: { count: 1 }, constraints: { sites: ['nowhere'] }, ...fields },
    }),

    whileOffline: (name: AgentName, act: () => Promise<unknown>): Promise<void> =>
      reconnecting([name], async () => {
        await agent(name).stop();
        await act();
        await startAgent(name);
      }),

    restart: ({ of, by }: Restart): Promise<void> =>
      reconnecting(AGENTS, async () => {
        if (of !== 'coordinator') await Promise.all(AGENTS.map((name) => agent(name)[by]()));
        if (of !== 'agents') await grid.coordinator[by]().then(() => grid.restartCoordinator());
        if (of !== 'coordinator') await Promise.all(AGENTS.map(startAgent));
      }),
  };
}
