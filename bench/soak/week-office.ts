import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';

import { connectSql } from '#runtime/database/sql-client.ts';
import { ROOT, version } from '#runtime/programs/locations.js';
import { background, sh } from '#tests/integration/deploy/steps.ts';
import { type GarageServer, startGarage } from '#tests/support/garage-server.ts';
import { writeTinyLlama } from '#tests/support/gguf/tiny-llama.ts';
import { type AgentProcess, type AgentStart, type Grid, type GridProcess, startGrid } from '#tests/support/grid.ts';
import { simulatedDesk } from '#tests/support/laptop.ts';
import { installRelease } from '#tests/support/release.ts';
import { createMachine, untilJoined } from '#tests/support/test-machine.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

import { killTree, startServers, stopMachine } from './cluster.ts';
import type { Logs } from './week-logs.ts';

const LAST_RELEASE = '87641a5f';
export const PEOPLE = { design: ['ana', 'ben', 'cleo'], research: ['dev', 'eva', 'finn'] } as const;
/** Each model repeats its text, in four tokens. */
export const MODELS = { up: ' one two three four', down: ' four three two one' };
/** The slow machine runs for a third of the time. */
const SLOW_MS = { stopped: 400, running: 200 };

/** Two coordinators, a server, a slow machine, two desktops and a machine from a join line. All start on the last release. */
export interface Office {
  readonly grid: Grid;
  readonly urls: readonly string[];
  readonly bucket: GarageServer['settings'];
  readonly programs: Readonly<Record<'old' | 'new', string>>;
  readonly desks: readonly { user(is: 'present' | 'away'): Promise<void> }[];
  readonly logs: Logs;
  /** The state folder of each machine. */
  readonly states: Readonly<Record<string, string>>;
  /** Small file systems, for the coordinators' data and for the state of `desk-2`. */
  readonly disks: Readonly<Record<'data' | 'desk', string>>;
  readonly slots: number;
  agent(name: string): AgentProcess;
  /** By the machine's name. */
  agentPids(): Record<string, number>;
  /** The names of the machines that are not full. */
  withFreeSlots(): Promise<string[]>;
  /** Runs a script with the coordinators' version and variables, and an admin key. */
  admin(script: string): Promise<string>;
  query<Row extends object>(statement: string): Promise<readonly Row[]>;
  coordinators(): GridProcess[];
  /** The steps of docs/operate/upgrades.md. */
  upgrade(): Promise<void>;
  /** Restarts a coordinator with daily backups, and waits for the first. */
  startBackups(): Promise<void>;
  /** Kills the coordinators, discards their database and files, and follows docs/operate/backup.md. They stay stopped. */
  loseAndRestore(): Promise<void>;
  startCoordinators(): Promise<void>;
  /** Waits until the temporary agents of the pool `spare` have retired. Its autoscaler runs from the upgrade on. */
  untilRetired(): Promise<void>;
}

/** Defines the command `corpgrid` for a script. */
export const withCli = (program: string, script: string): string => `corpgrid() { '${process.execPath}' '${program}' "$@"; }\n${script}`;

export const until = (what: string, check: () => boolean | Promise<boolean>): Promise<void> => waitUntil(what, check, 360_000, 500);

async function mountDisk(stack: AsyncDisposableStack, folder: string, name: string): Promise<string> {
  await sh(`mkdir ${name}; mount -t tmpfs -o size=1g,mode=0700 tmpfs ${name}`, folder);
  stack.defer(async () => void (await sh(`umount --lazy ${name}`, folder)));
  return path.join(folder, name);
}

/** Joins a machine that accepts updates with the key in the folder `release`. Its agent does not run as root. */
async function joinMachine(stack: AsyncDisposableStack, { grid, logs, admin }: Pick<Office, 'grid' | 'logs' | 'admin'>) {
  const token = await admin('corpgrid tokens create --json --updates "$(corpgrid release key --key-dir release)"');
  const { join } = JSON.parse(token) as { join: string };
  const machine = stack.adopt(createMachine(), (created) => created.end());
  const agent = logs.add('joined', machine.start(`${join} --no-service --name joined --while-in-use --slots 1 --models-disk 0`));
  await untilJoined(grid, 'joined', agent);
  return { pid: agent.pid, state: path.join(machine.folder, 'state') };
}

async function installPackage(folder: string): Promise<string> {
  await sh(`npm pack --silent --pack-destination '${folder}'`, ROOT);
  await sh('npm install --prefix . --prefer-offline --no-audit --no-fund ./corpgrid-*.tgz', folder);
  return path.join(folder, 'node_modules/corpgrid/dist/bin/corpgrid.js');
}

/** @param stack receives everything that has to be stopped */
export async function openOffice(stack: AsyncDisposableStack, logs: Logs): Promise<Office> {
  const { folder, database, ...servers } = await startServers(stack);
  const disks = { data: await mountDisk(stack, folder, 'data'), desk: await mountDisk(stack, folder, 'desk') };
  const backups = path.join(folder, 'backups');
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
  let program = programs.old;
  const grid = stack.adopt(await startGrid({ environment, program, logLevel: 'info', more: ['--data', disks.data] }), (started) =>
    started.end(),
  );
  logs.add('first-coordinator', grid.coordinator);
  let second = logs.add('second-coordinator', await grid.joinCoordinator({ program }));
  const urls = [grid.url, second.url];
  const login = { CORPGRID_URL: grid.url, CORPGRID_KEY: grid.adminKey, CORPGRID_CREDENTIALS: 'none' };
  const admin = (script: string): Promise<string> =>
    logs.start('admin', withCli(program, script), grid.folder, { ...environment, ...login }).stdout;
  async function startSecond(): Promise<void> {
    second = logs.add('second-coordinator', await grid.joinCoordinator({ program, port: new URL(second.url).port }));
  }
  async function startCoordinators(): Promise<void> {
    await grid.restartCoordinator({ program });
    logs.add('first-coordinator', grid.coordinator);
    await startSecond();
  }

  const desks = await Promise.all([1, 2].map((n) => simulatedDesk(path.join(folder, `desk-${n}`))));
  const machines: Record<string, AgentStart> = {
    server: { slots: 4, dedicated: true },
    slow: {},
    // Its own mounts let a program break on this machine alone.
    'desk-1': { ...desks[0]?.options, wrapper: ['unshare', '--mount'] },
    'desk-2': { ...desks[1]?.options, more: ['--state', disks.desk] },
  };
  const agents = new Map<string, AgentProcess>();
  async function startAgents(): Promise<void> {
    for (const [index, [name, options]] of Object.entries(machines).entries()) {
      const running = agents.get(name);
      agents.delete(name);
      await running?.stop();
      const url = (index % 2 === 0 ? urls : urls.toReversed()).join();
      const variables = { ...cache, ...options.environment };
      const started = await grid.startAgent(name, { slots: 2, threads: 1, ...options, url, program, environment: variables });
      agents.set(name, logs.add(name, started));
    }
  }
  await startAgents();
  const joined = await joinMachine(stack, { grid, logs, admin });
  stack.defer(slowDown(() => agents.get('slow')));

  for (const [name, recite] of Object.entries(MODELS)) {
    writeTinyLlama(path.join(grid.folder, `${name}.gguf`), { recite });
    await admin(`corpgrid models pull ./${name}.gguf --name ${name}`);
  }
  await admin('corpgrid builders add server');
  await grid.client.createPool({ name: 'office', tenants: ['*'] });
  for (const name of [...agents.keys(), 'joined']) await admin(`corpgrid devices set ${name} --pools office`);
  await grid.client.createPool({ name: 'servers', tenants: ['*'] });
  await admin('corpgrid devices set server --pools office,servers');
  for (const tenant of Object.keys(PEOPLE)) await admin(`corpgrid tenants set ${tenant} --create`);
  await grid.client.createPool({ name: 'spare', tenants: Object.keys(PEOPLE) });
  const { key: autoscalerKey } = await grid.client.createKey({ name: 'spare', role: 'autoscaler', pool: 'spare' });
  function startAutoscaler(): void {
    const cli = [process.execPath, program];
    const agent = [...cli, 'agent', '--dedicated', '--slots', '1', '--idle-exit', '5s', '--state', path.join(grid.folder, 'spare')];
    const env = { ...cache, CORPGRID_URL: urls.join(), CORPGRID_KEY: autoscalerKey };
    const autoscaler = background([...cli, 'pools', 'autoscale', 'spare', '--max', '1', '--', ...agent], { env });
    stack.adopt(logs.add('autoscaler', autoscaler), ({ pid }) => killTree(pid));
  }

  return {
    grid,
    urls,
    bucket,
    programs,
    desks,
    logs,
    disks,
    states: {
      ...Object.fromEntries(Object.keys(machines).map((name) => [name, path.join(grid.folder, name)])),
      'desk-2': disks.desk,
      joined: joined.state,
    },
    slots: (await grid.client.devices()).reduce((all, { slots }) => all + (slots ?? 0), 0),
    agent: (name) => agents.get(name) ?? assert.fail(`${name} does not run`),
    agentPids: () => ({ ...Object.fromEntries([...agents].map(([name, { pid }]) => [name, pid])), joined: joined.pid }),
    withFreeSlots: async () => (await grid.client.devices()).filter(({ running, slots }) => running < (slots ?? 1)).map(({ name }) => name),
    admin,
    coordinators: () => [grid.coordinator, second],
    query: (statement) => query(environment.DATABASE_URL, statement),
    startCoordinators,
    async upgrade() {
      await admin(`corpgrid db export grid.export --data '${disks.data}'`);
      await Promise.all([grid.coordinator.stop(), second.stop()]);
      program = programs.new;
      await startCoordinators();
      const versions = async () => (await grid.client.devices()).map(({ agentVersion }) => agentVersion);
      assert(!(await versions()).includes(version()), `the last release already has the version ${version()}`);
      await startAgents();
      assert.match(await admin('corpgrid release create agent.release --key-dir release; corpgrid update agent.release'), /1 updated/);
      await until('all agents have the new version', async () => (await versions()).every((found) => found === version()));
      startAutoscaler();
    },
    async startBackups() {
      await second.stop();
      Object.assign(environment, { CORPGRID_BACKUP: backups });
      await startSecond();
      await until('the coordinator has made a backup', () => second.output().includes('made a backup'));
    },
    async loseAndRestore() {
      await Promise.all([grid.coordinator.kill(), second.kill()]);
      await query(database.url, 'create database restored');
      environment.DATABASE_URL = Object.assign(new URL(database.url), { pathname: '/restored' }).href;
      await admin(`find '${disks.data}' -mindepth 1 -delete; corpgrid db restore '${backups}' --data '${disks.data}'`);
    },
    async untilRetired() {
      const haveRetired = async (): Promise<boolean> => !(await grid.client.devices()).some(({ temporary }) => temporary);
      await waitUntil('the temporary devices have retired', haveRetired, 120_000, 500);
    },
  };
}

async function query<Row extends object>(url: string, statement: string): Promise<readonly Row[]> {
  const sql = await connectSql(url, 10_000);
  try {
    return await sql.query<Row>(statement);
  } finally {
    await sql.close();
  }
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
