import { stat } from 'node:fs/promises';
import path from 'node:path';

import { readMembership } from '#agent/state/enrol.ts';
import { readPause } from '#agent/state/pause.ts';
import { agentIn } from '#agent/state/state-folder.ts';
import { CLI } from '#bin/terminal/cli-name.ts';
import type { Pause } from '#contract/agent/vitals.ts';
import { GridError } from '#runtime/errors.ts';
import { nullIfMissing } from '#runtime/os/missing-file.ts';
import { shellWord } from '#runtime/os/shell-word.ts';
import { IS_SYSTEM_PACKAGE } from '#runtime/programs/locations.js';

import { DATA_FOLDER, STATE_FOLDER } from '../settings.ts';
import { hasSystemAgent, SERVICE, SERVICE_STATUS } from './system-agent.ts';

/** Where `corpgrid agent` and `npm start` keep the state of an agent. */
export const USUAL_FOLDERS = [STATE_FOLDER, path.join(DATA_FOLDER, 'local-agent')];

export interface LocalOptions {
  readonly state?: string;
  readonly json?: boolean;
}

/** The agent of this machine. */
export interface LocalAgent {
  readonly folder: string;
  readonly name: string;
  readonly device: string;
  readonly paused: Pause | null;
  readonly isRunning: boolean;
}

export function notRunning(...folders: string[]): GridError {
  if (IS_SYSTEM_PACKAGE && folders.includes(STATE_FOLDER)) {
    return new GridError('NOT_FOUND', `the service ${SERVICE} is not running${process.platform === 'win32' ? ' its agent' : ''}`, {
      fix: `${SERVICE_STATUS} says why`,
    });
  }
  return new GridError('NOT_FOUND', `no agent runs with ${folders.join(' or ')}`, {
    path: '--state',
    fix: 'give the folder that the agent was started with',
  });
}

/**
 * Finds the running local agent or, if none runs, the one that has joined a grid.
 *
 * @throws GridError NOT_FOUND if there is none, FORBIDDEN if it is another user's, CONFLICT if several run
 */
export async function findLocalAgent(state: string | undefined): Promise<LocalAgent> {
  const folders = (state === undefined ? USUAL_FOLDERS : [state]).map((folder) => path.resolve(folder));
  const running: string[] = [];
  const stopped: string[] = [];
  let foreign: string | undefined;
  for (const folder of folders) {
    const owner = await ownerOf(folder);
    if (owner === 'another') foreign = folder;
    else if (owner === 'we' && (await agentIn(folder)) !== null) running.push(folder);
    else if (owner === 'we' && (await readMembership(folder).catch(() => null)) !== null) stopped.push(folder);
  }
  if (running.length > 1)
    throw new GridError('CONFLICT', 'several agents are running on this machine', {
      path: '--state',
      fix: `give one of ${running.join(', ')}`,
    });
  if (running.length === 0 && foreign !== undefined)
    throw new GridError('FORBIDDEN', `${foreign} belongs to another user`, {
      path: '--state',
      fix: 'run this command as the user who started the agent',
    });
  const folder = running[0] ?? (stopped.length === 1 ? stopped[0] : undefined);
  if (folder === undefined) throw notRunning(...folders);
  const membership = await readMembership(folder);
  if (membership === null) throw new GridError('CONFLICT', 'the agent has not joined its grid yet', { fix: 'try again in a moment' });
  const { name, device } = membership;
  return { folder, name, device, paused: await readPause(folder, Date.now()), isRunning: running.length > 0 };
}

/** Whether a command is meant for the agent of a system package: it names no folder, and this user has no agent of their own. */
export async function meansSystemAgent({ state }: LocalOptions): Promise<boolean> {
  if (state !== undefined || !hasSystemAgent()) return false;
  return (
    IS_SYSTEM_PACKAGE ||
    (await Promise.all(USUAL_FOLDERS.map((folder) => readMembership(folder).catch(() => null)))).every((own) => own === null)
  );
}

async function ownerOf(folder: string): Promise<'we' | 'another' | null> {
  const found = await stat(folder).catch(nullIfMissing);
  if (found === null) return null;
  // Windows has no user ids. There the folder's access control list decides who may write to it.
  return process.getuid === undefined || found.uid === process.getuid() ? 'we' : 'another';
}

/** The hint repeats `--state`, because the plain command is ambiguous if several agents run. */
export function resumeCommand({ state }: LocalOptions): string {
  return `\`${CLI} agent resume${state === undefined ? '' : ` --state ${shellWord(state)}`}\``;
}
