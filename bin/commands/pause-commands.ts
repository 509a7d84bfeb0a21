import { stat } from 'node:fs/promises';
import path from 'node:path';

import type { Command } from 'commander';

import { readMembership } from '#agent/session/enrol.ts';
import { endPause, readPause, writePause } from '#agent/session/pause.ts';
import { agentIn } from '#agent/session/state-folder.ts';
import { pauseWords } from '#bin/terminal/pause-words.ts';
import { print, printJson } from '#bin/terminal/print.ts';
import type { Pause } from '#contract/agent/vitals.ts';
import { GridError } from '#runtime/errors.ts';

import { DATA_FOLDER, STATE_FOLDER } from './settings.ts';

/** Where `corpgrid agent` and `npm start` keep the state of an agent. */
const USUAL_FOLDERS = [STATE_FOLDER, path.join(DATA_FOLDER, 'local-agent')];

const UNITS_MS: Readonly<Record<string, number>> = { s: 1_000, m: 60_000, h: 3_600_000, d: 86_400_000 };

export interface LocalOptions {
  readonly state?: string;
  readonly json?: boolean;
}

/** The agent that runs on this machine. */
interface LocalAgent {
  readonly folder: string;
  readonly name: string;
  readonly device: string;
  readonly paused: Pause | null;
}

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

/**
 * Finds the running local agent.
 *
 * @throws GridError NOT_FOUND if there is none, FORBIDDEN if it is another user's, CONFLICT if there are several
 */
async function localAgent(state: string | undefined): Promise<LocalAgent> {
  const folders = (state === undefined ? USUAL_FOLDERS : [state]).map((folder) => path.resolve(folder));
  const running: string[] = [];
  let foreign: string | undefined;
  for (const folder of folders) {
    const owner = await ownerOf(folder);
    if (owner === 'another') foreign = folder;
    else if (owner === 'we' && (await agentIn(folder)) !== null) running.push(folder);
  }
  const [folder] = running;
  if (running.length > 1)
    throw new GridError('CONFLICT', 'several agents are running on this machine', {
      path: '--state',
      fix: `give one of ${running.join(', ')}`,
    });
  if (folder === undefined && foreign !== undefined)
    throw new GridError('FORBIDDEN', `${foreign} belongs to another user`, {
      path: '--state',
      fix: 'run this command as the user who started the agent',
    });
  if (folder === undefined) {
    throw new GridError('NOT_FOUND', `no agent runs with ${folders.join(' or ')}`, {
      path: '--state',
      fix: 'give the folder that the agent was started with',
    });
  }
  const membership = await readMembership(folder);
  if (membership === null) throw new GridError('CONFLICT', 'the agent has not joined its grid yet', { fix: 'try again in a moment' });
  return { folder, name: membership.name, device: membership.device, paused: await readPause(folder, Date.now()) };
}

async function ownerOf(folder: string): Promise<'we' | 'another' | null> {
  const found = await stat(folder).catch((error: NodeJS.ErrnoException) => {
    if (error.code === 'ENOENT') return null;
    throw error;
  });
  if (found === null) return null;
  // Windows has no user ids. There the folder's access control list decides who may write to it.
  return process.getuid === undefined || found.uid === process.getuid() ? 'we' : 'another';
}

/** The hint repeats `--state`, because the plain command is ambiguous if several agents run. */
function resumeCommand({ state }: LocalOptions): string {
  return `\`corpgrid agent resume${state === undefined ? '' : ` --state ${state}`}\``;
}

function tell({ name, device }: LocalAgent, paused: Pause | null, options: LocalOptions): void {
  if (options.json === true) return printJson({ name, device, paused });
  print(`${name} ${paused === null ? 'is available to the grid' : `is ${pauseWords(paused)}; resume it with ${resumeCommand(options)}`}`);
}

export async function pauseAgent(options: LocalOptions & { readonly for?: string }): Promise<void> {
  const forMs = options.for === undefined ? null : parseDuration(options.for);
  const agent = await localAgent(options.state);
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
  const agent = await localAgent(options.state);
  if (agent.paused === null) throw new GridError('CONFLICT', `${agent.name} is not paused`);
  await endPause(agent.folder);
  tell(agent, null, options);
}

/**
 * The commands with which a machine's owner controls its agent. They work through the state folder, because the agent has no listening
 * socket.
 */
export function pauseCommands(agent: Command): void {
  // `corpgrid agent --state DIR pause` names the folder too.
  agent.hook('preSubcommand', (_, command) => {
    if (agent.getOptionValueSource('state') === 'cli') command.setOptionValue('state', agent.getOptionValue('state'));
  });
  const local = (name: string, about: string): Command =>
    agent
      .command(name)
      .description(about)
      .option('--state <dir>', `state folder of the agent (default: ${USUAL_FOLDERS.join(' or ')}, whichever has a running agent)`)
      .option('--json', 'print one JSON document');
  local('pause', 'pause the agent now; its work moves to other devices')
    .option('--for <time>', 'such as 30m, 2h or 1d (default: until `corpgrid agent resume`)')
    .action(pauseAgent);
  local('resume', 'resume a paused agent').action(resumeAgent);
  local('status', 'show whether this machine is available to the grid or paused').action(async (options: LocalOptions) => {
    const found = await localAgent(options.state);
    tell(found, found.paused, options);
  });
}
