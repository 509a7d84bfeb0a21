import { endPause, writePause } from '#agent/state/pause.ts';
import { pauseWords } from '#bin/terminal/pause-words.ts';
import { print, printJson } from '#bin/terminal/print.ts';
import type { Pause } from '#contract/agent/vitals.ts';
import { GridError } from '#runtime/errors.ts';

import { findLocalAgent, type LocalAgent, type LocalOptions, notRunning, resumeCommand } from './find-local-agent.ts';

const UNITS_MS: Readonly<Record<string, number>> = { s: 1_000, m: 60_000, h: 3_600_000, d: 86_400_000 };

/** @throws GridError BAD_CONFIGURATION */
export function parseDuration(text: string): number {
  const [, count, unit] = /^([1-9]\d{0,3})([smhd])$/.exec(text) ?? [];
  if (count === undefined || unit === undefined) {
    throw new GridError('BAD_CONFIGURATION', `${JSON.stringify(text)} is not a duration`, {
      path: '--for',
      fix: 'give a number with s, m, h or d, such as 30m or 2h; omit it to pause indefinitely',
    });
  }
  return Number(count) * (UNITS_MS[unit] ?? 0);
}

async function runningAgent(state: string | undefined): Promise<LocalAgent> {
  const agent = await findLocalAgent(state);
  if (!agent.isRunning) throw notRunning(agent.folder);
  return agent;
}

function tell({ name, device }: LocalAgent, paused: Pause | null, options: LocalOptions): void {
  if (options.json === true) return printJson({ name, device, paused });
  print(`${name} ${paused === null ? 'is no longer paused' : `is ${pauseWords(paused)}; resume it with ${resumeCommand(options)}`}`);
}

export async function pauseAgent(options: LocalOptions & { readonly for?: string }): Promise<void> {
  const forMs = options.for === undefined ? null : parseDuration(options.for);
  const agent = await runningAgent(options.state);
  if (agent.paused !== null) {
    throw new GridError('CONFLICT', `${agent.name} is ${pauseWords(agent.paused)} already`, {
      fix: `run ${resumeCommand(options)} first, then pause it again`,
    });
  }
  const paused = { until: forMs === null ? null : Date.now() + forMs };
  await writePause(agent.folder, paused);
  tell(agent, paused, options);
}

export async function resumeAgent(options: LocalOptions): Promise<void> {
  const agent = await runningAgent(options.state);
  if (agent.paused === null) throw new GridError('CONFLICT', `${agent.name} is not paused`);
  await endPause(agent.folder);
  tell(agent, null, options);
}
