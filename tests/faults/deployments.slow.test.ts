import { readFileSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { stripTypeScriptTypes } from 'node:module';
import path from 'node:path';

import { expect, it, onTestFinished } from 'vitest';

import { deploymentId } from '#actors/deployment/deployment-service.ts';
import { Refusal } from '#runtime/actor/errors.ts';
import { openDatabase } from '#runtime/database/open-database.ts';
import { connectSql } from '#runtime/database/sql-client.ts';
import { createLog } from '#runtime/observe/log.ts';
import { seededRandom } from '#runtime/simulation/random.ts';
import { connect, type Deployment } from '#sdk/index.ts';
import { partitionOf } from '#store/rules/partition.ts';
import { Account, type AccountState, auditAccounts, OPENING_BALANCE } from '#tests/support/bank.ts';
import { writeTree } from '#tests/support/environments.ts';
import type { AgentProcess, Grid, GridProcess } from '#tests/support/grid.ts';
import { laptop } from '#tests/support/laptop.ts';
import { RUN_SEED, withinBudget } from '#tests/support/run-seed.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

import { startTestGrid, untilPresent } from './grid-under-test.ts';

/** The accounts of the simulation's scenario `bank`, on real grids. */

const FAULTS = Number(process.env['CORPGRID_BANK_FAULTS'] ?? 100);
const SEED = Number(process.env['CORPGRID_BANK_SEED'] ?? RUN_SEED);
const ACCOUNTS = ['a', 'b', 'c', 'd', 'e', 'f'];
/** Each fault strikes during a burst of operations, which the clients send one after another. */
const [CLIENTS, BURST] = [4, 32];
const PATIENT = { timeoutMs: 180_000 };

async function deployBank(grid: Grid, url = grid.url): Promise<Deployment> {
  const cwd = path.join(grid.folder, 'bank');
  const source = readFileSync(path.join(import.meta.dirname, '../support/bank.ts'), 'utf8');
  writeTree(cwd, { 'bank.mjs': stripTypeScriptTypes(source).replace('#sdk/actors.ts', 'corpgrid/actors') });
  const client = await connect({ url, key: grid.adminKey });
  return client.deploy({ module: 'bank.mjs', name: 'bank', cwd, environment: false, limits: { memoryMiB: 256 } });
}

/** Checks the total and every operation, once all timers have fired and all deposits have arrived. */
async function audit(bank: Deployment, done: readonly string[]): Promise<void> {
  await waitUntil('no message or timer is left', async () => {
    const status = await bank.status().catch(() => null);
    return status?.queued === 0 && status.timers === 0 && status.waiting === undefined;
  });
  const states: AccountState[] = [];
  const read = async (): Promise<void> => {
    for (const [n, id] of ACCOUNTS.entries()) states[n] = await bank.get(Account, id).read(undefined, PATIENT);
  };
  // The first reads are behind the turns of timers that have just fired.
  await read().then(read);
  expect(auditAccounts(states, done)).toEqual([]);
  expect(states.reduce((sum, { balance }) => sum + balance, 0)).toBe(ACCOUNTS.length * OPENING_BALANCE);
  expect(await bank.setAside()).toEqual([]);
}

it('an entity keeps its state when its machine is drained, paused, unplugged or killed in the middle of a turn', async () => {
  const grid = await startTestGrid();
  const machines = new Map<string, AgentProcess & Awaited<ReturnType<typeof laptop>>>();
  for (const name of ['one', 'two', 'three', 'four', 'five']) {
    const power = await laptop(path.join(grid.folder, `machine-${name}`));
    machines.set(name, { ...power, ...(await grid.startAgent(name, { systemRoot: power.systemRoot })) });
  }
  await untilPresent(grid, grid.agents.map(({ device }) => device)); // prettier-ignore
  const bank = await deployBank(grid);
  const holder = async (): Promise<string> => (await bank.entity('account', 'a')).deviceName ?? '';
  const transfer = (operation: string, ms: number) => bank.get(Account, 'a').transfer({ operation, to: 'a', amount: 1, ms }, PATIENT);
  const faults: Record<string, (name: string) => Promise<unknown> | undefined> = {
    drain: (name) => grid.corpgrid('drain', machines.get(name)?.device ?? ''),
    pause: (name) => grid.corpgrid('agent', 'pause', '--state', path.join(grid.folder, name)),
    unplug: (name) => machines.get(name)?.plug(0),
    kill: (name) => machines.get(name)?.kill(),
  };
  const done = ['first'];
  await transfer('first', 0);
  for (const [fault, strike] of Object.entries(faults)) {
    const before = await holder();
    const turn = transfer(fault, 3_000);
    await waitUntil('the turn has begun', async () => (await bank.entity('account', 'a')).queued > 0);
    await strike(before);
    await turn;
    done.push(fault);
    await waitUntil(`the entity has moved after the ${fault}`, async () => {
      await bank.get(Account, 'a').read(undefined, PATIENT);
      return (await holder()) !== before;
    });
  }
  await audit(bank, done);
});

it('timers fire and idempotency keys hold after a restart of everything, and after an export and an import', async () => {
  const grid = await startTestGrid();
  let agent = await grid.startAgent('desk');
  const bank = await deployBank(grid);
  const transfer = () => bank.get(Account, 'a').transfer({ operation: 'now', to: 'b', amount: 5, ms: 0 }, { idempotencyKey: 'k' });
  const reply = await transfer();
  await bank.get(Account, 'a').transferLater({ operation: 'later', to: 'c', amount: 7, ms: 5_000 });
  await bank.get(Account, 'a').read();
  await agent.kill();
  await bank.get(Account, 'b').transferLater({ operation: 'queued', to: 'c', amount: 1, ms: 0 });
  const [data, file] = [path.join(grid.folder, 'data'), path.join(grid.folder, 'grid.export')];
  expect(await grid.corpgrid('db', 'export', file, '--data', data)).toMatchObject({ code: 0 });

  async function restartAndAudit(): Promise<void> {
    await grid.restartCoordinator();
    agent = await grid.startAgent('desk');
    expect(await transfer()).toBe(reply);
    await audit(bank, ['now', 'later', 'queued']);
    expect((await bank.get(Account, 'c').read()).balance).toBe(OPENING_BALANCE + 8);
  }
  await grid.coordinator.stop();
  await restartAndAudit();

  await Promise.all([agent.stop(), grid.coordinator.stop()]);
  await rm(data, { recursive: true });
  expect(await grid.corpgrid('db', 'import', file, '--data', data)).toMatchObject({ code: 0 });
  await restartAndAudit();
});

interface Member {
  process: GridProcess;
  /** The URL of a coordinator, or the device of an agent. */
  readonly name: string;
  readonly restart: () => Promise<GridProcess>;
}

/** Two coordinators on one database, and three agents that know both. */
async function startCluster() {
  const database = await openDatabase({ dataFolder: await temporaryFolder('bank'), log: createLog('test', 'error') });
  const sql = await connectSql(database.url, 30_000);
  onTestFinished(() => sql.close().then(() => database.close()));
  const grid = await startTestGrid({ environment: { DATABASE_URL: database.url } });
  const second = await grid.joinCoordinator();
  const coordinators: Member[] = [
    { name: grid.url, process: grid.coordinator, restart: () => grid.restartCoordinator().then(() => grid.coordinator) },
    { name: second.url, process: second, restart: () => grid.joinCoordinator({ port: new URL(second.url).port }) },
  ];
  const urls = [`${grid.url},${second.url}`, `${second.url},${grid.url}`];
  const agents: Member[] = [];
  for (let n = 0; n < 3; n++) {
    const restart = () => grid.startAgent(`machine-${n}`, { url: urls[n % 2] ?? '' });
    const process = await restart();
    agents.push({ name: process.device, process, restart });
  }
  const partition = partitionOf(deploymentId({ tenant: 'default', name: 'bank' }));
  /** The coordinator that owns the deployment, and the agent that computed its last turn. */
  async function inCharge(): Promise<{ coordinator: Member | undefined; agent: Member | undefined }> {
    const [row] = await sql.query<{ address: string | null; device: string | null }>(`
      select (select n.address from partitions p join cluster_nodes n on n.id = p.coordinator where p.id = ${partition}),
        (select device from deployment_entities order by active_at desc limit 1)
    `);
    const port = URL.parse(row?.address ?? '')?.port;
    return {
      coordinator: coordinators.find(({ name }) => new URL(name).port === port),
      agent: agents.find(({ name }) => name === row?.device),
    };
  }
  return { grid, urls, coordinators, agents, inCharge };
}

it(
  `the bank keeps its total and applies each acknowledged call once through ${FAULTS} kills and freezes (seed ${SEED})`,
  { timeout: 120_000 + FAULTS * 60_000 },
  async () => {
    const random = seededRandom(SEED);
    const pick = <T>(list: readonly T[]): T => list[Math.floor(random() * list.length)] as T;
    const { grid, urls, coordinators, agents, inCharge } = await startCluster();
    const bank = await deployBank(grid, urls[0]);
    const handles = [bank, (await connect({ url: urls[1] ?? '', key: grid.adminKey })).deployments.get('bank')];
    const done: string[] = [];
    const struck: Record<string, number> = {};

    async function operate(handle: Deployment, operation: string): Promise<void> {
      const message = pick(['transfer', 'transfer', 'transferLater', 'countAt'] as const);
      const ms = message === 'transferLater' ? random() * 2_000 : pick([0, 0, 0, 20, 300]);
      const transfer = { operation, to: pick(ACCOUNTS), amount: 1 + Math.floor(random() * 40), ms };
      try {
        await handle.get(Account, pick(ACCOUNTS))[message](transfer, PATIENT);
        done.push(operation);
      } catch (error) {
        if (!Refusal.is(error) || !['NO_FUNDS', 'ASK_CYCLE'].includes(error.code)) throw error;
      }
    }

    let faults = 0;
    for (const fault of withinBudget(Array.from({ length: FAULTS }).keys())) {
      faults += 1;
      const role = pick(['agent', 'coordinator'] as const);
      // A short freeze may end before or after the takeover. A long one lasts until the others have done the rest of the burst.
      const how = pick(['kill', 'kill', 'short freeze', 'long freeze'] as const);
      const strikesAfter = 1 + Math.floor(random() * (BURST / 2));
      const underWay = Promise.withResolvers<void>();
      let [begun, ended] = [0, 0];
      const burst = Promise.all(
        Array.from({ length: CLIENTS }, async (_, client) => {
          while (begun < BURST) {
            await operate(handles[client % 2] ?? bank, `${fault}.${begun++}`);
            if ((ended += 1) === strikesAfter) underWay.resolve();
          }
        }),
      );
      await Promise.race([underWay.promise, burst]);
      const chief = (await inCharge())[role];
      const victim = (random() < 0.75 ? chief : undefined) ?? pick(role === 'agent' ? agents : coordinators);
      const kind = `${how} of ${victim === chief ? 'the active' : 'another'} ${role}`;
      struck[kind] = (struck[kind] ?? 0) + 1;
      if (how === 'kill') {
        await victim.process.kill();
        const restart = async (): Promise<void> => void (victim.process = await victim.restart());
        await (random() < 0.5 ? burst.then(restart) : Promise.all([burst, restart()]));
        continue;
      }
      victim.process.freeze();
      const thawing = how === 'short freeze' ? setTimeout(() => victim.process.thaw(), random() * 6_000) : undefined;
      await burst.finally(() => {
        clearTimeout(thawing);
        victim.process.thaw();
      });
    }
    await audit(bank, done);
    console.log(`${done.length} operations were applied, and ${faults * BURST - done.length} refused`, struck);
    expect(done.length).toBeGreaterThan((faults * BURST) / 2);
  },
);
