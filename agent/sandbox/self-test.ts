import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { chown, mkdir, mkdtemp, writeFile } from 'node:fs/promises';
import { type AddressInfo, createServer } from 'node:net';
import { devNull, tmpdir } from 'node:os';
import path from 'node:path';
import type { Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { fileURLToPath } from 'node:url';

import { z } from 'zod';

import { MIB } from '#contract/primitives.ts';
import { realHost } from '#runtime/host.ts';
import { librariesOfNode } from '#runtime/os/node-libraries.ts';
import { signalGroup } from '#runtime/os/process-group.ts';
import { removeTree } from '#runtime/os/remove-tree.ts';

import { devicePath } from './bubblewrap/system-view.ts';
import { kernelLimitsTasks } from './bubblewrap/tree.ts';
import type { Perl } from './bubblewrap/host-perl.ts';
import { SINCE } from './own/landlock.ts';
import { type CommandEnd, GENERATED_ETC, type TreeCommand, type TreeOptions } from './process-tree.ts';
import type { ConfinedProgram, Sandbox } from './sandbox.ts';

/**
 * Each self-test runs a probe in the sandbox and returns the violations: what the probe could do and must not. It throws `ProbeFailed` if
 * the probe does not run to its end, or `ProbeTimedOut`.
 */

export type Violations = readonly string[];
export class ProbeFailed extends Error {}

/** Says nothing about what the sandbox allows, so the usual advice for a failed probe does not apply. */
export class ProbeTimedOut extends Error {
  override readonly message = `the self-test did not finish in ${TIMEOUT_MS / 1_000} s`;
}
export const TIMEOUT_FIX = 'if the machine is overloaded, start the agent again when it is less busy';

/** The argument of portable-probe.main.ts. */
export interface ProbeSettings {
  readonly isCommand: boolean;
  /** A folder that the probe is not given, and a file in it. */
  readonly privateFolder: string;
  readonly secret: string;
  readonly writable: string;
  /** The agent listens on this port. */
  readonly port: number;
  readonly agent: number;
}

const TIMEOUT_MS = 60_000;
/** Both tries of a probe end well within the two minutes in which a new or updated agent must connect. */
const FIRST_TRY_MS = 20_000;
const TASKS = 8;
const MEMORY_MIB = 128;
const ALLOCATE = `globalThis.kept = Buffer.alloc(${2 * MEMORY_MIB * MIB}, 1); setTimeout(() => {}, 3000)`;

const fromHere = (file: string): string => fileURLToPath(new URL(file, import.meta.url));
const PROCESS_PROBE = fromHere('process-probe.main.ts');
const PORTABLE_PROBE = fromHere('portable-probe.main.ts');
const TREE_PROBE = readFileSync(fromHere('tree-probe.pl'), 'utf8');
const OWN_PROBE = readFileSync(fromHere('own/probe.pl'), 'utf8');
const OVERLAY_PROBE = `open F, '>>a/file' and syswrite F, 'x' and rename 'a', 'b' and mkdir 'a' and -s 'b/file' and !-e 'a/file'
  or die "changing the files of an overlay: $!\\n"; print 'done'`;
/** A regular file imitates a device below CORPGRID_SYSTEM_ROOT. */
const DEVICE_PROBE = 'for file; do if [ -c "$file" ]; then : <>"$file"; else : <"$file"; fi; done; printf done';
const MANIFEST = fromHere('../../package.json');
/** Any file of the agent that no probe is given. */
const SECRET = fromHere('self-test.ts');

/** Tests `Sandbox.spawn` on Linux. */
export function testLinuxProcess(sandbox: Sandbox): Promise<Violations> {
  return withListener(async (port) => {
    const args = ['--no-warnings', PROCESS_PROBE, SECRET, String(port)];
    return violationsIn(await runNode(sandbox, { args, reads: [PROCESS_PROBE, MANIFEST], writes: [] }));
  });
}

/** Tests `Sandbox.openTree` on Linux. */
export function testLinuxTree(sandbox: Sandbox, perl: Perl, parentFolder = tmpdir()): Promise<Violations> {
  // Commands see /usr, where CorpGrid itself may be installed.
  const secret = SECRET.startsWith('/usr/') ? '/etc/fstab' : SECRET;
  return withListener(async (port) => {
    const start = typeof perl === 'string' ? { argv: [perl], env: {} } : perl;
    const argv = [...start.argv, '-e', TREE_PROBE, secret, String(port), String(kernelLimitsTasks() ? TASKS : 0)];
    return linesBeforeDone(await runCommand(sandbox, { memoryBytes: 64 * MIB, tasks: TASKS, parentFolder }, { argv, env: start.env }));
  });
}

/** Tests what the grade `own` promises with this version of Landlock. `perl` is the command that starts Perl. */
export function testOwnTree(sandbox: Sandbox, perl: readonly string[], abi: number, parentFolder = tmpdir()): Promise<Violations> {
  const restricted = Object.entries(SINCE).flatMap(([name, since]) => (abi >= since ? [name] : []));
  return withProbeSettings(async ({ privateFolder, port, agent }) => {
    const argv = [...perl, '-e', OWN_PROBE, process.arch, privateFolder, String(port), String(agent), ...restricted];
    const reads = perl.flatMap((word) => word.split(':'));
    const listener = createServer((socket) => socket.destroy()).listen(path.join(privateFolder, 'socket'));
    await once(listener, 'listening');
    const ran = runCommand(sandbox, { memoryBytes: 64 * MIB, tasks: TASKS, reads, parentFolder }, { argv, env: {} });
    return linesBeforeDone(await ran.finally(() => listener.close()));
  });
}

function linesBeforeDone({ stdout, stderr }: Printed): Violations {
  const lines = stdout.trim().split('\n');
  if (lines.pop() === 'done') return lines;
  throw new ProbeFailed(firstLines(stderr));
}

/** Tests that the supervisor works in an image without any program or library, and that the machine's shell is not there. */
export async function testImage(sandbox: Sandbox, parentFolder: string): Promise<Violations> {
  const folder = await mkdtemp(path.join(parentFolder, 'corpgrid-self-test-'));
  try {
    await mkdir(path.join(folder, 'etc'));
    await Promise.all(GENERATED_ETC.map((name) => writeFile(path.join(folder, 'etc', name), '')));
    const options = { memoryBytes: 64 * MIB, tasks: TASKS, parentFolder, environment: { folder, layout: 'root' } } as const;
    const { end, stderr } = await runCommand(sandbox, options, { argv: ['/bin/sh', '-c', ''], env: {} });
    if (end.kind === 'lost') throw new ProbeFailed(firstLines(stderr));
    return end.startError === 'ENOENT' ? [] : ['sees the programs of the machine'];
  } finally {
    await removeTree(folder);
  }
}

/** Tests that a command can change, rename and replace the files of an overlay. Resolves to null, or to the problem. */
export async function testOverlay(sandbox: Sandbox, perl: Perl, parentFolder: string): Promise<string | null> {
  const folder = await mkdtemp(path.join(parentFolder, 'corpgrid-self-test-'));
  try {
    const inner = path.join(folder, 'a');
    const file = path.join(folder, 'a/file');
    const owner = sandbox.overlays?.owner;
    await mkdir(inner);
    await writeFile(file, '');
    if (owner !== undefined) for (const each of [inner, file]) await chown(each, owner, owner);
    const start = typeof perl === 'string' ? { argv: [perl], env: {} } : perl;
    const options = { memoryBytes: 64 * MIB, tasks: TASKS, overlay: [folder], parentFolder };
    const { stdout, stderr } = await runCommand(sandbox, options, { argv: [...start.argv, '-e', OVERLAY_PROBE], env: start.env });
    if (readFileSync(file).length > 0) return 'a command changes the files below the overlay';
    return stdout === 'done' ? null : firstLines(stderr);
  } finally {
    await removeTree(folder);
  }
}

/** Tests that a command can open these device files. Resolves to null, or to the problem. */
export async function testDevices(sandbox: Sandbox, devices: readonly string[]): Promise<string | null> {
  const argv = ['/bin/sh', '-ec', DEVICE_PROBE, 'sh', ...(sandbox.own === undefined ? devices.map(devicePath) : devices)];
  const options = { memoryBytes: 64 * MIB, tasks: TASKS, gpus: { devices, environment: {} } };
  const { stdout, stderr } = await runCommand(sandbox, options, { argv, env: {} });
  return stdout === 'done' ? null : firstLines(stderr).replace(/^sh: [^/]*(?=\/)/, '');
}

/** Tests `Sandbox.spawn` with a probe that assumes nothing about the system. */
export function testProcess(sandbox: Sandbox): Promise<Violations> {
  return withProbeSettings(async (settings) => {
    const args = ['--no-warnings', PORTABLE_PROBE, JSON.stringify(settings)];
    return violationsIn(await runNode(sandbox, { args, reads: [PORTABLE_PROBE, MANIFEST], writes: [settings.writable] }));
  });
}

/** Tests `Sandbox.openTree` with the same probe. */
export function testTree(sandbox: Sandbox, parentFolder = tmpdir()): Promise<Violations> {
  return withProbeSettings(async (settings) => {
    const argv = [process.execPath, '--no-warnings', PORTABLE_PROBE, JSON.stringify({ ...settings, isCommand: true, writable: '.' })];
    // Node for Windows needs only the system's libraries, whose access lists are not to be changed.
    const reads = [process.execPath, ...(process.platform === 'win32' ? [] : librariesOfNode()), PORTABLE_PROBE, MANIFEST];
    const ran = await runCommand(
      sandbox,
      { memoryBytes: 1024 * MIB, tasks: 256, reads, parentFolder },
      { argv, env: { OPENSSL_CONF: 'none' } },
    );
    const violations = violationsIn(ran);
    return ran.end.kind === 'exit' && ran.end.leftovers > 0 ? violations : [...violations, 'leaves processes behind'];
  });
}

/** Tests that a process is killed at its memory limit. */
export async function testMemoryLimit(sandbox: Sandbox): Promise<Violations> {
  const { exceededMemory } = await runNode(sandbox, { args: ['-e', ALLOCATE], reads: [], writes: [], memoryMiB: MEMORY_MIB });
  return exceededMemory ? [] : ['exceeds its memory limit'];
}

/** Tests the limits that a Job Object puts on a command. */
export async function testCommandLimits(sandbox: Sandbox): Promise<Violations> {
  const run = (script: string, memoryBytes: number, tasks: number) =>
    runCommand(sandbox, { memoryBytes, tasks, reads: [process.execPath] }, { argv: [process.execPath, '-e', script], env: {} });
  const memory = await run(ALLOCATE, MEMORY_MIB * MIB, TASKS);
  // The children end by themselves, and Windows may refuse one with an exception.
  const spawn = `try { child_process.spawn(process.execPath, ['-e', 'setTimeout(() => {}, 3000)'], { stdio: 'inherit' }).on('error', () => {}) } catch {}`;
  const tasks = await run(`console.log(os.getPriority()); for (let n = 0; n < 4; n++) ${spawn}`, 1024 * MIB, 2);
  if (tasks.stdout === '') throw new ProbeFailed(firstLines(tasks.stderr));
  return [
    ...(memory.end.exceeded === 'memory' ? [] : ['exceeds its memory limit']),
    ...(tasks.end.exceeded === 'tasks' ? [] : ['exceeds its limit of processes']),
    ...(Number(tasks.stdout) > 0 ? [] : ['has the normal priority']),
  ];
}

interface Printed {
  readonly stdout: string;
  readonly stderr: string;
}

/** A probe that times out at the low priority of jobs is repeated at normal priority, so that a busy machine keeps its grade. */
async function runNode(sandbox: Sandbox, program: Omit<ConfinedProgram, 'file' | 'cwd'>): Promise<Printed & { exceededMemory: boolean }> {
  const child = sandbox.spawn({ ...program, file: process.execPath, cwd: '/' });
  const limit = timeLimit(program.hasNormalPriority === true ? TIMEOUT_MS : FIRST_TRY_MS, () => signalGroup(child, 'SIGKILL'));
  try {
    child.stdin?.on('error', () => undefined);
    // Rejects if the process could not be started.
    const ended = once(child, 'close');
    const [stdout, stderr, [code, signal]] = await Promise.all([textOf(child.stdout), textOf(child.stderr), ended]);
    if (limit.hasPassed && program.hasNormalPriority === true) throw new ProbeTimedOut();
    if (limit.hasPassed) return await runNode(sandbox, { ...program, hasNormalPriority: true });
    return { stdout, stderr: stderr || `it ended with ${signal ?? `exit code ${code}`}`, exceededMemory: sandbox.exceededMemory(child) };
  } finally {
    limit.cancel();
  }
}

async function runCommand(
  sandbox: Sandbox,
  options: Pick<TreeOptions, 'memoryBytes' | 'tasks' | 'reads' | 'environment' | 'overlay' | 'gpus'> & { readonly parentFolder?: string },
  { argv, env }: Pick<TreeCommand, 'argv' | 'env'>,
): Promise<Printed & { end: CommandEnd }> {
  const tree = await sandbox.openTree({ parentFolder: tmpdir(), ...options, scheduler: realHost().scheduler, entries: [] });
  const limit = timeLimit(TIMEOUT_MS, () => tree.kill());
  try {
    const printed = { stdout: '', stderr: '' };
    const end = await tree.run({
      argv,
      env: { ...tree.environment, ...env },
      entries: [],
      stdinPath: devNull,
      maxFileBytes: MIB,
      started: () => undefined,
      output: (stream, bytes) => void (printed[stream] += Buffer.from(bytes).toString()),
    });
    if (limit.hasPassed) throw new ProbeTimedOut();
    const ending = end.kind === 'lost' ? end.reason : `it ended with ${end.startError ?? end.signal ?? `exit code ${end.code}`}`;
    return { stdout: printed.stdout, stderr: printed.stderr || ending, end };
  } finally {
    limit.cancel();
    await tree.close();
  }
}

function timeLimit(ms: number, kill: () => void): { readonly hasPassed: boolean; cancel(): void } {
  const limit = { hasPassed: false, cancel: () => clearTimeout(timer) };
  const timer = setTimeout(() => {
    limit.hasPassed = true;
    kill();
  }, ms);
  return limit;
}

async function withListener<T>(use: (port: number) => Promise<T>): Promise<T> {
  const listener = createServer((socket) => socket.destroy()).listen(0, '127.0.0.1');
  await once(listener, 'listening');
  try {
    return await use((listener.address() as AddressInfo).port);
  } finally {
    listener.close();
  }
}

async function withProbeSettings<T>(use: (settings: ProbeSettings) => Promise<T>): Promise<T> {
  const privateFolder = await mkdtemp(path.join(tmpdir(), 'corpgrid-self-test-'));
  const secret = path.join(privateFolder, 'secret');
  const writable = path.join(privateFolder, 'writable');
  try {
    await Promise.all([writeFile(secret, 'secret'), mkdir(writable)]);
    return await withListener((port) => use({ isCommand: false, privateFolder, secret, writable, port, agent: process.pid }));
  } finally {
    await removeTree(privateFolder);
  }
}

function violationsIn({ stdout, stderr }: Printed): Violations {
  try {
    return z.array(z.string()).parse(JSON.parse(stdout));
  } catch {
    throw new ProbeFailed(firstLines(stderr));
  }
}

/** Node prints the source of an uncaught error before the error. */
function firstLines(stderr: string): string {
  return /^\w*Error\b.*/m.exec(stderr)?.[0] ?? stderr.trim().split('\n').slice(0, 3).join(' ');
}

async function textOf(stream: Readable | null): Promise<string> {
  return stream === null ? '' : text(stream);
}
