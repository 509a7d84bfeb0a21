import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { type AddressInfo, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import type { Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { fileURLToPath } from 'node:url';

import { z } from 'zod';

import { MIB } from '#contract/primitives.ts';
import { realHost } from '#runtime/host.ts';
import { signalGroup } from '#runtime/os/process-group.ts';

import { kernelLimitsTasks } from './bubblewrap/tree.ts';
import type { Sandbox } from './sandbox.ts';

/** Each self-test runs a probe in the sandbox and returns what it could do and must not. It throws if the probe does not run at all. */

const TIMEOUT_MS = 60_000;
const TASKS = 8;

const fromHere = (file: string): string => fileURLToPath(new URL(file, import.meta.url));
const PROCESS_PROBE = fromHere('process-probe.main.ts');
const TREE_PROBE = readFileSync(fromHere('tree-probe.pl'), 'utf8');
/** Any file of the agent that no probe is given. */
const SECRET = fromHere('self-test.ts');

/** Tests `Sandbox.spawn`. */
export function holesOf(sandbox: Sandbox): Promise<readonly string[]> {
  return withListener(async (port) => {
    const child = sandbox.spawn({
      file: process.execPath,
      args: ['--no-warnings', PROCESS_PROBE, SECRET, port],
      cwd: '/',
      reads: [PROCESS_PROBE, fromHere('../../package.json')],
      writes: [],
    });
    const limit = setTimeout(() => signalGroup(child, 'SIGKILL'), TIMEOUT_MS);
    try {
      child.stdin?.on('error', () => undefined);
      // Rejects if the process could not be started.
      const ended = once(child, 'close');
      const [stdout, stderr] = await Promise.all([textOf(child.stdout), textOf(child.stderr), ended]);
      const answer = z.array(z.string()).safeParse(parsed(stdout));
      if (!answer.success) throw new Error(`nothing runs in bubblewrap here: ${firstLines(stderr)}`);
      return answer.data;
    } finally {
      clearTimeout(limit);
    }
  });
}

/** Tests `Sandbox.openTree`. */
export function treeHolesOf(sandbox: Sandbox, perl: string): Promise<readonly string[]> {
  // Commands see /usr, where CorpGrid itself may be installed.
  const secret = SECRET.startsWith('/usr/') ? '/etc/fstab' : SECRET;
  return withListener(async (port) => {
    const argv = [perl, '-e', TREE_PROBE, secret, port, String(kernelLimitsTasks() ? TASKS : 0)];
    const { scheduler } = realHost();
    const tree = await sandbox.openTree({ scheduler, parentFolder: tmpdir(), memoryBytes: 64 * MIB, tasks: TASKS, entries: [] });
    const limit = setTimeout(() => tree.kill(), TIMEOUT_MS);
    try {
      const printed = { stdout: '', stderr: '' };
      const end = await tree.run({
        argv,
        env: { PATH: '/usr/bin:/bin' },
        entries: [],
        stdinPath: '/dev/null',
        maxFileBytes: MIB,
        started: () => undefined,
        output: (stream, bytes) => void (printed[stream] += Buffer.from(bytes).toString()),
      });
      const lines = printed.stdout.trim().split('\n');
      if (lines.pop() === 'done') return lines;
      throw new Error(`no command runs in bubblewrap here: ${firstLines(end.kind === 'lost' ? end.reason : printed.stderr)}`);
    } finally {
      clearTimeout(limit);
      await tree.close();
    }
  });
}

async function withListener<T>(use: (port: string) => Promise<T>): Promise<T> {
  const listener = createServer((socket) => socket.destroy()).listen(0, '127.0.0.1');
  await once(listener, 'listening');
  try {
    return await use(String((listener.address() as AddressInfo).port));
  } finally {
    listener.close();
  }
}

function firstLines(stderr: string): string {
  return stderr.trim().split('\n').slice(0, 3).join(' ') || 'it printed nothing';
}

async function textOf(stream: Readable | null): Promise<string> {
  return stream === null ? '' : text(stream);
}

function parsed(line: string): unknown {
  try {
    return JSON.parse(line);
  } catch {
    return null;
  }
}
