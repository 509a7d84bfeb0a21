import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, linkSync, mkdirSync, mkdtempSync, openSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import path from 'node:path';

import { ROOT } from '#runtime/programs/locations.js';
import { agentPackageContents, readCompiled } from '#runtime/release/package-files.ts';

import type { Grid } from '../grid.ts';
import type { Ended } from '../run-corpgrid.ts';
import { waitUntil } from '../wait-until.ts';

/** A Windows machine under Wine 10, from the folder that scripts/install-wine.sh has filled and CORPGRID_WINE names. */

const WINE_USER = 'Zoë 张 Test';
const HOME = `C:\\users\\${WINE_USER}`;
/** Laid out as the login line installs the CLI. */
const INSTALLED = `${HOME}\\AppData\\Local\\corpgrid\\cli`;

/** Node for Windows can neither write to a pipe of Linux nor `fstat` a handle from there. So it starts the program with pipes of Windows. */
const RELAY = `const { argv: [file, ...args], ...options } = JSON.parse(fs.readFileSync(process.argv[1], 'utf8'));
const { status, stdout, stderr, error } = child_process.spawnSync(file, args, { ...options, maxBuffer: 2 ** 28, encoding: 'utf8' });
fs.writeFileSync(process.argv[1], JSON.stringify({ code: status, stdout, stderr: error?.message ?? stderr }));`;

export interface WineOptions {
  /** A Windows path. Default: the user's folder. */
  readonly cwd?: string;
  readonly env?: Readonly<Record<string, string>>;
}

export interface WineRunOptions extends WineOptions {
  readonly input?: string;
  /** Joins the arguments without quoting them, as a line for cmd.exe needs. */
  readonly windowsVerbatimArguments?: boolean;
}

export interface WineProcess {
  /** Its stdout and stderr so far. */
  output(): string;
  readonly ended: Promise<number | null>;
  /** Kills it. */
  stop(): Promise<void>;
}

type Files = ReadonlyMap<string, Buffer>;

/** The files of an agent package that replace the AppContainer. An agent with them claims the grade `strong`, and confines nothing. */
export async function appContainerDoubles(): Promise<Files> {
  const compiled = (name: string): Promise<Buffer> => readCompiled(path.join(ROOT, 'tests/support/platforms', name));
  return new Map([
    ['agent/sandbox/appcontainer/find-appcontainer.js', await compiled('wine-sandbox-process.ts')],
    ['agent/sandbox/appcontainer/launcher.main.js', await compiled('wine-launcher-process.ts')],
    ['tests/support/platforms/wine-doubles.js', await compiled('wine-doubles.ts')],
  ]);
}

/** Has a prefix of its own. `end` must be called. */
export class Wine {
  /** Windows paths: the user's folder, Node 26, and the root of the package that `install` writes. */
  readonly home = HOME;
  readonly node = `${INSTALLED}\\node\\node.exe`;
  readonly release = `${INSTALLED}\\releases\\test`;
  readonly #installation = process.env['CORPGRID_WINE'] ?? '';
  readonly #prefix = mkdtempSync(path.join(this.#installation, 'copy-'));
  #files = 0;

  constructor() {
    // The prefix has 700 MB of system libraries, so its copy is made of hard links. The registry and the user's files are written to.
    const original = path.join(this.#installation, 'prefix');
    execFileSync('sh', ['-c', 'cp -al "$0/." "$1" && cp -a --remove-destination "$0"/*.reg "$1"', original, this.#prefix]);
    mkdirSync(path.dirname(this.pathOf(this.node)), { recursive: true });
    linkSync(path.join(this.#installation, 'node.exe'), this.pathOf(this.node));
    this.#serve();
  }

  /** Where Linux has a path of the drive C:. Its case must be that on the disk. */
  pathOf(windowsPath: string): string {
    return path.join(this.#prefix, 'drive_c', ...windowsPath.split('\\').slice(1));
  }

  /** Writes files, whose names have forward slashes, below a Windows folder. */
  write(folder: string, files: Iterable<readonly [string, Buffer | string]>): void {
    for (const [name, bytes] of files) {
      const file = path.join(this.pathOf(folder), name);
      mkdirSync(path.dirname(file), { recursive: true });
      writeFileSync(file, bytes);
    }
  }

  /** Installs the agent package of this working tree, which includes the CLI, with these files added or replaced. */
  async install(replaced: Files = new Map()): Promise<void> {
    const { files } = await agentPackageContents((message) => {
      throw new Error(message);
    });
    this.write(this.release, [...files, ...replaced]);
    this.write(INSTALLED, [['start.mjs', `import './releases/test/bin/machine.js';\n`]]);
  }

  /** Starts a program in the background. */
  start(argv: readonly string[], { cwd = HOME, env }: WineOptions = {}): WineProcess {
    const log = path.join(this.#prefix, `output-${this.#files++}`);
    const output = openSync(log, 'a+');
    const child = spawn(path.join(this.#installation, 'run'), ['wine64', ...argv], {
      cwd: this.pathOf(cwd),
      env: { ...this.#variables(), ...env },
      stdio: [output, output, output],
    });
    closeSync(output);
    const ended = once(child, 'exit').then(([code]) => code as number | null);
    async function stop(): Promise<void> {
      child.kill('SIGKILL');
      await ended;
    }
    return { output: () => readFileSync(log, 'utf8'), ended, stop };
  }

  /** Runs a program to its end. A name without a folder, such as `cmd` or `msiexec`, is one of Windows. */
  async run(argv: readonly string[], { cwd, env, ...options }: WineRunOptions = {}): Promise<Ended> {
    const order = `C:\\order-${this.#files++}.json`;
    writeFileSync(this.pathOf(order), JSON.stringify({ argv, ...options }));
    const relay = this.start([this.node, '-e', RELAY, order], { cwd: cwd ?? HOME, env: env ?? {} });
    if ((await relay.ended) !== 0) throw new Error(`Wine could not run ${argv.join(' ')}:\n${relay.output()}`);
    return JSON.parse(readFileSync(this.pathOf(order), 'utf8')) as Ended;
  }

  /** After `install`: runs a command of the CLI against the grid. */
  corpgrid(grid: Grid, args: readonly string[], options: WineRunOptions = {}): Promise<Ended> {
    const env = { CORPGRID_URL: grid.url, CORPGRID_KEY: grid.adminKey, ...options.env };
    return this.run([this.node, `${INSTALLED}\\start.mjs`, ...args], { ...options, env });
  }

  /** Installs the package with the doubles of the AppContainer, and starts its agent. Resolves when it runs. */
  async startAgent(grid: Grid, name: string, more: readonly string[] = ['--while-in-use', '--slots', '1']): Promise<WineProcess> {
    await this.install(await appContainerDoubles());
    const { token } = (await grid.client.post('/api/tokens', { name })) as { token: string };
    const args = ['agent', '--url', grid.url, '--name', name, '--state', `${HOME}\\${name}`, ...more];
    const agent = this.start([this.node, `${INSTALLED}\\start.mjs`, ...args], { env: { CORPGRID_TOKEN: token } });
    let hasEnded = false;
    void agent.ended.then(() => (hasEnded = true));
    await waitUntil('the Windows agent runs', () => hasEnded || agent.output().includes(' runs; '));
    if (hasEnded) throw new Error(`the Windows agent ended:\n${agent.output()}`);
    return agent;
  }

  /** Kills all processes of this prefix. The next program boots Wine again, which starts its services. */
  restart(): void {
    this.#kill();
    this.#serve();
  }

  end(): void {
    this.#kill();
    rmSync(this.#prefix, { recursive: true, force: true });
  }

  #variables(): NodeJS.ProcessEnv {
    return { PATH: '/usr/bin:/bin', WINEPREFIX: this.#prefix, WINEDEBUG: process.env['WINEDEBUG'] };
  }

  #server(option: string): void {
    execFileSync(path.join(this.#installation, 'run'), ['wineserver64', option], { env: this.#variables(), stdio: 'ignore' });
  }

  /** The server outlives the last program by a minute, so that Wine boots once, and ends by itself after a killed test. */
  #serve(): void {
    this.#server('--persistent=60');
  }

  #kill(): void {
    try {
      this.#server('--kill');
    } catch {
      // It has ended by itself.
    }
    this.#server('--wait');
  }
}
