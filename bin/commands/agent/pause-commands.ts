import { endPause, writePause } from '#agent/state/pause.ts';
import { pauseWords } from '#bin/terminal/pause-words.ts';
import { print, printJson } from '#bin/terminal/print.ts';
import type { Pause } from '#contract/agent/vitals.ts';
import { GridError } from '#runtime/errors.ts';
import { parseSeconds } from '#sdk/client/run-flags/units.ts';

import { findLocalAgent, type LocalAgent, type LocalOptions, notRunning, resumeCommand } from './find-local-agent.ts';

const MAX_PAUSE_DAYS = 9_999;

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
  const forMs = options.for === undefined ? null : 1_000 * parseSeconds(options.for, '--for', MAX_PAUSE_DAYS);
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
