import { randomBytes } from 'node:crypto';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';

import { ROOT } from '#runtime/programs/locations.js';
import { background, sh } from '#tests/integration/deploy/steps.ts';
import { type GarageServer, startGarage } from '#tests/support/garage-server.ts';
import { writeTinyLlama } from '#tests/support/gguf/tiny-llama.ts';
import { type AgentProcess, type AgentStart, type Grid, type GridProcess, startGrid } from '#tests/support/grid.ts';
import { simulatedDesk } from '#tests/support/laptop.ts';
import { installRelease } from '#tests/support/release.ts';
import { connectSql } from '#runtime/database/sql-client.ts';

import { startServers, stopMachine } from './cluster.ts';

const LAST_RELEASE = '1eaf9045';
export const TENANTS = ['design', 'research'];
/** Each model repeats its text, in four tokens. */
export const MODELS = { up: ' one two three four', down: ' four three two one' };
/** The slow machine runs for a third of the time. */
const SLOW_MS = { stopped: 400, running: 200 };

/** Two coordinators, a server, a slow machine and two desktops. All start on the last release. */
export interface Office {
  readonly grid: Grid;
  readonly urls: readonly string[];
  readonly bucket: GarageServer['settings'];
  readonly programs: Readonly<Record<'old' | 'new', string>>;
  readonly desks: readonly { user(is: 'present' | 'away'): Promise<void> }[];
  readonly agents: ReadonlyMap<string, AgentProcess>;
  query<Row extends object>(statement: string): Promise<readonly Row[]>;
  coordinators(): GridProcess[];
  /** The steps of docs/operate/upgrades.md. */
  upgradeCoordinators(): Promise<void>;
  upgradeAgents(): Promise<void>;
  /** Gives the pool `spare` temporary agents. */
  startAutoscaler(): Promise<void>;
}

/** Defines the command `corpgrid` for a script. */
export const withCli = (program: string, script: string): string => `corpgrid() { '${process.execPath}' '${program}' "$@"; }\n${script}`;

async function installPackage(folder: string): Promise<string> {
  await sh(`npm pack --silent --pack-destination '${folder}'`, ROOT);
  await sh('npm install --prefix . --no-audit --no-fund ./corpgrid-*.tgz', folder);
  return path.join(folder, 'node_modules/corpgrid/dist/bin/corpgrid.js');
}

/** @param stack receives everything that has to be stopped */
export async function openOffice(stack: AsyncDisposableStack): Promise<Office> {
  const { folder, database, ...servers } = await startServers(stack);
  const programs = { old: installRelease(LAST_RELEASE), new: await installPackage(folder) };
  const { settings: bucket } = stack.adopt(await startGarage(), (garage) => garage.end());
  const bucketHost = new URL(bucket.endpoint).host;
  const cache = { CORPGRID_CACHE_DIR: path.join(folder, 'cache') };
  const environment = {
    ...servers.environment,
    ...cache,
    CORPGRID_BUCKET_HOSTS: bucketHost,
    CORPGRID_SECRETS_KEY: randomBytes(32).toString('base64'),
  };
  const grid = stack.adopt(await startGrid({ environment, program: programs.old }), (started) => started.end());
  let second = await grid.joinCoordinator({ program: programs.old });
  const urls = [grid.url, second.url];
  const admin = (program: string, script: string): Promise<string> =>
    sh(withCli(program, script), grid.folder, { ...environment, CORPGRID_URL: grid.url, CORPGRID_KEY: grid.adminKey });

  const desks = await Promise.all([1, 2].map((n) => simulatedDesk(path.join(folder, `desk-${n}`))));
  const machines: Record<string, AgentStart> = {
    server: { slots: 4, dedicated: true },
    slow: {},
    ...Object.fromEntries(desks.map(({ options }, index) => [`desk-${index + 1}`, options])),
  };
  const agents = new Map<string, AgentProcess>();
  async function startAgents(program: string): Promise<void> {
    for (const [index, [name, options]] of Object.entries(machines).entries()) {
      const running = agents.get(name);
      agents.delete(name);
      await running?.stop();
      const url = (index % 2 === 0 ? urls : urls.toReversed()).join();
      const variables = { ...cache, ...options.environment };
      agents.set(name, await grid.startAgent(name, { slots: 2, threads: 1, ...options, url, program, environment: variables }));
    }
  }
  await startAgents(programs.old);
  stack.defer(slowDown(() => agents.get('slow')));

  for (const [name, recite] of Object.entries(MODELS)) {
    writeTinyLlama(path.join(grid.folder, `${name}.gguf`), { recite });
    await admin(programs.old, `corpgrid models pull ./${name}.gguf --name ${name}`);
  }
  await admin(programs.old, 'corpgrid builders add server');

  return {
    grid,
    urls,
    bucket,
    programs,
    desks,
    agents,
    coordinators: () => [grid.coordinator, second],
    async query<Row extends object>(statement: string) {
      const sql = await connectSql(database.url, 10_000);
      try {
        return await sql.query<Row>(statement);
      } finally {
        await sql.close();
      }
    },
    async upgradeCoordinators() {
      await admin(programs.old, 'mkdir -m 700 backup; corpgrid db export backup/grid.export --data data; cp -Rp data/keys backup/keys');
      await Promise.all([grid.coordinator.stop(), second.stop()]);
      await grid.restartCoordinator({ program: programs.new });
      second = await grid.joinCoordinator({ program: programs.new, port: new URL(second.url).port });
    },
    upgradeAgents: () => startAgents(programs.new),
    async startAutoscaler() {
      await grid.client.createPool({ name: 'spare', tenants: TENANTS });
      const key = await admin(programs.new, 'corpgrid keys create spare --role autoscaler --pool spare');
      const cli = [process.execPath, programs.new];
      const agent = [...cli, 'agent', '--dedicated', '--slots', '1', '--idle-exit', '5s', '--state', path.join(grid.folder, 'spare')];
      const env = { ...cache, CORPGRID_URL: urls.join(), CORPGRID_KEY: key };
      stack.adopt(background([...cli, 'pools', 'autoscale', 'spare', '--max', '1', '--', ...agent], { env }), (started) => started.stop());
    },
  };
}

/** Returns a function that ends this. */
function slowDown(machine: () => GridProcess | undefined): () => Promise<void> {
  const ended = new AbortController();
  async function repeat(): Promise<void> {
    while (!ended.signal.aborted) {
      const agent = machine();
      if (agent !== undefined) await stopMachine(agent, SLOW_MS.stopped);
      await sleep(SLOW_MS.running);
    }
  }
  const repeating = repeat();
  return () => (ended.abort(), repeating);
}
