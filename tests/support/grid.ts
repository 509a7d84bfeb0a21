import { spawn, type ChildProcess } from 'node:child_process';
import { mkdir, mkdtemp, rm, symlink } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import path from 'node:path';

import { nodeFlags } from '#bin/launcher/node-flags.js';
import { createGridClient, type GridClient } from '#sdk/client/grid-client.ts';

import { addMigratedDatabase, copy } from './fixtures.ts';
import { type PlainClient, plainClient } from './plain-client.ts';
import { pidOf } from './process-list.ts';
import { CORPGRID, type Ended, runCorpgrid } from './run-corpgrid.ts';
import { SCRATCH } from './scratch.ts';

/** The timeout for a process to report that it is ready. It is generous, because CI machines are slow and busy. */
const READY_MS = 60_000;
/** The timeout for a graceful stop. It fails with the process's output, which is more useful than a test timeout. */
const END_MS = 120_000;

export const WITHOUT_NAMESPACES = ['perl', path.join(import.meta.dirname, 'without-namespaces.pl')];

/** One process of a real grid. */
export interface GridProcess {
  readonly pid: number;
  /** Its stdout and stderr so far. */
  output(): string;
  /** Sends SIGKILL, to simulate a power failure. */
  kill(): Promise<void>;
  /** Sends SIGTERM and returns the exit code. @throws with the process's output if it had to be killed */
  stop(): Promise<number | null>;
  freeze(): void;
  thaw(): void;
}

export interface AgentProcess extends GridProcess {
  readonly name: string;
  readonly device: string;
}

/** A real grid of real processes in a folder of its own. `end` stops all of them and removes the folder. */
export interface Grid {
  readonly folder: string;
  readonly url: string;
  /** Undefined without TLS. */
  readonly pin: string | undefined;
  readonly adminKey: string;
  readonly gridKey: string;
  readonly client: GridClient;
  /** Also works while the coordinator is an earlier release. */
  readonly plainClient: PlainClient;
  readonly coordinator: GridProcess;
  readonly agents: readonly AgentProcess[];
  /** Starts an agent. A name that was used before restarts the same device. */
  startAgent(name: string, options?: AgentStart): Promise<AgentProcess>;
  /** Starts the coordinator again on the same data and port, after it was killed or stopped. */
  restartCoordinator(options?: Pick<GridOptions, 'program'>): Promise<void>;
  /**
   * Starts another coordinator on the same database, with its own address. If objects are on disk, it must share the first one's folder.
   */
  joinCoordinator(options?: {
    readonly folder?: string;
    readonly port?: string;
    readonly more?: readonly string[];
    readonly program?: string;
  }): Promise<GridProcess & { readonly url: string }>;
  /** A command of the CLI, run to its end against this grid. */
  corpgrid(...args: string[]): Promise<Ended>;
  end(): Promise<void>;
}

export interface AgentStart {
  /** The command that starts the agent. */
  readonly wrapper?: readonly string[];
  readonly slots?: number;
  readonly models?: readonly string[];
  /** The context size of each generation, and the number of concurrent generations. */
  readonly contextSize?: number;
  readonly sequences?: number;
  /** Starts it without namespaces, and with `--sandbox own`. It joins the pool `own`, which admits only the tenant `default`. */
  readonly own?: boolean;
  /** It yields to the user that `systemRoot` shows. */
  readonly hasUser?: boolean;
  /** Runs its models at normal priority. */
  readonly dedicated?: boolean;
  /** The CPU threads for each model. */
  readonly threads?: number;
  /** Further arguments of the command. */
  readonly more?: readonly string[];
  /** A fake root folder that contains the machine's /sys. */
  readonly systemRoot?: string;
  /** Added to this process's environment. */
  readonly environment?: Record<string, string>;
  /** The URL to use instead of the grid's, such as that of a fault-injecting proxy. */
  readonly url?: string;
  /** The `bin/corpgrid.ts` of another release. */
  readonly program?: string;
}

interface Ready {
  url: string;
  pin?: string | null;
  adminKey: string | null;
  gridKey: string;
}

/** `onSpawned` receives the process before it is ready, so that a caller that gives up meanwhile can still stop it. */
function start(
  { program = CORPGRID, args, wrapper = [] }: { program: string | undefined; args: string[]; wrapper: readonly string[] | undefined },
  env: Record<string, string>,
  isReady: (stdout: string) => boolean,
  onSpawned: (process: GridProcess) => void,
): Promise<GridProcess & { stdout(): string }> {
  const [file = '', ...rest] = [...wrapper, process.execPath, ...nodeFlags(args), program, ...args];
  const child: ChildProcess = spawn(file, rest, {
    stdio: ['ignore', 'pipe', 'pipe'],
    env: { ...process.env, CORPGRID_CREDENTIALS: 'none', ...env },
  });
  let stdout = '';
  let all = '';
  const ended = new Promise<number | null>((resolve) => child.once('exit', (code) => resolve(code)));
  const handle = {
    pid: pidOf(child),
    stdout: () => stdout,
    output: () => all,
    async kill() {
      child.kill('SIGKILL');
      await ended;
    },
    async stop() {
      if (child.exitCode !== null || child.signalCode !== null) return child.exitCode;
      // A frozen process handles SIGTERM only after SIGCONT.
      child.kill('SIGCONT');
      child.kill('SIGTERM');
      let hangs = false;
      const limit = setTimeout(() => (hangs = child.kill('SIGKILL')), END_MS);
      const code = await ended;
      clearTimeout(limit);
      if (hangs) throw new Error(`corpgrid ${args.join(' ')} did not end within ${END_MS} ms:\n${all}`);
      return code;
    },
    freeze: () => void child.kill('SIGSTOP'),
    thaw: () => void child.kill('SIGCONT'),
  };
  onSpawned(handle);
  return new Promise((resolve, reject) => {
    const timer = setTimeout(() => fail(`was not ready after ${READY_MS} ms`), READY_MS);
    function fail(why: string): void {
      clearTimeout(timer);
      child.kill('SIGKILL');
      reject(new Error(`corpgrid ${args[0]} ${why}:\n${all}`));
    }
    child.stdout?.on('data', (chunk: Buffer) => {
      stdout += chunk.toString();
      all += chunk.toString();
      if (isReady(stdout)) {
        clearTimeout(timer);
        resolve(handle);
      }
    });
    child.stderr?.on('data', (chunk: Buffer) => void (all += chunk.toString()));
    child.once('exit', (code) => fail(`ended with ${code}`));
    child.once('error', (error) => fail(error.message));
  });
}

async function createOwnToken(client: GridClient): Promise<string> {
  await client.post('/api/pools', { name: 'own', tenants: ['default'] });
  return ((await client.post('/api/tokens', { name: 'own machines', uses: 100, pools: ['own'] })) as { token: string }).token;
}

export interface GridOptions {
  readonly ui?: boolean;
  /** Default: a free one. */
  readonly port?: number;
  readonly logLevel?: string;
  readonly withAgent?: boolean;
  /** The command that starts the coordinator, such as `WITHOUT_NAMESPACES`. */
  readonly wrapper?: readonly string[];
  /** Further options of `corpgrid up`. */
  readonly more?: readonly string[];
  /** Added to the coordinator's environment, for example to use external servers instead of the embedded ones. */
  readonly environment?: Record<string, string>;
  /** The `bin/corpgrid.ts` of another release, for the first coordinator. */
  readonly program?: string;
  /** The grid starts with a copy of the data folder of a stopped one. */
  readonly copyOf?: { readonly data: string; readonly adminKey: string };
}

export async function startGrid(options: GridOptions = {}): Promise<Grid> {
  const folder = await mkdtemp(path.join(tmpdir(), 'corpgrid-'));
  if (options.copyOf !== undefined) await copy(options.copyOf.data, path.join(folder, 'data'));
  const scratch = path.join(SCRATCH, path.basename(folder));
  if (options.copyOf === undefined && process.env['TEST_SCRATCH'] !== undefined) {
    await mkdir(scratch, { mode: 0o700 });
    await symlink(scratch, path.join(folder, 'data'));
  }
  const isPlain = (options.copyOf ?? options.program ?? options.wrapper ?? options.environment?.['DATABASE_URL']) === undefined;
  if (isPlain) await addMigratedDatabase(path.join(folder, 'data'));
  async function removeFiles(): Promise<void> {
    for (const each of [folder, scratch]) await rm(each, { recursive: true, force: true });
  }
  const logLevel = options.logLevel ?? 'warn';
  const processes = new Set<GridProcess>();
  const agents: AgentProcess[] = [];
  let port = String(options.port ?? 0);
  let token: string | null = null;
  let ownToken: Promise<string> | undefined;
  let over = false;

  function keep(process: GridProcess): void {
    processes.add(process);
    // The process was started after `end` was called.
    if (over) void process.kill();
  }

  async function startCoordinator(
    program: string | undefined,
    at = port,
    data = 'data',
    more = options.more ?? [],
  ): Promise<{ ready: Ready; process: GridProcess }> {
    const flags = [...(options.ui === true ? [] : ['--no-ui']), ...(options.withAgent === true ? ['--with-agent'] : [])];
    const args = ['up', '--json', '--data', path.join(folder, data), '--port', at, '--log', logLevel, ...flags, ...more];
    const started = await start(
      { program, args, wrapper: options.wrapper },
      options.environment ?? {},
      (out) => out.trimEnd().endsWith('}'),
      keep,
    );
    const ready = JSON.parse(started.stdout()) as Ready;
    if (port === '0') port = new URL(ready.url).port;
    return { ready, process: started };
  }

  async function cleanUp(): Promise<void> {
    over = true;
    // Agents stop first, so that they can disconnect cleanly from a running coordinator.
    const hung: unknown[] = [];
    for (const process of [...processes].toReversed()) await process.stop().catch((error: unknown) => hung.push(error));
    await removeFiles();
    if (hung.length > 0) throw hung[0];
  }

  const first = await startCoordinator(options.program).catch(async (error: unknown) => {
    await removeFiles();
    throw error;
  });
  let coordinator = first.process;
  const { url, gridKey } = first.ready;
  const adminKey = first.ready.adminKey ?? options.copyOf?.adminKey ?? '';
  const pin = first.ready.pin ?? undefined;
  const pinned = pin === undefined ? {} : { CORPGRID_PIN: pin };
  const client = createGridClient({ url, key: adminKey, pin });
  const plain = plainClient(url, adminKey);

  return {
    folder,
    url,
    pin,
    adminKey,
    gridKey,
    client,
    plainClient: plain,
    agents,
    get coordinator() {
      return coordinator;
    },
    async startAgent(
      name,
      {
        slots = 1,
        models = [],
        more = [],
        contextSize,
        sequences,
        dedicated,
        own = false,
        wrapper = own ? WITHOUT_NAMESPACES : [],
        hasUser = false,
        threads,
        systemRoot,
        environment,
        url: address = url,
        program,
      } = {},
    ) {
      token ??= (await plain.post<{ token: string }>('/api/tokens', { name: 'test machines', uses: 100 })).token;
      const args = [
        'agent',
        ...(hasUser ? [] : ['--while-in-use']),
        '--url',
        address,
        '--name',
        name,
        '--state',
        path.join(folder, name),
        '--slots',
        String(slots),
        '--log',
        logLevel,
      ];
      args.push(...more);
      if (own) args.push('--sandbox', 'own');
      if (contextSize !== undefined) args.push('--context-size', String(contextSize));
      if (dedicated === true) args.push('--dedicated');
      if (sequences !== undefined) args.push('--sequences', String(sequences));
      if (threads !== undefined) args.push('--threads', String(threads));
      if (models.length > 0) args.push('--models', ...models);
      const env = {
        CORPGRID_TOKEN: own ? await (ownToken ??= createOwnToken(client)) : token,
        ...pinned,
        ...environment,
        ...(systemRoot === undefined ? {} : { CORPGRID_SYSTEM_ROOT: systemRoot }),
      };
      const started = await start({ program, args, wrapper }, env, (out) => out.includes(' runs; '), keep);
      const device = /\((dev-[0-9a-z]+)\)/.exec(started.stdout())?.[1] ?? '';
      const agent: AgentProcess = { ...started, name, device };
      agents.push(agent);
      return agent;
    },
    async restartCoordinator({ program } = {}) {
      const again = await startCoordinator(program);
      coordinator = again.process;
    },
    async joinCoordinator({ folder: data, port: at = '0', program, more } = {}) {
      const { ready, process: joined } = await startCoordinator(program, at, data, more);
      return { ...joined, url: ready.url };
    },
    corpgrid: (...args) => runCorpgrid(args, { CORPGRID_URL: url, CORPGRID_KEY: adminKey, ...pinned }),
    end: cleanUp,
  };
}
