import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { readdirSync, readFileSync } from 'node:fs';
import { availableParallelism } from 'node:os';

import { expect, it, onTestFinished } from 'vitest';

import { CoreLimit, lastCpus } from '#agent/control/core-limit.ts';
import { createLog } from '#runtime/observe/log.ts';
import { pidOf } from '#tests/support/process-list.ts';

/** The distinct CPU lists of a process's threads, such as `0-3`. */
function cpusOf(pid: number): string[] {
  const statuses = readdirSync(`/proc/${pid}/task`).map((thread) => readFileSync(`/proc/${pid}/task/${thread}/status`, 'utf8'));
  return [...new Set(statuses.map((status) => /Cpus_allowed_list:\s*(\S+)/.exec(status)?.[1] ?? ''))];
}

it.each([
  [0b1111n, 2, 0b1100n],
  [0b10110n, 2, 0b10100n],
  [0b11n, 8, 0b11n],
  [0b11n, Infinity, 0b11n],
  [(1n << 128n) - 1n, 1, 1n << 127n],
])('chooses the last of the agent’s own CPUs: %s, %d', (cpus, count, chosen) => {
  expect(lastCpus(cpus, count)).toBe(chosen);
});

it.skipIf(process.platform !== 'linux' || availableParallelism() < 2)(
  'keeps all threads of running programs on the allowed cores until the limit is removed (needs Linux and two cores)',
  async () => {
    const script = 'process.stdout.write(String(process.pid)); process.stdin.resume()';
    const agent = spawn('sh', ['-c', '("$0" -e "$1"; :); :', process.execPath, script]);
    onTestFinished(async () => {
      agent.stdin.end();
      await once(agent, 'close');
    });
    const [root, program] = [pidOf(agent), Number(String(await once(agent.stdout, 'data')))];
    const all = cpusOf(root);
    const last = all.join().split(/[-,]/).slice(-1);
    const limit = new CoreLimit(root, createLog('test', 'error'));
    limit.apply(1);
    expect([cpusOf(root), cpusOf(program)]).toEqual([all, last]);
    execFileSync('taskset', ['-pc', all.join(), String(program)]);
    limit.apply(1);
    expect(cpusOf(program)).toEqual(last);
    limit.apply(1);
    limit.apply(Infinity);
    expect(cpusOf(program)).toEqual(all);
  },
);
