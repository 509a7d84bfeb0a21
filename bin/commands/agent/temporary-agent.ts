import { mkdir, mkdtemp } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import path from 'node:path';

import { type EndConditions, stopTime } from '#agent/control/ending.ts';
import { allocationEnd } from '#agent/telemetry/allocation.ts';
import { removeTree } from '#runtime/os/remove-tree.ts';
import { parseSeconds } from '#sdk/client/run-flags/units.ts';

export interface EndingOptions {
  readonly idleExit?: string;
  readonly lifetime?: string;
}

const MAX_DAYS = 366;

/** Undefined for an agent that runs until it is stopped. */
export function endingOf({ idleExit, lifetime }: EndingOptions, end: EndConditions['end']): EndConditions | undefined {
  if (idleExit === undefined && lifetime === undefined) return undefined;
  const msOf = (text: string | undefined, flag: string): number =>
    text === undefined ? Infinity : 1_000 * parseSeconds(text, flag, MAX_DAYS);
  const startedAt = performance.timeOrigin;
  const lifetimeMs = Math.min(msOf(lifetime, '--lifetime'), allocationEnd() - startedAt);
  return { idleMs: msOf(idleExit, '--idle-exit'), at: lifetimeMs === Infinity ? undefined : stopTime(startedAt, lifetimeMs), end };
}

/**
 * Creates a state folder that is deleted on disposal. Temporary agents may share a home folder, so each needs its own, and the grid cannot
 * erase job data from a device whose agent has ended for good.
 */
export async function temporaryStateFolder(parent = tmpdir()): Promise<{ readonly path: string } & AsyncDisposable> {
  await mkdir(parent, { recursive: true });
  const folder = await mkdtemp(path.join(parent, 'corpgrid-agent-'));
  return { path: folder, [Symbol.asyncDispose]: () => removeTree(folder) };
}
