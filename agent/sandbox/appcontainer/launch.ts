import { type ChildProcess, spawn } from 'node:child_process';
import { createInterface } from 'node:readline';
import type { Duplex } from 'node:stream';
import { fileURLToPath } from 'node:url';

import { ifPossible } from '#runtime/errors.ts';

import type { Containers, Grants } from './containers.ts';
import type { JobPlan } from './job-process.ts';
import { type LaunchOrder, type LaunchReport, LINK } from './serve-launch.ts';

export const LAUNCHER = fileURLToPath(new URL('launcher.main.ts', import.meta.url));

export interface LaunchTools {
  readonly containers: Containers;
  /** The script of the launcher. */
  readonly launcher: string;
}

export interface Launch {
  readonly plan: JobPlan;
  readonly grants: Grants;
  /** Called when the container has its access, before the program starts. */
  readonly granted?: () => void;
  /** A pipe, or an open file. */
  readonly stdin: 'pipe' | number;
  readonly receive: (report: LaunchReport) => void;
}

export interface Launched {
  /** The launcher, whose standard streams and exit code are the program's. */
  readonly child: ChildProcess;
  /** Resolves when the streams have ended and the container is removed. Never rejects. */
  readonly closed: Promise<void>;
}

/** Starts the launcher at once, and prepares the container while Node boots. */
export function launch({ containers, launcher }: LaunchTools, { plan, grants, granted, stdin, receive }: Launch): Launched {
  const child = spawn(process.execPath, ['--no-warnings', launcher], {
    env: {},
    stdio: [stdin, 'pipe', 'pipe', 'pipe', ...(plan.descriptors ?? []).map(() => 'pipe' as const)],
    windowsHide: true,
  });
  if (child.pid === undefined) return { child, closed: Promise.resolve() };
  const ended = new Promise((resolve) => child.once('close', resolve));
  const link = child.stdio[LINK] as Duplex;
  // The pipe breaks if the launcher is killed, which its exit reports.
  createInterface({ input: link.on('error', () => undefined) })
    .on('error', () => undefined)
    .on('line', (line) => line.endsWith('}') && receive(JSON.parse(line) as LaunchReport));
  const send = (order: LaunchOrder): void => void link.write(`${JSON.stringify(order)}\n`);
  const closed = containers.create(grants).then(
    async (container) => {
      ifPossible(() => granted?.());
      send({ container: container.name, capability: container.capability, plan });
      await ended;
      await container.remove();
    },
    async (error: Error) => {
      send({ error: error.message });
      await ended;
    },
  );
  return { child, closed };
}
