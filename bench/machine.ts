import { spawn } from 'node:child_process';
import { once } from 'node:events';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';

import { pinnedFetch } from '#runtime/net/pinned.ts';
import { ROOT } from '#runtime/programs/locations.js';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import { childrenOf, pidOf } from '#tests/support/process-list.ts';
import { createMachine, createToken, untilJoined } from '#tests/support/test-machine.ts';

import { type Benchmark, rounded } from './benchmark.ts';
import { type Usage, usageOf } from './support/process-usage.ts';

const SETTLE_MS = 15_000;

const treeOf = (pid: number): number[] => [pid, ...childrenOf(pid).flatMap(treeOf)];
const usageOfTree = (root: number): Usage => usageOf(treeOf(root));

async function packageBytes(grid: Grid, token: string): Promise<number> {
  const response = await pinnedFetch(`${grid.url}/join/files/agent`, { headers: { authorization: `Bearer ${token}` } });
  return (await response.arrayBuffer()).byteLength;
}

export const machine: Benchmark = {
  about: 'the join line over TLS on loopback, and the memory and CPU time of idle agents beside an idle Node process (Linux)',
  async run({ quick }) {
    const grid = await startGrid({ environment: { CORPGRID_TLS: 'auto' } });
    const joined = createMachine();
    const ends: (() => Promise<unknown>)[] = [() => joined.end(), () => grid.end()];
    function startNode(args: readonly string[], env: NodeJS.ProcessEnv = {}): number {
      const child = spawn(process.execPath, args, { stdio: 'ignore', env: { ...process.env, ...env } });
      const exited = once(child, 'exit');
      ends.unshift(() => (child.kill() ? exited : Promise.resolve()));
      return pidOf(child);
    }
    try {
      const { join, token } = await createToken(grid, '--uses', '2');
      const startedAt = performance.now();
      const agent = joined.start(`${join} --no-service --name joined`);
      await untilJoined(grid, 'joined', agent);
      const joinSeconds = (performance.now() - startedAt) / 1_000;
      const packageMb = (await packageBytes(grid, token)) / 1e6;

      const args = ['agent', '--url', grid.url, '--state', path.join(grid.folder, 'launched')];
      // If it inherited `npm_lifecycle_script`, the launcher would stay as a second process to watch npm's shell.
      const environment = { CORPGRID_TOKEN: token, CORPGRID_PIN: grid.pin, npm_lifecycle_script: '' };
      const launched = startNode([path.join(ROOT, 'bin', 'corpgrid'), ...args], environment);
      const bare = startNode(['--eval', 'setInterval(() => {}, 60_000)']);
      await sleep(SETTLE_MS);
      const seconds = quick ? 20 : 120;
      const joinedBefore = usageOfTree(agent.pid);
      const launchedBefore = usageOfTree(launched);
      await sleep(seconds * 1_000);
      const ofJoined = usageOfTree(agent.pid);
      const ofLaunched = usageOfTree(launched);
      const ofBare = usageOfTree(bare);
      return {
        figures: {
          joinSeconds: rounded(joinSeconds),
          packageMb: rounded(packageMb),
          idleMb: rounded(ofJoined.megabytes),
          idleCpuPercent: rounded(((ofJoined.cpuSeconds - joinedBefore.cpuSeconds) / seconds) * 100),
          launchedIdleMb: rounded(ofLaunched.megabytes),
          launchedIdleCpuPercent: rounded(((ofLaunched.cpuSeconds - launchedBefore.cpuSeconds) / seconds) * 100),
          bareNodeMb: rounded(ofBare.megabytes),
        },
        ratios: { idleToBareNode: rounded(ofJoined.megabytes / ofBare.megabytes) },
        targets: {
          joinSeconds: { atMost: 20 },
          packageMb: { atMost: 15 },
          idleMb: { atMost: 120 },
          idleCpuPercent: { atMost: 0.5 },
          launchedIdleMb: { atMost: 120 },
          launchedIdleCpuPercent: { atMost: 0.5 },
        },
        absent: {},
      };
    } finally {
      for (const end of ends) await end();
    }
  },
};
