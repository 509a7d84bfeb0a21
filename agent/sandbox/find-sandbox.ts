import { once } from 'node:events';
import { access, constants } from 'node:fs/promises';
import { type AddressInfo, createServer } from 'node:net';
import path from 'node:path';
import type { Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { fileURLToPath } from 'node:url';

import { z } from 'zod';

import { signalGroup } from '#runtime/os/process-group.ts';

import { createBubblewrap } from './bubblewrap/bubblewrap.ts';
import { bareProcess, type ConfinedProgram, type Sandbox } from './sandbox.ts';

interface Problem {
  readonly reason: string;
  readonly fix?: string;
}

export interface FoundSandbox {
  readonly sandbox: Sandbox;
  /** Why it is no better one, and what would help. */
  readonly problem?: Problem;
}

/** All but `bring` is that of this process unless given. */
export interface Machine {
  readonly platform?: NodeJS.Platform;
  readonly arch?: string;
  /** Where programs are looked for, as in PATH. */
  readonly path?: string | undefined;
  /** Answers a bubblewrap from elsewhere, for a machine that has none. */
  readonly bring?: (() => string | undefined) | undefined;
}

const INSTALL = 'install bubblewrap: `apt-get install bubblewrap`, or what your system calls it';
/** On Ubuntu 24.04 and others only programs with a profile may make user namespaces. */
const ALLOW = 'let bubblewrap make user namespaces; where AppArmor forbids it, load its profile bwrap-userns-restrict';
const INSTALL_PRLIMIT = 'install util-linux: native programs need its prlimit';
const TEST_MS = 30_000;
/** Node alone reserves 600 MiB for each of its two threads. */
const TEST_BOUNDS = { memoryMiB: 2048, fileMiB: 1 };

/**
 * The best sandbox of this machine that has proved itself: a program tries to get out of it, and only when nothing gets through is it used. Never
 * rejects: without one what runs for others is bound by WebAssembly and Node alone, which the grid is told.
 */
export async function findSandbox(machine: Machine = {}): Promise<FoundSandbox> {
  const { platform = process.platform, arch = process.arch, path: folders = process.env['PATH'], bring } = machine;
  const bare = (problem: Problem): FoundSandbox => ({ sandbox: bareProcess, problem });
  if (platform !== 'linux' || (arch !== 'x64' && arch !== 'arm64'))
    return bare({ reason: `CorpGrid knows no sandbox of ${platform} on ${arch} yet` });
  const bubblewrap = (await findProgram('bwrap', folders)) ?? bring?.();
  if (bubblewrap === undefined) return bare({ reason: 'bubblewrap is not installed', fix: INSTALL });
  const sandbox = createBubblewrap(bubblewrap, arch);
  // Programs see and may do all that WebAssembly's process does, and more.
  const forPrograms = sandbox.takesPrograms
    ? await problemOf(sandbox, TEST_BOUNDS)
    : { reason: 'prlimit is not installed', fix: INSTALL_PRLIMIT };
  if (forPrograms === null) return { sandbox };
  const problem = await problemOf(sandbox);
  return problem === null ? { sandbox: { ...sandbox, takesPrograms: false }, problem: forPrograms } : bare(problem);
}

/** Null: it does what it should. */
async function problemOf(sandbox: Sandbox, bounds?: ConfinedProgram['bounds']): Promise<Problem | null> {
  try {
    const holes = await holesOf(sandbox, bounds);
    return holes.length === 0 ? null : { reason: `what runs in bubblewrap here ${holes.join(', ')}` };
  } catch (error) {
    return { reason: error instanceof Error ? error.message : String(error), fix: ALLOW };
  }
}

async function findProgram(name: string, folders = '/usr/bin:/bin'): Promise<string | undefined> {
  for (const folder of folders.split(path.delimiter)) {
    if (!path.isAbsolute(folder)) continue;
    const file = path.join(folder, name);
    const isThere = await access(file, constants.X_OK).then(
      () => true,
      () => false,
    );
    if (isThere) return file;
  }
  return undefined;
}

const fromHere = (file: string): string => fileURLToPath(new URL(file, import.meta.url));
const LOOK_AROUND = fromHere('look-around.main.ts');

/**
 * What a program in that sandbox could do and must not, in words.
 *
 * @param bounds those of a native program, when the sandbox is for such
 * @throws Error when it does not run there at all
 */
export async function holesOf(sandbox: Sandbox, bounds?: ConfinedProgram['bounds']): Promise<readonly string[]> {
  const outside = createServer((socket) => socket.destroy()).listen(0, '127.0.0.1');
  await once(outside, 'listening');
  let limit: NodeJS.Timeout | undefined;
  try {
    const { port } = outside.address() as AddressInfo;
    const child = sandbox.spawn({
      file: process.execPath,
      args: ['--no-warnings', LOOK_AROUND, fromHere('find-sandbox.ts'), String(port), String(bounds?.memoryMiB ?? '')],
      cwd: '/',
      reads: [LOOK_AROUND, fromHere('../../package.json')],
      writes: [],
      ...(bounds && { bounds }),
    });
    limit = setTimeout(() => signalGroup(child, 'SIGKILL'), TEST_MS);
    child.stdin?.on('error', () => undefined);
    // Rejects when it could not be started.
    const ended = once(child, 'close');
    const [stdout, stderr] = await Promise.all([wordsOf(child.stdout), wordsOf(child.stderr), ended]);
    const answer = z.array(z.string()).safeParse(parsed(stdout));
    if (!answer.success)
      throw new Error(`nothing runs in bubblewrap here: ${stderr.trim().split('\n').slice(0, 3).join(' ') || 'it says nothing'}`);
    return answer.data;
  } finally {
    clearTimeout(limit);
    outside.close();
  }
}

async function wordsOf(stream: Readable | null): Promise<string> {
  return stream === null ? '' : text(stream);
}

function parsed(line: string): unknown {
  try {
    return JSON.parse(line);
  } catch {
    return null;
  }
}
